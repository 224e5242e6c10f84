// Tests consumer groups and fetches in a three-node cluster whose leader is killed or partitioned.

#include <gtest/gtest.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "net/peer/fitness_report.h"
#include "net/peer/peer_message.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/replica/node_fitness.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/kafka/memory_broker.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/sim_cluster.h"

namespace lignum::server::kafka::failover_test {
namespace {

class KafkaFailover : public testing::ClusterTest {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(serve());
    for (std::size_t i = 0; i < brokers.size(); ++i) {
      brokers.at(i).emplace(cluster.node(i),
                            [this](Duration duration) { cluster.advance(duration); });
    }
    ASSERT_EQ(call(*cluster.leader(kMetaGroup), FindCoordinator{.group = kGroup}).error,
              Code::kNone);
    // By then leadership has settled on the preferred leaders.
    cluster.advance(60 * kSecond);
    // A node refuses all clients until it has learned that the cluster has no users.
    for (std::size_t i = 0; i < brokers.size(); ++i) {
      ASSERT_EQ(first_of(call(i, fetch_of({0}))).error, Code::kNone);
    }
    old = cluster.leader(testing::kData).value();
    member = call(old, join_of());
    ASSERT_EQ(call(old, sync_of(member)).error, Code::kNone);
    ASSERT_EQ(commit(old, 5), Code::kNone);
  }
  template <class Request>
  Request::Response call(std::size_t node, const Request& request) {
    return MemoryClient(*brokers.at(node)).call(request);
  }
  Code commit(std::size_t node, std::int64_t offset) {
    return first_of(call(node, commit_of(offset, member))).error;
  }
  std::size_t next_leader() {
    EXPECT_TRUE(
        cluster.wait([this] { return cluster.leader(testing::kData).value_or(old) != old; }));
    cluster.advance(2 * kSecond);
    return cluster.leader(testing::kData).value();
  }

  std::array<std::optional<MemoryBroker>, 3> brokers;
  std::size_t old = 0;
  JoinGroup::Response member;
};

TEST_F(KafkaFailover, MembersAndOffsetsSurviveCoordinatorFailure) {
  brokers.at(old).reset();
  cluster.kill(old);
  const std::size_t next = next_leader();
  EXPECT_EQ(call(next, heartbeat_of(member)).error, Code::kNone);
  EXPECT_EQ(call(next, sync_of(member)).assignment.bytes, member.member);
  EXPECT_EQ(first_of(call(next, committed_offset())).offset, 5);
  EXPECT_EQ(commit(next, 6), Code::kNone);
}

TEST_F(KafkaFailover, ConsumerProtocolMemberKeepsItsEpochAndShards) {
  const LeaveGroup leave{.group = kGroup, .member = member.member, .members = {}};
  ASSERT_EQ(MemoryClient(*brokers.at(old)).call(leave, 2).error, Code::kNone);
  cluster.advance(kSecond);
  const auto joined = call(old, consumer_join_of("a"));
  ASSERT_EQ(joined.error, Code::kNone);
  cluster.cut_off(old);
  EXPECT_EQ(call(old, consumer_join_of("b")).error, Code::kNotCoordinator);
  const auto resumed = call(next_leader(), heartbeat_after(joined));
  EXPECT_EQ(resumed.epoch, joined.epoch);
  EXPECT_EQ(resumed.assignment.value().topics.at(0).partitions,
            joined.assignment.value().topics.at(0).partitions);
}

TEST_F(KafkaFailover, FollowerServesOnlyFetches) {
  const std::size_t follower = (old + 1) % 3;
  EXPECT_EQ(call(follower, heartbeat_of(member)).error, Code::kNotCoordinator);
  EXPECT_EQ(call(follower, committed_offset()).error, Code::kNotCoordinator);
  EXPECT_EQ(commit(follower, 6), Code::kNotCoordinator);
  EXPECT_TRUE(call(follower, ListGroups()).groups.empty());
  EXPECT_EQ(first_of(call(follower, produce_of(testing::make_batch(1, std::nullopt)))).error,
            Code::kNotLeaderOrFollower);
  EXPECT_EQ(first_of(call(follower, fetch_of({0}))).records.buffers.size(), 1U);
}

TEST_F(KafkaFailover, UnfitFollowerRefusesFetches) {
  const std::size_t follower = (old + 1) % 3;
  cluster.node(follower).host().router().fitness().inject(
      FitnessView{.own = {.reasons = {{.cause = net::Unfit::kSlowDisk, .rank = kRankImpaired}}}});
  EXPECT_EQ(first_of(call(follower, fetch_of({0}))).error, Code::kNotLeaderOrFollower);
}

// In these tests the node still considers itself the leader when the request arrives.
TEST_F(KafkaFailover, IsolatedCoordinatorReturnsNoOffsets) {
  cluster.cut_off(old);
  EXPECT_EQ(call(old, committed_offset()).error, Code::kNotCoordinator);
}

TEST_F(KafkaFailover, IsolatedCoordinatorAcknowledgesNoCommit) {
  cluster.cut_off(old);
  EXPECT_EQ(commit(old, 6), Code::kNotCoordinator);
  EXPECT_EQ(first_of(call(next_leader(), committed_offset())).offset, 5);
}

TEST_F(KafkaFailover, IsolatedCoordinatorReturnsNoAssignment) {
  cluster.cut_off(old);
  const auto again = call(old, join_of(member.member));
  ASSERT_EQ(again.generation, member.generation + 1);
  EXPECT_EQ(call(old, sync_of(again)).error, Code::kNotCoordinator);
  EXPECT_EQ(call(next_leader(), heartbeat_of(again)).error, Code::kIllegalGeneration);
}

TEST_F(KafkaFailover, IsolatedLeaderReturnsNoEndOffset) {
  cluster.cut_off(old);
  EXPECT_EQ(first_of(call(old, offset_at(ListOffsets::kLatest))).error, Code::kNotLeaderOrFollower);
}

TEST_F(KafkaFailover, BatchWaitsForALeaderThatIsElectedButNotReady) {
  brokers.at(old).reset();
  // Votes arrive, but no entries, so the next leader cannot commit its no-op.
  bool delivers_entries = false;
  cluster.on_deliver([&delivers_entries](net::PeerMessage& message) {
    return delivers_entries || testing::raft_body<raft::AppendEntries>(message) == nullptr;
  });
  cluster.kill(old);
  std::size_t next = old;
  ASSERT_TRUE(cluster.wait([&] {
    for (const std::size_t node : {(old + 1) % 3, (old + 2) % 3}) {
      if (cluster.status_of(node, testing::kData).role == raft::Role::kLeader) next = node;
    }
    return next != old;
  }));
  MemoryClient producer(*brokers.at(next));
  producer.send(produce_of(testing::make_batch(1, std::nullopt)));
  delivers_entries = true;
  EXPECT_EQ(first_of(producer.receive<Produce>()).error, Code::kNone);
  cluster.on_deliver([](net::PeerMessage& /*message*/) { return true; });
}

// After OFFSET_OUT_OF_RANGE a client would reset its position to the end.
TEST_F(KafkaFailover, OnlyConfirmedLeaderReturnsOutOfRange) {
  const std::size_t follower = (old + 1) % 3;
  cluster.cut_off(follower);
  ASSERT_TRUE(append(3));
  EXPECT_EQ(first_of(call(follower, fetch_of({4}))).error, Code::kNotLeaderOrFollower);
  EXPECT_EQ(first_of(call(old, fetch_of({5}))).error, Code::kOffsetOutOfRange);
  cluster.cut_off(old);
  EXPECT_EQ(first_of(call(old, fetch_of({5}))).error, Code::kNotLeaderOrFollower);
}

}  // namespace
}  // namespace lignum::server::kafka::failover_test
