#include "server/group/meta/replica_allocator.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "server/base/env.h"
#include "server/replica/replica.h"
#include "server/state/meta/cluster_map.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/placement.h"

namespace lignum::server {

namespace {

bool contains(const std::vector<NodeId>& nodes, NodeId node) {
  return std::ranges::find(nodes, node) != nodes.end();
}

// True if one failure explains why these nodes are silent: they are a single node, or are all in
// one of three or more zones. With fewer zones, a zone has the majority of some groups, which could
// not replace their replicas.
bool is_one_failure(const std::map<NodeId, MonotonicTime>& silent, const ClusterMap& map) {
  // A node without a zone is its own.
  using Zone = std::pair<std::string_view, NodeId>;
  std::set<Zone> zones;
  std::set<Zone> silent_zones;
  for (const net::NodeRoute& node : map.nodes()) {
    const Zone zone(node.zone, node.zone.empty() ? node.replica.node : NodeId());
    zones.insert(zone);
    if (silent.contains(node.replica.node)) silent_zones.insert(zone);
  }
  return silent.size() == 1 || (silent_zones.size() == 1 && zones.size() >= kReplicasPerGroup);
}

}  // namespace

ReplicaAllocator::ReplicaAllocator(const Replica& replica, const MetaState& state,
                                   Duration replace_after)
    : replica_(replica), state_(state), map_(state.map()), replace_after_(replace_after) {}

std::vector<GroupReplicas> ReplicaAllocator::placements() const {
  std::vector<GroupReplicas> placements;
  for (const auto& [group, route] : map_.groups()) {
    placements.push_back({.group = group,
                          .nodes = {},
                          .nodes_max = voters_max(group, state_.table()->feature_level())});
    for (const ReplicaId& replica : route.replicas) placements.back().nodes.push_back(replica.node);
    if (disks_ && disks_->group_bytes.contains(group)) {
      placements.back().bytes = disks_->group_bytes.at(group);
    }
  }
  return placements;
}

bool ReplicaAllocator::active() const {
  if (map_.nodes().size() == 1) {
    const net::NodeRoute& only = map_.nodes().front();
    return !only.address.empty() && std::ranges::any_of(map_.groups(), [&only](const auto& group) {
      const std::vector<ReplicaId>& replicas = group.second.replicas;
      return replicas.size() != 1 || replicas.front().node != only.replica.node;
    });
  }
  return !map_.nodes().empty() && std::ranges::none_of(map_.nodes(), [this](const auto& node) {
    return node.address.empty() && replicas_on(node.replica.node) > 0;
  });
}

std::optional<NodeId> ReplicaAllocator::last_node(std::optional<NodeId> without) const {
  std::optional<NodeId> last;
  for (const net::NodeRoute& node : map_.nodes()) {
    if (node.draining || node.replica.node == without) continue;
    if (last || node.address.empty()) return std::nullopt;
    last = node.replica.node;
  }
  return last;
}

std::size_t ReplicaAllocator::replicas_on(NodeId node) const {
  return static_cast<std::size_t>(std::ranges::count_if(map_.groups(), [node](const auto& group) {
    const std::vector<ReplicaId>& replicas = group.second.replicas;
    return std::ranges::find(replicas, node, &ReplicaId::node) != replicas.end();
  }));
}

bool ReplicaAllocator::can_drain(NodeId node) const {
  if (last_node(node)) return true;
  const std::vector<PlacementNode> left = nodes({node});
  return std::ranges::count(left, false, &PlacementNode::leaving) >=
         std::ptrdiff_t{kReplicasPerGroup};
}

std::vector<PlacementNode> ReplicaAllocator::nodes(const std::vector<NodeId>& lost) const {
  std::set<NodeId> silent;
  for (const raft::PeerStatus& peer : replica_.core().peers()) {
    if (!peer.recently_active) silent.insert(peer.replica.node);
  }
  std::vector<PlacementNode> nodes;
  for (const net::NodeRoute& node : map_.nodes()) {
    const NodeId id = node.replica.node;
    // The node has joined but never sent a hello.
    if (node.address.empty() && replicas_on(id) == 0) continue;
    nodes.push_back({.node = id,
                     .zone = node.zone,
                     .leaving = node.draining || contains(lost, id),
                     .silent = silent.contains(id)});
    if (!disks_ || !disks_->nodes.contains(id)) continue;
    nodes.back().disk_bytes = disks_->nodes.at(id).disk_bytes;
    nodes.back().other_bytes = disks_->nodes.at(id).other_bytes;
  }
  return nodes;
}

std::vector<NodeId> ReplicaAllocator::lost_nodes(const Now& now) {
  std::vector<NodeId> lost;
  std::map<NodeId, MonotonicTime> silent;
  for (const raft::PeerStatus& peer : replica_.core().peers()) {
    const NodeId node = peer.replica.node;
    if (peer.recently_active) continue;
    // Skip peers that have left the cluster but are not yet replaced in the metadata group.
    const auto& members = map_.nodes();
    if (std::ranges::find(members, peer.replica, &net::NodeRoute::replica) == members.end())
      continue;
    if (replicas_on(node) == 0) {
      lost.push_back(node);
      continue;
    }
    const auto before = silent_since_.find(node);
    silent.emplace(node, before == silent_since_.end() ? now.monotonic : before->second);
  }
  silent_since_ = std::move(silent);
  if (!is_one_failure(silent_since_, map_)) return lost;
  for (const auto& [node, since] : silent_since_) {
    if (now.monotonic - since >= replace_after_) lost.push_back(node);
  }
  return lost;
}

std::vector<GroupReplicas> ReplicaAllocator::next(const Now& now) {
  const std::vector<NodeId> lost = lost_nodes(now);
  const std::map<GroupId, NodeId> reported = std::exchange(stalled_, {});
  std::vector<GroupReplicas> groups = placements();
  if (const auto last = last_node()) {
    const std::vector<NodeId> only = {*last};
    std::erase_if(groups, [&only](const GroupReplicas& group) { return group.nodes == only; });
    for (GroupReplicas& group : groups) group.nodes = only;
    return groups;
  }
  for (GroupReplicas& group : groups) {
    const auto stalled = reported.find(group.group);
    if (stalled == reported.end()) continue;
    const auto since = silent_since_.find(stalled->second);
    if (since != silent_since_.end() && now.monotonic - since->second >= kRetargetAfter) {
      group.stalled = stalled->second;
    }
  }
  const std::vector<PlacementNode> all_nodes = nodes(lost);
  // A node that has not reported its disk usage would look empty, and would get back the replicas
  // that were moved off it.
  const auto is_measured = [this](const PlacementNode& node) {
    return node.leaving || (disks_ && (disks_->complete || disks_->nodes.contains(node.node)));
  };
  const bool measured = std::ranges::all_of(all_nodes, is_measured);
  return place_replicas(
      all_nodes, groups,
      {.disks = disks_ && disks_->relieve_full_disks, .counts = measured || !expects_disks_});
}

std::vector<GroupReplicas> ReplicaAllocator::place_new_groups(std::size_t count) const {
  std::vector<PlacementNode> responsive = nodes({});
  for (PlacementNode& node : responsive) node.leaving = node.leaving || node.silent;
  std::vector<GroupReplicas> now = placements();
  const GroupId last = now.back().group;
  for (std::size_t i = 1; i <= count; ++i) {
    now.push_back({.group = GroupId(last.value() + static_cast<std::uint32_t>(i)), .nodes = {}});
  }
  std::vector<GroupReplicas> placed = place_replicas(responsive, now);
  std::erase_if(placed, [last](const GroupReplicas& group) { return group.group <= last; });
  // With two voters, losing either would prevent the group from starting. It therefore starts with
  // one and grows like any other group.
  for (GroupReplicas& group : placed) {
    if (group.nodes.size() < kReplicasPerGroup)
      group.nodes.erase(group.nodes.begin() + 1, group.nodes.end());
  }
  return placed;
}

std::vector<ReplicaMove> ReplicaAllocator::moves_without(NodeId node) const {
  const std::vector<PlacementNode> left = nodes({node});
  std::vector<GroupReplicas> now = placements();
  std::vector<ReplicaMove> moves;
  if (const auto last = last_node(node)) {
    for (const GroupReplicas& group : now) {
      if (contains(group.nodes, node))
        moves.push_back({.group = group.group, .from = node, .to = *last});
    }
    return moves;
  }
  // Each round moves one replica of a group.
  const RebalanceOptions rebalance{.disks = false};
  for (auto next = place_replicas(left, now, rebalance); !next.empty();
       next = place_replicas(left, now, rebalance)) {
    for (GroupReplicas& changed : next) {
      const auto placement =
          std::ranges::lower_bound(now, changed.group, {}, &GroupReplicas::group);
      for (const NodeId to : changed.nodes) {
        if (contains(placement->nodes, to)) continue;
        const auto from = std::ranges::find_if(
            placement->nodes, [&](const NodeId old) { return !contains(changed.nodes, old); });
        moves.push_back({.group = changed.group,
                         .from = from == placement->nodes.end() ? NodeId(0) : *from,
                         .to = to});
      }
      *placement = std::move(changed);
    }
  }
  return moves;
}

}  // namespace lignum::server
