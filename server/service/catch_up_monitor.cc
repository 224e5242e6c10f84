#include "server/service/catch_up_monitor.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/call.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/membership_reconciler.h"
#include "server/group/meta/meta_group.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/state/meta/placement.h"

namespace lignum::server {

namespace {

// The status of one group on each node.
using ReportedReplicas = std::map<NodeId, const wire::GroupStatus*>;

std::map<GroupId, ReportedReplicas> replicas_by_group(std::span<const wire::StatReply> reports) {
  std::map<GroupId, ReportedReplicas> groups;
  for (const wire::StatReply& report : reports) {
    for (const wire::GroupStatus& status : report.groups()) {
      if (status.role() == "halted") continue;
      groups[GroupId(status.group())][NodeId(report.node_id())] = &status;
    }
  }
  return groups;
}

// Returns null if no replica reports that it leads.
const wire::GroupStatus* reported_leader(const ReportedReplicas& replicas) {
  const wire::GroupStatus* leader = nullptr;
  for (const auto& [node, status] : replicas) {
    if (status->role() != "leader") continue;
    if (leader == nullptr || status->term() > leader->term()) leader = status;
  }
  return leader;
}

const net::NodeRoute* find_member(const net::RoutingTable& table, NodeId node) {
  const auto found = std::ranges::find_if(
      table.nodes(), [node](const net::NodeRoute& each) { return each.replica.node == node; });
  return found == table.nodes().end() ? nullptr : &*found;
}

bool lists_voter(const wire::GroupStatus& status, NodeId node) {
  return std::ranges::count(status.voters(), node.value()) > 0;
}

// True if the group survives the loss of any one node. Every voter must know the configuration,
// because any of them may have to elect the next leader.
bool is_replicated(const ReportedReplicas& replicas) {
  const wire::GroupStatus* const leader = reported_leader(replicas);
  if (leader == nullptr || std::cmp_less(leader->voters_size(), kReplicasPerGroup)) return false;
  return std::ranges::all_of(leader->voters(), [&](std::uint32_t voter) {
    const auto replica = replicas.find(NodeId(voter));
    return replica != replicas.end() && !replica->second->reconfiguring() &&
           std::ranges::equal(replica->second->voters(), leader->voters());
  });
}

// Returns what the voters of a group still lack. `new_voter` must be among them.
std::string pending_voters(const net::RoutingTable& table, const wire::GroupStatus& leader,
                           const ReportedReplicas& replicas, std::optional<NodeId> new_voter) {
  // Every voter must know the new configuration, because any of them may have to elect a leader.
  for (const auto& [node, status] : replicas) {
    if (!lists_voter(leader, node)) continue;
    if (new_voter && !lists_voter(*status, *new_voter)) return "has not made this node a voter yet";
    if (status->reconfiguring()) return "is changing its voters";
    for (const std::uint32_t voter : status->voters()) {
      if (find_member(table, NodeId(voter)) != nullptr) continue;
      return fmt::format("has not replaced the lost node {} yet", voter);
    }
  }
  return {};
}

}  // namespace

std::string pending_formation(const net::RoutingTable& table,
                              std::span<const wire::StatReply> reports) {
  // Having joined once is not enough: a founder may since have lost its disk and joined another
  // cluster.
  std::vector<std::string> absent = table.founders();
  for (const wire::StatReply& report : reports) {
    const net::NodeRoute* const member = find_member(table, NodeId(report.node_id()));
    if (member != nullptr) std::erase(absent, member->address);
  }
  if (!absent.empty()) {
    return fmt::format("the new cluster is waiting for {}", fmt::join(absent, ", "));
  }
  if (table.founders().size() < kReplicasPerGroup) return {};
  auto groups = replicas_by_group(reports);
  for (const auto& [group, route] : table.group_routes()) {
    if (is_replicated(groups[group])) continue;
    return fmt::format("the new cluster is adding the voters of group {}", group.value());
  }
  return {};
}

std::string CatchUpCheck::pending(const net::RoutingTable& table,
                                  std::span<const wire::StatReply> reports) {
  if (table.is_forming()) {
    const std::string why = pending_formation(table, reports);
    return why.empty() ? "the new cluster is about to serve" : why;
  }
  std::string first = pending_membership(table);
  if (!first.empty()) return first;
  auto groups = replicas_by_group(reports);
  // A single node has replayed its logs before it serves. Unless it leads, its table may be old.
  if (table.nodes().size() == 1 && reported_leader(groups[kMetaGroup]) != nullptr) return {};
  for (const auto& [group, route] : table.group_routes()) {
    // Visit every group, so that each gets its target as early as possible.
    const std::string why = pending_group(table, group, groups[group]);
    if (first.empty() && !why.empty()) first = fmt::format("group {} {}", group.value(), why);
  }
  return first;
}

std::string CatchUpCheck::pending_membership(const net::RoutingTable& table) const {
  const net::NodeRoute* const self = find_member(table, self_);
  if (self == nullptr || (self->address.empty() && table.nodes().size() > 1)) {
    return "this node has not received cluster metadata that lists it as a member";
  }
  std::vector<std::string> absent = peers_;
  for (const net::NodeRoute& node : table.nodes()) std::erase(absent, node.address);
  if (peers_.size() > 1 && 2 * absent.size() >= peers_.size()) {
    return fmt::format(
        "the peers {} are not members of this node's cluster; start them, or check that this data "
        "directory belongs to their cluster",
        fmt::join(absent, ", "));
  }
  return {};
}

std::string CatchUpCheck::pending_group(const net::RoutingTable& table, GroupId group,
                                        const ReportedReplicas& replicas) {
  const wire::GroupStatus* const leader = reported_leader(replicas);
  if (leader == nullptr) return "has no reachable leader";
  const std::uint64_t target = targets_.try_emplace(group, leader->commit()).first->second;
  const DesiredMembers wanted = desired_members(&table, group);
  const bool assigned = std::ranges::count(wanted.voters, self_, &ReplicaId::node) > 0;
  // With fewer nodes, the group keeps the voters that it has.
  const bool fully_placed = wanted.voters.size() >= kReplicasPerGroup;
  if (!assigned && !fully_placed && !find_member(table, self_)->draining) {
    return "is waiting for a replica to be assigned";
  }
  if (assigned || group == kMetaGroup) {
    const auto own = replicas.find(self_);
    if (own == replicas.end()) return "has no replica on this node yet";
    const std::uint64_t applied = own->second->applied();
    if (applied < target) return fmt::format("has applied {} of {} entries", applied, target);
  }
  if (!fully_placed) {
    // Without --peers, or with a shorter list, the cluster is not meant to tolerate a failure.
    return peers_.size() < kReplicasPerGroup ? "" : "has fewer than three voters";
  }
  return pending_voters(table, *leader, replicas, assigned ? std::optional(self_) : std::nullopt);
}

std::string CatchUpMonitor::pending() const {
  const MutexLock lock(mutex_);
  return pending_;
}

void CatchUpMonitor::on_tick() {
  if (polling_.exchange(true)) return;
  std::vector<std::string> addresses;
  const auto table = node_.router.table();
  for (const net::NodeRoute& member : table->nodes()) {
    if (member.replica.node == NodeId(node_.info.node_id)) continue;
    if (auto address = node_.address_of(member.replica.node)) {
      addresses.push_back(*std::move(address));
    }
  }
  reports_.assign(addresses.size(), {});
  open_requests_ = addresses.size();
  if (addresses.empty()) return request_own_status();
  for (std::size_t i = 0; i < addresses.size(); ++i) {
    net::Call call;
    call.request.mutable_stat();
    call.address = addresses[i];
    call.retry = net::Retry::kNever;
    call.done = [this, i](const net::CallResult& result) {
      reports_[i] = result.response.stat();
      if (open_requests_.fetch_sub(1) == 1) request_own_status();
    };
    node_.router.send_request(std::move(call), kRequestTimeout);
  }
}

// This status is taken last, so that it is not older than the commit indexes in the others.
void CatchUpMonitor::request_own_status() {
  wire::Request request;
  request.mutable_stat();
  dispatch(node_, {.request = std::move(request), .payload = {}, .caller = Caller::node()},
           [this](const ServiceReply& reply) {
             reports_.push_back(reply.response.stat());
             evaluate();
           });
}

void CatchUpMonitor::evaluate() {
  // This also drops the reports of requests that have failed.
  std::erase_if(reports_, [this](const wire::StatReply& report) {
    return report.cluster_id() != node_.info.cluster_id || report.groups().empty();
  });
  const auto table = node_.router.table();
  if (table->is_forming() && pending_formation(*table, reports_).empty()) {
    node_.router.on_meta([](MetaGroup& meta) { meta.complete_bootstrap(); });
  }
  std::string pending = check_.pending(*table, reports_);
  reports_.clear();
  const MutexLock lock(mutex_);
  pending_ = std::move(pending);
  // No further poll starts once the node has caught up.
  polling_ = pending_.empty();
}

}  // namespace lignum::server
