#include "server/app/recover_command.h"

#include <algorithm>
#include <expected>
#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/quorum_loss_recovery.h"
#include "server/app/startup.h"
#include "server/base/env.h"
#include "server/group/host/offline_quorum_recovery.h"
#include "server/group/host/quorum_recovery_report.h"
#include "server/settings/command_line.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

namespace {

struct GroupPlan {
  raft::RecoveryPlan plan;
  std::vector<raft::Survivor> survivors;
  std::string remarks;
};
using Plans = std::map<GroupId, GroupPlan>;

// A data directory that is locked and open, but not served.
struct OpenedNode {
  std::unique_ptr<NodeStorage> storage;
  std::unique_ptr<OfflineQuorumRecovery> node;
};

bool wanted(const RecoverRequest& request, GroupId group) {
  return !request.group || *request.group == group.value();
}

Result<OpenedNode> open_node(const RecoverDeps& deps) {
  std::error_code error;
  // Check first, because opening would create the directory.
  if (!std::filesystem::exists(deps.data + "/" + storage::kIdentityFileName, error)) {
    return fail(
        Errc::kNotFound,
        fmt::format("{}: no node data found; specify the data directory with --data", deps.data));
  }
  OpenedNode opened;
  TRY_ASSIGN(storage, NodeStorage::open(deps.data));
  opened.storage = std::move(storage);
  TRY_ASSIGN(node,
             OfflineQuorumRecovery::open(
                 {.root = opened.storage->root(),
                  .store = opened.storage->state_store(),
                  .reset_store = [&store = *opened.storage] { return store.reset_state_store(); },
                  .segments = {},
                  .now = deps.now,
                  .report = [&deps](Severity /*severity*/,
                                    const std::string& text) { deps.warn(text); }}));
  opened.node = std::move(node);
  return opened;
}

void print_missing_records(OfflineQuorumRecovery& node, GroupId group, const RecoverDeps& deps) {
  const auto remark = [&](const std::string& text) {
    deps.print(print_remark(group, fmt::format("node {} {}", node.node().value(), text)));
  };
  const auto missing = node.missing_records(group);
  // One unreadable file must not prevent the recovery of everything else.
  if (!missing) return remark("MAY LACK RECORDS: " + missing.error().message());
  for (const std::string& range : *missing) {
    remark(fmt::format("LACKS {}; if its log is kept, restore that stream from a backup", range));
  }
}

Result<void> print_report(const RecoverRequest& request, const RecoverDeps& deps) {
  TRY_ASSIGN(opened, open_node(deps));
  bool any = false;
  for (const GroupSurvivor& each : opened.node->survivors()) {
    if (!wanted(request, each.group)) continue;
    any = true;
    deps.print(print_survivor(each) + "\n");
    print_missing_records(*opened.node, each.group, deps);
  }
  for (const GroupId group : opened.node->unread()) {
    if (!wanted(request, group)) continue;
    return fail(Errc::kIo, fmt::format("cannot read group {}, so it is missing from the report. A "
                                       "plan without it may lose records: try again",
                                       group.value()));
  }
  if (any) return {};
  return fail(Errc::kNotFound, fmt::format("{}: no such group on this node", deps.data));
}

Result<Plans> read_plans(const RecoverRequest& request, const RecoverDeps& deps) {
  Plans plans;
  for (const std::string& file : request.survivors) {
    TRY_ASSIGN(text, deps.read_file(file));
    TRY_ASSIGN(found, parse_survivors(text, file));
    for (GroupSurvivor& each : found) {
      if (wanted(request, each.group)) {
        plans[each.group].survivors.push_back(std::move(each.survivor));
      }
    }
    for (auto& [group, each] : plans) each.remarks += remarks_in(text, group);
  }
  if (plans.empty()) {
    return fail(
        Errc::kInvalidArgument,
        "--survivors: no group found in these files; write them with 'logd recover-group' on "
        "each surviving node");
  }
  // With more than three nodes, only some groups lose their quorum. If none has, planning says so.
  const auto is_intact = [](const auto& group) {
    return raft::survivors_have_quorum(group.second.survivors);
  };
  if (!std::ranges::all_of(plans, is_intact)) std::erase_if(plans, is_intact);
  for (auto& [group, each] : plans) {
    auto plan = raft::plan_recovery(each.survivors);
    if (!plan) {
      return fail(plan.error().code(),
                  fmt::format("group {}: {}", group.value(), plan.error().message()));
    }
    each.plan = *std::move(plan);
  }
  return plans;
}

Result<void> carry_out(const Plans& plans, const RecoverDeps& deps) {
  TRY_ASSIGN(opened, open_node(deps));
  const NodeId node = opened.node->node();
  std::vector<GroupId> hosted = opened.node->unread();
  for (const GroupSurvivor& each : opened.node->survivors()) hosted.push_back(each.group);
  for (const auto& [group, each] : plans) {
    const auto report = std::ranges::find_if(
        each.survivors, [&](const raft::Survivor& survivor) { return survivor.self.node == node; });
    if (report == each.survivors.end()) {
      if (std::ranges::count(hosted, group) == 0) {
        deps.print(fmt::format("group {}: node {} has no usable replica, so it has no part\n",
                               group.value(), node.value()));
        continue;
      }
      return fail(Errc::kInvalidArgument,
                  fmt::format("group {}: this data directory belongs to node {}, which is not in "
                              "the --survivors files",
                              group.value(), node.value()));
    }
    TRY_ASSIGN(now, opened.node->recover({.group = group, .survivor = *report}, each.plan));
    deps.print(fmt::format("group {}: node {}'s part is done{}\n", group.value(), node.value(),
                           now ? "" : " already"));
  }
  return {};
}

}  // namespace

Result<void> recover_groups(const RecoverRequest& request, const RecoverDeps& deps) {
  if (request.survivors.empty()) {
    if (!request.dry_run) return print_report(request, deps);
    return fail(Errc::kInvalidArgument, "--dry-run needs --survivors FILE");
  }
  TRY_ASSIGN(plans, read_plans(request, deps));
  for (const auto& [group, each] : plans) {
    deps.print(print_plan(group, each.plan, each.survivors) + each.remarks);
  }
  if (!request.dry_run) return carry_out(plans, deps);
  deps.print("dry run: nothing was changed\n");
  return {};
}

}  // namespace lignum::server
