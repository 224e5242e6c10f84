#pragma once

// Generates the load of `logctl bench append` and `bench read` on a real cluster: creates streams,
// appends and reads, and verifies acknowledged records. The benchmark spreads its streams over
// several groups to use them in parallel.

#include <atomic>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cli/bench/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace lignum::cli {

// Remembers the acknowledged records of a benchmark: the serial number that the benchmark wrote
// into each record's value, and the record's offset. After everything was read back, each record
// must be at its offset. Used by one thread.
class AckVerifier {
 public:
  // Number of records that are remembered. Further ones are only counted, as `unchecked`.
  static constexpr std::size_t kEntriesMax = std::size_t{32} << 20;

  // `shards` is the number of streams in the benchmark, each of which has one shard. The `shard`
  // arguments below are indexes into that list of streams.
  explicit AckVerifier(std::size_t shards) : shards_(shards) {}

  // Notes that the record with the serial `number` in its value was acknowledged at `offset`.
  void acknowledged(std::size_t shard, std::uint64_t offset, std::uint64_t number);
  // Called for each record that was read back. `number` is nullopt if its value has no serial
  // number.
  void found(std::size_t shard, std::uint64_t offset, std::optional<std::uint64_t> number);

  struct Result {
    std::uint64_t acknowledged = 0;
    // Records that were read back at their acknowledged offsets.
    std::uint64_t found = 0;
    // Records that are missing, or have another record at their offset.
    std::uint64_t lost = 0;
    // Acknowledged records that were not remembered.
    std::uint64_t unchecked = 0;
  };
  // Called after everything was read back.
  [[nodiscard]] Result result() const;

 private:
  struct Ack {
    std::uint64_t offset = 0;
    std::uint64_t number = 0;
    bool found = false;
    auto operator<=>(const Ack&) const = default;
  };

  // The records of each shard in acknowledgement order, sorted when the first record is read back.
  // Deques avoid the pauses of a growing vector.
  std::vector<std::deque<Ack>> shards_;
  bool sorted_ = false;
  std::uint64_t acknowledged_ = 0;
  std::uint64_t found_ = 0;
  std::uint64_t unchecked_ = 0;
};

// The streams that a benchmark appends to: an existing one, or new ones with one shard each in
// different groups. New ones are deleted afterwards.
class BenchStreams {
 public:
  // The cluster chooses the group of a new stream by consistent hashing, so pinned() creates
  // streams until enough groups are covered. It tries at most this many streams per group.
  static constexpr std::size_t kTriesPerGroup = 64;

  // Uses the stream with this name, and creates it with one shard if it does not exist. remove()
  // does not delete this stream.
  [[nodiscard]] static Result<BenchStreams> named(Client& client, const std::string& name);
  // Creates streams named PREFIX-0, PREFIX-1 ..., one in each of `groups` different groups. Fails
  // with kInvalidArgument if the cluster has fewer groups that store shards.
  [[nodiscard]] static Result<BenchStreams> pinned(Client& client, std::string_view prefix,
                                                   std::size_t groups);

  [[nodiscard]] const std::vector<std::string>& names() const { return names_; }
  // Deletes the streams that pinned() created. After an error it continues with the others, and
  // returns the first error.
  [[nodiscard]] Result<void> remove(Client& client);

 private:
  std::vector<std::string> names_;
  std::vector<std::string> made_;
};

// The load of `bench append`, sent with the client library.
//
// Without Workload::rate the load is a closed loop: a fixed number of records is in flight, and the
// callback of each append starts the next one on the same stream, so that no other thread has to
// wake up. With a rate, the thread that calls run() appends records on a schedule. An AppendLoad is
// used for one run, and does not own the streams.
class AppendLoad final : public AppendListener {
 public:
  // Returns the CPU seconds of the server so far, or nullopt if they are unknown.
  using ServerCpu = CopyableFunction<std::optional<double>()>;

  // Each of `streams` must have one shard. `verifier` may be null.
  AppendLoad(Client& client, std::vector<std::string> streams, const Workload& workload,
             AckVerifier* verifier);

  // Appends for the duration that the workload specifies, or until `interrupted` is set, and then
  // waits for the results of all appends. The first failed append ends the run with its error.
  [[nodiscard]] Result<RunResult> run(const ServerCpu& cpu, const std::atomic<bool>& interrupted);

  // Called by the client library with the result for consecutive records of one batch. `tags`
  // identify the records, and `first` is the error or the acknowledgement of the first record.
  void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) override;

 private:
  // The data of one append in flight; the tag of the append is the index of its slot in slots_.
  // Used only by the thread that starts the append, then by its callback.
  struct Slot {
    BenchClock::time_point started;
    std::uint64_t number = 0;
    std::size_t shard = 0;
  };

  // Appends a record with this slot. After an error the slot is free again, and the run ends.
  void start(std::uint64_t slot, std::size_t shard, BenchClock::time_point due, BenchValue& value);
  void start_first();
  // Runs until the deadline, an interruption or a failure. Starts the records of `schedule`, which
  // is null in a closed loop.
  void go_on_until(BenchClock::time_point deadline, Schedule* schedule,
                   const std::atomic<bool>& interrupted);
  void start_due(Schedule& schedule, BenchClock::time_point now);
  // Returns false if the run has failed.
  bool wait_until(BenchClock::time_point deadline) EXCLUDES(mutex_);

  Client& client_;
  const std::vector<std::string> streams_;
  const Workload workload_;
  AckVerifier* const verifier_;
  std::vector<Slot> slots_;
  // The buffers for record values: one for the thread that calls run(), and one for the callbacks.
  BenchValue starters_value_;
  BenchValue callbacks_value_;
  std::atomic<std::uint64_t> next_number_{0};
  std::atomic<bool> ending_{false};

  Mutex mutex_;
  ConditionVariable changed_;
  RunStats stats_ GUARDED_BY(mutex_);
  std::vector<std::uint64_t> free_ GUARDED_BY(mutex_);
  std::size_t outstanding_ GUARDED_BY(mutex_) = 0;
  std::optional<Error> failure_ GUARDED_BY(mutex_);
};

// Reads one stream from its first record to its current committed end, and counts the bytes of the
// values. Returns kCancelled if interrupted.
[[nodiscard]] Result<RunResult> run_read_load(Client& client, const std::string& stream,
                                              const std::atomic<bool>& interrupted);

// Reads the streams, each with one shard, and passes their records to `verifier`.
[[nodiscard]] Result<void> read_back(Client& client, const std::vector<std::string>& streams,
                                     AckVerifier& verifier, const std::atomic<bool>& interrupted);

}  // namespace lignum::cli
