#pragma once

// Records what the clients of a `jepsen live` run observe. The result is the history
// (check/history.h) that the linearizability checker verifies after the run.

#include <chrono>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/timeline.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

// Collects the history of a run, and per-second statistics for the report.
//
// Thread-safe; shared by all clients. Needs about 100 bytes per record appended or read.
class Recorder {
 public:
  Recorder() : begun_(std::chrono::steady_clock::now()) {}

  // Microseconds since the start of the run.
  [[nodiscard]] Moment now() const;
  [[nodiscard]] double seconds() const { return static_cast<double>(now()) / 1e6; }
  // Allocates a client number for a producer, reader or tail.
  [[nodiscard]] std::uint32_t new_client() EXCLUDES(mutex_);

  // Adds a finished append to the history. The caller fills in `append` except for its outcome,
  // reply time and offset, which this function sets. The append time in the acknowledgement may be
  // 0 if it is unknown.
  void end(ShardKey shard, Append append, const Result<AppendAck>& outcome) EXCLUDES(mutex_);
  // Each add() puts one observation into the shard's history. `values` are the IDs of the records
  // that were read.
  void add(ShardKey shard, const Read& read, std::span<const Value> values) EXCLUDES(mutex_);
  void add(ShardKey shard, const Tail& tail, std::span<const Value> values = {}) EXCLUDES(mutex_);
  void add(ShardKey shard, const Trimmed& read) EXCLUDES(mutex_);
  void add(ShardKey shard, const Label& label) EXCLUDES(mutex_);
  void add(ShardKey shard, const AppendTimes& reported_times) EXCLUDES(mutex_);
  // Notes that the records below `start` may be deleted from now on. Call it before requesting the
  // trim, which may take effect even if the request fails.
  void allow_trim(ShardKey shard, Offset start) EXCLUDES(mutex_);
  // Adds a part of one replica's log as it is at the end of the run.
  void add_log(ShardKey shard, const LogChunk& chunk, std::span<const Value> values)
      EXCLUDES(mutex_);
  // Records a violation that the history checker cannot detect.
  void violate(std::string what) EXCLUDES(mutex_);

  // Returns the offset after the last acknowledged record of a shard.
  [[nodiscard]] Offset end_of(ShardKey shard) const EXCLUDES(mutex_);
  // Returns the offset below which allow_trim() has permitted records to be deleted.
  [[nodiscard]] Offset start_of(ShardKey shard) const EXCLUDES(mutex_);
  // Returns the number of acknowledged records.
  [[nodiscard]] std::uint64_t acked() const EXCLUDES(mutex_);

  // Valid only after all clients have stopped.
  [[nodiscard]] const History& history() const { return history_; }
  [[nodiscard]] const std::vector<std::string>& violations() const { return violations_; }
  // Adds what the clients saw to the report.
  void report(Timeline& timeline) EXCLUDES(mutex_);

 private:
  // Returns the statistics of the current second, finalizing earlier ones.
  SecondStats& this_second() REQUIRES(mutex_);
  void note_ack(ShardKey shard, const Append& append, Offset offset) REQUIRES(mutex_);

  const std::chrono::steady_clock::time_point begun_;
  mutable Mutex mutex_;
  History history_;  // GUARDED_BY(mutex_) until the clients have ended
  std::vector<std::string> violations_;
  std::uint32_t clients_ GUARDED_BY(mutex_) = 0;
  std::uint64_t acked_ GUARDED_BY(mutex_) = 0;
  struct Progress {
    Offset start;
    Offset end;
    Moment last_ack = 0;
  };
  std::map<ShardKey, Progress> shards_ GUARDED_BY(mutex_);
  std::vector<SecondStats> seconds_ GUARDED_BY(mutex_);
  // Latencies in the current second, in milliseconds.
  std::vector<double> latencies_ GUARDED_BY(mutex_);
  std::vector<Pause> pauses_ GUARDED_BY(mutex_);
};

}  // namespace lignum::jepsen::live
