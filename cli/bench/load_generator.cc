#include "cli/bench/load_generator.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/bench/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/io/thread_name.h"

namespace lignum::cli {

void AckVerifier::acknowledged(std::size_t shard, std::uint64_t offset, std::uint64_t number) {
  ++acknowledged_;
  if (acknowledged_ - unchecked_ > kEntriesMax) {
    ++unchecked_;
    return;
  }
  shards_[shard].push_back({.offset = offset, .number = number});
}

void AckVerifier::found(std::size_t shard, std::uint64_t offset,
                        std::optional<std::uint64_t> number) {
  if (!number) return;
  if (!std::exchange(sorted_, true)) {
    for (auto& acks : shards_) std::ranges::sort(acks);
  }
  auto& acks = shards_[shard];
  const auto promise = std::ranges::lower_bound(acks, Ack{.offset = offset, .number = *number});
  if (promise == acks.end() || promise->offset != offset || promise->number != *number) return;
  // A duplicate of this record is not counted again.
  if (!std::exchange(promise->found, true)) ++found_;
}

AckVerifier::Result AckVerifier::result() const {
  return {.acknowledged = acknowledged_,
          .found = found_,
          .lost = acknowledged_ - unchecked_ - found_,
          .unchecked = unchecked_};
}

namespace {

Result<std::size_t> data_groups(Client& client) {
  TRY_ASSIGN(stat, client.stat());
  return static_cast<std::size_t>(std::ranges::count_if(
      stat.groups, [](const NodeGroupStat& group) { return group.group != kMetaGroup; }));
}

}  // namespace

Result<BenchStreams> BenchStreams::named(Client& client, const std::string& name) {
  BenchStreams streams;
  auto described = client.describe_stream(name);
  if (!described && described.error().code() == Errc::kNotFound) {
    described = client.create_stream(name, {.shards = 1, .retention = {}, .retention_bytes = {}});
  }
  if (!described) return std::unexpected(described.error());
  streams.names_.push_back(name);
  return streams;
}

Result<BenchStreams> BenchStreams::pinned(Client& client, std::string_view prefix,
                                          std::size_t groups) {
  TRY_ASSIGN(available, data_groups(client));
  if (groups > available) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the node has {} data groups, so --groups is at most {}", available,
                            available));
  }
  BenchStreams streams;
  std::set<GroupId> taken;
  Result<void> failed;
  for (std::size_t i = 0; i < groups * kTriesPerGroup && taken.size() < groups; ++i) {
    const std::string name = fmt::format("{}-{}", prefix, i);
    const auto made =
        client.create_stream(name, {.shards = 1, .retention = {}, .retention_bytes = {}});
    if (!made) {
      failed = std::unexpected(made.error());
      break;
    }
    streams.made_.push_back(name);
    if (!made->shards.empty() && taken.insert(made->shards.front().group).second) {
      streams.names_.push_back(name);
    }
  }
  if (failed && taken.size() < groups) {
    failed = fail(Errc::kUnavailable,
                  fmt::format("the ring put {} streams into {} groups only, not into {}",
                              streams.made_.size(), taken.size(), groups));
  }
  if (!failed) {
    // The original error takes precedence over a failed cleanup.
    [[maybe_unused]] const auto removed = streams.remove(client);
    return std::unexpected(failed.error());
  }
  return streams;
}

Result<void> BenchStreams::remove(Client& client) {
  Result<void> outcome;
  for (const std::string& name : std::exchange(made_, {})) {
    const auto deleted = client.request_deletion(name, {.now = true});
    if (!deleted && outcome) outcome = std::unexpected(deleted.error());
  }
  return outcome;
}

AppendLoad::AppendLoad(Client& client, std::vector<std::string> streams, const Workload& workload,
                       AckVerifier* verifier)
    : client_(client),
      streams_(std::move(streams)),
      workload_(workload),
      verifier_(verifier),
      slots_(workload.in_flight),
      starters_value_(workload.record_bytes),
      callbacks_value_(workload.record_bytes),
      stats_(workload, BenchClock::now()) {}

Result<RunResult> AppendLoad::run(const ServerCpu& cpu, const std::atomic<bool>& interrupted) {
  const auto start_time = BenchClock::now();
  const RunStats clock(workload_, start_time);
  {
    const MutexLock lock(mutex_);
    stats_ = clock;
    for (std::size_t slot = slots_.size(); slot > 0; --slot) free_.push_back(slot - 1);
  }
  std::optional<Schedule> schedule;
  if (workload_.rate) {
    schedule.emplace(*workload_.rate, start_time);
  } else {
    start_first();
  }
  Schedule* const on_schedule = schedule ? &*schedule : nullptr;
  go_on_until(clock.begin(), on_schedule, interrupted);
  // The query takes a round trip, which must not delay the records that are due meanwhile.
  std::future<std::optional<double>> asked = std::async(std::launch::async, [cpu] {
    set_thread_name("cpu-sample");
    return cpu();
  });
  go_on_until(clock.end(), on_schedule, interrupted);
  const std::optional<double> cpu_end = cpu();
  const std::optional<double> cpu_begin = asked.get();
  ending_ = true;
  const MutexLock lock(mutex_);
  // The client gives every append an outcome by its deadline.
  while (outstanding_ > 0) changed_.wait(mutex_);
  if (failure_) return std::unexpected(*failure_);
  if (interrupted) return fail(Errc::kCancelled, "interrupted");
  RunResult result = stats_.result();
  if (cpu_begin && cpu_end) result.server_cpu_seconds = *cpu_end - *cpu_begin;
  return result;
}

// The callback of this append fills the window, so that the records form the same batches as in the
// baseline. From here they would race with the client's thread, which may send the first few alone.
// A closed loop keeps such a split, and would need twice as many flushes in some runs.
void AppendLoad::start_first() {
  {
    const MutexLock lock(mutex_);
    std::erase(free_, 0U);
    outstanding_ = 1;
  }
  start(0, 0, BenchClock::now(), starters_value_);
}

void AppendLoad::go_on_until(BenchClock::time_point deadline, Schedule* schedule,
                             const std::atomic<bool>& interrupted) {
  // The interval of checks for an interruption.
  constexpr std::chrono::milliseconds kInterruptPollInterval{50};
  while (!interrupted) {
    const auto now = BenchClock::now();
    if (now >= deadline) return;
    auto until = std::min(now + kInterruptPollInterval, deadline);
    if (schedule != nullptr) {
      start_due(*schedule, now);
      until = std::min(until, schedule->due(schedule->next()));
    }
    if (!wait_until(until)) return;
  }
}

void AppendLoad::start_due(Schedule& schedule, BenchClock::time_point now) {
  while (!ending_) {
    const std::uint64_t record = schedule.next();
    std::uint64_t slot = 0;
    {
      const MutexLock lock(mutex_);
      if (free_.empty() || !schedule.take(now)) return;
      slot = free_.back();
      free_.pop_back();
      ++outstanding_;
    }
    start(slot, record % streams_.size(), schedule.due(record), starters_value_);
  }
}

bool AppendLoad::wait_until(BenchClock::time_point deadline) {
  const MutexLock lock(mutex_);
  // With a schedule and a full window, overdue records start as soon as a slot is free.
  const bool starved = workload_.rate && free_.empty();
  if (starved) deadline = std::max(deadline, BenchClock::now() + std::chrono::milliseconds(1));
  while (!failure_ && BenchClock::now() < deadline) {
    if (starved && !free_.empty()) break;
    if (!changed_.wait_until(mutex_, deadline)) break;
  }
  return !failure_;
}

void AppendLoad::start(std::uint64_t slot, std::size_t shard, BenchClock::time_point due,
                       BenchValue& value) {
  Slot& mine = slots_[slot];
  mine = {.started = due, .number = next_number_.fetch_add(1), .shard = shard};
  const auto appended = client_.append_view(
      streams_[shard],
      {.time = {}, .key = {}, .value = value.with(mine.number), .level = {}, .fields = {}}, *this,
      slot);
  if (!appended) {
    const MutexLock lock(mutex_);
    if (!failure_) failure_ = appended.error();
    ending_ = true;
    --outstanding_;
    changed_.notify_all();
  }
}

void AppendLoad::on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) {
  const auto now = BenchClock::now();
  bool restart = !workload_.rate && first.has_value() && !ending_;
  std::vector<std::uint64_t> unused;
  {
    const MutexLock lock(mutex_);
    restart = restart && now < stats_.end();
    if (!first) {
      if (!failure_) failure_ = first.error();
      ending_ = true;
    } else {
      std::uint64_t offset = first->offset.value();
      for (const std::uint64_t tag : tags) {
        const Slot& slot = slots_[tag];
        stats_.acknowledged(slot.started, now);
        if (verifier_ != nullptr) verifier_->acknowledged(slot.shard, offset++, slot.number);
      }
    }
    if (restart) {
      unused.swap(free_);
      outstanding_ += unused.size();
    } else {
      outstanding_ -= tags.size();
      // With a schedule, the starting thread needs a wakeup only if it is waiting for a slot.
      const bool awaited = free_.empty() || ending_;
      free_.insert(free_.end(), tags.begin(), tags.end());
      if (awaited) changed_.notify_all();
    }
  }
  if (!restart) return;
  // With fewer records in flight than shards, rotate so that every shard gets load.
  const std::size_t step = slots_.size() < streams_.size() ? 1 : 0;
  for (const std::uint64_t tag : tags) {
    start(tag, (slots_[tag].shard + step) % streams_.size(), now, callbacks_value_);
  }
  for (const std::uint64_t slot : unused)
    start(slot, slot % streams_.size(), now, callbacks_value_);
}

namespace {

constexpr std::chrono::milliseconds kTimeout{1000};
// Checks for an interruption only once per this many items, to keep the loop fast.
constexpr std::uint64_t kInterruptCheckEvery = 4096;

Result<void> for_each_record(Client& client, const std::string& stream,
                             const std::atomic<bool>& interrupted,
                             const CopyableFunction<void(const ReadRecord&)>& visit) {
  TailOptions options;
  options.streams = {stream};
  options.start.kind = TailStart::Kind::kEarliest;
  options.skip_gaps = true;
  TRY_ASSIGN(tail, client.tail(std::move(options)));
  for (std::uint64_t items = 0;; ++items) {
    TRY_ASSIGN(item, tail->next(kTimeout));
    if (const auto* record = std::get_if<ReadRecord>(&item)) {
      visit(*record);
    } else if (std::holds_alternative<Tail::End>(item)) {
      return {};
    } else if (interrupted) {
      return fail(Errc::kCancelled, "interrupted");
    }
    if (items % kInterruptCheckEvery == 0 && interrupted)
      return fail(Errc::kCancelled, "interrupted");
  }
}

}  // namespace

Result<RunResult> run_read_load(Client& client, const std::string& stream,
                                const std::atomic<bool>& interrupted) {
  RunResult result;
  const auto start = BenchClock::now();
  TRY(for_each_record(client, stream, interrupted, [&result](const ReadRecord& record) {
    ++result.records;
    result.bytes += record.value.size();
  }));
  result.seconds = std::chrono::duration<double>(BenchClock::now() - start).count();
  return result;
}

Result<void> read_back(Client& client, const std::vector<std::string>& streams,
                       AckVerifier& verifier, const std::atomic<bool>& interrupted) {
  for (std::size_t shard = 0; shard < streams.size(); ++shard) {
    TRY(for_each_record(client, streams[shard], interrupted, [&](const ReadRecord& record) {
      verifier.found(shard, record.offset.value(), BenchValue::number_in(record.value));
    }));
  }
  return {};
}

}  // namespace lignum::cli
