#pragma once

// Decides on which nodes the replicas of each Raft group belong. It runs on the leader of the
// metadata group. A drained node is one that the operator has asked to give up all its replicas.

#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/replica/replica.h"
#include "server/state/meta/cluster_map.h"
#include "server/state/meta/placement.h"

namespace lignum::server {

class MetaState;

// A replica that should move from one node to another.
struct ReplicaMove {
  GroupId group;
  NodeId from;
  NodeId to;
};

// The disk usage last reported by the nodes.
struct DiskUsage {
  // Only `disk_bytes` and `other_bytes` are set.
  std::map<NodeId, PlacementNode> nodes;
  // The size of the largest replica of each group.
  std::map<GroupId, std::uint64_t> group_bytes;
  // Whether to move replicas off full disks.
  bool relieve_full_disks = true;
  // True if every node has reported.
  bool complete = true;
};

// Decides which nodes should host the replicas of each group.
//
// The algorithm is in placement.h. This class tracks the nodes: which are draining, and which have
// been unresponsive for so long that their replicas are replaced. Owned by the metadata group;
// called on its reactor.
class ReplicaAllocator {
 public:
  static constexpr Duration kTick = kSecond;
  // A replica that is being copied to a node goes to another one once that node has been silent for
  // this long. A restart takes less, so it does not discard the copy.
  static constexpr Duration kRetargetAfter = 10 * kSecond;

  // The replicas of a node that has been unresponsive for `replace_after` are replaced. Both
  // references must outlive this object.
  ReplicaAllocator(const Replica& replica, const MetaState& state, Duration replace_after);

  // This replica begins to lead. From now on it measures how long other nodes are silent.
  void on_admitting() {
    silent_since_.clear();
    stalled_.clear();
    disks_.reset();
  }
  // Makes a new leader postpone rebalancing until set_disks() is called. Otherwise it could move
  // replicas back to a full disk.
  void expect_disks() { expects_disks_ = true; }
  void set_disks(DiskUsage disks) { disks_ = std::move(disks); }
  // The leader of `group` waits for a learner on `node` that does not reply.
  void note_stalled(GroupId group, NodeId node) { stalled_.insert_or_assign(group, node); }
  // True if placement is needed and possible: there are several nodes, or a removed one still has
  // replicas, and the address of every node with replicas is known.
  [[nodiscard]] bool active() const;
  // Returns the groups whose replicas should move now, with their new nodes. A leader calls this
  // every kTick while active(). If only one node is not drained, it gets the only replica of every
  // group. GroupReplicas::stalled is set for a group whose unresponsive learner (note_stalled()) is
  // replaced.
  [[nodiscard]] std::vector<GroupReplicas> next(const Now& now);
  // The nodes for `count` new groups: three responsive nodes, or one if there are fewer.
  [[nodiscard]] std::vector<GroupReplicas> place_new_groups(std::size_t count) const;
  // The moves if `node` were drained. Empty if it has no replicas.
  [[nodiscard]] std::vector<ReplicaMove> moves_without(NodeId node) const;
  // Whether `node` may be drained: three other nodes can take its replicas, or the cluster shrinks
  // to one node. Nodes that are drained do not count: they take no replicas.
  [[nodiscard]] bool can_drain(NodeId node) const;

 private:
  // The only member that is not drained, apart from `without`. Empty if there are more, or none.
  [[nodiscard]] std::optional<NodeId> last_node(std::optional<NodeId> without = {}) const;
  // The number of groups that have a replica on `node`.
  [[nodiscard]] std::size_t replicas_on(NodeId node) const;
  [[nodiscard]] std::vector<PlacementNode> nodes(const std::vector<NodeId>& lost) const;
  [[nodiscard]] std::vector<GroupReplicas> placements() const;
  // The nodes that should have no replicas because they do not respond: those that were silent for
  // too long, and all silent ones without replicas. No node counts as silent for too long while
  // nodes with replicas are silent in two failure domains, because the network may be at fault.
  [[nodiscard]] std::vector<NodeId> lost_nodes(const Now& now);

  const Replica& replica_;
  const MetaState& state_;
  const ClusterMap& map_;
  const Duration replace_after_;
  // The nodes with replicas that are silent now, and since when.
  std::map<NodeId, MonotonicTime> silent_since_;
  // Reported since the last next().
  std::map<GroupId, NodeId> stalled_;
  std::optional<DiskUsage> disks_;
  bool expects_disks_ = false;
};

}  // namespace lignum::server
