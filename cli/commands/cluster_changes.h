#pragma once

// Detects the changes that `logctl cluster watch` prints. The command polls the cluster for its
// nodes, the leaders of its Raft groups and its streams, and passes each report to ClusterChanges.

// One change in a cluster.

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/admin/cluster_view.h"
#include "net/client/client.h"
#include "raft/base/types.h"

namespace lignum::cli {

struct ClusterChange {
  // For programs: node_joined, node_removed, node_unreachable, node_reachable, leader_changed,
  // stream_created or stream_deleted.
  std::string_view kind;
  // A human-readable description.
  std::string text;
  // The node, Raft group or stream that has changed. For leader_changed, `group` is the group and
  // `node` is its new leader.
  std::optional<NodeId> node = std::nullopt;
  std::optional<GroupId> group = std::nullopt;
  std::optional<std::string> stream = std::nullopt;
};

// Finds the changes between successive reports about a cluster. Performs no I/O.
class ClusterChanges {
 public:
  // Returns the changes since the previous report; for the first report, the unreachable nodes. A
  // leaderless group counts as unchanged until it has a new leader.
  [[nodiscard]] std::vector<ClusterChange> update(const std::vector<NodeView>& nodes,
                                                  const std::vector<StreamDescription>& streams);

 private:
  void update_nodes(const std::vector<NodeView>& nodes);
  void update_leaders(const std::vector<GroupView>& groups);
  void update_streams(const std::vector<StreamDescription>& streams);

  bool first_ = true;
  std::vector<ClusterChange> found_;
  // True if the node responded.
  std::map<NodeId, bool> nodes_;
  std::map<GroupId, NodeId> leaders_;
  std::map<StreamId, std::string> streams_;
};

}  // namespace lignum::cli
