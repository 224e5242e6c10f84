#include "cli/commands/cluster_finalize.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/cluster_view.h"
#include "raft/base/error.h"
#include "storage/format/feature_level.h"
#include "storage/io/sleep.h"

namespace lignum::cli {

namespace {

constexpr std::chrono::milliseconds kLevelPollInterval{100};
// A node needs one write to its disk to adopt the level.
constexpr std::chrono::seconds kLevelAdoptionTimeout{10};

bool uses_level(const NodeView& node, FeatureLevel level) {
  return node.stat && node.stat->feature_level >= level;
}

Result<void> check_all_support(const std::vector<NodeView>& nodes, FeatureLevel level) {
  for (const NodeView& node : nodes) {
    if (!node.stat) {
      return fail(Errc::kUnavailable,
                  fmt::format("node {} at {} does not respond; start it, or remove it. Nothing was "
                              "changed",
                              node.member.node.value(), node.member.address));
    }
    if (node.stat->max_feature_level >= level) continue;
    return fail(Errc::kConflict,
                fmt::format("node {} runs version {}, which does not support feature level {}; "
                            "upgrade it first. Nothing was changed",
                            node.member.node.value(), node.stat->version, level.value()));
  }
  return {};
}

void warn_of_lagging_nodes(Terminal& terminal, const std::vector<NodeView>& nodes,
                           FeatureLevel level) {
  for (const NodeView& node : nodes) {
    if (uses_level(node, level)) continue;
    terminal.status(fmt::format("warning: node {} {}", node.member.node.value(),
                                node.stat
                                    ? "has not stored the level yet; check its log"
                                    : "does not respond; it adopts the level when it is back"));
  }
}

}  // namespace

Outcome run_cluster_finalize(Session& session, const FinalizeOptions& options) {
  Terminal& terminal = session.terminal;
  TRY_ASSIGN(own, session.client.stat());
  TRY_ASSIGN(members, session.client.members());
  const auto query = [&] {
    return query_all_nodes(members, own.cluster_id, session.global.access.client());
  };
  std::vector<NodeView> nodes = query();
  const FeatureLevels levels = feature_levels(nodes);
  const FeatureLevel level = levels.highest_supported;
  TRY(check_all_support(nodes, level));
  if (levels.current >= level) {
    terminal.status(fmt::format(
        "nothing to finalize: the cluster has feature level {}, the highest that its nodes support",
        level.value()));
    warn_of_lagging_nodes(terminal, nodes, level);
    return ExitCode::kOk;
  }
  const std::string what = fmt::format(
      "this raises the feature level from {} to {}; the nodes can then never go back to an older "
      "version",
      levels.current.value(), level.value());
  if (options.dry_run) {
    terminal.status(what + " (not done: --dry-run)");
    return ExitCode::kOk;
  }
  if (!options.yes) TRY(confirm(terminal, what, "finalize"));
  if (const auto done = session.client.finalize(level); !done) {
    return explain(done.error(), {.what = "the cluster", .done = "finalized"});
  }
  const auto end = std::chrono::steady_clock::now() + kLevelAdoptionTimeout;
  const auto adopted = [level](const NodeView& node) { return uses_level(node, level); };
  for (nodes = query(); !std::ranges::all_of(nodes, adopted); nodes = query()) {
    if (session.interrupted || std::chrono::steady_clock::now() > end) break;
    interruptible_sleep(kLevelPollInterval);
  }
  terminal.status(fmt::format("the cluster has feature level {} now", level.value()));
  warn_of_lagging_nodes(terminal, nodes, level);
  return ExitCode::kOk;
}

}  // namespace lignum::cli
