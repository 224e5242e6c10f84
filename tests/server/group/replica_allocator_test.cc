// Tests replacing the replicas of unresponsive nodes: one zone at a time, and only after
// GroupHostDeps::replace_after without contact. Also covers drains and shrinking to one node.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/routing/routing_table.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/group/meta/meta_group.h"
#include "server/group/meta/replica_allocator.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/meta/placement.h"
#include "storage/format/feature_level.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/sim_node.h"

namespace lignum::server::replica_allocator_test {
namespace {

using testing::ClusterTest;
using ::testing::HasSubstr;
using testing::kData;

constexpr Duration kReplaceAfter = 20 * kSecond;

class ReplicaAllocatorTest : public ClusterTest {
 protected:
  explicit ReplicaAllocatorTest(std::size_t nodes = 6) : ClusterTest(nodes) {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      cluster.cell(i).replace_after = kReplaceAfter;
    }
  }

  // All nodes run, and the group has settled on three of them.
  void begin() {
    ASSERT_TRUE(cluster.start_all());
    ASSERT_TRUE(cluster.wait([&] {
      greet();
      return cluster.leader(kMetaGroup) && replicas().size() == kReplicasPerGroup;
    }));
    cluster.advance(10 * kSecond);
  }
  // Reports each node's address to the metadata leader, as a new connection does.
  void greet() {
    const auto leader = cluster.leader(kMetaGroup);
    if (!leader) return;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      const net::NodeRoute node{.replica = cluster.cell(i).self,
                                .address = "sim:" + std::to_string(i),
                                .start = 1,
                                .zone = zones.empty() ? "" : zones.substr(i, 1)};
      cluster.node(*leader).host().router().on_meta(
          [node](MetaGroup& meta) { meta.note_node(node); });
    }
  }
  // The nodes that should have the replicas of the data group, ascending.
  std::vector<std::size_t> replicas() {
    const auto table = cluster.node(*cluster.leader(kMetaGroup)).host().router().table();
    std::vector<std::size_t> nodes;
    for (const ReplicaId& replica : table->group_routes().at(kData).replicas) {
      nodes.push_back(replica.node.value() - 1);
    }
    std::ranges::sort(nodes);
    return nodes;
  }
  bool has_replica(std::size_t node) { return std::ranges::count(replicas(), node) > 0; }
  // Returns a node that has a replica of the data group and is not the metadata leader.
  std::size_t victim() {
    const std::vector<std::size_t> nodes = replicas();
    return nodes.front() == cluster.leader(kMetaGroup) ? nodes.back() : nodes.front();
  }

  using Meta = CopyableFunction<void(MetaGroup&, MonotonicTime deadline, Reply<Done>)>;
  // Runs a command on the metadata leader. Returns "ok" or the error message.
  std::string command(const Meta& send) {
    const auto outcome = std::make_shared<std::string>();
    EXPECT_TRUE(cluster.wait([&] {
      const auto leader = cluster.leader(kMetaGroup);
      return leader && cluster.replica(*leader, kMetaGroup)->admitting();
    }));
    cluster.node(cluster.leader(kMetaGroup).value_or(0))
        .host()
        .router()
        .on_meta([send, outcome, deadline = cluster.now() + 5 * kSecond](MetaGroup& meta) {
          send(meta, deadline, [outcome](const std::expected<Done, Refusal>& done) {
            *outcome = done ? "ok" : done.error().error.message();
          });
        });
    cluster.wait([&] { return !outcome->empty(); });
    return *outcome;
  }
  std::string drain(std::size_t node, bool draining = true) {
    return command([id = cluster.cell(node).self.node, draining](
                       MetaGroup& meta, MonotonicTime deadline, Reply<Done> reply) {
      meta.drain_node({.node = id, .draining = draining, .deadline = deadline},
                      [reply = std::move(reply)](
                          const std::expected<std::vector<ReplicaMove>, Refusal>& moves) mutable {
                        if (!moves) return reply(std::unexpected(moves.error()));
                        reply(Done{});
                      });
    });
  }
  std::string remove(std::size_t node) {
    return command([id = cluster.cell(node).self.node](MetaGroup& meta, MonotonicTime deadline,
                                                       Reply<Done> reply) {
      meta.remove_node(id, deadline, std::move(reply));
    });
  }
  // The leader of the data group. Unlike SimCluster::leader(), it allows for nodes without a
  // replica.
  Replica* data_leader() {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      Replica* const replica = cluster.replica(i, kData);
      if (replica != nullptr && replica->admitting()) return replica;
    }
    return nullptr;
  }
  // Waits for the metadata to assign a node that is not in `before`, and returns it.
  std::size_t newcomer(const std::vector<std::size_t>& before) {
    std::vector<std::size_t> added;
    EXPECT_TRUE(cluster.wait([&] {
      std::ranges::set_difference(replicas(), before, std::back_inserter(added));
      return !added.empty();
    }));
    return added.empty() ? 0 : added.front();
  }
  // The number of voters of the metadata group; 0 while it has no leader or is changing them.
  std::size_t meta_voters() {
    const auto leader = cluster.leader(kMetaGroup);
    if (!leader) return 0;
    const raft::Membership& members = cluster.replica(*leader, kMetaGroup)->core().membership();
    return members.joint() ? 0 : members.voters.size();
  }

  // One letter for each node, or empty.
  std::string zones;
};

TEST_F(ReplicaAllocatorTest, IntermittentlyUnreachableNodeKeepsReplicas) {
  ASSERT_NO_FATAL_FAILURE(begin());
  const std::vector<std::size_t> before = replicas();
  const std::size_t away = victim();
  // The total downtime exceeds the limit.
  for (int i = 0; i < 3; ++i) {
    cluster.cut_off(away);
    cluster.advance(kReplaceAfter * 6 / 10);
    cluster.heal();
    EXPECT_EQ(replicas(), before) << i;
    cluster.advance(2 * kReplaceAfter);
    EXPECT_EQ(replicas(), before) << i;
  }
  cluster.cut_off(away);
  cluster.advance(2 * kReplaceAfter);
  EXPECT_FALSE(has_replica(away));
  EXPECT_EQ(replicas().size(), kReplicasPerGroup);
}

// Otherwise the cluster could replace only one node.
TEST_F(ReplicaAllocatorTest, ReplacedNodeDoesNotBlockNextReplacement) {
  ASSERT_NO_FATAL_FAILURE(begin());
  const std::size_t first = victim();
  cluster.cut_off(first);
  cluster.advance(3 * kReplaceAfter);
  ASSERT_FALSE(has_replica(first));
  const std::size_t second = victim();
  cluster.cut_off(second);
  cluster.advance(3 * kReplaceAfter);
  EXPECT_FALSE(has_replica(second));
  EXPECT_EQ(replicas().size(), kReplicasPerGroup);
}

class MetaVotersTest : public ReplicaAllocatorTest {
 protected:
  MetaVotersTest() : ReplicaAllocatorTest(5) {}

  void lose_first_two_nodes() {
    ASSERT_NO_FATAL_FAILURE(begin());
    cluster.kill(0);
    cluster.kill(1);
    cluster.advance(2 * kReplaceAfter);
  }
};

TEST_F(MetaVotersTest, FirstFeatureLevelKeepsThree) {
  for (std::size_t i = 0; i < cluster.size(); ++i)
    cluster.cell(i).feature_level = kFirstFeatureLevel;
  ASSERT_NO_FATAL_FAILURE(begin());
  EXPECT_EQ(meta_voters(), 3U);
}

TEST_F(MetaVotersTest, DrainLeavesThreeAndItsEndRestoresFive) {
  ASSERT_NO_FATAL_FAILURE(begin());
  EXPECT_EQ(meta_voters(), 5U);
  const std::size_t leader = cluster.leader(kMetaGroup).value_or(0);
  ASSERT_EQ(drain(leader), "ok");
  ASSERT_TRUE(cluster.wait([&] { return meta_voters() == 3; }));
  EXPECT_NE(cluster.leader(kMetaGroup), leader);
  ASSERT_EQ(drain(leader, false), "ok");
  EXPECT_TRUE(cluster.wait([&] { return meta_voters() == 5; }));
}

TEST_F(MetaVotersTest, LostZoneIsReplaced) {
  zones = "aabbc";
  ASSERT_NO_FATAL_FAILURE(lose_first_two_nodes());
  ASSERT_EQ(meta_voters(), 3U);
  EXPECT_THAT(replicas(), ::testing::ElementsAre(2, 3, 4));
  cluster.kill(2);
  cluster.advance(5 * kSecond);
  EXPECT_EQ(remove(0), "ok");
  EXPECT_NE(data_leader(), nullptr);
}

TEST_F(MetaVotersTest, TwoUnrelatedFailuresKeepTheQuorumAndReplaceNothing) {
  ASSERT_NO_FATAL_FAILURE(lose_first_two_nodes());
  EXPECT_EQ(meta_voters(), 5U);
}

TEST_F(MetaVotersTest, OneOfTwoZonesIsNotReplaced) {
  zones = "aabbb";
  ASSERT_NO_FATAL_FAILURE(lose_first_two_nodes());
  EXPECT_EQ(meta_voters(), 5U);
}

// Silent nodes are not replaced within these tests.
class DrainTest : public ReplicaAllocatorTest {
 protected:
  explicit DrainTest(std::size_t nodes = 6) : ReplicaAllocatorTest(nodes) {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).replace_after = kHour;
  }
};

TEST_F(DrainTest, AReplicaWhoseTargetDiesGoesToAnotherNode) {
  ASSERT_NO_FATAL_FAILURE(begin());
  const std::vector<std::size_t> before = replicas();
  const std::size_t drained = victim();
  ASSERT_EQ(drain(drained), "ok");
  const std::size_t target = newcomer(before);
  cluster.kill(target);
  cluster.advance(ReplicaAllocator::kRetargetAfter / 2);
  EXPECT_TRUE(has_replica(target)) << "a restart does not discard the copy";
  ASSERT_TRUE(cluster.wait([&] { return cluster.replica(drained, kData) == nullptr; }));
  const std::vector<std::size_t> after = replicas();
  EXPECT_FALSE(has_replica(target));
  // Rebalancing does not return the replica to the idle, dead node.
  cluster.advance(60 * kSecond);
  EXPECT_EQ(replicas(), after);
}

TEST_F(DrainTest, ASilentVoterKeepsItsReplicaDuringADrain) {
  ASSERT_NO_FATAL_FAILURE(begin());
  const std::vector<std::size_t> before = replicas();
  cluster.kill(before[0]);
  cluster.advance(2 * ReplicaAllocator::kRetargetAfter);
  ASSERT_EQ(drain(before[1]), "ok");
  ASSERT_TRUE(cluster.wait([&] { return cluster.replica(before[1], kData) == nullptr; }));
  EXPECT_TRUE(has_replica(before[0]));
}

class FourNodes : public DrainTest {
 protected:
  FourNodes() : DrainTest(4) {}
};

TEST_F(FourNodes, ADelayedLeaveReplyDoesNotDeleteAReplicaThatVotesAgain) {
  ASSERT_NO_FATAL_FAILURE(begin());
  const std::size_t node = victim();
  const ReplicaId old = cluster.replica(node, kData)->core().self();
  std::vector<net::PeerMessage> delayed;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    const bool holds = std::holds_alternative<net::LeaveReply>(message.body) && message.to() == old;
    if (holds) delayed.push_back(message);
    return !holds;
  });
  ASSERT_EQ(drain(node), "ok");
  ASSERT_TRUE(cluster.wait([&] { return !delayed.empty(); }));
  ASSERT_EQ(drain(node, false), "ok");
  // Rebalancing may have returned the replica already.
  const std::vector<std::size_t> holders = replicas();
  ASSERT_EQ(drain(holders.front() == node ? holders.back() : holders.front()), "ok");
  ASSERT_TRUE(cluster.wait([&] { return has_replica(node); }));
  // A leader with slightly stale metadata adds the old replica again, and the group keeps it.
  const std::array again = {raft::MemberChange{.replica = old, .role = raft::MemberRole::kLearner}};
  ASSERT_TRUE(cluster.wait(
      [&] { return data_leader() != nullptr && data_leader()->change_membership(again); }));
  ASSERT_TRUE(cluster.wait(
      [&] { return cluster.replica(node, kData)->core().membership().is_voter(old); }));

  for (const net::PeerMessage& reply : delayed) cluster.node(node).host().receive(reply);
  cluster.advance(5 * kSecond);
  ASSERT_NE(cluster.replica(node, kData), nullptr);
  EXPECT_EQ(cluster.replica(node, kData)->core().self(), old);
}

// The parameter chooses the nodes, and the moment at which one of them crashes.
class ShrinkTest : public DrainTest, public ::testing::WithParamInterface<std::size_t> {
 protected:
  ShrinkTest() : DrainTest(3) {}

  // Returns whether one more record was acknowledged.
  bool try_append() {
    const Replica* const leader = data_leader();
    if (leader == nullptr) return false;
    const auto answer =
        cluster.call(leader->core().self().node.value() - 1, testing::append_request(stream, 0),
                     testing::make_batch(1, std::nullopt));
    if (!answer || !answer->response.has_append()) return false;
    acknowledged_end = answer->response.append().base_offset() + 1;
    return true;
  }
  std::uint64_t acknowledged_end = 0;
};

TEST_P(ShrinkTest, ThreeNodesBecomeOneAndKeepEveryAcknowledgedRecord) {
  const std::size_t last = GetParam() % 3;
  const std::size_t second = (last + 1) % 3;
  const std::size_t third = (last + 2) % 3;
  ASSERT_NO_FATAL_FAILURE(serve());
  greet();
  cluster.advance(5 * kSecond);
  EXPECT_THAT(drain(third), HasSubstr("to shrink a cluster of three"));
  cluster.kill(third);
  cluster.advance(5 * kSecond);
  EXPECT_THAT(remove(second), HasSubstr("no quorum without it; start or replace"));
  ASSERT_EQ(remove(third), "ok");
  EXPECT_THAT(remove(second), HasSubstr("no quorum without it; run 'logctl nodes drain"));
  ASSERT_EQ(drain(second), "ok");
  EXPECT_THAT(drain(last), HasSubstr("cannot be drained"));

  cluster.set_link_conditions({.lost = 30, .doubled = 30, .late = 100});
  for (std::size_t step = 0; step < GetParam(); ++step) {
    try_append();
    cluster.advance(kSecond / 8);
  }
  const std::size_t crashes = GetParam() % 2 == 0 ? last : second;
  cluster.kill(crashes);
  ASSERT_TRUE(cluster.start(crashes));
  ASSERT_TRUE(cluster.wait([&] {
    try_append();
    const raft::Membership& members = cluster.replica(last, kMetaGroup)->core().membership();
    return cluster.replica(second, kData) == nullptr && members.voters.size() == 1 &&
           !members.joint();
  }));

  cluster.kill(second);
  cluster.advance(5 * kSecond);
  ASSERT_EQ(remove(second), "ok");
  ASSERT_TRUE(cluster.wait([&] { return cluster.replica(last, kMetaGroup)->alone(); }));
  EXPECT_THAT(remove(last), HasSubstr("the only node"));
  cluster.kill(last);
  ASSERT_TRUE(cluster.start(last));
  const std::uint64_t before = acknowledged_end;
  ASSERT_TRUE(cluster.wait([&] { return try_append(); }));
  EXPECT_GT(acknowledged_end, before);
  EXPECT_TRUE(cluster.replica(last, kData)->alone());
}

INSTANTIATE_TEST_SUITE_P(Crashes, ShrinkTest, ::testing::Range<std::size_t>(0, 30));

}  // namespace
}  // namespace lignum::server::replica_allocator_test
