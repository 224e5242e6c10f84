#pragma once

// The workload of the cluster simulator that moves shards between Raft groups and checks their
// sections. A move seals the previous section, which then accepts no more appends.

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/call.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/service/call.h"
#include "server/state/shard/shard_state.h"

namespace lignum::jepsen {

// Converts a node's reply to the result that a client would see.
[[nodiscard]] net::CallResult result_of(const server::ServiceReply& service_reply);

// Simulates the internal client with which a node sends requests to other nodes, for example during
// a move. Routes a request to the node that can serve it, and retries like the real client.
// Requests and replies are lost on cut links, and some requests are delivered again much later.
// Owned by ShardMoveWorkload, BootstrapScenario or the run.
class SimInternalClient {
 public:
  // All arguments must outlive this object.
  SimInternalClient(World& world, SimNetwork& network, std::vector<SimNode*> nodes);

  // Stops the delayed redelivery of requests.
  void stop_duplicating() { repeats_ = false; }

 private:
  struct PendingCall {
    SimNode& from;
    std::uint64_t life = 0;
    net::Call call;
    int attempt = 0;
    bool done = false;
  };
  using PendingCallPtr = std::shared_ptr<PendingCall>;

  void attempt(const PendingCallPtr& pending_call);
  [[nodiscard]] SimNode& choose(const net::Call& call);
  // If `reply` is false, the reply is discarded.
  void deliver(const PendingCallPtr& pending_call, SimNode& to, bool reply);
  void on_reply(const PendingCallPtr& pending_call, net::CallResult result);
  static void finish(PendingCall& pending_call, net::CallResult result);

  World& world_;
  SimNetwork& network_;
  const std::vector<SimNode*> nodes_;
  Random random_;
  bool repeats_ = true;
};

// Simulates an operator who continually moves shards between groups, in both directions, and
// cancels some moves.
//
// Checks the sections in every state that a replica has applied: each section is in exactly one
// group, begins where its predecessor ends, has later append times (the timestamps that leaders
// assign), and is trimmed only after its predecessor. Owned by a Run.
class ShardMoveWorkload {
 public:
  // All arguments must outlive this object. The nodes must not have started yet. `every` is the
  // mean time between two moves.
  ShardMoveWorkload(World& world, SimNetwork& network, const std::vector<SimNode*>& nodes,
                    Duration every);

  void begin();
  // Starts no further moves, and cancels those that are still only planned.
  void end();
  // Checks the sections of the node's replicas. Called after events on the node.
  void observe(SimNode& node);
  // Describes where the cluster metadata and the groups still disagree. Empty if they agree.
  [[nodiscard]] std::string unfinished() const;

 private:
  // The most that any replica has applied of a section.
  struct Seen {
    GroupId group;
    Offset first;
    WallTime after;
    Offset start{};
    Offset next{};
    WallTime last_append;
    bool sealed = false;
    bool stream_deleted = false;
  };

  void act();
  // Runs the balancer, which chooses shards to move by load, as the real server does once per
  // second.
  void balance();
  void move(SimNode& leader, const net::StreamRoute& stream, ShardNumber shard, GroupId to);
  void note(GroupId group, ShardKey stored, const server::Shard& section);
  void compare(ShardKey later_key);
  void violation(ShardKey stored, const char* what);
  [[nodiscard]] SimNode* leader() const;
  [[nodiscard]] static std::string unfinished_in(const net::RoutingTable& table, GroupId group,
                                                 const server::ShardState& state);

  World& world_;
  const std::vector<SimNode*> nodes_;
  const Duration every_;
  SimInternalClient internal_client_;
  Random random_;
  bool running_ = false;
  // Indexed by the key under which a group stores the section.
  std::map<ShardKey, Seen> seen_;
  std::map<std::pair<HostNumber, GroupId>, Index> looked_;
};

}  // namespace lignum::jepsen
