// Tests Balancer and ReplicaAllocator together on four simulated nodes that differ in free disk
// space, state and role. shard_balance_test.cc covers their pure functions.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/proto/moves.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/router.h"
#include "server/replica/node_fitness.h"
#include "storage/format/feature_level.h"
#include "tests/server/batches.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::balancer_test {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::Not;

constexpr std::size_t kNodes = 4;
// Enough for one measurement.
constexpr int kMeasureSeconds = 11;

// Each disk holds 100 empty replicas, so one replica takes 1 % of it.
class BalancerClusterTest : public ::testing::Test {
 protected:
  void begin(std::uint32_t groups) {
    for (std::size_t i = 0; i < kNodes; ++i) cluster.cell(i).groups = groups;
    ASSERT_TRUE(cluster.start_all());
    ASSERT_TRUE(
        cluster.wait([this] { return cluster.leader(kMetaGroup) && cluster.leader(kOne); }));
    ASSERT_TRUE(cluster.node(0).host().router().on_group(kOne, [this](DataGroup& group) {
      percent = group.replica().log_accounting().usage().disk_bytes;
    }));
    testing::greet(cluster);
    clients = std::make_unique<testing::InternalClients>(cluster);
    run(60);
  }
  void run(int seconds) {
    const std::vector<std::byte> batch = testing::make_batch(1, {});
    for (int second = 0; second < seconds; ++second) {
      for (std::size_t i = 0; i < kNodes; ++i) {
        if (!cluster.up(i)) continue;
        cluster.node(i).disk_use = {other.at(i) * percent + replica_bytes(i), 100 * percent};
        cluster.node(i).balance();
      }
      for (const ShardKey shard : busy) {
        const std::size_t to = cluster.leader(table()->group_of(shard).value_or(kOne)).value_or(0);
        for (int i = 0; i < batches_per_second; ++i) {
          cluster.node(to).send(testing::append_request(shard.stream.value(), shard.shard.value()),
                                batch);
        }
      }
      clients->advance(kSecond);
    }
  }
  std::uint64_t replica_bytes(std::size_t node) {
    std::uint64_t bytes = 0;
    // Under load, replicas grow by more than these small disks hold.
    if (!busy.empty()) return bytes;
    for (const GroupId group : table()->groups()) {
      if (cluster.node(node).host().router().hosted_group(group) != nullptr) bytes += percent;
    }
    return bytes;
  }
  // Lets other files take so much that the node's disk is now `full` % full.
  void fill(std::size_t node, std::uint64_t full) {
    other.at(node) = full - replica_bytes(node) / percent;
  }

  std::size_t meta_leader() { return cluster.leader(kMetaGroup).value_or(0); }
  Router::TablePtr table() { return cluster.node(meta_leader()).host().router().table(); }
  // The data groups that should have a replica on the node.
  std::set<GroupId> groups_on(std::size_t node) {
    std::set<GroupId> groups;
    const auto routes = table();
    const NodeId id = cluster.cell(node).self.node;
    for (const auto& [group, route] : routes->group_routes()) {
      if (group != kMetaGroup && std::ranges::count(route.replicas, id, &ReplicaId::node) > 0) {
        groups.insert(group);
      }
    }
    return groups;
  }
  wire::Response ask(const wire::Request& request) {
    wire::Response response = clients->call(meta_leader(), request).response;
    EXPECT_FALSE(response.has_failure()) << response.failure().message();
    return response;
  }
  wire::BalanceState state() {
    wire::Request request;
    request.mutable_shards()->mutable_balance();
    return ask(request).shards().balance();
  }
  void switch_balance(bool on) {
    wire::Request request;
    request.mutable_shards()->mutable_balance()->set_on(on);
    ask(request);
  }
  // From now on, four shards in group 1 take 2.5 MiB/s together.
  void load_group_one() {
    const wire::StreamInfo stream =
        ask(testing::create_request("app", 32)).create_stream().stream();
    for (const wire::ShardPlacement& shard : stream.shards()) {
      if (GroupId(shard.group()) != kOne || busy.size() == 4) continue;
      busy.push_back({.stream = StreamId(stream.id()), .shard = ShardNumber(shard.shard())});
    }
    run(5 * kMeasureSeconds);
  }

  void want_replicas(std::uint32_t replicas) {
    for (std::size_t i = 0; i < kNodes; ++i) cluster.node(i).growth_policy.replicas = replicas;
  }
  // The problems that the metadata leader reports, as "code: text: detail".
  std::vector<std::string> problems() {
    wire::Request request;
    request.mutable_stat();
    const wire::Response response = ask(request);
    std::vector<std::string> found;
    for (const wire::NodeProblem& each : response.stat().problems()) {
      found.push_back(each.code() + ": " + each.text() + ": " + each.detail());
    }
    return found;
  }

  static constexpr GroupId kOne{1};
  static constexpr GroupId kTwo{2};
  testing::SimCluster cluster{kNodes};
  std::unique_ptr<testing::InternalClients> clients;
  // Bytes in 1 % of a disk, and the percentage of each disk that other files take.
  std::uint64_t percent = 0;
  std::array<std::uint64_t, kNodes> other{};
  std::vector<ShardKey> busy;
  // For each of those shards.
  int batches_per_second = 160;
};

TEST_F(BalancerClusterTest, GroupWithNearlyFullDiskReceivesNoShard) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  switch_balance(false);
  load_group_one();
  for (std::size_t node = 0; node < kNodes; ++node) {
    other.fill(79);
    other.at(node) = 81;
    run(kMeasureSeconds);
    EXPECT_EQ(state().next().empty(), groups_on(node).contains(kTwo)) << "node " << node + 1;
  }
  EXPECT_TRUE(state().done().empty());
  other.fill(79);
  switch_balance(true);
  run(50);
  const wire::BalanceState after = state();
  EXPECT_EQ(after.done_size(), 2);
  for (const wire::BalanceMove& move : after.done()) EXPECT_EQ(GroupId(move.to()), kTwo);
}

TEST_F(BalancerClusterTest, NoShardMovesWhileANodeIsSilent) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  switch_balance(false);
  load_group_one();
  run(70);
  ASSERT_FALSE(state().next().empty());
  std::size_t follower = 0;
  while (follower == meta_leader() || cluster.leader(kOne) == follower ||
         cluster.leader(kTwo) == follower) {
    ++follower;
  }
  cluster.kill(follower);
  run(kMeasureSeconds);
  switch_balance(true);
  run(2 * kMeasureSeconds);
  EXPECT_THAT(state().warnings(), Contains(HasSubstr("does not respond")));
  EXPECT_TRUE(state().done().empty());
}

TEST_F(BalancerClusterTest, UnfitLeaderBlocksShardMovesButNotTheReliefOfAFullDisk) {
  ASSERT_NO_FATAL_FAILURE(begin(7));
  // All nodes are equally unfit, so that the leaders stay.
  FitnessView view{.self = cluster.cell(meta_leader()).self.node,
                   .own = {.reasons = {{.cause = net::Unfit::kCordoned, .rank = kRankImpaired}}}};
  for (std::size_t i = 0; i < kNodes; ++i) view.peers[cluster.cell(i).self.node] = view.own;
  cluster.node(meta_leader()).host().router().fitness().inject(view);
  const std::size_t before = groups_on(0).size();
  fill(0, 86);
  run(2 * kMeasureSeconds);
  EXPECT_THAT(state().warnings(), Contains(HasSubstr("but still leads group")));
  EXPECT_LT(groups_on(0).size(), before);
}

TEST_F(BalancerClusterTest, ReplicasLeaveFullDiskOnlyForDisksWithSpace) {
  ASSERT_NO_FATAL_FAILURE(begin(7));
  const std::array before = {groups_on(0), groups_on(1), groups_on(2), groups_on(3)};
  const auto unchanged = [&] {
    run(2 * kMeasureSeconds);
    return before == std::array{groups_on(0), groups_on(1), groups_on(2), groups_on(3)};
  };
  fill(0, 84);
  EXPECT_TRUE(unchanged()) << "below the limit";
  switch_balance(false);
  run(kMeasureSeconds);
  fill(0, 86);
  EXPECT_TRUE(unchanged()) << "rebalancing is off";
  for (std::size_t node = 1; node < kNodes; ++node) fill(node, 75);
  run(kMeasureSeconds);
  switch_balance(true);
  EXPECT_TRUE(unchanged()) << "no disk has enough free space";
  fill(2, 73);
  EXPECT_FALSE(unchanged());
  EXPECT_EQ(groups_on(0).size(), before[0].size() - 1);
  EXPECT_EQ(groups_on(1), before[1]);
  EXPECT_EQ(groups_on(2).size(), before[2].size() + 1);
  EXPECT_EQ(groups_on(3), before[3]);
}

TEST_F(BalancerClusterTest, DrainedNodeReceivesNoReplicaFromFullDisk) {
  ASSERT_NO_FATAL_FAILURE(begin(7));
  wire::Request drain;
  drain.mutable_drain_node()->set_node(4);
  drain.mutable_drain_node()->set_draining(true);
  ask(drain);
  run(60);
  fill(0, 95);
  run(3 * kMeasureSeconds);
  EXPECT_TRUE(groups_on(3).empty());
  EXPECT_EQ(groups_on(0).size(), 7U);
}

TEST_F(BalancerClusterTest, UnreportedFullDiskDoesNotRegainReplicas) {
  ASSERT_NO_FATAL_FAILURE(begin(7));
  const std::size_t full = (meta_leader() + 1) % kNodes;
  const std::size_t before = groups_on(full).size();
  fill(full, 87);
  run(60);
  const std::set<GroupId> relieved = groups_on(full);
  ASSERT_EQ(relieved.size(), before - 2);
  // It takes part in Raft, as after a restart, but its disk is not known.
  clients->loses = [](const wire::Request& request) { return request.section().has_load(); };
  run(2 * kMeasureSeconds);
  EXPECT_EQ(groups_on(full), relieved);
  cluster.kill(full);
  clients->advance(10 * kSecond);
  run(3 * kMeasureSeconds);
  EXPECT_EQ(groups_on(full), relieved);
}

// Six confirmations take a minute, and the first measurement up to 11 s more.
constexpr int kGrowSeconds = 80;

TEST_F(BalancerClusterTest, GroupsGrowOnceAsFarAsTheSmallestNodeAllows) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  want_replicas(64);
  const std::size_t small = (meta_leader() + 1) % kNodes;
  // Four nodes with seven replicas can hold nine groups, which is rounded down.
  cluster.node(small).growth_policy.replicas = 7;
  run(50);
  EXPECT_EQ(table()->groups().size(), 2U);
  run(kGrowSeconds - 50);
  EXPECT_EQ(table()->groups().size(), 8U);
  run(kGrowSeconds);
  EXPECT_EQ(table()->groups().size(), 8U);
  for (const GroupId group : table()->groups()) EXPECT_TRUE(cluster.leader(group).has_value());
  EXPECT_LE(groups_on(small).size(), 7U);
}

TEST_F(BalancerClusterTest, GroupsDoNotGrowWhileANodeIsUnknown) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  want_replicas(6);
  const std::size_t follower = (meta_leader() + 1) % kNodes;
  cluster.node(follower).growth_policy = {};
  run(kGrowSeconds);
  EXPECT_EQ(table()->groups().size(), 2U) << "it reports nothing, like version 1.0";
  want_replicas(6);
  run(40);
  clients->loses = [](const wire::Request& request) { return request.section().has_load(); };
  run(kMeasureSeconds);
  clients->loses = [](const wire::Request& /*request*/) { return false; };
  run(40);
  EXPECT_EQ(table()->groups().size(), 2U) << "a missing reply restarts the wait";
  run(40);
  EXPECT_EQ(table()->groups().size(), 8U);
}

TEST_F(BalancerClusterTest, GroupsDoNotGrowBeforeTheUpgradeIsFinal) {
  for (std::size_t i = 0; i < kNodes; ++i) cluster.cell(i).feature_level = kFirstFeatureLevel;
  ASSERT_NO_FATAL_FAILURE(begin(2));
  want_replicas(6);
  run(kGrowSeconds);
  EXPECT_EQ(table()->groups().size(), 2U);
}

TEST_F(BalancerClusterTest, DrainedNodeDoesNotCountTowardGrowth) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  wire::Request drain;
  drain.mutable_drain_node()->set_node(4);
  drain.mutable_drain_node()->set_draining(true);
  ask(drain);
  run(30);
  want_replicas(12);
  run(kGrowSeconds);
  EXPECT_EQ(table()->groups().size(), 8U);
}

TEST_F(BalancerClusterTest, FixedGroupsOnOneNodeTurnGrowthIntoAdvice) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  cluster.node((meta_leader() + 1) % kNodes).growth_policy.fixed = true;
  want_replicas(8);
  run(kGrowSeconds);
  EXPECT_THAT(problems(), Not(Contains(HasSubstr("too_few_groups"))));
  want_replicas(12);
  run(kGrowSeconds);
  EXPECT_THAT(problems(), Contains(HasSubstr("too_few_groups: 16 groups suit")));
  EXPECT_EQ(table()->groups().size(), 2U);
}

TEST_F(BalancerClusterTest, AShardNearItsCeilingIsReported) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  load_group_one();
  run(80);
  EXPECT_THAT(problems(), Not(Contains(HasSubstr("too_few_shards"))));
  for (std::size_t i = 0; i < kNodes; ++i) cluster.node(i).growth_policy.shard_load_max = 400'000;
  run(kMeasureSeconds);
  EXPECT_THAT(problems(), Contains(HasSubstr("too_few_shards: one shard takes")));
  EXPECT_THAT(problems(), Contains(HasSubstr("app has 32 shards")));
}

TEST_F(BalancerClusterTest, QuietShardsMoveOnlyAfterGroupsWereAdded) {
  ASSERT_NO_FATAL_FAILURE(begin(2));
  batches_per_second = 1;
  load_group_one();
  run(80);
  EXPECT_TRUE(state().done().empty());
  want_replicas(6);
  run(kGrowSeconds + 150);
  std::set<GroupId> groups;
  for (const ShardKey shard : busy) groups.insert(table()->group_of(shard).value_or(kOne));
  EXPECT_EQ(groups.size(), 4U);
}

}  // namespace
}  // namespace lignum::server::balancer_test
