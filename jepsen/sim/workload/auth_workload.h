#pragma once

// The workload of the cluster simulator that checks authorization while permissions change. A rule
// grants a user one permission on a set of streams; the rules are replicated to every node.

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/workload.h"
#include "net/proto/client.pb.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/group/metadata_cache.h"
#include "server/service/call.h"

namespace lignum::jepsen {

// Simulates a user and an administrator who keeps changing that user's permissions.
//
// The user sends requests without side effects about one of the workload's streams to any node.
// Each reply is checked against two invariants:
//
// - no node serves a request that the rules it has applied forbid;
// - no node refuses a request that was permitted before it was sent, however far the node lags.
//
// After the faults end, a change must take effect on every node within one second. Owned by a Run.
class AuthWorkload {
 public:
  // All arguments must outlive this object.
  AuthWorkload(World& world, std::vector<SimNode*> nodes, const Workload& workload);

  // Runs until end().
  void begin();
  void end() { running_ = false; }

  // Called after all faults have ended. Revokes all permissions, retrying until it succeeds.
  void settle();
  // True once the revocation that settle() started has succeeded.
  [[nodiscard]] bool settled() const { return settling_ && rules_.has_value(); }
  // True if every node knows the latest permissions.
  [[nodiscard]] bool known_everywhere() const;

 private:
  struct PendingRequest {
    wire::Request request;
    server::Permission permission = server::Permission::kRead;
    // The reply reveals stream contents, so the rules in force when it is sent apply.
    bool tells = false;
    // The node's user table and the administrator's change count at the time of the request.
    server::MetadataCache::UsersPtr users{};
    std::uint64_t change = 0;
  };

  void act();
  void send_request(SimNode& node);
  [[nodiscard]] PendingRequest draw_request();
  void verify(SimNode& node, const PendingRequest& pending,
              const server::ServiceReply& service_reply);
  // Replaces the rules of the user. The first calls create an administrator and the user.
  void change(const std::vector<server::Rule>& rules);
  [[nodiscard]] Payload next_command(const std::vector<server::Rule>& rules) const;
  [[nodiscard]] bool allows(const server::AccessTable& users, server::Permission permission) const;

  World& world_;
  const std::vector<SimNode*> nodes_;
  const Workload& workload_;
  Random random_;
  std::string stream_;
  bool running_ = false;
  bool settling_ = false;
  // Counts the attempts to change the rules, and their ends.
  std::uint64_t change_ = 0;
  // The rules known to be in force. Empty while a change is in flight.
  std::optional<std::vector<server::Rule>> rules_;
};

}  // namespace lignum::jepsen
