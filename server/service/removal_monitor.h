#pragma once

// Lets a node find out that it was removed from the cluster (docs/design/0011-joining.md).
//
// Only an unresponsive node can be removed, so it usually never receives that entry of the metadata
// log, and has to ask the other nodes.

#include <future>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// True if another node's list of `members` proves that `self` was removed. A node that lags behind
// may not know yet that `self` has joined, so the list must be as new as `confirmed`, the same
// node's response to a linearizable resolve request.
[[nodiscard]] bool proves_removal(const wire::ClusterReply& members,
                                  const wire::Response& confirmed, NodeId self);

// Returns a group that may still need the removed node `self` for a quorum, or nullopt if the
// `reports` of the members prove that none does: in each group, the leader and all its voters have
// the same configuration, without `self`. `hosted` are the data groups with a replica on `self`.
[[nodiscard]] std::optional<GroupId> group_that_may_need(NodeId self,
                                                         std::span<const GroupId> hosted,
                                                         std::span<const wire::StatReply> reports);

// Polls the other nodes while this one is out of contact with the metadata group, or knows that it
// was removed. Owned by App, and used by the main thread.
class RemovalMonitor {
 public:
  // `node` must outlive this object.
  explicit RemovalMonitor(const ServiceContext& node) : node_(node) {}

  // Evaluates the last poll and starts the next. Does not block. Called about once a second. Fails
  // with kCorrupt if the node was removed and no group needs it; the process should then exit.
  // `peers` are the other nodes that this one knows.
  [[nodiscard]] Result<void> on_tick(std::span<const NodeId> peers);
  // Says why this node keeps running although it was removed. Otherwise empty.
  [[nodiscard]] const std::string& pending() const { return pending_; }

 private:
  // Consumes replies_: updates members_, and returns the status reports.
  [[nodiscard]] std::vector<wire::StatReply> take_replies();
  // Uses `address` unless gossip has supplied one.
  void ask(NodeId member, const std::string& address);

  const ServiceContext& node_;
  const NodeId self_ = NodeId(node_.info.node_id);
  std::vector<std::future<wire::Response>> replies_;
  // The newest list of members that proves the removal.
  std::optional<wire::ClusterReply> members_;
  std::string pending_;
};

}  // namespace lignum::server
