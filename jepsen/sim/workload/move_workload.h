#pragma once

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
#include "net/client/call.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "server/service/call.h"
#include "server/state/shard/shard_state.h"

namespace lignum::jepsen {

// The answer of a node as a client gets it.
[[nodiscard]] net::CallResult result_of(const server::ServiceReply& service_reply);

// Stands in for the inner clients of the nodes: brings a request to the node that can serve it, and
// repeats it like the real client. Requests and replies are lost on links that are cut, and some
// requests arrive once more, much later. Owned by Moves.
class SimInternalClient {
 public:
  // All arguments must outlive this object.
  SimInternalClient(World& world, SimNetwork& network, std::vector<SimNode*> nodes);

  // No request arrives late any more.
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
  // Without `reply`, nobody waits for it.
  void deliver(const PendingCallPtr& pending_call, SimNode& to, bool reply);
  void on_reply(const PendingCallPtr& pending_call, net::CallResult result);
  static void finish(PendingCall& pending_call, net::CallResult result);

  World& world_;
  SimNetwork& network_;
  const std::vector<SimNode*> nodes_;
  Random random_;
  bool repeats_ = true;
};

// An operator who moves shards between groups all the time, also back, and withdraws some moves.
//
// It checks the sections in every state that a replica has applied: each is in one group, begins
// where the one before ends, has later times, and is trimmed only after that one. Owned by a Run.
class MoveWorkload {
 public:
  // All arguments must outlive this object. The nodes have not started yet.
  MoveWorkload(World& world, SimNetwork& network, const std::vector<SimNode*>& nodes, Moment every);

  void begin();
  // From now on it only withdraws what is still planned.
  void end();
  void observe(SimNode& node);
  // Where the catalogue and the groups do not agree yet. Empty: nowhere.
  [[nodiscard]] std::string unfinished() const;

 private:
  // The most that any replica has applied of a section.
  struct Seen {
    GroupId group;
    Offset first;
    TimeUs after = 0;
    Offset start{};
    Offset next{};
    TimeUs last_append = 0;
    bool sealed = false;
  };

  void act();
  // As logd does once a second.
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
  const Moment every_;
  SimInternalClient internal_client_;
  Random random_;
  bool running_ = false;
  // By stored key.
  std::map<ShardKey, Seen> seen_;
  std::map<std::pair<HostNumber, GroupId>, Index> looked_;
};

}  // namespace lignum::jepsen
