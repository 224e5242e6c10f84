#pragma once

// Determines when a node that has just started contributes fully to the fault tolerance of its
// cluster, so that an operator may stop the next node. /readyz reports the result.
//
// The routing table is the node's copy of the cluster metadata, which assigns the replicas of each
// group to nodes. A node that loses its disk returns with a new node ID, and its old ID remains a
// voter until each group has replaced it. A cluster created with
// --peers is forming until those nodes, its founders, have joined (cluster_bootstrap.h).

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/cluster.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// Compares the status reports of all nodes with the routing table. The node has caught up when:
//
//   - it is a member of a cluster that has formed, and that contains most of its peers (--peers);
//   - it hosts every replica assigned to it, and votes wherever it is meant to;
//   - each of these has applied the commit index that its leader first reported after the start;
//   - no group lacks a replica that this node could hold, or has a voter that has left the cluster;
//   - with three or more peers, every group has three voters.
//
// Performs no I/O; not thread-safe.
class CatchUpCheck {
 public:
  // `peers` is the setting --peers, and may be empty.
  CatchUpCheck(NodeId self, std::vector<std::string> peers)
      : self_(self), peers_(std::move(peers)) {}

  // Returns what the node is still waiting for, or an empty string if it has caught up. `reports`
  // come from the nodes that have answered, including this one. `table` must be newer than them.
  [[nodiscard]] std::string pending(const net::RoutingTable& table,
                                    std::span<const wire::StatReply> reports);

 private:
  [[nodiscard]] std::string pending_membership(const net::RoutingTable& table) const;
  // `replicas` has the status of the group on each node.
  [[nodiscard]] std::string pending_group(
      const net::RoutingTable& table, GroupId group,
      const std::map<NodeId, const wire::GroupStatus*>& replicas);

  const NodeId self_;
  const std::vector<std::string> peers_;
  // The first commit index that each group's leader has reported.
  std::map<GroupId, std::uint64_t> targets_;
};

// Returns what a forming cluster is waiting for, or an empty string if it may begin to serve: every
// founder has answered, and every group has its voters among the nodes that have answered.
[[nodiscard]] std::string pending_formation(const net::RoutingTable& table,
                                            std::span<const wire::StatReply> reports);

// Polls the status of all nodes until this node has caught up. The result then holds until the
// process ends, so load and rebalancing cannot make it flap. On the metadata leader of a forming
// cluster, it also completes the bootstrap.
//
// Owned by App; must outlive the reactors and the internal client. Thread-safe.
class CatchUpMonitor {
 public:
  static constexpr Duration kRequestTimeout = kSecond;

  // `node` must outlive this object. `peers` is the setting --peers, and may be empty.
  CatchUpMonitor(const ServiceContext& node, std::vector<std::string> peers)
      : node_(node), check_(NodeId(node.info.node_id), std::move(peers)) {}

  // Starts a poll, unless one is in flight. Does not block. Called about once a second.
  void on_tick();
  // Returns what the node is still waiting for, or an empty string once it has caught up.
  [[nodiscard]] std::string pending() const EXCLUDES(mutex_);

 private:
  void request_own_status();
  void evaluate() EXCLUDES(mutex_);

  const ServiceContext& node_;
  // The next three belong to the poll in flight. Each request writes its own element of reports_.
  CatchUpCheck check_;
  std::vector<wire::StatReply> reports_;
  std::atomic<std::size_t> open_requests_ = 0;
  std::atomic<bool> polling_ = false;
  mutable Mutex mutex_;
  std::string pending_ GUARDED_BY(mutex_) = "this node has not heard from the other nodes";
};

}  // namespace lignum::server
