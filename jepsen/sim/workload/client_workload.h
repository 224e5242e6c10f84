#pragma once

// The operations of one user in the cluster simulator: appends, reads, tails and trims. A tail is a
// streaming read of one or more shards, merged in the order of append times; a trim deletes a
// shard's records before an offset.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/tail_order_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/workload.h"
#include "net/client/client.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// A user of a simulated cluster: draws random operations, runs them with its client, and adds their
// results to the history (the record of all client operations, which is checked at the end of the
// run).
//
// Owned by a Workload. If its client is killed, the user continues with a new one and a new client
// number in the history. The outcomes of the old client's pending appends stay unknown.
class ClientWorkload {
 public:
  // The workload must outlive this object. `host` is its host number in the network.
  ClientWorkload(Workload& workload, HostNumber host, std::uint32_t number);
  ~ClientWorkload();
  ClientWorkload(const ClientWorkload&) = delete;
  ClientWorkload& operator=(const ClientWorkload&) = delete;

  // Runs operations until quiet().
  void begin();
  void quiet() { running_ = false; }
  // Simulates a crash of the client process, and starts a new client.
  void kill_client();
  // Appends once to every shard and repeats that until it is acknowledged. Calls `acked` for each
  // shard.
  void probe(const CopyableFunction<void()>& acked);
  // True if no append is pending.
  [[nodiscard]] bool idle() const { return open_.empty(); }
  // Adds all pending appends to the history with an unknown outcome.
  void finish();
  [[nodiscard]] SimClient& client() { return *client_; }

 private:
  // An append without an outcome.
  struct Open {
    ShardKey shard;
    Append append;
  };
  using OpenId = std::uint64_t;
  struct ShardTarget {
    const WorkloadStream* stream;
    ShardNumber shard;
    [[nodiscard]] ShardKey key() const { return {.stream = stream->id, .shard = shard}; }
  };

  void start_client();
  void plan_next();
  void act();
  void append();
  void append_expecting();
  void read();
  // Searches for an offset by time.
  void ask_for_time();
  // Reads all records of some severity levels with a separate tail.
  void scan_levels();
  void on_scanned(SimTail& tail);
  // Sends a request that every node must refuse.
  void append_invalid();
  void append_oversized();
  void trim();
  void trim_to(ShardTarget target, Offset before);
  // `requested.first_kept` is the requested offset.
  void on_trimmed(ShardTarget target, Trimmed requested, const net::CallResult& result);
  void follow();
  void on_tail_update(SimTail& tail);
  // Returns a checker for a tail over all streams from the beginning.
  [[nodiscard]] std::unique_ptr<TailOrderChecker> make_order_checker(std::uint32_t labels);
  void probe_shard(ShardTarget target, const CopyableFunction<void()>& acked);

  [[nodiscard]] ShardTarget draw_shard_target();
  [[nodiscard]] Record draw_record(ShardTarget target, Value value);
  OpenId open(ShardTarget target, Append append);
  void close(OpenId id, const Result<AppendAck>& outcome);
  // `read` is the request. Its end is set if it was linearizable.
  void on_read(ShardTarget target, Read read, const net::CallResult& result);

  Workload& workload_;
  World& world_;
  const HostNumber host_;
  const std::uint32_t number_;
  Random random_;
  std::unique_ptr<SimClient> client_;
  // For the current client: its number in the history and its next sequence number.
  std::uint32_t client_number_ = 0;
  std::uint64_t sequence_ = 0;
  bool running_ = false;
  OpenId next_open_ = 1;
  std::map<OpenId, Open> open_;
  // The ends and starts of the shards that this user knows.
  std::map<ShardKey, Offset> ends_;
  std::map<ShardKey, Offset> starts_;
  // For the parameters of searches.
  Random searches_;
  // The checkers of the following tail and of the tail that reads to the end.
  std::unique_ptr<TailOrderChecker> following_;
  std::unique_ptr<TailOrderChecker> scanning_;
  // Ends of the acknowledged records when the second tail was opened.
  std::map<ShardKey, Offset> scan_ends_;
};

}  // namespace lignum::jepsen
