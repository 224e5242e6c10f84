#pragma once

// The reading clients of the `jepsen live` workload. They run while faults are injected, and pass
// what they read to the Recorder, whose history is checked after the run.

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

// A client that issues linearizable reads of the newest records of random shards. Each read must
// include every append acknowledged before it began. Not thread-safe.
class Reader {
 public:
  Reader(const Workload::Options& options, Recorder& recorder, std::uint64_t seed);
  void read_until(StopSignal& stop);

 private:
  void read(ShardKey shard);

  const Workload::Options& options_;
  Recorder& recorder_;
  Random random_;
  const std::uint32_t number_;
  std::unique_ptr<Client> client_;
};

// A client that tails a whole stream: it reads all shards, merged by append time, as records
// arrive. It periodically reopens the tail from its cursor, the text that stores the tail's
// position. Not thread-safe.
class Follower {
 public:
  // `levels` is a bit mask of the log levels to read.
  Follower(const Workload::Options& options, Recorder& recorder, std::uint64_t seed,
           std::uint32_t levels);
  void follow_until(StopSignal& stop);

 private:
  // Consecutive records of a shard, which are added to the history together.
  struct ShardPosition {
    Offset next;
    WallTime time;
    std::vector<Value> run;
  };
  // Opens a tail at the cursor.
  [[nodiscard]] std::unique_ptr<::lignum::Tail> open();
  // Reads from the tail until it is time to restart.
  void follow(::lignum::Tail& tail, StopSignal& stop);
  void take(const ReadRecord& record);
  void take(const Gap& gap);
  // Notes that the tail has passed the records before `offset`.
  void pass(ShardKey shard, const ShardPosition& position, Offset offset);
  void note_run(ShardKey shard, ShardPosition& position);
  void note_runs();

  const Workload::Options& options_;
  Recorder& recorder_;
  Random random_;
  const std::uint32_t number_;
  const Wanted wanted_;
  std::unique_ptr<Client> client_;
  std::string cursor_;
  std::map<ShardKey, ShardPosition> positions_;
  // The last record in the order of merged tails.
  WallTime last_time_;
  ShardKey last_shard_;
};

}  // namespace lignum::jepsen::live
