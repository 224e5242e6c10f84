#pragma once

// Collects the status of all nodes, combines their reports, and renders them as JSON, for `logctl`
// and the HTTP API. problems.h judges the result.

#include <boost/json/object.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum {

// One node's reported status. The functions that analyze these views are pure.
struct NodeView {
  ClusterMember member;
  // An error explains why the node did not respond.
  Result<NodeStat> stat;
  // True if the node has responded only through another node.
  bool forwarded = false;
};

// Null if the node is not a member.
[[nodiscard]] const NodeView* find_node(const std::vector<NodeView>& nodes, NodeId id);

// The health of one Raft group, derived from the reports of the nodes.
struct GroupView {
  GroupId group;
  std::optional<NodeId> leader;
  // True if the group was just added and has not elected a leader yet.
  bool starting = false;
  // The number of voters, and how many of them respond and have the group's log.
  std::uint32_t voters = 0;
  std::uint32_t responding = 0;
  // The nodes that host its voters and learners.
  std::vector<NodeId> voter_nodes{};
  std::vector<NodeId> learner_nodes{};
  // The voters that do not count as responding.
  std::vector<NodeId> missing_voters{};
  // The responding voters that cannot stand in for a failed one, because of a full disk or a broken
  // link.
  std::uint32_t impaired = 0;
  Index commit{};

  [[nodiscard]] bool has_quorum() const { return responding > voters / 2; }
};

// Describes each group as reported by its leader or, if it has none, by the node with the longest
// log.
[[nodiscard]] std::vector<GroupView> groups_of(const std::vector<NodeView>& nodes);

// Returns the number of groups that the node hosts. Every node replicates the metadata group, which
// counts only if the node is a voter in it. 0 for a drained node.
[[nodiscard]] std::size_t groups_held(const NodeView& node);

// Returns the number of groups that still need the node, according to the responding nodes. A
// drain, which moves all replicas off a node, is complete when this reaches 0.
[[nodiscard]] std::size_t groups_left(const std::vector<NodeView>& nodes,
                                      const std::vector<GroupView>& groups, NodeId node);

// Number of groups that the node leads.
[[nodiscard]] std::size_t groups_led(const NodeView& node, const std::vector<GroupView>& groups);

// Returns how many more node failures the cluster tolerates before a group stops accepting appends.
// Negative if one already has. Ignores groups that are starting.
[[nodiscard]] int spare_nodes(const std::vector<GroupView>& groups);

// Maps responding nodes to the responding nodes to which they have no working link. Each link
// appears under both of its ends.
[[nodiscard]] std::map<NodeId, std::set<NodeId>> broken_links(const std::vector<NodeView>& nodes,
                                                              const std::vector<GroupView>& groups);

// The feature levels of the responding nodes.
struct FeatureLevels {
  // The highest that is in effect on a node. The others adopt it within milliseconds.
  FeatureLevel current = kFirstFeatureLevel;
  // The highest that any node supports.
  FeatureLevel highest_supported = kFirstFeatureLevel;
};
[[nodiscard]] FeatureLevels feature_levels(const std::vector<NodeView>& nodes);

// Null if the node is not responding or has no backups configured.
[[nodiscard]] const NodeBackupStat* backup_of(const NodeView& node);
// Returns the report with the newest backup. Null if no responding node has backups configured.
[[nodiscard]] const NodeBackupStat* newest_backup(const std::vector<NodeView>& nodes);

// Returns the number of committed entries that the node's replicas are missing.
[[nodiscard]] std::uint64_t entries_behind(const NodeView& node, const std::vector<NodeView>& all);

// Returns the percentage of entries copied while the node rebuilds its logs from other nodes. Empty
// if no rebuild is in progress.
[[nodiscard]] std::optional<int> percent_rebuilt(const NodeView& node,
                                                 const std::vector<NodeView>& all);

// Checks that `stat`, which was reported at the address of `member`, comes from that member of the
// cluster `cluster_id`. Returns kOtherHistory if it comes from another cluster, and kNotFound if it
// comes from another node of this one.
[[nodiscard]] Result<void> check_identity(const NodeStat& stat, const ClusterMember& member,
                                          std::string_view cluster_id);

// A client pinned to one node. Its requests are never served by another node.
struct MemberClient {
  std::unique_ptr<Client> client;
  NodeStat stat;
  // As in NodeView.
  bool forwarded = false;
};

// The functions below use only these members of `access`: endpoints, name, login, token and
// insecure. `cluster_id` is the NodeStat::cluster_id of the cluster that listed the members.

// Connects to all `members` concurrently, and fetches their status. Blocks for at most two seconds.
// If an address is unreachable from here, requests are forwarded through other members, or through
// the endpoints of `access`. An element fails as check_identity() does if a different node responds
// at the address.
[[nodiscard]] std::vector<Result<MemberClient>> connect_to_all(
    const std::vector<ClusterMember>& members, std::string_view cluster_id,
    const ClientOptions& access);

// Connects to any of the nodes, with the given request timeout. A new connection is needed because
// an existing client does not discover a node that joins a single-node cluster. Nodes of other
// clusters are skipped.
[[nodiscard]] Result<std::unique_ptr<Client>> connect_to_any(
    const std::vector<ClusterMember>& members, std::string_view cluster_id,
    const ClientOptions& access, std::chrono::milliseconds request_timeout);

// Like connect_to_all(), but keeps only the status.
[[nodiscard]] std::vector<NodeView> query_all_nodes(const std::vector<ClusterMember>& members,
                                                    std::string_view cluster_id,
                                                    const ClientOptions& access);

// The state of the cluster as a JSON object. docs/reference/logctl.md explains some members.
[[nodiscard]] boost::json::object json_cluster(const std::vector<NodeView>& nodes,
                                               const std::vector<GroupView>& groups);

}  // namespace lignum
