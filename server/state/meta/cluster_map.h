#pragma once

// The nodes of the cluster, and which of them should hold the replicas of each group.
//
// Part of group 0's state (meta_state.h): changed only by its commands, so every node has the same
// map. It says what is wanted; the groups follow (server/group/membership_reconciler.h), and so do
// the nodes (server/group/host/replica_reconciler.h).

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/state/meta/placement.h"

namespace lignum::server {

// Fails if a member does not understand commands of this version (net::kCommandVersion): its
// replicas would halt. Members that never said hello do not count, because they have no replicas
// yet. kUnsupported names the oldest member; kUnavailable: no member is known.
[[nodiscard]] Result<void> check_command_supported(std::span<const net::NodeRoute> members,
                                                   std::uint32_t command_version);
// Fails with kUnsupported if the logs may contain commands that a new member does not understand.
// It must understand as much as the oldest member.
[[nodiscard]] Result<void> check_joining_node(std::span<const net::NodeRoute> members,
                                              std::uint32_t command_version);

class ClusterMap {
 public:
  // Data groups of one cluster.
  static constexpr std::size_t kGroupsMax = 10'000;
  static constexpr std::size_t kNodesMax = 1'000;

  // Every node has a replica of every group.
  void begin(const std::vector<net::NodeRoute>& nodes, std::span<const GroupId> data_groups);

  // Returns the id of the node: a new one, or the present one of the same incarnation. The node
  // `replaces` is forgotten. kOverloaded: there are kNodesMax nodes.
  Result<NodeId> add_node(NodeIncarnation incarnation, std::optional<NodeId> replaces);
  // The following methods return kNotFound for a node that is not a member.
  Result<void> remove_node(NodeId node);
  // Takes address, start and zone from `heard`.
  Result<void> set_address(const net::NodeRoute& hello_route);
  Result<void> set_draining(NodeId node, bool draining);
  // A node that gets a replica gets it with a new incarnation, made from `epoch`: it must not be
  // taken for the replica that the node may have had before. kInvalidArgument: no such group.
  Result<void> set_replicas(const GroupReplicas& wanted, Epoch epoch);
  // Adds a group, whose first voters are these replicas.
  Result<void> add_group(const GroupReplicas& wanted, Epoch epoch);

  // In the order in which they joined.
  [[nodiscard]] const std::vector<net::NodeRoute>& nodes() const { return nodes_; }
  [[nodiscard]] const net::GroupRoutes& groups() const { return groups_; }
  [[nodiscard]] NodeId next_node() const { return next_node_; }

  // Groups that have changed since the last call.
  [[nodiscard]] std::set<GroupId> take_changes();
  // Brings back what was stored.
  void restore_nodes(std::vector<net::NodeRoute> nodes, NodeId next_node);
  void restore_group(GroupId group, net::GroupRoute route);

 private:
  [[nodiscard]] net::NodeRoute* find(NodeId node);
  [[nodiscard]] Result<std::vector<ReplicaId>> replicas_on(const GroupReplicas& wanted,
                                                           const std::vector<ReplicaId>& now,
                                                           Epoch epoch);

  std::vector<net::NodeRoute> nodes_;
  // Never given to a node yet.
  NodeId next_node_{1};
  net::GroupRoutes groups_;
  std::set<GroupId> changed_;
};

// The secret by which the nodes of a cluster know each other. Pure.
//
// Each node has it in its data directory (server/process/credentials.h), and the keys of encrypted
// connections follow from it. Group 0 stores only the public keys of the current token and of the
// retired ones.

// 64 hexadecimal digits in lower case: 32 random bytes.
[[nodiscard]] bool is_cluster_token(std::string_view text);

}  // namespace lignum::server
