#include "server/group/host/fitness_monitor.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/routing/routing_table.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/group/host/host_context.h"
#include "server/group/host/hosted_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/replica/fitness_judge.h"
#include "server/replica/node_fitness.h"
#include "server/replica/replica.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

namespace {

void log_verdict(const std::vector<net::UnfitReason>& reasons, Env& env) {
  if (reasons.empty()) return env.report(Severity::kInfo, "this node is fit again");
  std::string text;
  for (const net::UnfitReason& reason : reasons)
    text += (text.empty() ? "" : "; ") + describe(reason);
  const net::Unfit worst = reasons.front().cause;
  if (worst == net::Unfit::kStopping) return;
  if (worst == net::Unfit::kCordoned || worst == net::Unfit::kRecovering)
    return env.report(Severity::kInfo, "this node avoids leadership: " + text);
  env.report(Severity::kWarn, "this node is unfit: " + text + ". Run 'logctl status' for advice");
}

// Returns the other members of the group according to its log, which needs no commit. Empty for a
// node that is still joining, whose log may name only the founders of the cluster.
std::vector<NodeId> raft_peers_of(const HostedGroup& group) {
  if (group.released() || group.group() == nullptr || group.group()->replica().halted()) return {};
  const raft::Membership& membership = group.group()->replica().core().membership();
  if (!membership.contains(group.self())) return {};
  std::vector<NodeId> peers;
  for (const ReplicaId& member : membership.members()) {
    if (member.node != group.self().node) peers.push_back(member.node);
  }
  return peers;
}

}  // namespace

FitnessMonitor::FitnessMonitor(HostContext& shared)
    : shared_(shared), env_(shared.router.hosted_group(kMetaGroup)->env()), judge_(shared.self()) {
  shared_.router.fitness().on_request([this] { env_.post([this] { renew_soon(); }); });
}

void FitnessMonitor::on_tick(std::vector<HostedGroup*> groups) {
  env_.post([this, groups = std::move(groups)] {
    std::erase_if(groups_, [this](const auto& each) {
      return shared_.router.hosted_group(each.first) == nullptr;
    });
    judge_.next_round(std::exchange(delays_, {}), std::exchange(flushes_, {}));
    reports_due_ = true;
    renew();
    renew_lease();
    for (HostedGroup* const group : groups) group->env().post([this, group] { examine(*group); });
  });
}

void FitnessMonitor::on_report(net::FitnessReport report) {
  env_.post([this, report = std::move(report)] {
    if (judge_.on_report(report, env_.now().monotonic)) renew_soon();
    if (report.confirmed && !judge_.started()) renew_lease();
  });
}

void FitnessMonitor::on_greeting(NodeId node) {
  env_.post([this, node] { judge_.on_greeting(node); });
}

void FitnessMonitor::on_timeout(NodeId node) {
  env_.post([this, node] { judge_.on_timeout(node); });
}

void FitnessMonitor::on_gone(NodeId node) {
  env_.post([this, node] { judge_.on_gone(node); });
}

void FitnessMonitor::renew_lease() {
  shared_.router.on_meta([this](MetaGroup& meta) {
    meta.refresh_users([this] {
      judge_.on_confirmed();
      if (!shared_.router.fitness().attracts_traffic()) renew_soon();
    });
  });
}

void FitnessMonitor::examine(HostedGroup& group) {
  if (group.released()) return;
  GroupFacts found;
  Replica::Timings timings;
  if (group.group() == nullptr || group.group()->replica().halted()) {
    found = {.fault = net::Unfit::kHalted, .restoring = true};
  } else {
    Replica& replica = group.group()->replica();
    if (replica.log_space().prepare_error() || replica.checkpoint_stall())
      found.fault = net::Unfit::kDiskError;
    if (replica.space_left() || replica.snapshot_lacks_space()) found.fault = net::Unfit::kDiskFull;
    if (replica.core().role() == raft::Role::kLeader) found.leads = replica.core().term();
    found.restoring = replica.awaits_snapshot();
    timings = replica.take_timings();
  }
  env_.post([this, id = group.id(), found, timings] {
    if (timings.tick_delay) delays_.push_back(*timings.tick_delay);
    if (timings.flush) flushes_.push_back(*timings.flush);
    if (std::exchange(groups_[id], found) == found) return;
    reports_due_ = true;
    renew_soon();
  });
}

LocalFacts FitnessMonitor::facts() const {
  const Router& router = shared_.router;
  const NodeId self = shared_.self().node;
  LocalFacts found{.gossips = shared_.metadata.feature_level() >= kFitnessLevel};
  if (router.fitness().stopping()) found.causes.insert(net::Unfit::kStopping);
  if (shared_.disk.stuck()) found.causes.insert(net::Unfit::kDiskStuck);
  for (const auto& [id, group] : groups_) {
    if (group.fault) found.causes.insert(*group.fault);
    if (group.leads) found.leads.push_back({.group = id, .node = self, .term = *group.leads});
    if (id == kMetaGroup) found.restores_metadata = group.restoring;
  }
  // After a crash, the table is empty or as old as the last checkpoint until this node hears the
  // leader of group 0. Without peers, a node that cannot reach that leader would count as fit.
  if (!judge_.started()) found.peers = raft_peers_of(*router.hosted_group(kMetaGroup));
  const Router::TablePtr table = router.table();
  if (table == nullptr) return found;
  for (const net::NodeRoute& node : table->nodes()) {
    if (node.replica.node != self) found.peers.push_back(node.replica.node);
    if (node.replica.node == self && node.cordoned) found.causes.insert(net::Unfit::kCordoned);
  }
  for (const auto& [id, route] : table->group_routes()) found.groups.push_back(id);
  return found;
}

void FitnessMonitor::renew_soon() {
  if (!std::exchange(renewal_posted_, true)) env_.post([this] { renew(); });
}

void FitnessMonitor::renew() {
  renewal_posted_ = false;
  const Now now = env_.now();
  // A request may have obtained the first confirmation.
  if (shared_.metadata.knows_users() && !judge_.started()) judge_.on_confirmed();
  FitnessView view = judge_.judge(facts(), now.wall);
  const auto same = [](const net::UnfitReason& left, const net::UnfitReason& right) {
    return left.cause == right.cause && left.peers == right.peers;
  };
  if (!std::ranges::equal(logged_, view.own.reasons, same)) {
    logged_ = view.own.reasons;
    log_verdict(logged_, env_);
    reports_due_ = true;
  }
  shared_.router.fitness().publish(std::move(view));
  if (!std::exchange(reports_due_, false)) return;
  for (net::FitnessReport& report : judge_.reports(now.monotonic))
    env_.send({.group = kMetaGroup, .body = std::move(report)});
}

}  // namespace lignum::server
