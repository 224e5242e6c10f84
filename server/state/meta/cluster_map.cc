#include "server/state/meta/cluster_map.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <expected>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/state/meta/placement.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

namespace {

std::unexpected<Error> no_member(NodeId node) {
  return fail(Errc::kNotFound, fmt::format("the cluster has no node {}", node.value()));
}

}  // namespace

Result<void> check_node_supports(const net::NodeRoute& node, FeatureLevel level) {
  if (node.max_feature_level >= level) return {};
  return fail(Errc::kConflict,
              fmt::format("node {} does not support feature level {}; upgrade it first",
                          node.replica.node.value(), level.value()));
}

Error forming_error(std::span<const std::string> founders) {
  return {Errc::kUnavailable,
          fmt::format("the cluster is new and serves no clients until all of {} have joined",
                      fmt::join(founders, ", "))};
}

void ClusterMap::begin(const std::vector<net::NodeRoute>& nodes,
                       std::span<const GroupId> data_groups) {
  nodes_ = nodes;
  net::GroupRoute everywhere;
  for (const net::NodeRoute& node : nodes_) {
    next_node_ = std::max(next_node_, NodeId(node.replica.node.value() + 1));
    everywhere.replicas.push_back(node.replica);
  }
  std::ranges::sort(everywhere.replicas);
  groups_[kMetaGroup] = everywhere;
  for (const GroupId group : data_groups) groups_[group] = everywhere;
  for (const auto& [group, route] : groups_) changed_.insert(group);
}

net::NodeRoute* ClusterMap::find(NodeId node) {
  const auto found = std::ranges::find_if(
      nodes_, [node](const net::NodeRoute& each) { return each.replica.node == node; });
  return found == nodes_.end() ? nullptr : &*found;
}

Result<NodeId> ClusterMap::add_node(NodeIncarnation incarnation, std::optional<NodeId> replaces) {
  for (const net::NodeRoute& node : nodes_) {
    if (node.replica.incarnation == incarnation) return node.replica.node;
  }
  if (replaces) {
    std::erase_if(nodes_, [&](const auto& node) { return node.replica.node == *replaces; });
  }
  if (nodes_.size() >= kNodesMax) {
    return fail(Errc::kOverloaded, fmt::format("node limit reached ({} nodes)", nodes_.size()));
  }
  const NodeId id = next_node_;
  next_node_ = NodeId(id.value() + 1);
  nodes_.push_back({.replica = {.node = id, .incarnation = incarnation}, .address = {}});
  return id;
}

Result<void> ClusterMap::remove_node(NodeId node) {
  if (std::erase_if(nodes_, [node](const auto& each) { return each.replica.node == node; }) == 0) {
    return no_member(node);
  }
  return {};
}

Result<void> ClusterMap::set_address(const net::NodeRoute& hello_route) {
  net::NodeRoute* const node = find(hello_route.replica.node);
  if (node == nullptr || node->replica != hello_route.replica)
    return no_member(hello_route.replica.node);
  // A hello lacks what the operator has decided about the node.
  const net::NodeRoute before = std::exchange(*node, hello_route);
  node->draining = before.draining;
  node->cordoned = before.cordoned;
  return {};
}

Result<void> ClusterMap::set_draining(NodeId node, bool draining) {
  net::NodeRoute* const found = find(node);
  if (found == nullptr) return no_member(node);
  found->draining = draining;
  return {};
}

Result<void> ClusterMap::set_cordoned(NodeId node, bool cordoned) {
  net::NodeRoute* const found = find(node);
  if (found == nullptr) return no_member(node);
  found->cordoned = cordoned;
  return {};
}

Result<std::vector<ReplicaId>> ClusterMap::replicas_on(const GroupReplicas& wanted,
                                                       const std::vector<ReplicaId>& now,
                                                       Epoch epoch) {
  std::vector<ReplicaId> replicas;
  for (const NodeId node : wanted.nodes) {
    const auto replica_on_node = std::ranges::find(now, node, &ReplicaId::node);
    if (replica_on_node != now.end()) {
      replicas.push_back(*replica_on_node);
      continue;
    }
    const net::NodeRoute* const member = find(node);
    if (member == nullptr) return no_member(node);
    ReplicaId replica = member->replica;
    // A node keeps the same replica of the metadata group for its lifetime.
    if (wanted.group != kMetaGroup) {
      replica.incarnation = NodeIncarnation(replica.incarnation.value() + epoch.value());
    }
    replicas.push_back(replica);
  }
  if (replicas.empty()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("group {} needs a replica", wanted.group.value()));
  }
  return replicas;
}

Result<void> ClusterMap::set_replicas(const GroupReplicas& wanted, Epoch epoch) {
  const auto found = groups_.find(wanted.group);
  if (found == groups_.end()) {
    return fail(Errc::kInvalidArgument, fmt::format("there is no group {}", wanted.group.value()));
  }
  TRY_ASSIGN(replicas, replicas_on(wanted, found->second.replicas, epoch));
  found->second.replicas = std::move(replicas);
  changed_.insert(wanted.group);
  return {};
}

Result<void> ClusterMap::add_group(const GroupReplicas& wanted, Epoch epoch) {
  if (groups_.contains(wanted.group)) {
    return fail(Errc::kAlreadyExists, fmt::format("group {} already exists", wanted.group.value()));
  }
  TRY_ASSIGN(replicas, replicas_on(wanted, {}, epoch));
  net::GroupRoute route{.replicas = replicas, .first_members = std::move(replicas)};
  std::ranges::sort(route.first_members);
  groups_.emplace(wanted.group, std::move(route));
  changed_.insert(wanted.group);
  return {};
}

std::set<GroupId> ClusterMap::take_changes() { return std::exchange(changed_, {}); }

void ClusterMap::restore_nodes(std::vector<net::NodeRoute> nodes, NodeId next_node) {
  nodes_ = std::move(nodes);
  next_node_ = next_node;
}

void ClusterMap::restore_group(GroupId group, net::GroupRoute route) {
  groups_.insert_or_assign(group, std::move(route));
}

bool is_cluster_token(std::string_view text) {
  constexpr std::size_t kDigits = 64;
  return text.size() == kDigits && std::ranges::all_of(text, [](char c) {
           return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
         });
}

}  // namespace lignum::server
