// Tests which shards the balancer moves, and which replicas leave a full disk.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <string_view>
#include <vector>

#include "raft/base/random.h"
#include "raft/base/types.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/shard_balance.h"

namespace lignum::server::shard_balance_test {
namespace {

constexpr double kMebibyte = 1 << 20;

struct Loads {
  explicit Loads(std::uint32_t count) {
    for (std::uint32_t i = 1; i <= count; ++i) groups.push_back({.group = GroupId(i)});
  }
  void add(std::uint32_t group, double mebibytes) {
    shards.push_back({.shard = {.stream = StreamId(shards.size()), .shard = ShardNumber(0)},
                      .group = GroupId(group),
                      .load = mebibytes * kMebibyte});
    groups.at(group - 1).load += shards.back().load;
  }
  void make(const BalanceStep& step) {
    ShardWeight& shard = shards.at(step.shard.stream.value());
    groups.at(shard.group.value() - 1).load -= shard.load;
    groups.at(step.to.value() - 1).load += shard.load;
    shard.group = step.to;
  }
  [[nodiscard]] std::vector<BalanceStep> plan(bool in_progress = false) const {
    return plan_balance(groups, shards, in_progress, SIZE_MAX);
  }
  [[nodiscard]] double highest() const {
    return std::ranges::max(groups, {}, &GroupWeight::load).load;
  }
  [[nodiscard]] double lowest() const {
    return std::ranges::min(groups, {}, &GroupWeight::load).load;
  }

  std::vector<GroupWeight> groups;
  std::vector<ShardWeight> shards;
};

TEST(ShardBalance, AddedGroupsTakeTheirShare) {
  for (const std::uint32_t added : {1U, 8U}) {
    Loads loads(8 + added);
    for (std::uint32_t i = 0; i < 400; ++i) loads.add(1 + i % 8, 0.1);
    const double average = 40 * kMebibyte / (8 + added);
    for (const BalanceStep& step : loads.plan()) loads.make(step);
    EXPECT_GE(loads.lowest(), 0.79 * average);
    EXPECT_LE(loads.highest(), 1.21 * average);
    EXPECT_TRUE(loads.plan().empty());
  }
}

TEST(ShardBalance, LeavesLittleOrNearlyEvenLoadAlone) {
  Loads little(4);
  for (int i = 0; i < 9; ++i) little.add(1, 0.1);
  EXPECT_TRUE(little.plan().empty());
  Loads even(2);
  for (std::uint32_t i = 0; i < 20; ++i) even.add(i < 14 ? 1 : 2, 1);
  EXPECT_TRUE(even.plan().empty());
  EXPECT_FALSE(even.plan(true).empty());
}

TEST(ShardBalance, HugeShardIsIsolatedAndOthersAreBalanced) {
  Loads loads(3);
  loads.add(1, 100);
  loads.add(1, 1);
  for (int i = 0; i < 5; ++i) loads.add(2, 1);
  for (const BalanceStep& step : loads.plan()) loads.make(step);
  EXPECT_DOUBLE_EQ(loads.groups[0].load, 100 * kMebibyte);
  EXPECT_DOUBLE_EQ(loads.groups[1].load, 3 * kMebibyte);
}

TEST(ShardBalance, SkipsGroupsThatAreNotReady) {
  Loads loads(3);
  for (int i = 0; i < 6; ++i) loads.add(1, 1);
  loads.groups[2].may_take = false;
  ASSERT_FALSE(loads.plan().empty());
  for (const BalanceStep& step : loads.plan()) EXPECT_EQ(step.to, GroupId(2));
  loads.groups[0].may_give = false;
  EXPECT_TRUE(loads.plan().empty());
}

int clusters() {
  const char* const stress = std::getenv("LIGNUM_STRESS");
  return stress != nullptr && std::string_view(stress) == "full" ? 10'000 : 500;
}

TEST(ShardBalance, ConvergesWithoutRaisingPeakLoadOrIdlingGroups) {
  for (int seed = 1; seed <= clusters(); ++seed) {
    Random random(static_cast<std::uint64_t>(seed), "balance");
    const auto count = static_cast<std::uint32_t>(2 + random.below(15));
    const std::uint64_t used = 1 + random.below(count);
    Loads loads(count);
    for (std::uint64_t left = 1 + random.below(100); left > 0; --left) {
      const auto size = static_cast<double>(1 + random.below(10));
      loads.add(static_cast<std::uint32_t>(1 + random.below(used)), size * size);
    }
    // Even if shards could move again at once.
    std::size_t moves = 0;
    for (auto steps = loads.plan(); !steps.empty(); steps = loads.plan(true)) {
      for (const BalanceStep& step : steps) {
        const double before = loads.highest();
        loads.make(step);
        ASSERT_LE(loads.highest(), before) << "seed " << seed;
        ASSERT_LE(++moves, 2 * loads.shards.size()) << "seed " << seed;
      }
    }
    if (loads.lowest() > 0) continue;
    for (const ShardWeight& shard : loads.shards) {
      ASSERT_EQ(shard.load, loads.groups.at(shard.group.value() - 1).load) << "seed " << seed;
    }
  }
}

// Four nodes with disks of 1000 bytes, and eight groups of 100.
struct Disks {
  Disks() {
    for (std::uint32_t i = 1; i <= 4; ++i) nodes.push_back({.node = NodeId(i), .disk_bytes = 1000});
    for (std::uint32_t i = 1; i <= 8; ++i)
      groups.push_back({.group = GroupId(i), .nodes = {}, .bytes = 100});
    settle({});
  }
  // Returns the number of rounds.
  int settle(RebalanceOptions rebalance) {
    int rounds = 0;
    for (auto next = place_replicas(nodes, groups, rebalance); !next.empty() && rounds < 100;
         next = place_replicas(nodes, groups, rebalance), ++rounds) {
      for (const GroupReplicas& changed : next) groups.at(changed.group.value() - 1) = changed;
    }
    return rounds;
  }
  [[nodiscard]] std::ptrdiff_t replicas_on(std::uint32_t node) const {
    return std::ranges::count_if(groups, [node](const GroupReplicas& group) {
      return std::ranges::count(group.nodes, NodeId(node)) > 0;
    });
  }

  std::vector<PlacementNode> nodes;
  std::vector<GroupReplicas> groups;
};

TEST(DiskRebalancing, AFullDiskGivesReplicasAwayAndDoesNotGetThemBack) {
  Disks disks;
  ASSERT_EQ(disks.replicas_on(1), 6);
  disks.nodes[0].other_bytes = 380;
  EXPECT_EQ(disks.settle({.disks = false}), 0);
  EXPECT_LT(disks.settle({}), 10);
  EXPECT_EQ(disks.replicas_on(1), 4);
  // The replicas return once there is disk space again.
  disks.nodes[0].other_bytes = 0;
  disks.settle({});
  EXPECT_EQ(disks.replicas_on(1), 6);
}

TEST(DiskRebalancing, NothingMovesIfNoDiskHasSpace) {
  Disks disks;
  for (PlacementNode& node : disks.nodes) node.other_bytes = 100;
  disks.nodes[0].other_bytes = 380;
  EXPECT_EQ(disks.settle({}), 0);
}

TEST(DiskRebalancing, NodesOnOneFullDiskStillShareTheReplicas) {
  Disks disks;
  disks.nodes.push_back({.node = NodeId(5), .disk_bytes = 1000});
  for (PlacementNode& node : disks.nodes) node.other_bytes = 900;
  for (GroupReplicas& group : disks.groups) group.bytes = 1;
  disks.settle({});
  EXPECT_GE(disks.replicas_on(5), 4);
}

TEST(DiskRebalancing, RandomClustersConverge) {
  for (int seed = 1; seed <= clusters(); ++seed) {
    Random random(static_cast<std::uint64_t>(seed), "disks");
    Disks disks;
    disks.nodes.push_back({.node = NodeId(5), .disk_bytes = 200 + random.below(2000)});
    for (PlacementNode& node : disks.nodes)
      node.other_bytes = random.below(node.disk_bytes * 2 / 3);
    for (GroupReplicas& group : disks.groups) group.bytes = random.below(150);
    ASSERT_LT(disks.settle({}), 100) << "seed " << seed;
  }
}

}  // namespace
}  // namespace lignum::server::shard_balance_test
