#pragma once

// The workload of the cluster simulator that adds shards to a stream under load, and checks the
// rule key-order (docs/design/0047-adding-shards.md). A tail is a streaming read of all shards of a
// stream, merged in the order of append times, which are the timestamps that leaders assign.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/client/client.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Appends records with a few keys to a stream that keeps growing, and follows it with a tail that
// sometimes resumes from its cursor.
//
// Owned by a Workload; uses the client of its first user. Nothing else uses the stream. Checks
// that:
//
// - the tail returns every acknowledged record once, in the order of append times;
// - it returns the acknowledged records of one producer and key in the order in which they were
// sent;
// - an added shard opens later than shard 0 has announced it;
// - a growth that was requested completes.
class GrowthWorkload {
 public:
  // The world must outlive this object. `client` returns the client to use. It is called for every
  // operation, because a killed client is replaced.
  GrowthWorkload(World& world, CopyableFunction<SimClient&()> client);

  // Runs random operations until quiet().
  void begin();
  void quiet() { running_ = false; }
  // The client was killed, and with it the producer and the tail.
  void client_lost();
  // Checks the added shards of the node's replicas. Called after events on the node.
  void observe(SimNode& node);
  // All faults have ended: the stream must reach its number of shards, and the tail its end.
  void settle();
  // False while the checks that settle() started are in progress.
  [[nodiscard]] bool idle() const { return !settle_by_; }

 private:
  // One record. Its index in records_ is its value.
  struct Sent {
    std::uint32_t producer = 0;
    std::uint32_t key = 0;
    bool acknowledged = false;
    bool returned = false;
  };

  void later();
  void act();
  void create();
  void grow();
  void append();
  void open_tail();
  void on_tail_update(SimTail& tail);
  void on_record(const ReadRecord& record);
  void watch_settling();
  void check_key_order();
  void violation(const std::string& what);

  World& world_;
  const CopyableFunction<SimClient&()> client_;
  Random random_;
  bool running_ = false;
  std::optional<StreamId> id_;
  // The largest numbers of shards that were requested, and acknowledged.
  std::uint32_t requested_;
  std::uint32_t shards_;
  // observe() has seen the shards below this number open.
  std::uint32_t observed_;
  std::uint32_t producer_ = 0;
  std::size_t in_flight_ = 0;
  std::vector<Sent> records_;

  bool tail_is_open_ = false;
  std::string cursor_;
  // The indexes of the records that the tail has returned, and the append time of the last one.
  std::vector<std::size_t> returned_;
  WallTime last_time_;
  std::optional<MonotonicTime> settle_by_;
};

}  // namespace lignum::jepsen
