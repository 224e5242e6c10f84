#include "server/service/removal_monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

namespace {

// A member confirms its metadata every second (refresh_users()).
constexpr Duration kOutOfContact = 5 * kSecond;
constexpr Duration kRemovalPollTimeout = 3 * kSecond;

using StatusByNode = std::map<std::uint32_t, const wire::GroupStatus*>;

// The leader's word is not enough. Its configuration may be uncommitted, and a voter that has the
// previous one would need the removed node to be elected.
bool works_without(NodeId node, const StatusByNode& replicas) {
  return std::ranges::any_of(replicas, [&](const auto& replica) {
    const wire::GroupStatus& leader = *replica.second;
    const auto agrees = [&](std::uint32_t voter) {
      const auto found = replicas.find(voter);
      return voter != node.value() && found != replicas.end() &&
             found->second->role() != "halted" && !found->second->reconfiguring() &&
             std::ranges::equal(found->second->voters(), leader.voters());
    };
    // A learner's promotion may be under way.
    return leader.role() == "leader" && std::ranges::count(leader.learners(), node.value()) == 0 &&
           std::ranges::all_of(leader.voters(), agrees);
  });
}

}  // namespace

bool proves_removal(const wire::ClusterReply& members, const wire::Response& confirmed,
                    NodeId self) {
  return confirmed.has_resolve() && members.epoch() >= confirmed.resolve().epoch() &&
         !members.nodes().empty() &&
         std::ranges::count(members.nodes(), self.value(), &wire::ClusterNode::node) == 0;
}

std::optional<GroupId> group_that_may_need(NodeId self, std::span<const GroupId> hosted,
                                           std::span<const wire::StatReply> reports) {
  std::map<GroupId, StatusByNode> groups;
  groups.try_emplace(kMetaGroup);
  for (const GroupId group : hosted) groups.try_emplace(group);
  for (const wire::StatReply& report : reports) {
    for (const wire::GroupStatus& status : report.groups())
      groups[GroupId(status.group())][report.node_id()] = &status;
  }
  for (const auto& [group, replicas] : groups) {
    if (!works_without(self, replicas)) return group;
  }
  return std::nullopt;
}

Result<void> RemovalMonitor::on_tick(std::span<const NodeId> peers) {
  const auto is_open = [](const std::future<wire::Response>& reply) {
    return reply.wait_for(std::chrono::seconds(0)) != std::future_status::ready;
  };
  const auto table = node_.router.table();
  if (table == nullptr || std::ranges::any_of(replies_, is_open)) return {};
  // This node is a member. It forgets any evidence to the contrary, because the recovery from a
  // lost quorum can undo a removal.
  if (!table->is_former_member(self_) &&
      node_.metadata.knows_users_within(kOutOfContact, node_.router.now().monotonic)) {
    replies_.clear();
    members_.reset();
    pending_.clear();
    return {};
  }
  const bool asked_for_reports = members_.has_value();
  const std::vector<wire::StatReply> reports = take_replies();
  if (!members_) {
    for (const NodeId peer : peers) ask(peer, {});
    return {};
  }
  // The table cannot name the groups: after a crash it is as old as the last checkpoint, or empty.
  const auto replicas = node_.router.hosted_groups();
  std::vector<GroupId> hosted;
  for (const auto& [id, replica] : *replicas) hosted.push_back(id);
  const std::optional<GroupId> group = group_that_may_need(self_, hosted, reports);
  if (!group) {
    return fail(
        Errc::kCorrupt,
        fmt::format("node {} was removed from the cluster. To add this machine again, move its "
                    "data directory away, and start it with an empty one and --peers or --join",
                    self_.value()));
  }
  if (asked_for_reports) {
    pending_ = fmt::format(
        "this node was removed from the cluster, but keeps running because group {} may still need "
        "its vote; see 'logctl cluster status'",
        group->value());
  }
  for (const wire::ClusterNode& member : members_->nodes())
    ask(NodeId(member.node()), member.address());
  return {};
}

std::vector<wire::StatReply> RemovalMonitor::take_replies() {
  // ask() puts the resolve request of each node directly before its cluster request.
  wire::Response response;
  std::vector<wire::StatReply> reports;
  for (std::future<wire::Response>& reply : std::exchange(replies_, {})) {
    const wire::Response previous = std::exchange(response, reply.get());
    // Another cluster may have taken over an address. This also skips failed requests.
    if (response.stat().cluster_id() == node_.info.cluster_id) reports.push_back(response.stat());
    const wire::ClusterReply& members = response.cluster();
    if (members.bootstrap().cluster_id() != node_.info.cluster_id) continue;
    if (proves_removal(members, previous, self_) &&
        (!members_ || members.epoch() > members_->epoch()))
      members_ = members;
  }
  return reports;
}

void RemovalMonitor::ask(NodeId member, const std::string& address) {
  const std::string target = node_.address_of(member).value_or(address);
  if (member == self_ || target.empty()) return;
  std::vector<net::Call> calls(2);
  wire::ResolveRequest& resolve = *calls.front().request.mutable_resolve();
  resolve.set_linearizable(true);
  // Only the epoch is needed, but without a name the reply would list all streams.
  resolve.add_names("logs");
  calls.back().request.mutable_cluster();
  if (members_) calls.emplace_back().request.mutable_stat();
  for (net::Call& call : calls) {
    const auto reply = std::make_shared<std::promise<wire::Response>>();
    replies_.push_back(reply->get_future());
    call.address = target;
    call.retry = net::Retry::kNever;
    call.done = [reply](net::CallResult result) { reply->set_value(std::move(result.response)); };
    node_.router.send_request(std::move(call), kRemovalPollTimeout);
  }
}

}  // namespace lignum::server
