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
#include "raft/base/types.h"

namespace lignum::jepsen {

TailWitness::TailWitness(Workload& workload, ReaderPlaces places, const Wanted& wanted)
    : workload_(workload),
      number_(workload.new_tail()),
      places_(std::move(places)),
      wanted_(wanted) {
  if (std::exchange(places_.labels, wanted.labels) != wanted.labels) places_.last.reset();
  for (auto& [shard, place] : places_.shards) {
    place.passing.labels &= wanted.labels;
    if (place.next) tell(shard, {.event = TailEvent::kStart, .from = *place.next});
  }
}

void TailWitness::begin_here() {
  for (auto& [shard, place] : places_.shards) {
    if (!place.next) place.passing.called_after = workload_.world_.now();
  }
}

void TailWitness::breach(const std::string& what) {
  workload_.world_.violate(Verdict::kSafety, fmt::format("tail {} {}", number_, what));
}

void TailWitness::tell(ShardKey shard, Tail tail) {
  tail.client = number_;
  tail.at = workload_.world_.now();
  workload_.history_.shard(shard).add(tail);
}

TailWitness::Place* TailWitness::place_of(ShardKey shard) {
  const auto found = places_.shards.find(shard);
  if (found != places_.shards.end()) return &found->second;
  breach(fmt::format("was given records of shard {}/{}, which it does not read",
                     shard.stream.value(), shard.shard.value()));
  return nullptr;
}

Wanted TailWitness::asked(Wanted passing) const {
  passing.until = wanted_.until;
  return passing;
}

void TailWitness::go_to(ShardKey shard, Place& place, Offset offset) {
  if (!place.next) {
    tell(shard, {.event = TailEvent::kBegin, .to = offset, .wanted = place.passing});
  } else if (*place.next < offset) {
    tell(shard,
         {.event = TailEvent::kPass, .from = *place.next, .to = offset, .wanted = place.passing});
  }
  place.next = offset;
}

void TailWitness::take(const ReadRecord& record) {
  const ShardKey shard{.stream = record.stream_id, .shard = record.shard};
  Place* const place = place_of(shard);
  if (place == nullptr) return;
  const MergedPlace at{.time = record.append_time, .shard = shard, .offset = record.offset};
  if (places_.last && at <= *places_.last) {
    breach(
        fmt::format("is out of order: {} of shard {}/{}, appended at {}, comes after {} of "
                    "shard {}/{}, appended at {}",
                    at.offset.value(), shard.stream.value(), shard.shard.value(), at.time,
                    places_.last->offset.value(), places_.last->shard.stream.value(),
                    places_.last->shard.shard.value(), places_.last->time));
  }
  places_.last = at;
  const Value value = value_of(record.value);
  if (value != Value::unreadable() && !workload_.book_.matches(value, record)) {
    breach(
        fmt::format("was given the record at {} of shard {}/{} with another key, level or field "
                    "than it was appended with",
                    at.offset.value(), shard.stream.value(), shard.shard.value()));
  }
  // The final check reports a repeated record.
  if (!place->next || *place->next < record.offset) go_to(shard, *place, record.offset);
  ShardHistory& history = workload_.history_.shard(shard);
  history.add(Tail{.client = number_,
                   .event = TailEvent::kRecords,
                   .from = record.offset,
                   .at = workload_.world_.now(),
                   .wanted = wanted_},
              std::span(&value, 1));
  history.add(Stamp{.who = number_, .from = record.offset, .time = record.append_time});
  place->next = record.offset.next();
  place->passing = {.labels = wanted_.labels};
  ++shown_;
  if (!first_time_) first_time_ = record.append_time;
  firsts_.try_emplace(shard, record.offset);
  ++workload_.counts_.tailed;
}

void TailWitness::take(const Gap& gap) {
  for (const WorkloadStream& stream : workload_.streams_) {
    if (stream.name != gap.stream) continue;
    const ShardKey shard{.stream = stream.id, .shard = gap.shard};
    Place* const place = place_of(shard);
    if (place == nullptr) return;
    go_to(shard, *place, gap.from);
    if (gap.reason == Errc::kTrimmed) {
      tell(shard, {.event = TailEvent::kGap, .from = gap.from, .to = gap.to});
    } else {
      // The tail skips unreadable records because its user asked for it.
      const bool unreadable = workload_.plan_.unreadable && disks_struck(workload_.world_);
      if (!unreadable || gap.to <= gap.from) {
        breach(
            fmt::format("was told that {} to {} cannot be read", gap.from.value(), gap.to.value()));
      }
      tell(shard, {.event = TailEvent::kStart, .from = gap.to});
    }
    place->next = gap.to;
    lost_ += gap.to - gap.from;
    // Older records than asked for may follow it, too.
    place->passing.labels = wanted_.labels;
  }
}

void TailWitness::end(const std::map<ShardKey, Offset>& ends) {
  for (const auto& [shard, place] : places_.shards) {
    const auto known = ends.find(shard);
    if (known == ends.end()) continue;
    const Wanted wanted = asked(place.passing);
    if (!place.next) {
      tell(shard, {.event = TailEvent::kBegin, .to = known->second, .wanted = wanted});
    } else if (*place.next < known->second) {
      tell(shard,
           {.event = TailEvent::kEnd, .from = *place.next, .to = known->second, .wanted = wanted});
    }
  }
}

void TailWitness::end_last(std::uint64_t count, const std::map<ShardKey, Offset>& ends) {
  end(ends);
  if (shown_ > count) {
    return breach(fmt::format("was to show the last {} records, and showed {}", count, shown_));
  }
  Wanted older = wanted_;
  // All other records are older, or there are no others. Some of the last records may have been
  // trimmed after the tail had found its start.
  if (shown_ + lost_ >= count) {
    if (!first_time_) return;
    older.since = *first_time_ + 1;
  }
  TailWitness before(workload_, {}, {});
  for (const auto& [shard, place] : places_.shards) {
    const auto first = firsts_.find(shard);
    const auto known = ends.find(shard);
    if (count == 0 || (first == firsts_.end() && known == ends.end())) continue;
    before.tell(shard, {.event = TailEvent::kBegin,
                        .to = first == firsts_.end() ? known->second : first->second,
                        .wanted = older});
  }
}

}  // namespace lignum::jepsen
