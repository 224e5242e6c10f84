#pragma once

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
#include "server/group/router.h"
#include "server/service/call.h"

namespace lignum::jepsen {

// A user whose rights change all the time, and an administrator who changes them.
//
// The user sends requests about a stream of the workload to any node, which change nothing. Two
// promises are checked with each reply:
//
// - no node serves what the rules forbid that it had applied;
// - no node refuses what the user was given before the request, however far the node is behind.
//
// After all faults, a change has to be in force on every node within a second. Owned by a Run.
class AuthWorkload {
 public:
  // All arguments must outlive this object.
  AuthWorkload(World& world, std::vector<SimNode*> nodes, const Workload& workload);

  // Runs until end().
  void begin();
  void end() { running_ = false; }

  // All faults have ended: takes away all rights, and tries again until that is done.
  void settle();
  [[nodiscard]] bool settled() const { return settling_ && rules_.has_value(); }
  // Every node knows the newest rights.
  [[nodiscard]] bool known_everywhere() const;

 private:
  struct PendingRequest {
    wire::Request request;
    server::Permission permission = server::Permission::kRead;
    // The reply tells what is in the stream, so the rules count that hold when it leaves.
    bool tells = false;
    // Of the node, and of the administrator, at the time of the request.
    server::Router::UsersPtr users{};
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
  // What the user may do for certain. Empty while a change is on its way.
  std::optional<std::vector<server::Rule>> rules_;
};

}  // namespace lignum::jepsen
