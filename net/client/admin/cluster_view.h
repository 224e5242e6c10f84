#pragma once

// The state of all nodes taken together: how it is asked for, what it means, and its JSON.

#include <boost/json/object.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

// What the nodes of a cluster say about themselves, taken together. Pure.

struct NodeView {
  ClusterMember member;
  // An error says why the node does not answer.
  Result<NodeStat> stat;
};

struct GroupView {
  GroupId group;
  std::optional<NodeId> leader;
  // It was added a moment ago and has not had a leader yet.
  bool starting = false;
  // Voters, and those of them that answer and have the group's log.
  std::uint32_t voters = 0;
  std::uint32_t responding = 0;
  // The nodes of its voters and of its learners.
  std::vector<NodeId> voter_nodes{};
  std::vector<NodeId> learner_nodes{};

  [[nodiscard]] bool has_quorum() const { return responding > voters / 2; }
};

// Each group as its leader describes it; without a leader, as the node with the longest log does.
[[nodiscard]] std::vector<GroupView> groups_of(const std::vector<NodeView>& nodes);

// Number of groups whose records the node keeps. Every node has a copy of the catalogue, group 0,
// which counts only if the node votes there. A drained node has none.
[[nodiscard]] std::size_t groups_held(const NodeView& node);

// Number of groups that still need the node, as far as the nodes that answer say. A drain has ended
// when it is 0.
[[nodiscard]] std::size_t groups_left(const std::vector<NodeView>& nodes,
                                      const std::vector<GroupView>& groups, NodeId node);

// Number of groups that the node leads.
[[nodiscard]] std::size_t groups_led(const NodeView& node, const std::vector<GroupView>& groups);

// How many more nodes may be lost before a group can take no appends. Negative if a group cannot.
// Groups that are starting do not count.
[[nodiscard]] int spare_nodes(const std::vector<GroupView>& groups);

// Says what nodes and groups wait for, or why they are stuck: one line for each node with a
// problem, then one for each set of groups with the same cause, such as "groups 2, 5: waiting for
// node 3, which does not answer". Empty if nothing waits.
[[nodiscard]] std::vector<std::string> wait_reasons(const std::vector<NodeView>& nodes,
                                                    const std::vector<GroupView>& groups);

// Describes each node whose clock is off by a second or more: "the clock of node 2 is 1h ahead of
// those of the other nodes". Of two nodes nobody knows which one is wrong, so one line is for both.
[[nodiscard]] std::vector<std::string> clock_skew_warnings(const std::vector<NodeView>& nodes);

// Names the nodes that serve everybody, and says how many of their clients have no login. Empty if
// there is no such node.
[[nodiscard]] std::string insecure_nodes_warning(const std::vector<NodeView>& nodes);

// Null if the node does not answer, or has no certificate yet.
[[nodiscard]] const NodeCertificateStat* certificate_of(const NodeView& node);

// Null if the node does not answer, or makes no backups.
[[nodiscard]] const NodeBackupStat* backup_of(const NodeView& node);
// Returns the report with the newest backup. Null if no node that answers makes backups.
[[nodiscard]] const NodeBackupStat* newest_backup(const std::vector<NodeView>& nodes);
// Says how old that backup is, and then what is wrong with backups on each node. Empty if there is
// no such node.
[[nodiscard]] std::vector<std::string> backup_lines(const std::vector<NodeView>& nodes);

// Entries that the node's replicas lack of what their groups have committed.
[[nodiscard]] std::uint64_t entries_behind(const NodeView& node, const std::vector<NodeView>& all);

// Percentage of the entries that the node has, while it copies whole logs from other nodes. Empty
// if it does not.
[[nodiscard]] std::optional<int> percent_rebuilt(const NodeView& node,
                                                 const std::vector<NodeView>& all);

// A connection to one node of the cluster. No other node ever answers its requests.
struct MemberClient {
  std::unique_ptr<Client> client;
  NodeStat stat;
};

// `access` is what a client of the cluster has: endpoints, name, login, token and insecure are
// taken from it.

// Connects to a node and asks for its state. If its address leads nowhere from here, the endpoints
// of `access` forward the requests. Blocks for a few seconds at most. The error says why there is
// no answer; it is kNotFound if another node answers at the address.
[[nodiscard]] Result<MemberClient> connect_to(const ClusterMember& member,
                                              const ClientOptions& access);

// Connects to any of the nodes. Clients that stay connected do not learn of a node that joins one
// which was alone. Its requests end after `request_timeout`.
[[nodiscard]] Result<std::unique_ptr<Client>> connect_to_any(
    const std::vector<ClusterMember>& members, const ClientOptions& access,
    std::chrono::milliseconds request_timeout);

// Asks each node for its state, one after the other.
[[nodiscard]] std::vector<NodeView> query_all_nodes(const std::vector<ClusterMember>& members,
                                                    const ClientOptions& access);

// The state of the cluster as a JSON object. docs/cli.md describes the members.

[[nodiscard]] boost::json::object json_cluster(const std::vector<NodeView>& nodes,
                                               const std::vector<GroupView>& groups);

}  // namespace lignum
