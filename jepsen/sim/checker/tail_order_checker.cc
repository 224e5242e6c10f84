#include "jepsen/sim/checker/tail_order_checker.h"

#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <utility>

#include <fmt/format.h>
#include "jepsen/check/history.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/log_corruption.h"
#include "jepsen/sim/workload/record_registry.h"
#include "jepsen/sim/workload/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

TailOrderChecker::TailOrderChecker(Workload& workload, ReaderPositions positions,
                                   const Wanted& wanted)
    : workload_(workload),
      number_(workload.new_tail()),
      positions_(std::move(positions)),
      wanted_(wanted) {
  if (std::exchange(positions_.labels, wanted.labels) != wanted.labels) positions_.last.reset();
  for (auto& [shard, position] : positions_.shards) {
    position.passing.labels &= wanted.labels;
    if (position.next) record_event(shard, {.event = TailEvent::kStart, .from = *position.next});
  }
}

void TailOrderChecker::begin_here() {
  for (auto& [shard, position] : positions_.shards) {
    if (!position.next) position.passing.called_after = to_micros(workload_.world_.now());
  }
}

void TailOrderChecker::violation(const std::string& what) {
  workload_.world_.violate(Verdict::kSafety, fmt::format("tail {} {}", number_, what));
}

void TailOrderChecker::record_event(ShardKey shard, Tail tail) {
  tail.client = number_;
  tail.at = to_micros(workload_.world_.now());
  workload_.history_.shard(shard).add(tail);
}

TailOrderChecker::ShardPosition* TailOrderChecker::position_of(ShardKey shard) {
  const auto found = positions_.shards.find(shard);
  if (found != positions_.shards.end()) return &found->second;
  violation(fmt::format("was given records of shard {}/{}, which it does not read",
                        shard.stream.value(), shard.shard.value()));
  return nullptr;
}

Wanted TailOrderChecker::asked(Wanted passing) const {
  passing.until = wanted_.until;
  return passing;
}

void TailOrderChecker::go_to(ShardKey shard, ShardPosition& position, Offset offset) {
  if (!position.next) {
    record_event(shard, {.event = TailEvent::kBegin, .to = offset, .wanted = position.passing});
  } else if (*position.next < offset) {
    record_event(shard, {.event = TailEvent::kPass,
                         .from = *position.next,
                         .to = offset,
                         .wanted = position.passing});
  }
  position.next = offset;
}

void TailOrderChecker::take(const ReadRecord& record) {
  const ShardKey shard{.stream = record.stream_id, .shard = record.shard};
  ShardPosition* const position = position_of(shard);
  if (position == nullptr) return;
  const MergedPosition at{.time = record.append_time, .shard = shard, .offset = record.offset};
  if (positions_.last && at <= *positions_.last) {
    violation(fmt::format(
        "is out of order: {} of shard {}/{}, appended at {}, comes after {} of "
        "shard {}/{}, appended at {}",
        at.offset.value(), shard.stream.value(), shard.shard.value(), to_micros(at.time),
        positions_.last->offset.value(), positions_.last->shard.stream.value(),
        positions_.last->shard.shard.value(), to_micros(positions_.last->time)));
  }
  positions_.last = at;
  const Value value = value_of(record.value);
  if (value != Value::unreadable() && !workload_.registry_.matches(value, record)) {
    violation(
        fmt::format("was given the record at {} of shard {}/{} with another key, level or field "
                    "than it was appended with",
                    at.offset.value(), shard.stream.value(), shard.shard.value()));
  }
  // The final check reports a repeated record.
  if (!position->next || *position->next < record.offset) go_to(shard, *position, record.offset);
  ShardHistory& history = workload_.history_.shard(shard);
  history.add(Tail{.client = number_,
                   .event = TailEvent::kRecords,
                   .from = record.offset,
                   .at = to_micros(workload_.world_.now()),
                   .wanted = wanted_},
              std::span(&value, 1));
  history.add(AppendTimes{.who = number_, .from = record.offset, .time = record.append_time});
  position->next = record.offset.next();
  position->passing = {.labels = wanted_.labels};
  ++shown_;
  if (!first_time_) first_time_ = record.append_time;
  firsts_.try_emplace(shard, record.offset);
  ++workload_.counts_.tailed;
}

void TailOrderChecker::take(const Gap& gap) {
  for (const WorkloadStream& stream : workload_.streams_) {
    if (stream.name != gap.stream) continue;
    const ShardKey shard{.stream = stream.id, .shard = gap.shard};
    ShardPosition* const position = position_of(shard);
    if (position == nullptr) return;
    go_to(shard, *position, gap.from);
    if (gap.reason == Errc::kTrimmed) {
      record_event(shard, {.event = TailEvent::kGap, .from = gap.from, .to = gap.to});
    } else {
      // The tail skips unreadable records because its user asked for it.
      const bool unreadable = workload_.plan_.unreadable && disk_faults_injected(workload_.world_);
      if (!unreadable || gap.to <= gap.from) {
        violation(
            fmt::format("was told that {} to {} cannot be read", gap.from.value(), gap.to.value()));
      }
      record_event(shard, {.event = TailEvent::kStart, .from = gap.to});
    }
    position->next = gap.to;
    lost_ += gap.to - gap.from;
    // Older records than asked for may follow it, too.
    position->passing.labels = wanted_.labels;
  }
}

void TailOrderChecker::end(const std::map<ShardKey, Offset>& ends) {
  for (const auto& [shard, position] : positions_.shards) {
    const auto known = ends.find(shard);
    if (known == ends.end()) continue;
    const Wanted wanted = asked(position.passing);
    if (!position.next) {
      record_event(shard, {.event = TailEvent::kBegin, .to = known->second, .wanted = wanted});
    } else if (*position.next < known->second) {
      record_event(shard, {.event = TailEvent::kEnd,
                           .from = *position.next,
                           .to = known->second,
                           .wanted = wanted});
    }
  }
}

void TailOrderChecker::end_last(std::uint64_t count, const std::map<ShardKey, Offset>& ends) {
  end(ends);
  if (shown_ > count) {
    return violation(fmt::format("was to show the last {} records, and showed {}", count, shown_));
  }
  Wanted older = wanted_;
  // All other records are older, or there are no others. Some of the last records may have been
  // trimmed after the tail had found its start.
  if (shown_ + lost_ >= count) {
    if (!first_time_) return;
    older.since = *first_time_ + Duration(1);
  }
  TailOrderChecker before(workload_, {}, {});
  for (const auto& [shard, position] : positions_.shards) {
    const auto first = firsts_.find(shard);
    const auto known = ends.find(shard);
    if (count == 0 || (first == firsts_.end() && known == ends.end())) continue;
    before.record_event(shard, {.event = TailEvent::kBegin,
                                .to = first == firsts_.end() ? known->second : first->second,
                                .wanted = older});
  }
}

}  // namespace lignum::jepsen
