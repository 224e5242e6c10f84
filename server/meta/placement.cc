#include "server/meta/placement.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/routing/hash_ring.h"
#include "raft/base/types.h"

namespace lignum::server {

std::vector<GroupId> place_stream(StreamId stream, std::uint32_t shards,
                                  const std::vector<GroupId>& groups) {
  const net::HashRing ring(groups);
  const StreamId number(stream.value() / kIdsPerStream);
  std::vector<GroupId> placement;
  placement.reserve(shards);
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    placement.push_back(ring.group_of({.stream = number, .shard = ShardNumber(shard)}));
  }
  return placement;
}

namespace {

struct Group;

struct Host {
  NodeId node;
  // Staying nodes with the same number are in the same zone.
  std::size_t zone = 0;
  bool leaving = true;
  std::size_t replicas = 0;
  // Groups whose preferred leader it is.
  std::size_t leads = 0;
  // Groups that may relieve it.
  std::vector<Group*> groups{};
};

struct Group {
  // The preferred leader first.
  std::vector<Host*> members;
  bool changed = false;

  [[nodiscard]] bool has(const Host* host) const {
    return std::ranges::find(members, host) != members.end();
  }
  // Whether a member other than `host` and `leaver` is in the zone of `host`.
  [[nodiscard]] bool shares_zone(const Host* host, const Host* leaver = nullptr) const {
    return std::ranges::any_of(members, [&](const Host* member) {
      return member != host && member != leaver && member->zone == host->zone;
    });
  }
  // The member that should give up its replica first. Among equals the preferred leader stays.
  [[nodiscard]] Host* worst() const {
    return *std::ranges::max_element(members, {}, [this](const Host* host) {
      return std::tuple(host->leaving, shares_zone(host), host->replicas, host != members.front());
    });
  }

  void add(Host* host) {
    members.push_back(host);
    ++host->replicas;
    changed = true;
  }
  void remove(Host* host) {
    std::erase(members, host);
    --host->replicas;
    changed = true;
  }
  void replace(Host* leaver, Host* successor) {
    std::ranges::replace(members, leaver, successor);
    --leaver->replicas;
    ++successor->replicas;
    changed = true;
  }
};

class Placement {
 public:
  Placement(std::span<const PlacementNode> nodes, std::span<const GroupReplicas> now) {
    std::map<std::string, std::size_t> zones;
    for (const PlacementNode& node : nodes) {
      Host& host = host_of(node.node);
      host.leaving = node.leaving;
      if (node.leaving) continue;
      if (!node.zone.empty()) host.zone = zones.try_emplace(node.zone, host.zone).first->second;
      staying_.push_back(&host);
    }
    std::ranges::sort(staying_, {}, &Host::node);
    for (const GroupReplicas& each : now) {
      Group& group = groups_.emplace_back();
      for (const NodeId node : each.nodes) group.add(&host_of(node));
      group.changed = false;
    }
  }

  void improve() {
    for (Group& group : groups_) repair(group);
    // Replicas that find a new place improve the balance, too. So it is looked at after them.
    if (std::ranges::none_of(groups_, &Group::changed)) spread_replicas();
    spread_leaders();
  }

  // Of the group at this position of `now`.
  [[nodiscard]] std::vector<NodeId> nodes(std::size_t group) const {
    std::vector<NodeId> nodes;
    for (const Host* host : groups_[group].members) nodes.push_back(host->node);
    return nodes;
  }

 private:
  Host& host_of(NodeId node) {
    return hosts_.try_emplace(node, Host{.node = node, .zone = hosts_.size()}).first->second;
  }

  // The best node for another replica of the group, or for that of `leaver`. Null if all staying
  // nodes have a replica.
  [[nodiscard]] Host* successor(const Group& group, const Host* leaver = nullptr) const {
    Host* best = nullptr;
    std::pair<bool, std::size_t> least;
    for (Host* host : staying_) {
      if (group.has(host)) continue;
      const std::pair cost(group.shares_zone(host, leaver), host->replicas);
      if (best != nullptr && cost >= least) continue;
      best = host;
      least = cost;
    }
    return best;
  }

  // Gives the group three replicas, and moves one that is on a leaving node or shares its zone.
  void repair(Group& group) const {
    while (group.members.size() < std::min(kReplicasPerGroup, staying_.size())) {
      group.add(successor(group));
    }
    while (group.members.size() > kReplicasPerGroup) group.remove(group.worst());
    if (group.members.empty()) return;
    Host* const worst = group.worst();
    if (!worst->leaving && !group.shares_zone(worst)) return;
    Host* const next = successor(group, worst);
    if (next == nullptr) return;
    if (worst->leaving || !group.shares_zone(next, worst)) group.replace(worst, next);
  }

  void spread_replicas() {
    for (Group& group : groups_) {
      for (Host* member : group.members) member->groups.push_back(&group);
    }
    // Each node gives up other groups. So the groups of a node have their other replicas on many
    // nodes, which share its work if it is lost.
    for (auto& [node, host] : hosts_) {
      std::ranges::sort(host.groups, {}, [this, divisor = node.value() + 2](const Group* group) {
        const auto number = static_cast<std::size_t>(group - groups_.data());
        return std::pair(number % divisor, number);
      });
    }
    relieve(&Host::replicas, [this](Group& group, Host* host) {
      if (group.changed) return false;
      Host* const next = successor(group, host);
      if (next == nullptr || host->replicas < next->replicas + 2) return false;
      if (group.shares_zone(next, host) && !group.shares_zone(host)) return false;
      group.replace(host, next);
      return true;
    });
  }

  void spread_leaders() {
    for (auto& [node, host] : hosts_) host.groups.clear();
    for (Group& group : groups_) {
      if (group.members.empty()) continue;
      // A leaving node does not lead if another member can.
      const auto first = std::ranges::find(group.members, false, &Host::leaving);
      if (first != group.members.end()) std::swap(group.members.front(), *first);
      ++group.members.front()->leads;
      group.members.front()->groups.push_back(&group);
    }
    relieve(&Host::leads, [](Group& group, Host* host) {
      Host*& next = *std::ranges::min_element(group.members, {}, [](const Host* member) {
        return std::pair(member->leaving, member->leads);
      });
      if (host->leads < next->leads + 2) return false;
      --host->leads;
      ++next->leads;
      next->groups.push_back(&group);
      std::swap(group.members.front(), next);
      return true;
    });
  }

  // Calls `step` with a group of the node that has the largest load, until the loads are even or no
  // group relieves any node. The order keeps the number of steps small.
  template <class Step>
  void relieve(std::size_t Host::* load, const Step& step) {
    std::vector<Host*> loaded = staying_;
    while (!loaded.empty()) {
      const auto most = std::ranges::max_element(loaded, {}, load);
      Host* const host = *most;
      const Host* const idlest = *std::ranges::min_element(staying_, {}, load);
      if (host->*load < idlest->*load + 2) return;
      bool relieved = false;
      while (!relieved && !host->groups.empty()) {
        Group& group = *host->groups.back();
        host->groups.pop_back();
        relieved = step(group, host);
      }
      if (!relieved) loaded.erase(most);
    }
  }

  std::map<NodeId, Host> hosts_;
  std::vector<Host*> staying_;
  std::vector<Group> groups_;
};

}  // namespace

std::vector<GroupReplicas> place_replicas(std::span<const PlacementNode> nodes,
                                          std::span<const GroupReplicas> now) {
  Placement placement(nodes, now);
  placement.improve();
  std::vector<GroupReplicas> changes;
  for (std::size_t group = 0; group < now.size(); ++group) {
    std::vector<NodeId> wanted = placement.nodes(group);
    if (wanted == now[group].nodes) continue;
    changes.push_back({.group = now[group].group, .nodes = std::move(wanted)});
  }
  return changes;
}

}  // namespace lignum::server
