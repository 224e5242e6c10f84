#pragma once

// The nodes of the cluster, and which of them should hold the replicas of each group.
//
// The epoch is the version number of the cluster metadata. Each node describes itself in its hello,
// the first message on a connection.
//
// Part of the cluster metadata (meta_state.h) and changed only by its commands, so every node has
// the same map. It describes the desired state, toward which the groups
// (server/group/membership_reconciler.h) and the nodes (server/group/host/replica_reconciler.h)
// converge.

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
#include "storage/format/feature_level.h"

namespace lignum::server {

// Fails with kConflict if the node has not reported that it supports `level`.
[[nodiscard]] Result<void> check_node_supports(const net::NodeRoute& node, FeatureLevel level);

// Returns the kUnavailable error of a new cluster that is waiting for `founders` to join.
[[nodiscard]] Error forming_error(std::span<const std::string> founders);

class ClusterMap {
 public:
  // Maximum number of data groups in a cluster.
  static constexpr std::size_t kGroupsMax = 10'000;
  static constexpr std::size_t kNodesMax = 1'000;

  // Initializes the map with a replica of every group on every node.
  void begin(const std::vector<net::NodeRoute>& nodes, std::span<const GroupId> data_groups);

  // Returns the node's id: a new one, or the existing one of the same incarnation. The node
  // `replaces` is removed. Fails with kOverloaded if there are already kNodesMax nodes.
  Result<NodeId> add_node(NodeIncarnation incarnation, std::optional<NodeId> replaces);
  // The following methods return kNotFound for a node that is not a member.
  Result<void> remove_node(NodeId node);
  // Updates a node's address, start number (how often it has started) and zone (failure domain) to
  // the values in `hello_route`, which the node has reported.
  Result<void> set_address(const net::NodeRoute& hello_route);
  // The replicas of a draining node are moved to other nodes.
  Result<void> set_draining(NodeId node, bool draining);
  // A cordoned node keeps its replicas, but gives up its leaderships.
  Result<void> set_cordoned(NodeId node, bool cordoned);
  // Sets the nodes that should hold a group. A new replica gets a new incarnation, derived from
  // `epoch`, so that it is not mistaken for an earlier replica on the same node. Fails with
  // kInvalidArgument if there is no such group.
  Result<void> set_replicas(const GroupReplicas& wanted, Epoch epoch);
  // Adds a group, whose first voters are these replicas.
  Result<void> add_group(const GroupReplicas& wanted, Epoch epoch);

  // In the order in which they joined.
  [[nodiscard]] const std::vector<net::NodeRoute>& nodes() const { return nodes_; }
  [[nodiscard]] const net::GroupRoutes& groups() const { return groups_; }
  // The id that the next new node gets.
  [[nodiscard]] NodeId next_node() const { return next_node_; }

  // Groups that have changed since the last call.
  [[nodiscard]] std::set<GroupId> take_changes();
  // These restore the map from a checkpoint or snapshot file.
  void restore_nodes(std::vector<net::NodeRoute> nodes, NodeId next_node);
  void restore_group(GroupId group, net::GroupRoute route);

 private:
  [[nodiscard]] net::NodeRoute* find(NodeId node);
  [[nodiscard]] Result<std::vector<ReplicaId>> replicas_on(const GroupReplicas& wanted,
                                                           const std::vector<ReplicaId>& now,
                                                           Epoch epoch);

  std::vector<net::NodeRoute> nodes_;
  // The lowest id that has not been assigned.
  NodeId next_node_{1};
  net::GroupRoutes groups_;
  std::set<GroupId> changed_;
};

// The cluster token: the secret with which nodes authenticate each other.
//
// Each node stores it in its data directory (server/process/credentials.h), and the TLS keys are
// derived from it. The metadata group stores only the public keys of the current and retired
// tokens.

// Returns true for 64 lowercase hexadecimal digits (32 random bytes).
[[nodiscard]] bool is_cluster_token(std::string_view text);

}  // namespace lignum::server
