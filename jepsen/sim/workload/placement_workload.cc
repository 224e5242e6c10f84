#include "jepsen/sim/workload/placement_workload.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/membership_churn.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/debug_format.h"
#include "raft/membership.h"
#include "raft/output.h"
#include "server/group/host/group_host.h"
#include "server/group/host/hosted_group.h"
#include "server/group/membership_reconciler.h"
#include "server/group/meta/meta_group.h"
#include "server/group/meta/replica_allocator.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "server/service/request_handlers.h"
#include "server/state/meta/placement.h"
#include "storage/format/feature_level.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kGreetEvery = 500 * kMillisecond;
constexpr Duration kAskEvery = kSecond;
constexpr Duration kPlacementTimeout = 5 * kSecond;
// The last node that joins at the beginning starts by then.
constexpr Duration kJoinWithin = 10 * kSecond;
constexpr std::size_t kGroupsMax = 6;
constexpr HostNumber kZones = 3;

bool on_node(const std::vector<ReplicaId>& replicas, NodeId node) {
  return std::ranges::find(replicas, node, &ReplicaId::node) != replicas.end();
}

// What place_replicas() needs to know.
struct Placements {
  std::vector<server::PlacementNode> nodes;
  std::vector<server::GroupReplicas> groups;
};

Placements placements_of(const net::RoutingTable& table) {
  Placements placements;
  for (const net::NodeRoute& node : table.nodes()) {
    if (node.address.empty()) continue;
    placements.nodes.push_back(
        {.node = node.replica.node, .zone = node.zone, .leaving = node.draining});
  }
  for (const auto& [group, route] : table.group_routes()) {
    placements.groups.push_back({.group = group,
                                 .nodes = {},
                                 .nodes_max = server::voters_max(group, table.feature_level())});
    for (const ReplicaId& each : route.replicas)
      placements.groups.back().nodes.push_back(each.node);
  }
  return placements;
}

bool same(const raft::Membership& members, const server::DesiredMembers& metadata) {
  const server::DesiredMembers wanted = server::keep_members(metadata, members, {});
  return !members.joint() && std::ranges::is_permutation(members.voters, wanted.voters) &&
         std::ranges::is_permutation(members.learners, wanted.learners);
}

}  // namespace

PlacementWorkload::PlacementWorkload(World& world, SimNetwork& network, std::vector<SimNode*> nodes,
                                     const DiskLosses& losses)
    : world_(world), network_(network), nodes_(std::move(nodes)), losses_(losses) {}

void PlacementWorkload::begin() {
  Random random = world_.stream("joins");
  for (SimNode* node : nodes_) {
    if (!node->has_identity())
      start_later(*node, draw_between(random, Duration::zero(), kJoinWithin));
  }
  greet();
}

void PlacementWorkload::start_later(SimNode& node, Duration wait) {
  world_.queue.after(wait, [&node, life = node.lives()] {
    if (node.lives() == life) node.start();
  });
}

// Real nodes announce their address on each connection that they open.
void PlacementWorkload::greet() {
  const bool zones = world_.seed() % 2 == 0;
  for (SimNode* from : nodes_) {
    if (!is_responsive(*from)) continue;
    const net::NodeRoute hello{.replica = from->self(),
                               .address = node_address(from->number()),
                               .start = from->lives(),
                               .max_feature_level = from->host()->metadata().max_feature_level(),
                               .zone = zones ? std::to_string(from->number() % kZones) : ""};
    for (SimNode* to : nodes_) {
      if (!is_responsive(*to)) continue;
      if (to != from && network_.link(from->number(), to->number()).blocked(world_.now())) continue;
      to->host()->router().on_meta([hello](server::MetaGroup& meta) { meta.note_node(hello); });
    }
  }
  check_voters();
  check_deleted();
  const NodePlan& plan = nodes_.front()->plan();
  const Table newest = plan.replicas_wanted > 0 ? table() : nullptr;
  if (newest && newest->groups().size() > plan.data_groups) {
    world_.faults["group added automatically"] = newest->groups().size() - plan.data_groups;
  }
  world_.queue.after(kGreetEvery, [this] { greet(); });
}

void PlacementWorkload::check_voters() {
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node)) continue;
    for (const server::Replica* replica : node->host()->replicas()) {
      const raft::Core& core = replica->core();
      Voters& known = voters_[replica->group()];
      if (core.role() != raft::Role::kLeader || core.commit() < known.commit) continue;
      const std::size_t now = core.membership_at(core.commit()).voters.size();
      if (now < std::min(known.count, server::kReplicasPerGroup)) {
        world_.violate(Verdict::kSafety, fmt::format("group {} has {} voters, and it had {}",
                                                     replica->group().value(), now, known.count));
      }
      known = {.commit = core.commit(), .count = now};
    }
  }
}

void PlacementWorkload::check_deleted() {
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node)) continue;
    const auto hosted_groups = node->host()->router().hosted_groups();
    std::erase_if(replicas_, [&](const auto& known) {
      const auto& [group, replica] = known;
      if (!node->has(replica)) return false;
      const auto hosted_group = hosted_groups->find(group);
      if (hosted_group != hosted_groups->end() && hosted_group->second->self() == replica)
        return false;
      if (is_member(group, replica)) {
        world_.violate(Verdict::kSafety,
                       fmt::format("node {} has deleted its replica of group {}, which is a member",
                                   node->number(), group.value()));
      }
      return true;
    });
    for (const auto& [group, hosted_group] : *hosted_groups)
      replicas_.emplace(group, hosted_group->self());
  }
}

bool PlacementWorkload::is_member(GroupId group, const ReplicaId& replica) const {
  std::size_t asked = 0;
  std::size_t voters = 0;
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node)) continue;
    for (const server::Replica* each : node->host()->replicas()) {
      const raft::Membership& members = each->core().membership();
      if (each->group() != group || !members.is_voter(each->core().self())) continue;
      // Learners do not count: a leader with stale metadata may add one that was already told to
      // leave.
      if (!members.is_voter(replica)) return false;
      ++asked;
      voters = std::max(voters, members.voters.size());
    }
  }
  return 2 * asked > voters;
}

SimNode* PlacementWorkload::leader(const SimNode& from) const {
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node) || !node->host()->replicas().front()->admitting()) continue;
    const bool cut = network_.link(from.number(), node->number()).blocked(world_.now()) ||
                     network_.link(node->number(), from.number()).blocked(world_.now());
    if (node == &from || !cut) return node;
  }
  return nullptr;
}

void PlacementWorkload::join(SimNode& node) {
  // The reply may never come.
  node.later(kAskEvery, [this, &node] {
    if (!node.has_identity()) join(node);
  });
  SimNode* const asked = leader(node);
  if (asked == nullptr) return;
  const server::AddNodeRequest request{.incarnation = node.self().incarnation,
                                       .address = node_address(node.number()),
                                       .max_feature_level = node.installed_version(),
                                       .deadline = asked->clocks().monotonic + kPlacementTimeout};
  asked->host()->router().on_meta([this, &node, request](server::MetaGroup& meta) {
    meta.add_node(request, [this, &node, incarnation = request.incarnation](
                               const std::expected<server::JoinOutcome, server::Refusal>& joined) {
      const bool waits = node.self().incarnation == incarnation && !node.has_identity() &&
                         node.state() == SimNode::State::kBooting;
      // The cluster was finalized, so the operator upgrades the node.
      if (!joined && joined.error().error.code() == Errc::kUnsupported)
        node.install_version(kTestFeatureLevel);
      if (!joined || !waits) return;
      ++world_.faults["node joined"];
      node.join(*joined);
    });
  });
}

void PlacementWorkload::add_group(SimNode& leader) const {
  if (leader.plan().replicas_wanted > 0) return;
  if (leader.host()->router().table()->groups().size() >= kGroupsMax) return;
  server::Call call{
      .request = {}, .payload = {}, .deadline = leader.clocks().monotonic + kPlacementTimeout};
  call.request.mutable_add_groups()->set_count(1);
  server::serve_add_groups(leader.host()->router(), call,
                           [this](const server::ServiceReply& reply) {
                             if (!reply.response.has_failure()) ++world_.faults["group added"];
                           });
}

// A node without an address is replaced only if an operator removes it.
bool PlacementWorkload::greeted(const SimNode& node) const {
  const Table newest = table();
  return newest && std::ranges::any_of(newest->nodes(), [&](const net::NodeRoute& route) {
           return route.replica == node.self() && !route.address.empty();
         });
}

void PlacementWorkload::wipe(SimNode& node, Duration wait) {
  // The log of a node that is down may have members that no other one knows.
  const bool known = std::ranges::all_of(
      nodes_, [](const SimNode* each) { return is_responsive(*each) || !each->has_data(); });
  if (!known || !greeted(node) || !losses_.may_lose(node)) return;
  // A leader may be about to promote this node, because it was recently healthy. With another voter
  // missing, that would be one loss too many.
  if (losses_.any_missing()) return;
  ++world_.faults["disk wiped"];
  node.wipe(SimNode::RejoinMode::kAnotherNode);
  start_later(node, wait);
}

void PlacementWorkload::change(SimNode& node, Random& random) {
  const std::uint64_t way = random.below(6);
  const Duration replace_after = node.plan().replace_after;
  const Duration wait = draw_between(random, Duration::zero(), 3 * replace_after);
  if (!is_responsive(node)) return;
  // A new group needs two of its three initial voters to start. A run therefore has either new
  // groups or lost disks, because the group could not survive two simultaneous disk losses.
  const bool loses_disks = world_.seed() % 4 < 2 && node.plan().replicas_wanted == 0;
  if (way == 0 && loses_disks) return wipe(node, wait);
  if (way == 1) {
    ++world_.faults["long node outage"];
    node.kill();
    return start_later(node, replace_after + wait);
  }
  SimNode* const asked = leader(node);
  if (asked == nullptr) return;
  if (way == 2 && loses_disks) return;
  if (way == 2 || way == 0) return add_group(*asked);
  // Draining one of two nodes shrinks the cluster to a single copy, which no fault here may hit.
  const auto members = asked->host()->router().table();
  if (way == 3 && std::ranges::count(members->nodes(), false, &net::NodeRoute::draining) <= 2)
    return;
  const server::DrainNodeRequest request{.node = node.self().node,
                                         .draining = way == 3,
                                         .deadline = asked->clocks().monotonic + kPlacementTimeout};
  asked->host()->router().on_meta([this, request](server::MetaGroup& meta) {
    meta.drain_node(
        request,
        [this,
         request](const std::expected<std::vector<server::ReplicaMove>, server::Refusal>& moves) {
          if (moves && request.draining) ++world_.faults["node drained"];
        });
  });
}

PlacementWorkload::Table PlacementWorkload::table() const {
  Table newest;
  for (SimNode* node : nodes_) {
    if (node->state() != SimNode::State::kServing) continue;
    Table table = node->host()->router().table();
    if (table && (!newest || newest->epoch() < table->epoch())) newest = std::move(table);
  }
  return newest;
}

bool PlacementWorkload::replaced(const SimNode& node) const {
  const Table newest = table();
  if (!newest) return false;
  Placements placements = placements_of(*newest);
  for (server::PlacementNode& each : placements.nodes) {
    each.leaving = each.leaving || each.node == node.self().node;
  }
  if (std::ranges::count(placements.nodes, false, &server::PlacementNode::leaving) <
      std::ptrdiff_t{server::kReplicasPerGroup}) {
    return true;
  }
  return std::ranges::none_of(newest->group_routes(), [&](const auto& group) {
    return on_node(group.second.replicas, node.self().node);
  });
}

namespace {

// "1.1000, 4.2002 (without an address)"
std::string placements(const std::vector<ReplicaId>& replicas, const net::RoutingTable& table) {
  std::vector<std::string> placements;
  for (const ReplicaId& replica : replicas) {
    const bool known = std::ranges::any_of(table.nodes(), [&](const net::NodeRoute& node) {
      return node.replica.node == replica.node && !node.address.empty();
    });
    placements.push_back(fmt::format("{}.{}{}", replica.node.value(), replica.incarnation.value(),
                                     known ? "" : " (without an address)"));
  }
  return fmt::format("{}", fmt::join(placements, ", "));
}

}  // namespace

std::string PlacementWorkload::unfinished_on(SimNode& node, const net::RoutingTable& table) {
  if (std::ranges::find(table.nodes(), node.self(), &net::NodeRoute::replica) ==
      table.nodes().end()) {
    return fmt::format("node {} does not belong to the cluster", node.number());
  }
  if (node.state() != SimNode::State::kServing) {
    return fmt::format("node {} does not serve", node.number());
  }
  std::map<GroupId, const server::Replica*> here;
  for (const server::Replica* replica : node.host()->replicas()) {
    here.emplace(replica->group(), replica);
  }
  for (const auto& [group, route] : table.group_routes()) {
    const auto found = here.find(group);
    const bool wanted = group == kMetaGroup || on_node(route.replicas, node.self().node);
    if (wanted != (found != here.end())) {
      return fmt::format("node {} {} a replica of group {}, which is to be on {}", node.number(),
                         wanted ? "lacks" : "still has", group.value(),
                         placements(route.replicas, table));
    }
    const server::DesiredMembers members = server::desired_members(&table, group);
    if (wanted && !same(found->second->core().membership(), members)) {
      return fmt::format("node {}, group {}: members are not voters {} and learners {}: {}",
                         node.number(), group.value(), placements(members.voters, table),
                         placements(members.learners, table),
                         raft::describe(found->second->core()));
    }
  }
  return {};
}

std::string PlacementWorkload::unfinished() const {
  const Table newest = table();
  if (!newest) return "no node serves";
  const Placements placements = placements_of(*newest);
  if (!server::place_replicas(placements.nodes, placements.groups).empty()) {
    return "the cluster metadata assigns replicas to the wrong nodes";
  }
  for (SimNode* node : nodes_) {
    if (std::string left = unfinished_on(*node, *newest); !left.empty()) return left;
  }
  return {};
}

}  // namespace lignum::jepsen
