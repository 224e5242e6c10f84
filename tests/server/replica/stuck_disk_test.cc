// Tests nodes with hanging disks. They still send heartbeats, but must give up leadership.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/router.h"
#include "server/service/call.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::stuck_disk_test {
namespace {

using ::testing::AllOf;
using testing::append_request;
using testing::ClusterTest;
using ::testing::Contains;
using testing::create_request;
using ::testing::HasSubstr;
using testing::kData;
using testing::kElection;
using testing::make_batch;
using testing::Pending;

// Its heartbeats continue, so the followers would not notice.
TEST_F(ClusterTest, LeaderWithStuckDiskTransfersLeadership) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.node(old).world.hold_flushes(true);
  const Pending lost = send_append(old);
  cluster.advance(3 * kElection);
  ASSERT_NE(cluster.leader(kData), old);
  ASSERT_TRUE(append(2));
  EXPECT_FALSE(lost->has_value());
  EXPECT_THAT(cluster.node(old).world.reports,
              Contains(AllOf(HasSubstr("group 1: the disk has not responded"),
                             HasSubstr("leaves leadership to the other nodes"))));
  // It does not lead again while stuck, even on an explicit transfer.
  const ReplicaId stuck = cluster.cell(old).self;
  const std::size_t next = *cluster.leader(kData);
  EXPECT_TRUE(cluster.node(next).host().router().on_group(kData, [&](DataGroup& group) {
    EXPECT_TRUE(group.replica().transfer_leadership(stuck).has_value());
  }));
  cluster.advance(20 * kElection);
  EXPECT_EQ(cluster.leader(kData), next);
  EXPECT_EQ(cluster.status_of(old, kData).role, raft::Role::kFollower);
  ASSERT_TRUE(append(2));

  cluster.node(old).world.hold_flushes(false);
  ASSERT_TRUE(append(1));
  expect_same_bytes();
  EXPECT_EQ(cluster.leader(kData), next);
  EXPECT_EQ(cluster.status_of(old, kData).role, raft::Role::kFollower);
  EXPECT_THAT(cluster.node(old).world.reports, Contains(HasSubstr("the disk is responding again")));
}

// The data group's log has no pending write, but the node no longer applies metadata.
TEST_F(ClusterTest, DiskStuckInOneGroupEndsLeadershipOfOthers) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.node(old).world.hold_flushes(true);
  // Allocating a block of producer IDs writes only to the metadata group.
  const auto answer = cluster.call(*cluster.leader(kMetaGroup), testing::init_producer_request());
  EXPECT_TRUE(!answer || answer->response.has_init_producer() || answer->response.has_failure());
  cluster.advance(6 * kElection);
  ASSERT_TRUE(cluster.leader(kData).has_value());
  EXPECT_NE(cluster.leader(kData), old);
  cluster.node(old).world.hold_flushes(false);
  ASSERT_TRUE(append(1));
}

TEST_F(ClusterTest, LeaderWithStuckDiskStepsDownIfTransferFails) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.on_deliver([](const net::PeerMessage& message) {
    return testing::raft_body<raft::TimeoutNow>(message) == nullptr;
  });
  cluster.node(old).world.hold_flushes(true);
  const Term term = cluster.status_of(old, kData).term;
  const Pending lost = send_append(old);
  cluster.advance(3 * kElection);
  EXPECT_EQ(cluster.leader(kData), old);
  // Two attempts, then a timeout of up to two elections.
  cluster.advance(4 * kElection);
  ASSERT_NE(cluster.leader(kData), old);
  EXPECT_GT(cluster.status_of(*cluster.leader(kData), kData).term, term);
  ASSERT_TRUE(append(2));
  cluster.node(old).world.hold_flushes(false);
  expect_same_bytes();
}

// The new leader writes its own entry but cannot read the older ones that followers lack, so
// nothing commits.
class UnreadableLog : public ClusterTest, public ::testing::WithParamInterface<std::string> {
 protected:
  void hold(std::size_t node, bool held) {
    testing::ManualWorld& world = cluster.node(node).world;
    if (GetParam() == "ReadsHang") return world.hold_reads(held);
    world.refuse_reads(held);
  }
};

INSTANTIATE_TEST_SUITE_P(Disks, UnreadableLog, ::testing::Values("ReadsHang", "ReadsAreRefused"),
                         [](const auto& each) { return each.param; });

TEST_P(UnreadableLog, ANewLeaderStepsDown) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.cut_off(old);
  const Pending lost = send_append(old);
  cluster.advance(kMillisecond);
  // What was in memory is gone, and of these two only the longer log can win.
  for (std::size_t i = 0; i < 3; ++i) cluster.kill(i);
  cluster.heal();
  ASSERT_TRUE(cluster.start(old) && cluster.start((old + 1) % 3));
  hold(old, true);
  ASSERT_TRUE(
      cluster.wait([&] { return cluster.status_of(old, kData).role == raft::Role::kLeader; }));
  ASSERT_TRUE(cluster.start((old + 2) % 3));
  cluster.advance(12 * kElection);
  ASSERT_TRUE(cluster.leader(kData).has_value());
  EXPECT_NE(cluster.leader(kData), old);
  ASSERT_TRUE(append(1));
  hold(old, false);
  expect_same_bytes();
}

// Its own log is intact, but without metadata it cannot route appends.
TEST_F(ClusterTest, LeaderWithoutMetadataTransfersLeadership) {
  serve();
  cluster.tick_hosts();
  ASSERT_TRUE(settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.node(old).world.slow(Pool::kBackground, Duration(std::int64_t{1} << 40U));
  cluster.replica(old, kMetaGroup)->halt_unreadable(Error(Errc::kCorrupt, "a bad frame was read"));
  cluster.advance(2 * kElection);
  EXPECT_EQ(cluster.leader(kData), old);
  cluster.advance(8 * kElection);
  ASSERT_TRUE(cluster.leader(kData).has_value());
  ASSERT_NE(cluster.leader(kData), old);
  ASSERT_TRUE(append(1));
  cluster.node(old).world.slow(Pool::kBackground, Duration::zero());
  ASSERT_TRUE(elect());
  expect_same_bytes();
}

class FiveNodes : public ClusterTest {
 protected:
  FiveNodes() : ClusterTest(5) {}
};

// The leader is established, and then needs two lagging followers for its quorum.
TEST_F(FiveNodes, LeaderWithUnreadableLogStepsDownWhenNeeded) {
  ASSERT_TRUE(serve_and_settle());
  cluster.kill(3);
  cluster.kill(4);
  ASSERT_TRUE(append(1));
  // What was in memory is gone.
  for (std::size_t i = 0; i < 3; ++i) cluster.kill(i);
  for (std::size_t i = 0; i < 3; ++i) ASSERT_TRUE(cluster.start(i));
  ASSERT_TRUE(elect());
  ASSERT_TRUE(append(1));
  ASSERT_TRUE(settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.node(old).world.hold_reads(true);
  ASSERT_TRUE(cluster.start(3) && cluster.start(4));
  cluster.kill((old + 1) % 3);
  const Pending lost = send_append(old);
  cluster.advance(20 * kElection);
  ASSERT_TRUE(cluster.leader(kData).has_value());
  EXPECT_NE(cluster.leader(kData), old);
  ASSERT_TRUE(append(1));
  cluster.node(old).world.hold_reads(false);
  expect_same_bytes();
}

// The last preallocation failed and the next one hangs. The disk status is stale, and no flush is
// in progress to reveal the hang.
TEST_F(ClusterTest, ALeaderWhoseFullDiskGetsStuckStepsDown) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  jepsen::SimDisk& disk = *cluster.cell(old).disk;
  disk.set_capacity(disk.used_bytes());
  const auto refused = [&] {
    const Pending answer = send_append(old);
    cluster.advance(100 * kMillisecond);
    return answer->has_value() && (*answer)->response.has_failure() &&
           static_cast<Errc>((*answer)->response.failure().code()) == Errc::kNoSpace;
  };
  for (int tries = 0; !refused(); ++tries) ASSERT_LT(tries, 1000);
  // With a full disk it stays leader: it reports the error, and the others will soon be full too.
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(refused());
  ASSERT_EQ(cluster.leader(kData), old);
  cluster.node(old).world.hold_preparations(true);
  disk.set_capacity(std::uint64_t{1} << 40U);
  for (int i = 0; i < 100 && cluster.leader(kData) == old; ++i) (void)refused();
  ASSERT_NE(cluster.leader(kData), old);
  ASSERT_TRUE(append(1));
  cluster.node(old).world.hold_preparations(false);
  expect_same_bytes();
}

TEST_F(ClusterTest, AReplicaWhoseDiskIsStuckDoesNotCampaign) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t follower = (*cluster.leader(kData) + 1) % 3;
  cluster.node(follower).world.hold_flushes(true);
  ASSERT_TRUE(append(1));
  cluster.advance(3 * kElection);
  cluster.cut_off(follower);
  for (int i = 0; i < 100; ++i) {
    cluster.advance(kElection / 5);
    ASSERT_EQ(cluster.status_of(follower, kData).role, raft::Role::kFollower);
  }
  cluster.heal();
  cluster.node(follower).world.hold_flushes(false);
  expect_same_bytes();
}

// Preallocation takes longer than the timeout, but reports progress after each chunk.
TEST_F(ClusterTest, ALargeSegmentOnASlowDiskKeepsItsLeader) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t leader = *cluster.leader(kData);
  const Term term = cluster.status_of(leader, kData).term;
  cluster.node(leader).world.slow(Pool::kPrepare, 300 * kMillisecond);
  const Pending large = cluster.node(leader).send(
      append_request(stream, 0), make_batch(8, {}, std::string(std::size_t{900} << 10U, 'x')));
  cluster.advance(2 * kElection);
  EXPECT_FALSE(large->has_value());
  cluster.advance(8 * kElection);
  ASSERT_TRUE(large->has_value() && (*large)->response.has_append());
  EXPECT_EQ(cluster.status_of(leader, kData).term, term);
}

TEST_F(ClusterTest, ASlowDiskKeepsItsLeader) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t leader = *cluster.leader(kData);
  const Term term = cluster.status_of(leader, kData).term;
  for (int i = 0; i < 50; ++i) {
    cluster.node(leader).world.hold_flushes(true);
    const Pending slow = send_append(leader);
    cluster.advance(300 * kMillisecond);
    cluster.node(leader).world.hold_flushes(false);
    cluster.advance(kMillisecond);
    ASSERT_TRUE(slow->has_value() && (*slow)->response.has_append());
  }
  EXPECT_EQ(cluster.leader(kData), leader);
  EXPECT_EQ(cluster.status_of(leader, kData).term, term);
}

// If no node is healthier, a leader change would only add disruption.
TEST_F(ClusterTest, WhenAllDisksAreStuckTheLeaderStays) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t leader = *cluster.leader(kData);
  const Term term = cluster.status_of(leader, kData).term;
  for (std::size_t i = 0; i < 3; ++i) cluster.node(i).world.hold_flushes(true);
  const Pending slow = send_append(leader);
  cluster.advance(20 * kElection);
  EXPECT_EQ(cluster.leader(kData), leader);
  EXPECT_TRUE(cluster.leader(kMetaGroup).has_value());
  for (std::size_t i = 0; i < 3; ++i) cluster.node(i).world.hold_flushes(false);
  cluster.advance(100 * kMillisecond);
  EXPECT_TRUE(slow->has_value() && (*slow)->response.has_append());
  EXPECT_EQ(cluster.status_of(leader, kData).term, term);
}

// Every flush is followed by a sync marker, which no entry waits for.
TEST_F(ClusterTest, DiskStuckInSyncMarkerEndsLeadership) {
  serve();
  cluster.tick_hosts();
  ASSERT_TRUE(settle());
  const std::size_t old = *cluster.leader(kData);
  const Index before = leading_replica().core().last().index;
  const Pending sent = send_append(old);
  for (int i = 0; i < 1000 && leading_replica().core().durable() == before; ++i) {
    cluster.advance(Duration(100));
  }
  ASSERT_EQ(leading_replica().core().durable(), before.next());
  cluster.node(old).world.hold_flushes(true);
  // The sync marker alone has no effect. The next write does, here in the metadata group.
  cluster.advance(kElection);
  ASSERT_EQ(cluster.leader(kData), old);
  (void)cluster.call(*cluster.leader(kMetaGroup), testing::init_producer_request());
  cluster.advance(20 * kElection);
  ASSERT_TRUE(cluster.leader(kData).has_value());
  EXPECT_NE(cluster.leader(kData), old);
  cluster.node(old).world.hold_flushes(false);
  ASSERT_TRUE(append(1));
}

// Everything is committed, and one node lacks old metadata entries.
TEST_F(ClusterTest, MetadataLeaderWithUnreadableLogStepsDown) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t late = *cluster.leader(kData);
  const std::size_t old = (late + 1) % 3;
  cluster.kill(late);
  ASSERT_TRUE(elect());
  ASSERT_TRUE(cluster.call(*cluster.leader(kMetaGroup), create_request("more")).has_value());
  // What was in memory is gone.
  cluster.kill(old);
  ASSERT_TRUE(cluster.start(old));
  ASSERT_TRUE(cluster.make_leader(kMetaGroup, old));
  cluster.advance(kElection);
  cluster.node(old).world.hold_reads(true);
  ASSERT_TRUE(cluster.start(late));
  cluster.advance(12 * kElection);
  ASSERT_TRUE(cluster.leader(kMetaGroup).has_value());
  EXPECT_NE(cluster.leader(kMetaGroup), old);
  EXPECT_EQ(cluster.status_of(late, kMetaGroup).applied,
            cluster.status_of(*cluster.leader(kMetaGroup), kMetaGroup).commit);
  cluster.node(old).world.hold_reads(false);
}

// Its own vote and that of the transfer target form the majority.
TEST_F(ClusterTest, LeaderWithoutMetadataVotesForSuccessor) {
  serve();
  cluster.tick_hosts();
  ASSERT_TRUE(settle());
  const std::size_t old = *cluster.leader(kData);
  const std::size_t next = (old + 1) % 3;
  cluster.kill((old + 2) % 3);
  cluster.node(old).world.slow(Pool::kBackground, Duration(std::int64_t{1} << 40U));
  cluster.replica(old, kMetaGroup)->halt_unreadable(Error(Errc::kCorrupt, "a bad frame was read"));
  cluster.advance(16 * kElection);
  EXPECT_EQ(cluster.leader(kData), next);
  cluster.node(old).world.slow(Pool::kBackground, Duration::zero());
}

}  // namespace
}  // namespace lignum::server::stuck_disk_test
