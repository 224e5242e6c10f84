#include "jepsen/live/reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/workload.h"
#include "jepsen/sim/workload/record_registry.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

using std::chrono::milliseconds;

constexpr milliseconds kReadPause{200};
constexpr milliseconds kReadTimeout{5000};
constexpr std::uint64_t kReadBack = 100;
constexpr milliseconds kTailWait{200};
// A follower restarts on average once per this many waits and records.
constexpr std::uint64_t kTailLife = 2000;
constexpr std::size_t kRunMax = 256;

std::unique_ptr<Client> connect(const Workload::Options& options, const std::string& name) {
  auto client = Client::connect({.endpoints = options.endpoints,
                                 .login = options.login,
                                 .insecure = true,
                                 .name = name,
                                 .request_timeout = kReadTimeout,
                                 .connect_later = true});
  CHECK(client.has_value());
  return std::move(*client);
}

}  // namespace

Reader::Reader(const Workload::Options& options, Recorder& recorder, std::uint64_t seed)
    : options_(options),
      recorder_(recorder),
      random_(seed),
      number_(recorder.new_client()),
      client_(connect(options, fmt::format("reader {}", number_))) {}

void Reader::read_until(StopSignal& stop) {
  while (stop.wait_for(kReadPause)) {
    read(options_.stream.shard(static_cast<std::uint32_t>(random_.below(options_.stream.shards))));
  }
}

void Reader::read(ShardKey shard) {
  const Offset end = recorder_.end_of(shard);
  Read read{.client = number_,
            .from = Offset(end.value() - std::min(end.value(), random_.below(kReadBack))),
            .invoked = recorder_.now()};
  const auto tail =
      client_->tail({.streams = {options_.stream.name},
                     .shard = shard.shard,
                     .start = {.kind = TailStart::Kind::kOffset, .offset = read.from}});
  if (!tail) return;
  std::vector<Value> values;
  Offset next = read.from;
  while (true) {
    const auto item = (*tail)->next(kReadTimeout);
    if (!item) {
      const Errc code = item.error().code();
      const bool kept = read.from >= recorder_.start_of(shard);
      if (code == Errc::kOffsetOutOfRange || (code == Errc::kTrimmed && kept)) {
        recorder_.violate(fmt::format("a read from {}, before the acknowledged end {}, failed: {}",
                                      read.from.value(), end.value(), item.error().describe()));
      }
      return;
    }
    if (std::holds_alternative<::lignum::Tail::End>(*item)) break;
    if (const auto* const gap = std::get_if<Gap>(&*item)) {
      recorder_.add(shard, Trimmed{.client = number_,
                                   .from = gap->from,
                                   .first_kept = gap->to,
                                   .invoked = read.invoked,
                                   .returned = recorder_.now()});
      return;
    }
    if (const auto* const record = std::get_if<ReadRecord>(&*item)) {
      values.push_back(record->offset == next ? value_of(record->value) : Value::unreadable());
      next = next.next();
    }
  }
  read.end = next;
  read.returned = recorder_.now();
  recorder_.add(shard, read, values);
}

Follower::Follower(const Workload::Options& options, Recorder& recorder, std::uint64_t seed,
                   std::uint32_t levels)
    : options_(options),
      recorder_(recorder),
      random_(seed),
      number_(recorder.new_client()),
      wanted_{.labels = levels} {
  for (std::uint32_t shard = 0; shard < options.stream.shards; ++shard) {
    positions_[options.stream.shard(shard)];
  }
}

std::unique_ptr<::lignum::Tail> Follower::open() {
  client_ = connect(options_, fmt::format("follower {}", number_));
  const TailStart start = cursor_.empty()
                              ? TailStart{.kind = TailStart::Kind::kEarliest}
                              : TailStart{.kind = TailStart::Kind::kCursor, .cursor = cursor_};
  auto tail = client_->tail({.streams = {options_.stream.name},
                             .start = start,
                             .follow = true,
                             .level_mask = wanted_.labels});
  if (!tail) return nullptr;
  for (const auto& [shard, position] : positions_) {
    recorder_.add(shard, Tail{.client = number_,
                              .event = TailEvent::kStart,
                              .from = position.next,
                              .at = recorder_.now(),
                              .wanted = wanted_});
  }
  return std::move(*tail);
}

void Follower::note_run(ShardKey shard, ShardPosition& position) {
  if (position.run.empty()) return;
  const Offset from(position.next.value() - position.run.size());
  recorder_.add(shard,
                Tail{.client = number_,
                     .event = TailEvent::kRecords,
                     .from = from,
                     .at = recorder_.now(),
                     .wanted = wanted_},
                position.run);
  recorder_.add(shard, AppendTimes{.who = number_,
                                   .from = from,
                                   .count = static_cast<std::uint32_t>(position.run.size()),
                                   .time = position.time});
  position.run.clear();
}

void Follower::note_runs() {
  for (auto& [shard, position] : positions_) note_run(shard, position);
}

void Follower::pass(ShardKey shard, const ShardPosition& position, Offset offset) {
  if (offset <= position.next) return;
  recorder_.add(shard, Tail{.client = number_,
                            .event = TailEvent::kPass,
                            .from = position.next,
                            .to = offset,
                            .at = recorder_.now(),
                            .wanted = wanted_});
}

void Follower::take(const Gap& gap) {
  const ShardKey shard{.stream = gap.stream_id, .shard = gap.shard};
  ShardPosition& position = positions_[shard];
  note_run(shard, position);
  pass(shard, position, gap.from);
  recorder_.add(shard, Tail{.client = number_,
                            .event = TailEvent::kGap,
                            .from = gap.from,
                            .to = gap.to,
                            .at = recorder_.now()});
  position.next = gap.to;
}

void Follower::take(const ReadRecord& record) {
  const ShardKey shard{.stream = record.stream_id, .shard = record.shard};
  if (std::tie(record.append_time, shard) < std::tie(last_time_, last_shard_)) {
    recorder_.violate(fmt::format("tail {} is out of order at {} of shard {}", number_,
                                  record.offset.value(), shard.shard.value()));
  }
  last_time_ = record.append_time;
  last_shard_ = shard;
  ShardPosition& position = positions_[shard];
  if (record.offset != position.next || record.append_time != position.time ||
      position.run.size() == kRunMax) {
    note_run(shard, position);
  }
  pass(shard, position, record.offset);
  position.time = record.append_time;
  position.run.push_back(value_of(record.value));
  position.next = record.offset.next();
}

void Follower::follow(::lignum::Tail& tail, StopSignal& stop) {
  while (!random_.chance(1, kTailLife)) {
    const auto item = tail.next(kTailWait);
    if (!item) {
      const Errc code = item.error().code();
      if (code == Errc::kTrimmed || code == Errc::kOffsetOutOfRange ||
          code == Errc::kOtherHistory) {
        recorder_.violate(fmt::format("tail {}: {}", number_, item.error().describe()));
      }
      break;
    }
    if (const auto* const record = std::get_if<ReadRecord>(&*item)) {
      take(*record);
    } else if (const auto* const gap = std::get_if<Gap>(&*item)) {
      take(*gap);
    } else if (!stop.wait_for(milliseconds(0))) {
      break;
    } else {
      note_runs();
    }
  }
  cursor_ = tail.cursor();
  note_runs();
}

void Follower::follow_until(StopSignal& stop) {
  while (stop.wait_for(kReadPause)) {
    if (const auto tail = open()) follow(*tail, stop);
  }
}

}  // namespace lignum::jepsen::live
