// Tests the placement of replicas and preferred leaders across nodes and zones.

#include "server/state/meta/placement.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/random.h"
#include "raft/base/types.h"

namespace lignum::server::replica_placement_test {
namespace {

using Nodes = std::vector<PlacementNode>;
using Groups = std::vector<GroupReplicas>;
using Numbers = std::vector<std::uint32_t>;
using Placed = std::vector<Numbers>;

PlacementNode node(std::uint32_t number, std::string zone = {}) {
  return {.node = NodeId(number), .zone = std::move(zone)};
}

PlacementNode leaving(std::uint32_t number, std::string zone = {}) {
  return {.node = NodeId(number), .zone = std::move(zone), .leaving = true};
}

// Groups 0, 1, ... with replicas on these nodes.
Groups groups(const Placed& placed) {
  Groups out;
  for (const Numbers& numbers : placed) {
    GroupReplicas& group = out.emplace_back(GroupId(static_cast<std::uint32_t>(out.size())));
    for (const std::uint32_t number : numbers) group.nodes.emplace_back(number);
  }
  return out;
}

Groups groups_without_replicas(std::size_t count) { return groups(Placed(count)); }

void carry_out(Groups& now, const Groups& changes) {
  for (const GroupReplicas& change : changes) now.at(change.group.value()).nodes = change.nodes;
}

bool contains(const std::vector<NodeId>& nodes, NodeId node) {
  return std::ranges::find(nodes, node) != nodes.end();
}

std::size_t difference(const std::vector<std::size_t>& counts) {
  return std::ranges::max(counts) - std::ranges::min(counts);
}

// After the moves of one result.
Placed next(const Nodes& nodes, const Placed& placed) {
  Groups now = groups(placed);
  carry_out(now, place_replicas(nodes, now));
  Placed out;
  for (const GroupReplicas& group : now) {
    Numbers& numbers = out.emplace_back();
    for (const NodeId each : group.nodes) numbers.push_back(each.value());
  }
  return out;
}

TEST(ReplicaPlacement, AGroupGrowsToThreeReplicas) {
  EXPECT_EQ(next({node(1)}, {{1}}), Placed({{1}}));
  EXPECT_EQ(next({node(1), node(2)}, {{1}}), Placed({{1, 2}}));
  EXPECT_EQ(next({node(1), node(2), node(3), node(4)}, {{1}}), Placed({{1, 2, 3}}));
  EXPECT_EQ(next({node(1), node(2), node(3)}, {{}}), Placed({{1, 2, 3}}));
}

TEST(ReplicaPlacement, ReplicaStaysUntilReplacementNodeExists) {
  EXPECT_EQ(next({node(1), node(2), leaving(3)}, {{1, 2, 3}}), Placed({{1, 2, 3}}));
  EXPECT_EQ(next({node(1), node(2), leaving(3), node(4)}, {{1, 2, 3}}), Placed({{1, 2, 4}}));
  EXPECT_EQ(next({leaving(1), leaving(2), leaving(3)}, {{1, 2, 3}}), Placed({{1, 2, 3}}));
  EXPECT_EQ(next({}, {{1, 2, 3}, {}}), Placed({{1, 2, 3}, {}}));
}

TEST(ReplicaPlacement, AnUnknownNodeIsLeaving) {
  EXPECT_EQ(next({node(1), node(2)}, {{1, 2, 3}}), Placed({{1, 2, 3}}));
  EXPECT_EQ(next({node(1), node(2), node(4)}, {{1, 2, 3}}), Placed({{1, 2, 4}}));
}

TEST(ReplicaPlacement, OneReplicaOfAGroupMovesAtATime) {
  const Nodes nodes = {node(1), leaving(2), leaving(3), node(4), node(5)};
  const Placed once = next(nodes, {{1, 2, 3}});
  EXPECT_EQ(once, Placed({{1, 4, 3}}));
  EXPECT_EQ(next(nodes, once), Placed({{1, 4, 5}}));
}

TEST(ReplicaPlacement, MoreThanThreeReplicasAreCutDownToThree) {
  EXPECT_EQ(next({node(1), leaving(2), node(3), node(4)}, {{1, 2, 3, 4}}), Placed({{1, 3, 4}}));
  EXPECT_EQ(next({node(1, "a"), node(2, "b"), node(3, "b"), node(4, "c")}, {{1, 2, 3, 4}}),
            Placed({{1, 3, 4}}));
}

TEST(ReplicaPlacement, SpreadsReplicasAcrossZones) {
  const Nodes nodes = {node(1, "a"), node(2, "a"), node(3, "b"), node(4, "c")};
  EXPECT_EQ(next(nodes, {{}}), Placed({{1, 3, 4}}));
  EXPECT_EQ(next(nodes, {{1, 2, 3}}), Placed({{1, 4, 3}}));
  // Also if nodes 3 and 4 have more to do than the others.
  const Placed apart = {{1, 3, 4}, {2, 3, 4}, {3, 1, 4}, {4, 2, 3}};
  EXPECT_EQ(next(nodes, apart), apart);
}

TEST(ReplicaPlacement, ANodeWithoutAZoneIsAZoneOfItsOwn) {
  const Placed apart = {{1, 2, 3}};
  EXPECT_EQ(next({node(1), node(2), node(3), node(4, "a")}, apart), apart);
}

TEST(ReplicaPlacement, ADifferenceOfOneMovesNothing) {
  const Placed placed = {{1, 2, 3}, {4, 1, 2}, {3, 4, 1}};
  EXPECT_EQ(next({node(1), node(2), node(3), node(4)}, placed), placed);
}

TEST(ReplicaPlacement, NothingMovesForBalanceWhileAReplicaIsReplaced) {
  const Nodes nodes = {node(1), node(2), node(3), node(4), node(5), leaving(6)};
  const Placed once = next(nodes, {{1, 2, 3}, {2, 3, 1}, {3, 1, 2}, {1, 2, 6}});
  EXPECT_EQ(once, Placed({{1, 2, 3}, {2, 3, 1}, {3, 1, 2}, {4, 2, 1}}));
}

TEST(ReplicaPlacement, PreferredLeadersAreSpread) {
  const Nodes nodes = {node(1), node(2), node(3)};
  EXPECT_EQ(next(nodes, {{1, 2, 3}, {1, 2, 3}, {1, 2, 3}}),
            Placed({{1, 2, 3}, {3, 2, 1}, {2, 1, 3}}));
  const Placed even = {{1, 2, 3}, {1, 2, 3}, {2, 1, 3}, {3, 1, 2}};
  EXPECT_EQ(next(nodes, even), even);
  EXPECT_EQ(next({leaving(1), node(2), node(3)}, {{1, 2, 3}}), Placed({{2, 1, 3}}));
}

// One node for each letter, which names its zone. A dot is a node without a zone.
Nodes in_zones(std::string_view zones) {
  Nodes nodes;
  for (const char zone : zones) {
    nodes.push_back(node(static_cast<std::uint32_t>(nodes.size() + 1),
                         zone == '.' ? "" : std::string(1, zone)));
  }
  return nodes;
}

// Returns the final voters of a group that may have five, in ascending order.
Numbers settled_voters(const Nodes& nodes, const Numbers& before,
                       std::optional<NodeId> stalled = {}) {
  Groups now = groups({before});
  now.front().nodes_max = 5;
  now.front().stalled = stalled;
  for (int round = 0; round < 5; ++round) {
    carry_out(now, place_replicas(nodes, now));
    EXPECT_NE(now.front().nodes.size(), 4U);
  }
  EXPECT_TRUE(place_replicas(nodes, now).empty());
  Numbers voters;
  for (const NodeId each : now.front().nodes) voters.push_back(each.value());
  std::ranges::sort(voters);
  return voters;
}

TEST(ReplicaPlacement, FourthAndFifthVoterAreAddedTogether) {
  EXPECT_EQ(settled_voters(in_zones("...."), {1, 2, 3}), Numbers({1, 2, 3}));
  EXPECT_EQ(settled_voters(in_zones("......."), {1, 2, 3}), Numbers({1, 2, 3, 4, 5}));
  Nodes nodes = in_zones(".....");
  nodes[4].silent = true;
  EXPECT_EQ(settled_voters(nodes, {1, 2, 3}), Numbers({1, 2, 3}));
  EXPECT_EQ(settled_voters(nodes, {1, 2, 3, 4, 5}).size(), 5U) << "a voter restarts";
  EXPECT_EQ(settled_voters(nodes, {1, 2, 3, 4, 5}, NodeId(5)), Numbers({1, 3, 4}))
      << "a learner has died before its promotion";
}

TEST(ReplicaPlacement, FiveVotersNeverMakeAZoneIndispensable) {
  EXPECT_EQ(settled_voters(in_zones("aaabc"), {1, 4, 5}), Numbers({1, 4, 5}));
  EXPECT_EQ(settled_voters(in_zones("aaabc"), {1, 2, 3, 4, 5}), Numbers({1, 4, 5}));
  EXPECT_EQ(settled_voters(in_zones("aaabcc"), {1, 2, 3, 4, 5}), Numbers({1, 3, 4, 5, 6}));
  for (const char* zones : {"aabbc", "aaaaa", "aaabb", "aa..."}) {
    EXPECT_EQ(settled_voters(in_zones(zones), {1, 2, 3}).size(), 5U) << zones;
  }
  Nodes nodes = in_zones("aaabcc");
  nodes[5].silent = true;
  EXPECT_EQ(settled_voters(nodes, {1, 4, 5}), Numbers({1, 4, 5}));
}

TEST(ReplicaPlacement, FiveVotersShrinkToThreeThatRespond) {
  const Numbers five = {1, 2, 3, 4, 5};
  Nodes nodes = in_zones("aabbc");
  nodes[0].leaving = true;
  EXPECT_EQ(settled_voters(nodes, five), Numbers({2, 4, 5}));
  nodes[1].leaving = true;
  nodes[3].silent = true;
  nodes.pop_back();
  EXPECT_EQ(settled_voters(nodes, five), Numbers({1, 2, 3}));
}

// A cluster whose nodes come and go. Checks every result, and every state that no longer changes.
class World {
 public:
  explicit World(std::size_t groups) : now_(groups_without_replicas(groups)) {}

  void add_node(std::string zone = {}) { nodes_.push_back(node(next_node_++, std::move(zone))); }
  void drain_node(std::size_t position) { nodes_[position].leaving = true; }
  void remove_node(std::size_t position) {
    nodes_.erase(nodes_.begin() + static_cast<std::ptrdiff_t>(position));
  }
  [[nodiscard]] std::size_t size() const { return nodes_.size(); }

  // Carries out results until nothing changes any more. Returns how many replicas were copied.
  std::size_t settle() {
    constexpr int kRoundsMax = 6;
    std::size_t copied = 0;
    for (int round = 0; round <= kRoundsMax; ++round) {
      const Groups changes = place_replicas(nodes_, now_);
      if (changes.empty()) {
        check_settled();
        return copied;
      }
      for (const GroupReplicas& change : changes) copied += check(change);
      carry_out(now_, changes);
    }
    ADD_FAILURE() << "still changes after " << kRoundsMax << " rounds";
    return copied;
  }

  // By position of the node; without leaving ones.
  [[nodiscard]] std::vector<std::size_t> replicas() const {
    std::vector<std::size_t> counts;
    for (const PlacementNode& each : nodes_) {
      if (!each.leaving) counts.push_back(replicas_on(each.node));
    }
    return counts;
  }
  // Nodes that have a replica of a group of this node, which is one of them.
  [[nodiscard]] std::size_t partners(std::size_t position) const {
    std::set<NodeId> found;
    for (const GroupReplicas& group : now_) {
      if (!contains(group.nodes, nodes_[position].node)) continue;
      found.insert(group.nodes.begin(), group.nodes.end());
    }
    return found.size();
  }

 private:
  [[nodiscard]] std::size_t replicas_on(NodeId node) const {
    return static_cast<std::size_t>(std::ranges::count_if(
        now_, [node](const GroupReplicas& group) { return contains(group.nodes, node); }));
  }

  // Returns how many replicas are copied.
  [[nodiscard]] std::size_t check(const GroupReplicas& change) const {
    const std::vector<NodeId>& before = now_.at(change.group.value()).nodes;
    EXPECT_EQ(std::set(change.nodes.begin(), change.nodes.end()).size(), change.nodes.size());
    EXPECT_GE(change.nodes.size(), before.size());
    const auto copied = static_cast<std::size_t>(std::ranges::count_if(
        change.nodes, [&before](NodeId node) { return !contains(before, node); }));
    EXPECT_LE(copied, change.nodes.size() - before.size() + 1);
    return copied;
  }

  void check_settled() const {
    std::map<std::string, std::vector<std::size_t>> replicas;
    std::size_t staying = 0;
    for (const PlacementNode& each : nodes_) {
      if (each.leaving) continue;
      ++staying;
      replicas[each.zone].push_back(replicas_on(each.node));
    }
    // No zone keeps a group from moving within it.
    for (const auto& [zone, counts] : replicas) EXPECT_LE(difference(counts), 1) << zone;
    // Tests name the zones of all nodes or of none.
    const std::size_t zones = replicas.contains("") ? staying : replicas.size();
    std::map<NodeId, int> leads;
    for (const GroupReplicas& group : now_) {
      if (!group.nodes.empty()) ++leads[group.nodes.front()];
    }
    for (const GroupReplicas& group : now_)
      check_settled(group, {.nodes = staying, .zones = zones}, leads);
  }

  struct Wanted {
    std::size_t nodes;
    std::size_t zones;
  };
  void check_settled(const GroupReplicas& group, Wanted wanted,
                     std::map<NodeId, int>& leads) const {
    std::set<std::string> zones;
    std::size_t staying = 0;
    for (const PlacementNode& each : nodes_) {
      if (each.leaving || !contains(group.nodes, each.node)) continue;
      ++staying;
      zones.insert(each.zone.empty() ? std::to_string(each.node.value()) : each.zone);
      EXPECT_LE(leads[group.nodes.front()], leads[each.node] + 1);
    }
    EXPECT_EQ(staying, std::min(wanted.nodes, kReplicasPerGroup));
    EXPECT_EQ(zones.size(), std::min(wanted.zones, kReplicasPerGroup));
  }

  std::uint32_t next_node_ = 1;
  Nodes nodes_;
  Groups now_;
};

int placement_seeds() {
  const char* stress = std::getenv("LIGNUM_STRESS");
  return stress != nullptr && std::string_view(stress) == "full" ? 20'000 : 200;
}

TEST(ReplicaPlacement, ConvergesUnderRandomNodeChanges) {
  for (int seed = 1; seed <= placement_seeds(); ++seed) {
    SCOPED_TRACE(seed);
    Random random(static_cast<std::uint64_t>(seed), "placement");
    World world(1 + random.below(60));
    const bool zones = random.chance(1, 2);
    for (int step = 0; step < 40; ++step) {
      const std::uint64_t draw = random.below(10);
      if (draw < 6 || world.size() == 0) {
        world.add_node(zones ? std::string(1, static_cast<char>('a' + random.below(4))) : "");
      } else if (draw < 8) {
        world.drain_node(random.below(world.size()));
      } else {
        world.remove_node(random.below(world.size()));
      }
      // Sometimes several changes come at once.
      if (random.chance(2, 3)) world.settle();
    }
    if (HasFailure()) return;
  }
}

TEST(ReplicaPlacement, ANewNodeGetsItsShareAndNothingElseMoves) {
  constexpr std::size_t kGroups = 500;
  World world(kGroups);
  for (int i = 0; i < 3; ++i) world.add_node();
  EXPECT_EQ(world.settle(), kGroups * 3);
  while (world.size() < 30) {
    world.add_node();
    const std::size_t copied = world.settle();
    EXPECT_EQ(copied, world.replicas().back());
    EXPECT_LE(copied, kGroups * 3 / world.size() + 1);
  }
  // Whichever node is lost, many others share its work.
  for (std::size_t node = 0; node < world.size(); ++node) EXPECT_GE(world.partners(node), 20U);
}

TEST(ReplicaPlacement, ALostNodeMovesItsReplicasAndHardlyAnyOthers) {
  World world(500);
  for (int i = 0; i < 30; ++i) world.add_node();
  world.settle();
  while (world.size() > 4) {
    const std::size_t lost = world.replicas().front();
    world.remove_node(0);
    const std::size_t copied = world.settle();
    EXPECT_GE(copied, lost);
    EXPECT_LE(copied, lost + 3);
  }
}

// Each group is in three of the four zones. So replicas also have to move between zones.
TEST(ReplicaPlacement, NodesOfDifferentZonesHaveAboutAsManyReplicas) {
  World world(500);
  for (int i = 0; i < 30; ++i) {
    world.add_node(std::string(1, "abcd"[i % 4]));
    world.settle();
    if (i >= 3 && i % 4 == 3) EXPECT_LE(difference(world.replicas()), 2);
  }
}

TEST(GroupsThatFit, FollowNodesAndReplicas) {
  Nodes nodes;
  std::vector<std::size_t> groups;
  for (std::uint32_t number = 1; number <= 12; ++number) {
    nodes.push_back(node(number));
    groups.push_back(groups_that_fit(nodes, 8));
  }
  EXPECT_EQ(groups, (std::vector<std::size_t>{8, 8, 8, 10, 13, 16, 18, 21, 24, 26, 29, 32}));
  EXPECT_EQ(groups_that_fit(nodes, 0), 0U);
  EXPECT_EQ(groups_that_fit({}, 8), 0U);
}

TEST(GroupsThatFit, AreLimitedByTheSmallZones) {
  Nodes nodes;
  for (std::uint32_t number = 1; number <= 10; ++number) nodes.push_back(node(number, "a"));
  EXPECT_EQ(groups_that_fit(nodes, 9), 30U);
  // This node gets a replica of every group.
  nodes.push_back(node(11, "b"));
  EXPECT_EQ(groups_that_fit(nodes, 9), 9U);
  nodes.push_back(node(12, "c"));
  EXPECT_EQ(groups_that_fit(nodes, 9), 9U);
  // Three nodes now share two replicas of every group.
  nodes.push_back(node(13, "d"));
  EXPECT_EQ(groups_that_fit(nodes, 9), 13U);
}

}  // namespace
}  // namespace lignum::server::replica_placement_test
