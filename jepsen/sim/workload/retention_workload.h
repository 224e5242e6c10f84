#pragma once

// The workload of the cluster simulator that checks time-based retention under clock skew.

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/world.h"
#include "net/wire/call.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Uses a stream with a retention time of a few seconds while wall clocks are skewed (clock_skew.h).
//
// Owned by a Workload; uses the client of its first user. Nothing else uses the stream. This
// workload knows the true time of each append, and checks that:
//
// - retention never deletes a record too early, and eventually deletes all;
// - a tail over all shards makes progress, whatever the records' append times are;
// - no reader can make a group assign an append time that no clock has shown.
class RetentionWorkload {
 public:
  // The world must outlive this object. `client` returns the client to use. It is called for every
  // operation, because a killed client is replaced.
  RetentionWorkload(World& world, Duration retention, CopyableFunction<SimClient&()> client);

  // Runs random operations until quiet().
  void begin();
  void quiet() { running_ = false; }
  // All faults have ended: a tail must deliver new records, and then retention must delete
  // everything.
  void settle();
  // False while the checks that settle() started are in progress.
  [[nodiscard]] bool idle() const { return !settle_by_; }

 private:
  void later();
  void create();
  void append();
  void on_acked(const AppendAck& ack, MonotonicTime invoked);
  // Asks for the first and the next offset of a shard.
  void query_offsets(ShardNumber shard);
  void on_start(ShardNumber shard, Offset start);
  void ask_for_far_future(ShardNumber shard);
  void open_tail();
  void on_tail_update(SimTail& tail);
  void note_position(const SimTail& tail);
  void watch_settling();

  World& world_;
  const Duration retention_;
  const CopyableFunction<SimClient&()> client_;
  Random random_;
  std::uint32_t shards_;
  bool running_ = false;
  std::optional<StreamId> id_;
  std::uint64_t sequence_ = 0;
  // Earliest append times of the records that are not deleted.
  std::map<ShardNumber, std::map<Offset, MonotonicTime>> appended_;

  std::optional<MonotonicTime> settle_by_;
  // By shard: the offset that the tail must reach, and its current one.
  std::map<ShardNumber, Offset> awaited_;
  std::map<ShardNumber, Offset> tailed_;
};

}  // namespace lignum::jepsen
