#pragma once

// The one list of a cluster's problems, which `logctl status`, the HTTP API, the console and the
// metrics show (docs/operating/troubleshooting.md). Nodes only report what they observe. The
// functions here compare those reports to find the culprits. They are pure.

#include <boost/json/object.hpp>
#include <chrono>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/client/admin/cluster_view.h"

namespace lignum {

struct Problem {
  // Stable across releases.
  std::string code;
  // Static text: "error" or "warning".
  std::string_view severity;
  // The nodes to repair or to look at. Empty if the problem concerns the cluster as a whole.
  std::vector<ClusterMember> nodes;
  // One line each, without control characters.
  std::string message, remedy;
  // How long the problem has lasted, if a node knows that.
  std::optional<std::chrono::milliseconds> duration{};

  [[nodiscard]] bool is_error() const { return severity == "error"; }
  // Two lines for a terminal, without a final newline.
  [[nodiscard]] std::string text() const;
};

// Returns all problems, errors first. The consequences of a fault on other nodes are left out.
[[nodiscard]] std::vector<Problem> find_problems(const std::vector<NodeView>& nodes);
// Returns the entries of that list that concern the disk and the replicas of one responding node.
[[nodiscard]] std::vector<Problem> find_storage_problems(const NodeView& node);

// Returns a line such as "3 nodes: can lose 1 of them".
[[nodiscard]] std::string tolerance_summary(const std::vector<NodeView>& nodes);
// Returns "ok", or a word or two for the node's worst problem.
[[nodiscard]] std::string node_state(const NodeView& node, const std::vector<NodeView>& all,
                                     const std::vector<Problem>& problems);

// Returns json_cluster() with the problems, the summary and the state of each node.
[[nodiscard]] boost::json::object json_status(const std::vector<NodeView>& nodes,
                                              const std::vector<Problem>& problems);

}  // namespace lignum
