#include "server/service/group_growth.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/proto/commands.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"  // IWYU pragma: keep
#include "server/base/env.h"
#include "server/group/meta/meta_group.h"
#include "server/group/meta/replica_allocator.h"
#include "server/group/requests.h"
#include "server/replica/node_fitness.h"
#include "server/service/dispatch.h"
#include "server/service/load_measurement.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/placement.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

namespace {

void propose_groups(const ServiceContext& context, std::size_t count, const std::string& reason,
                    MetaGroup& meta) {
  constexpr Duration kTimeout = 10 * kSecond;
  schema::MetaCommand command;
  encode_placements(meta.allocator().place_new_groups(count), *command.mutable_add_groups());
  const std::string name = std::to_string(count);
  auto ticket =
      context.audit == nullptr
          ? nullptr
          : context.audit->begin(Caller::node(), {},
                                 {.action = "add groups", .name = name, .detail = reason});
  meta.with_audit(std::move(ticket), [&] {
    // After a failure, the next measurement decides again.
    meta.execute(payload_of(command), context.router.now().monotonic + kTimeout,
                 [&env = meta.env(), text = fmt::format("added {} data groups: {}", count, reason)](
                     const std::expected<Done, Refusal>& added) {
                   if (added) env.report(Severity::kInfo, text);
                 });
  });
}

}  // namespace

std::optional<NodeProblem> GroupGrowth::on_load(const ServiceContext& context,
                                                const ClusterLoad& load, bool busy,
                                                MetaGroup& meta) {
  const GrowthPolicy policy = context.info.growth_policy();
  const auto table = context.router.table();
  std::vector<PlacementNode> nodes;
  std::vector<NodeId> members;
  // Placement gives all nodes about the same number of replicas, so the smallest node decides.
  std::uint32_t replicas = policy.replicas;
  bool fixed = false;
  for (const net::NodeRoute& node : table->nodes()) {
    const NodeId id = node.replica.node;
    const auto report = std::ranges::find(load.nodes, id.value(), &wire::NodeLoad::node);
    fixed = fixed || (report != load.nodes.end() && report->groups_fixed());
    if (node.draining) continue;
    members.push_back(id);
    nodes.push_back({.node = id, .zone = node.zone});
    // A node that has not replied counts as 0, like one whose version lacks the field.
    replicas = report == load.nodes.end() ? 0 : std::min(replicas, report->replicas_wanted());
  }
  const std::size_t wanted = std::min(groups_that_fit(nodes, replicas), kPlacementsPerCommandMax) /
                             policy.step * policy.step;
  const bool same = members == members_ && wanted == wanted_;
  confirmations_ = same ? std::min(confirmations_ + 1, policy.confirmations) : 0;
  members_ = std::move(members);
  wanted_ = wanted;

  const std::size_t groups = table->groups().size();
  if (wanted <= groups || confirmations_ < policy.confirmations) return std::nullopt;
  // An idle node on its own is a trial, or the first of a cluster whose other machines are unknown.
  if (nodes.size() < kReplicasPerGroup && !busy) return std::nullopt;
  // Until the upgrade is final, the nodes may return to a version that plans memory for 8 groups.
  if (context.metadata.feature_level() < kGroupGrowthLevel) return std::nullopt;
  const std::string reason = fmt::format("{} groups suit the cluster's nodes and cores", wanted);
  if (fixed) {
    if (wanted < 2 * std::max<std::size_t>(groups, policy.step)) return std::nullopt;
    return NodeProblem{
        .code = "too_few_groups",
        .text = fmt::format("{}, but the setting 'groups' keeps it at {}, which is {} too few",
                            reason, groups, wanted - groups)};
  }
  // New streams use a group at once, so it must not begin on nodes that cannot serve it.
  const auto is_fit = [&](NodeId node) {
    return context.router.fitness().rank_of(node) == kRankFit;
  };
  // The command is not idempotent, and an earlier one may be among the unapplied entries.
  const bool settled =
      meta.replica().admitting() && meta.replica().applied() == meta.replica().core().last();
  if (settled && std::ranges::all_of(members_, is_fit))
    propose_groups(context, wanted - groups, reason, meta);
  return std::nullopt;
}

}  // namespace lignum::server
