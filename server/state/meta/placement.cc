#include "server/state/meta/placement.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/routing/hash_ring.h"
#include "raft/base/types.h"

namespace lignum::server {

std::vector<GroupId> place_stream(StreamId stream, std::uint32_t shards,
                                  const std::vector<GroupId>& groups, PlacementRule rule) {
  const net::HashRing ring(groups);
  const StreamId number(stream.value() / kIdsPerStream);
  const auto hashed = [&](std::uint32_t shard) {
    return ring.group_of({.stream = number, .shard = ShardNumber(shard)});
  };
  const auto first =
      static_cast<std::size_t>(std::ranges::find(groups, hashed(0)) - groups.begin());
  std::vector<GroupId> placement;
  placement.reserve(shards);
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    placement.push_back(rule == PlacementRule::kHashed ? hashed(shard)
                                                       : groups[(first + shard) % groups.size()]);
  }
  return placement;
}

std::size_t groups_that_fit(std::span<const PlacementNode> nodes, std::size_t replicas) {
  if (nodes.empty()) return 0;
  std::map<std::pair<std::string, NodeId>, std::size_t> room;
  for (const PlacementNode& node : nodes)
    room[{node.zone, node.zone.empty() ? node.node : NodeId()}] += replicas;
  const std::size_t copies = std::min(nodes.size(), kReplicasPerGroup);
  // A zone holds only this many replicas of a group, so a large one cannot relieve a small one.
  const std::size_t per_zone = (copies + room.size() - 1) / room.size();
  for (std::size_t groups = nodes.size() * replicas / copies;; --groups) {
    std::size_t usable = 0;
    for (const auto& [zone, slots] : room) usable += std::min(slots, per_zone * groups);
    if (usable >= copies * groups) return groups;
  }
}

namespace {

struct Group;

struct Host {
  NodeId node;
  // Staying nodes with the same number are in the same zone.
  std::size_t zone = 0;
  // The defaults describe a node that has been removed from the cluster.
  bool leaving = true;
  bool silent = true;
  std::size_t replicas = 0;
  // Groups whose preferred leader it is.
  std::size_t leads = 0;
  // Groups that may relieve it.
  std::vector<Group*> groups{};
  double disk_bytes = 0;
  double used_bytes = 0;

  // Returns the used fraction of its disk after adding `more` bytes, or 0 if that is unknown.
  [[nodiscard]] double fill(double more = 0) const {
    return disk_bytes == 0 ? 0 : (used_bytes + more) / disk_bytes;
  }
};

struct Group {
  // The preferred leader first.
  std::vector<Host*> members;
  bool changed = false;
  double bytes = 0;
  // See GroupReplicas.
  Host* stalled = nullptr;
  std::size_t members_max = 0;

  [[nodiscard]] bool has(const Host* host) const {
    return std::ranges::find(members, host) != members.end();
  }
  // The number of members other than `host` and `leaver` in the zone of `host`.
  [[nodiscard]] std::ptrdiff_t zone_peers(const Host* host, const Host* leaver = nullptr) const {
    return std::ranges::count_if(members, [&](const Host* member) {
      return member != host && member != leaver && member->zone == host->zone;
    });
  }
  // The member that should give up its replica first. Among equals the preferred leader stays.
  [[nodiscard]] Host* worst() const {
    return *std::ranges::max_element(members, {}, [this](const Host* host) {
      return std::tuple(host->leaving, zone_peers(host), host->replicas, host != members.front());
    });
  }

  // Whether the replica may move to `to` merely to balance replica counts. It must not return to a
  // disk that it left for lack of space. Equally full or shared disks are no obstacle.
  [[nodiscard]] bool fits(const Host* from, const Host* to) const {
    constexpr double kEqual = 0.02;
    return to->fill(bytes) <= std::max(kDiskLow, from->fill(-bytes) + kEqual);
  }

  void add(Host* host) {
    members.push_back(host);
    ++host->replicas;
    host->used_bytes += bytes;
    changed = true;
  }
  void remove(Host* host) {
    std::erase(members, host);
    --host->replicas;
    host->used_bytes -= bytes;
    changed = true;
  }
  void replace(Host* leaver, Host* successor) {
    std::ranges::replace(members, leaver, successor);
    --leaver->replicas;
    ++successor->replicas;
    leaver->used_bytes -= bytes;
    successor->used_bytes += bytes;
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
      host.silent = node.silent;
      host.disk_bytes = static_cast<double>(node.disk_bytes);
      host.used_bytes = static_cast<double>(node.other_bytes);
      if (node.leaving) continue;
      if (!node.zone.empty()) host.zone = zones.try_emplace(node.zone, host.zone).first->second;
      staying_.push_back(&host);
    }
    std::ranges::sort(staying_, {}, &Host::node);
    for (const GroupReplicas& each : now) {
      Group& group = groups_.emplace_back();
      group.bytes = static_cast<double>(each.bytes);
      group.members_max = each.nodes_max;
      for (const NodeId node : each.nodes) group.add(&host_of(node));
      if (const auto stalled = each.stalled) group.stalled = &host_of(*stalled);
      group.changed = false;
    }
  }

  void improve(RebalanceOptions rebalance) {
    for (Group& group : groups_) repair(group);
    // Replacing replicas also changes the distribution, so rebalancing comes afterwards.
    const bool moved =
        std::ranges::any_of(groups_, &Group::changed) || (rebalance.disks && relieve_disk());
    if (!moved && rebalance.counts) spread_replicas();
    spread_leaders();
  }

  // Returns the nodes of the group at this position of `now`.
  [[nodiscard]] std::vector<NodeId> nodes(std::size_t group) const {
    std::vector<NodeId> nodes;
    for (const Host* host : groups_[group].members) nodes.push_back(host->node);
    return nodes;
  }

 private:
  Host& host_of(NodeId node) {
    return hosts_.try_emplace(node, Host{.node = node, .zone = hosts_.size()}).first->second;
  }

  // Returns the best node for an additional replica of the group, or for that of `leaver`. Null if
  // all staying nodes have a replica or are unreachable.
  [[nodiscard]] Host* successor(const Group& group, const Host* leaver = nullptr) const {
    Host* best = nullptr;
    std::tuple<std::ptrdiff_t, bool, std::size_t> least;
    for (Host* host : staying_) {
      if (group.has(host) || host->silent) continue;
      const std::tuple cost(group.zone_peers(host, leaver), host->fill(group.bytes) > kDiskLow,
                            host->replicas);
      if (best != nullptr && cost >= least) continue;
      best = host;
      least = cost;
    }
    return best;
  }

  // Returns three or `members_max`, never a size in between: four voters tolerate no more failures
  // than three. A silent member counts until it is lost, so that a restart changes nothing.
  [[nodiscard]] std::size_t wanted_size(const Group& group) const {
    if (group.members_max == kReplicasPerGroup) return kReplicasPerGroup;
    std::map<std::size_t, std::size_t> usable_by_zone;
    for (const Host* host : staying_) {
      const bool usable = group.has(host) ? host != group.stalled : !host->silent;
      usable_by_zone[host->zone] += usable ? 1 : 0;
    }
    // Three voters in three zones survive the loss of any zone, and more voters must do so too.
    // With fewer zones, one of them has the majority anyway.
    const std::size_t zone_max =
        usable_by_zone.size() < kReplicasPerGroup ? group.members_max : group.members_max / 2;
    std::size_t possible = 0;
    for (const auto& [zone, usable] : usable_by_zone) possible += std::min(usable, zone_max);
    return possible >= group.members_max ? group.members_max : kReplicasPerGroup;
  }

  void resize(Group& group) const {
    const std::size_t size = wanted_size(group);
    while (group.members.size() < std::min(size, staying_.size())) {
      Host* const next = successor(group);
      if (next == nullptr) break;
      group.add(next);
    }
    while (group.members.size() > size) {
      // Silent members go before draining ones, or they could become the majority.
      const auto silent = std::ranges::find(group.members, true, &Host::silent);
      group.remove(silent == group.members.end() ? group.worst() : *silent);
    }
  }

  // Gives the group the right number of replicas, and moves one that is stalled, is on a leaving
  // node or shares its zone.
  void repair(Group& group) const {
    resize(group);
    if (group.members.empty()) return;
    if (group.has(group.stalled)) {
      if (Host* const next = successor(group, group.stalled)) group.replace(group.stalled, next);
      return;
    }
    Host* const worst = group.worst();
    if (!worst->leaving && group.zone_peers(worst) == 0) return;
    Host* const next = successor(group, worst);
    if (next == nullptr) return;
    if (worst->leaving || group.zone_peers(next, worst) < group.zone_peers(worst))
      group.replace(worst, next);
  }

  // The emptiest node that can take the group's replica from `from`, or null.
  [[nodiscard]] Host* host_with_space(const Group& group, const Host* from) const {
    Host* best = nullptr;
    for (Host* host : staying_) {
      const bool may = !group.has(host) && !host->silent && host->disk_bytes > 0 &&
                       host->fill(group.bytes) <= kDiskLow &&
                       group.zone_peers(host, from) <= group.zone_peers(from);
      if (may && (best == nullptr || host->fill() < best->fill())) best = host;
    }
    return best;
  }

  // Moves one replica away from the fullest disk that can give one. False if there is none.
  bool relieve_disk() {
    // Aims well below the limit, so that the next move is not due at once.
    constexpr double kAim = (kDiskHigh + kDiskLow) / 2;
    constexpr double kWorthAMove = 0.001;
    std::vector<Host*> full = staying_;
    std::erase_if(full, [](const Host* host) { return host->fill() <= kDiskHigh; });
    std::ranges::sort(full, {},
                      [](const Host* host) { return std::pair(-host->fill(), host->node); });
    for (Host* const host : full) {
      // The smallest replica that is enough, or else the largest one.
      const auto cost = [host](const Group& group) {
        const bool enough = host->fill(-group.bytes) <= kAim;
        return std::pair(!enough, enough ? group.bytes : -group.bytes);
      };
      Group* best = nullptr;
      for (Group& group : groups_) {
        const bool helps = group.has(host) && group.bytes >= kWorthAMove * host->disk_bytes &&
                           host_with_space(group, host) != nullptr;
        if (helps && (best == nullptr || cost(group) < cost(*best))) best = &group;
      }
      if (best == nullptr) continue;
      best->replace(host, host_with_space(*best, host));
      return true;
    }
    return false;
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
      if (!group.fits(host, next)) return false;
      if (group.zone_peers(next, host) > group.zone_peers(host)) return false;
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
                                          std::span<const GroupReplicas> now,
                                          RebalanceOptions rebalance) {
  Placement placement(nodes, now);
  placement.improve(rebalance);
  std::vector<GroupReplicas> changes;
  for (std::size_t group = 0; group < now.size(); ++group) {
    std::vector<NodeId> wanted = placement.nodes(group);
    if (wanted == now[group].nodes) continue;
    const std::optional<NodeId>& stalled = now[group].stalled;
    const bool replaced = stalled && std::ranges::count(wanted, *stalled) == 0 &&
                          std::ranges::count(now[group].nodes, *stalled) > 0;
    changes.push_back({.group = now[group].group,
                       .nodes = std::move(wanted),
                       .bytes = now[group].bytes,
                       .stalled = replaced ? stalled : std::nullopt,
                       .nodes_max = now[group].nodes_max});
  }
  return changes;
}

}  // namespace lignum::server
