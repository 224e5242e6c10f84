// Measures the baseline: starts its servers and sends them the load.

#include "cli/bench/baseline_benchmark.h"

#include <fmt/format.h>
#include <sys/poll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <ctime>
#include <deque>
#include <expected>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/bench/baseline_disk.h"
#include "cli/bench/baseline_server.h"
#include "cli/bench/workload.h"
#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_builder.h"
#include "storage/io/file.h"
#include "storage/io/posix_file.h"

namespace lignum::cli {

namespace {

// The baseline client, which forms batches like the client library.
//
// It has one thread, one connection, and one shard for each file. A batch is sent immediately while
// fewer than two of its shard are in flight, or when it is full and fewer than five are. Later
// records go into the next batch. In a closed loop each acknowledgement starts the next record on
// the same shard. With a rate, records start on a schedule.

class BaselineLoad {
 public:
  // Returns the CPU seconds of the server so far.
  using ServerCpu = CopyableFunction<double()>;

  BaselineLoad(BaselineSocket socket, const Workload& workload);

  // Runs to the end of the measured time, and until all requests have replies.
  [[nodiscard]] Result<RunResult> run(const ServerCpu& cpu, const std::atomic<bool>& interrupted);

 private:
  using StartTimes = std::vector<BenchClock::time_point>;
  struct Batch {
    Payload bytes;
    // Start times of its records.
    StartTimes started;
  };
  struct Shard {
    BatchBuilder builder;
    StartTimes gathering;
    // Full batches that cannot be sent yet.
    std::deque<Batch> closed;
    std::size_t in_flight_count = 0;
  };
  struct Sent {
    std::size_t shard = 0;
    StartTimes started;
  };

  Result<void> start(std::size_t shard, BenchClock::time_point due);
  // Starts as many records as may be in flight, or the schedule.
  Result<void> begin();
  Result<void> start_due(BenchClock::time_point now);
  Result<void> close_batch(Shard& shard);
  Result<void> pump(std::size_t shard);
  Result<void> wait(BenchClock::time_point until);
  Result<void> hear();
  Result<void> on_ack(std::uint64_t request);

  const Workload workload_;
  BaselineSocket socket_;
  BenchValue value_;
  std::vector<Shard> shards_;
  std::unordered_map<std::uint64_t, Sent> sent_;
  std::uint64_t next_request_ = 0;
  std::uint64_t next_number_ = 0;
  std::size_t outstanding_ = 0;
  RunStats stats_;
  std::optional<Schedule> schedule_;
  bool ending_ = false;
};

TimeMs wall_ms() {
  return std::chrono::duration_cast<std::chrono::milliseconds>(
             std::chrono::system_clock::now().time_since_epoch())
      .count();
}

BaselineLoad::BaselineLoad(BaselineSocket socket, const Workload& workload)
    : workload_(workload),
      socket_(std::move(socket)),
      value_(workload.record_bytes),
      shards_(workload.groups),
      stats_(workload, BenchClock::now()) {}

Result<void> BaselineLoad::begin() {
  const auto start_time = BenchClock::now();
  stats_ = RunStats(workload_, start_time);
  if (workload_.rate) {
    schedule_.emplace(*workload_.rate, start_time);
    return {};
  }
  for (std::size_t i = 0; i < workload_.in_flight; ++i) TRY(start(i % shards_.size(), start_time));
  return {};
}

Result<RunResult> BaselineLoad::run(const ServerCpu& cpu, const std::atomic<bool>& interrupted) {
  TRY(begin());
  std::optional<double> cpu_begin;
  std::optional<double> cpu_end;
  while (!ending_ || outstanding_ > 0) {
    const auto now = BenchClock::now();
    if (!cpu_begin && now >= stats_.begin()) cpu_begin = cpu();
    if (now >= stats_.end() || interrupted) {
      if (!ending_) cpu_end = cpu();
      ending_ = true;
    }
    if (!ending_) TRY(start_due(now));
    for (std::size_t shard = 0; shard < shards_.size(); ++shard) TRY(pump(shard));
    TRY(socket_.flush());
    // With a schedule, nothing may be outstanding at the end.
    if (ending_ && outstanding_ == 0) break;
    TRY(wait(cpu_begin ? stats_.end() : stats_.begin()));
  }
  if (interrupted) return fail(Errc::kCancelled, "interrupted");
  RunResult result = stats_.result();
  result.server_cpu_seconds = cpu_end.value_or(0) - cpu_begin.value_or(0);
  return result;
}

Result<void> BaselineLoad::start_due(BenchClock::time_point now) {
  if (!schedule_) return {};
  auto& schedule = *schedule_;
  while (outstanding_ < workload_.in_flight) {
    const std::uint64_t record = schedule.next();
    const auto due = schedule.due(record);
    if (!schedule.take(now)) break;
    TRY(start(record % shards_.size(), due));
  }
  return {};
}

Result<void> BaselineLoad::start(std::size_t shard_number, BenchClock::time_point due) {
  Shard& shard = shards_[shard_number];
  const RecordInput record{.timestamp = wall_ms(),
                           .key = std::nullopt,
                           .value = value_.with(next_number_++),
                           .headers = {}};
  if (!shard.builder.empty() && shard.builder.bytes_with(record) > kBenchBatchBytes) {
    TRY(close_batch(shard));
  }
  TRY(shard.builder.add(record));
  shard.gathering.push_back(due);
  ++outstanding_;
  return {};
}

Result<void> BaselineLoad::close_batch(Shard& shard) {
  TRY_ASSIGN(bytes, shard.builder.build(std::nullopt, workload_.compression));
  shard.closed.push_back(
      {.bytes = Payload(std::move(bytes)), .started = std::exchange(shard.gathering, {})});
  return {};
}

Result<void> BaselineLoad::pump(std::size_t shard_number) {
  Shard& shard = shards_[shard_number];
  while (shard.in_flight_count < kBenchWindow) {
    if (shard.closed.empty()) {
      if (shard.builder.empty() || shard.in_flight_count >= kBenchEagerBatches) break;
      TRY(close_batch(shard));
    }
    Batch batch = std::move(shard.closed.front());
    shard.closed.pop_front();
    wire::Request request;
    request.set_id(next_request_);
    request.mutable_append()->set_stream(shard_number);
    socket_.send(request, std::move(batch.bytes));
    sent_[next_request_++] = {.shard = shard_number, .started = std::move(batch.started)};
    ++shard.in_flight_count;
  }
  return {};
}

Result<void> BaselineLoad::wait(BenchClock::time_point until) {
  if (schedule_ && !ending_ && outstanding_ < workload_.in_flight) {
    until = std::min(until, schedule_->due(schedule_->next()));
  }
  const auto left =
      std::max(std::chrono::nanoseconds(until - BenchClock::now()), std::chrono::nanoseconds(0));
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(left);
  const timespec timeout{.tv_sec = seconds.count(), .tv_nsec = (left - seconds).count()};
  pollfd polled{.fd = socket_.fd(),
                .events = static_cast<std::int16_t>(POLLIN | (socket_.wants_write() ? POLLOUT : 0)),
                .revents = 0};
  if (::ppoll(&polled, 1, ending_ ? nullptr : &timeout, nullptr) < 0 && errno != EINTR) {
    return std::unexpected(socket_error("poll"));
  }
  // The socket is readable or has failed; the read reports which.
  if ((polled.revents & ~POLLOUT) != 0) return hear();
  return {};
}

Result<void> BaselineLoad::hear() {
  TRY_ASSIGN(open, socket_.receive());
  if (!open) return fail(Errc::kUnavailable, "the baseline server has stopped");
  while (true) {
    TRY_ASSIGN(message, socket_.next());
    if (!message) return {};
    wire::Response response;
    if (!parse_proto(response, message->header)) {
      return fail(Errc::kProtocol, "the baseline server sent an invalid header");
    }
    TRY(on_ack(response.id()));
  }
}

Result<void> BaselineLoad::on_ack(std::uint64_t request) {
  const auto found = sent_.find(request);
  if (found == sent_.end()) return fail(Errc::kProtocol, "received a reply to an unknown request");
  const Sent sent = std::move(found->second);
  sent_.erase(found);
  --shards_[sent.shard].in_flight_count;
  const auto now = BenchClock::now();
  outstanding_ -= sent.started.size();
  // With fewer records in flight than shards, rotate so that every shard gets load.
  const std::size_t step = workload_.in_flight < shards_.size() ? 1 : 0;
  const bool restart = !schedule_ && !ending_ && now < stats_.end();
  for (const BenchClock::time_point started : sent.started) {
    stats_.acknowledged(started, now);
    if (restart) TRY(start((sent.shard + step) % shards_.size(), now));
  }
  return {};
}

std::string copy_name(std::size_t copy) { return fmt::format("copy-{}", copy); }

}  // namespace

Result<std::unique_ptr<BaselineBenchmark>> BaselineBenchmark::make(Options options) {
  CHECK(options.replicas >= 1 && options.replicas <= kReplicasMax);
  // Does not create the directory, because a mistyped mount point would then measure another disk.
  if (std::error_code error; !std::filesystem::is_directory(options.directory, error)) {
    return fail(Errc::kNotFound, fmt::format("'{}' is not a directory", options.directory));
  }
  std::unique_ptr<BaselineBenchmark> rig(new BaselineBenchmark(std::move(options)));
  TRY_ASSIGN(parent, storage::open_posix_directory(rig->options_.directory));
  rig->parent_ = std::move(parent);
  rig->scratch_name_ = fmt::format("logctl-bench-{}", ::getpid());
  TRY_ASSIGN(space, rig->parent_->open_directory(rig->scratch_name_));
  rig->scratch_ = std::move(space);
  for (std::size_t copy = 0; copy < rig->options_.replicas; ++copy) {
    TRY_ASSIGN(directory, rig->scratch_->open_directory(copy_name(copy)));
    rig->copies_.push_back(std::move(directory));
    if (rig->options_.kind == Files::kRecycled) {
      TRY(BaselineDisk::prepare(*rig->copies_.back(), rig->options_.files));
    }
  }
  return rig;
}

BaselineBenchmark::~BaselineBenchmark() {
  // Errors are ignored; the directory name identifies any leftover files.
  for (std::size_t copy = 0; copy < copies_.size(); ++copy) {
    [[maybe_unused]] const auto emptied = BaselineDisk::remove(*copies_[copy]);
    [[maybe_unused]] const auto removed = scratch_->remove(copy_name(copy));
  }
  if (scratch_) [[maybe_unused]]
    const auto removed = parent_->remove(scratch_name_);
}

Result<BaselineMode> BaselineBenchmark::mode_for(const Workload& workload) {
  if (options_.kind == Files::kGrowing) return BaselineMode::kGrowing;
  // About half of the bytes in flight are being flushed while the other half accumulates.
  const std::size_t flush_bytes =
      std::clamp(workload.record_bytes * workload.in_flight / workload.groups / 2,
                 storage::kBlockBytes, kBenchBatchBytes * 2);
  const auto known = modes_.find(flush_bytes);
  if (known != modes_.end()) return known->second;
  TRY_ASSIGN(mode, BaselineDisk::better_mode(*copies_.front(), flush_bytes));
  modes_[flush_bytes] = mode;
  return mode;
}

Result<RunResult> BaselineBenchmark::run(const Workload& workload,
                                         const std::atomic<bool>& interrupted) {
  CHECK(workload.groups <= options_.files);
  TRY_ASSIGN(mode, mode_for(workload));
  std::vector<std::unique_ptr<BaselineServer>> servers;
  std::vector<std::uint16_t> followers;
  for (std::size_t copy = copies_.size(); copy-- > 1;) {
    TRY_ASSIGN(follower,
               BaselineServer::start(*copies_[copy],
                                     {.files = workload.groups, .mode = mode, .followers = {}}));
    followers.push_back(follower->port());
    servers.push_back(std::move(follower));
  }
  TRY_ASSIGN(leader, BaselineServer::start(
                         *copies_.front(),
                         {.files = workload.groups, .mode = mode, .followers = followers}));
  const std::uint16_t port = leader->port();
  // Stopped first, before the followers it talks to.
  servers.push_back(std::move(leader));
  TRY_ASSIGN(socket, BaselineSocket::connect(port));
  BaselineLoad load(std::move(socket), workload);
  auto result = load.run(
      [&servers] {
        double seconds = 0;
        for (const auto& server : servers) seconds += server->cpu_seconds();
        return seconds;
      },
      interrupted);
  const std::optional<Error> failure = servers.back()->failure();
  while (!servers.empty()) servers.pop_back();
  if (failure) return std::unexpected(*failure);
  if (result) result->note = baseline_mode_name(mode);
  return result;
}

}  // namespace lignum::cli
