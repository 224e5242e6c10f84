#include "jepsen/live/recorder.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/timeline.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

constexpr double kMomentsPerSecond = 1e6;
constexpr Moment kPauseLeast = 1'000'000;
constexpr std::size_t kViolationsMax = 100;

Outcome outcome_of(const Result<AppendAck>& outcome) {
  if (outcome) return Outcome::kOk;
  if (outcome.error().code() == Errc::kOffsetMismatch) return Outcome::kMismatch;
  return outcome.error().outcome_unknown() ? Outcome::kUnknown : Outcome::kFailed;
}

// Computes the quantiles of the current second's latencies, which it sorts.
void close_second(SecondStats& second, std::vector<double>& latencies) {
  if (latencies.empty()) return;
  std::ranges::sort(latencies);
  second.p50_ms = latencies[latencies.size() / 2];
  second.p99_ms = latencies[latencies.size() * 99 / 100];
  second.max_ms = latencies.back();
  latencies.clear();
}

}  // namespace

Moment Recorder::now() const {
  return std::chrono::duration_cast<std::chrono::microseconds>(std::chrono::steady_clock::now() -
                                                               begun_)
      .count();
}

std::uint32_t Recorder::new_client() {
  const MutexLock lock(mutex_);
  return clients_++;
}

SecondStats& Recorder::this_second() {
  const auto number = static_cast<std::size_t>(seconds());
  while (seconds_.size() <= number) {
    if (!seconds_.empty()) close_second(seconds_.back(), latencies_);
    seconds_.emplace_back();
  }
  return seconds_.back();
}

void Recorder::note_ack(ShardKey shard, const Append& append, Offset offset) {
  Progress& progress = shards_[shard];
  if (append.returned - progress.last_ack > kPauseLeast && progress.last_ack > 0) {
    pauses_.push_back({.from = static_cast<double>(progress.last_ack) / kMomentsPerSecond,
                       .to = static_cast<double>(append.returned) / kMomentsPerSecond});
  }
  progress.last_ack = append.returned;
  progress.end = std::max(progress.end, offset + append.count);
  acked_ += append.count;
  this_second().acked += append.count;
  latencies_.push_back(static_cast<double>(append.returned - append.invoked) / 1000);
}

void Recorder::end(ShardKey shard, Append append, const Result<AppendAck>& outcome) {
  const MutexLock lock(mutex_);
  append.outcome = outcome_of(outcome);
  append.returned = append.outcome == Outcome::kUnknown ? kNever : now();
  if (outcome) {
    append.offset = outcome->offset;
    if (ShardKey{.stream = outcome->stream, .shard = outcome->shard} != shard) {
      violations_.emplace_back("an append was acknowledged in another shard");
    }
    note_ack(shard, append, outcome->offset);
    if (outcome->append_time != WallTime()) {
      history_.shard(shard).add(AppendTimes{.who = append.value.client(),
                                            .from = outcome->offset,
                                            .count = append.count,
                                            .time = outcome->append_time});
    }
  } else if (append.outcome == Outcome::kUnknown) {
    this_second().unknown += append.count;
  } else if (append.outcome == Outcome::kFailed) {
    this_second().failed += append.count;
  }
  history_.shard(shard).add(append);
}

void Recorder::add(ShardKey shard, const Read& read, std::span<const Value> values) {
  const MutexLock lock(mutex_);
  this_second().read += values.size();
  history_.shard(shard).add(read, values);
}

void Recorder::add(ShardKey shard, const Tail& tail, std::span<const Value> values) {
  const MutexLock lock(mutex_);
  this_second().read += values.size();
  history_.shard(shard).add(tail, values);
}

void Recorder::add(ShardKey shard, const Trimmed& read) {
  const MutexLock lock(mutex_);
  history_.shard(shard).add(read);
}

void Recorder::add(ShardKey shard, const Label& label) {
  const MutexLock lock(mutex_);
  history_.shard(shard).add(label);
}

void Recorder::add(ShardKey shard, const AppendTimes& reported_times) {
  const MutexLock lock(mutex_);
  history_.shard(shard).add(reported_times);
}

void Recorder::allow_trim(ShardKey shard, Offset start) {
  const MutexLock lock(mutex_);
  shards_[shard].start = std::max(shards_[shard].start, start);
  history_.shard(shard).add(Trim{.start = start, .at = now()});
}

void Recorder::add_log(ShardKey shard, const LogChunk& chunk, std::span<const Value> values) {
  const MutexLock lock(mutex_);
  history_.shard(shard).add_log(chunk, values);
}

void Recorder::violate(std::string what) {
  const MutexLock lock(mutex_);
  if (violations_.size() < kViolationsMax) violations_.push_back(std::move(what));
}

Offset Recorder::end_of(ShardKey shard) const {
  const MutexLock lock(mutex_);
  const auto found = shards_.find(shard);
  return found == shards_.end() ? Offset() : found->second.end;
}

Offset Recorder::start_of(ShardKey shard) const {
  const MutexLock lock(mutex_);
  const auto found = shards_.find(shard);
  return found == shards_.end() ? Offset() : found->second.start;
}

std::uint64_t Recorder::acked() const {
  const MutexLock lock(mutex_);
  return acked_;
}

void Recorder::report(Timeline& timeline) {
  const MutexLock lock(mutex_);
  if (!seconds_.empty()) close_second(seconds_.back(), latencies_);
  timeline.seconds = seconds_;
  timeline.pauses = pauses_;
}

}  // namespace lignum::jepsen::live
