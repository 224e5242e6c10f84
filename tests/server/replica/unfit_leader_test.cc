// Tests how the verdict on fitness moves leadership.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/fitness_report.h"
#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "server/replica/node_fitness.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::unfit_leader_test {
namespace {

using net::Unfit;
using testing::kData;

class UnfitLeader : public testing::ClusterTest {
 protected:
  // Afterwards `first` is the preferred leader, and leads.
  void SetUp() override {
    serve();
    cluster.tick_hosts();
    cluster.advance(35 * kSecond);
    first = *cluster.leader(kData);
    second = (first + 1) % 3;
    third = (first + 2) % 3;
    first_term = term();
  }
  Term term() { return cluster.status_of(third, kData).term; }
  NodeFitness& fitness(std::size_t i) { return cluster.node(i).host().router().fitness(); }
  // Makes all nodes believe that node `i` has this reason.
  void declare(std::size_t i, Unfit cause, Rank rank) {
    declared.peers[cluster.cell(i).self.node] = {.reasons = {{.cause = cause, .rank = rank}}};
    for (std::size_t each = 0; each < 3; ++each) {
      FitnessView view = declared;
      view.self = cluster.cell(each).self.node;
      view.own = view.peers[view.self];
      view.peers.erase(view.self);
      fitness(each).inject(view);
    }
  }
  void drop_transfers() {
    cluster.on_deliver([this](const net::PeerMessage& message) {
      if (testing::raft_body<raft::TimeoutNow>(message) == nullptr) return true;
      if (message.group == kData) ++transfers;
      return false;
    });
  }

  std::size_t first = 0;
  std::size_t second = 0;
  std::size_t third = 0;
  Term first_term;
  FitnessView declared;
  int transfers = 0;
};

TEST_F(UnfitLeader, TheThirdNodeLeadsWhileALinkIsBroken) {
  cluster.cut(first, second);
  cluster.advance(9 * kSecond);
  EXPECT_EQ(cluster.leader(kData), third);
  EXPECT_EQ(cluster.leader(kMetaGroup), third);
  EXPECT_THAT(cluster.node(first).world.reports,
              ::testing::Contains(::testing::HasSubstr("its link to node")));
  cluster.advance(70 * kSecond);
  for (std::size_t i = 0; i < 3; ++i) {
    const MonotonicTime now = cluster.node(i).world.now.monotonic;
    EXPECT_TRUE(cluster.node(i).host().metadata().knows_users_within(2 * kSecond, now));
  }
  cluster.heal();
  cluster.advance(50 * kSecond);
  EXPECT_EQ(term(), first_term.next());
  EXPECT_TRUE(cluster.wait([&] { return cluster.leader(kData) == first; }));
}

TEST_F(UnfitLeader, ACrashedNodeWithoutMetadataIsUnfitUntilGroupZeroMoves) {
  const std::size_t leader = *cluster.leader(kMetaGroup);
  const std::size_t crashed = (leader + 1) % 3;
  cluster.kill(crashed);
  cluster.advance(10 * kSecond);
  cluster.cut(leader, crashed);
  cluster.cut(crashed, leader);
  ASSERT_TRUE(cluster.start(crashed));
  ASSERT_TRUE(cluster.wait([&] { return fitness(crashed).view()->own.has(Unfit::kNoMetadata); }));
  // The node has no checkpoint, so only its log names the peers.
  EXPECT_THAT(cluster.node(crashed).host().router().table()->nodes(), ::testing::IsEmpty());
  EXPECT_TRUE(cluster.wait([&] { return fitness(crashed).view()->started; }));
  EXPECT_EQ(cluster.leader(kMetaGroup), (leader + 2) % 3);
}

TEST_F(UnfitLeader, AFullDiskEndsLeadership) {
  jepsen::SimDisk& disk = *cluster.cell(first).disk;
  disk.set_capacity(disk.used_bytes());
  for (int i = 0; i < 1000; ++i) ASSERT_TRUE(append(1));
  EXPECT_NE(cluster.leader(kData), first);
  EXPECT_TRUE(fitness(first).view()->own.has(Unfit::kDiskFull));
}

TEST_F(UnfitLeader, ASlowDiskEndsLeadership) {
  for (int i = 0; i < 40; ++i) {
    cluster.node(first).world.hold_flushes(true);
    (void)send_append(first);
    cluster.advance(370 * kMillisecond);
    cluster.node(first).world.hold_flushes(false);
    cluster.run();
  }
  EXPECT_NE(cluster.leader(kData), first);
  EXPECT_TRUE(fitness(first).view()->own.has(Unfit::kSlowDisk));
}

TEST_F(UnfitLeader, AStuckDiskDoesNotKeepTheReadsThatWaitForIt) {
  cluster.node(first).world.hold_flushes(true);
  (void)send_append(first);
  cluster.advance(100 * kMillisecond);
  auto read = testing::read_request(stream, 0, 0);
  read.mutable_read()->set_linearizable(true);
  read.set_deadline_ms(10'000);
  const testing::Pending pending = cluster.node(first).send(read);
  cluster.advance(4 * kSecond);
  EXPECT_EQ(testing::code_of(*pending), Errc::kNotLeader);
  cluster.node(first).world.hold_flushes(false);
}

TEST_F(UnfitLeader, AStoppingNodeYieldsAtOnce) {
  fitness(first).set_stopping();
  cluster.advance(100 * kMillisecond);
  EXPECT_NE(cluster.leader(kData), first);
  EXPECT_EQ(fitness(second).rank_of(cluster.cell(first).self.node), kRankOut);
}

TEST_F(UnfitLeader, ACommonFaultMovesNothing) {
  declare(first, Unfit::kSlowDisk, kRankImpaired);
  cluster.advance(kSecond);
  declare(second, Unfit::kSlowDisk, kRankImpaired);
  declare(third, Unfit::kSlowCpu, kRankImpaired);
  cluster.advance(10 * kSecond);
  declared = {};
  declare(first, Unfit::kRecovering, kRankImpaired);
  cluster.advance(10 * kSecond);
  EXPECT_EQ(term(), first_term);
}

TEST_F(UnfitLeader, AFullLeaderStaysIfNoQuorumHasSpace) {
  declare(first, Unfit::kDiskFull, kRankFailing);
  declare(second, Unfit::kDiskFull, kRankFailing);
  cluster.advance(10 * kSecond);
  EXPECT_EQ(term(), first_term);
}

TEST_F(UnfitLeader, StepsDownIfTransfersFail) {
  drop_transfers();
  declare(first, Unfit::kSlowLink, kRankImpaired);
  cluster.advance(5 * kSecond);
  EXPECT_NE(cluster.leader(kData).value_or(first), first);
}

TEST_F(UnfitLeader, FailedTransfersBecomeRareIfItsVoteIsNeeded) {
  drop_transfers();
  declare(first, Unfit::kSlowLink, kRankImpaired);
  cluster.kill(second);
  cluster.advance(50 * kSecond);
  EXPECT_EQ(term(), first_term);
  EXPECT_EQ(transfers, 8);
}

TEST_F(UnfitLeader, AnUnfitFollowerCampaignsLaterButCanWin) {
  declare(second, Unfit::kRecovering, kRankImpaired);
  cluster.cut(first, third);
  ASSERT_TRUE(append(1));
  cluster.kill(first);
  cluster.advance(5 * testing::kElection / 2);
  EXPECT_FALSE(cluster.leader(kData));
  cluster.advance(2 * testing::kElection);
  EXPECT_EQ(cluster.leader(kData), second);
}

TEST_F(UnfitLeader, ADeposedLeaderAnswersPendingAppends) {
  cluster.cut_off(first);
  const testing::Pending pending = send_append(first);
  cluster.advance(3 * testing::kElection + kSecond);
  ASSERT_TRUE(pending->has_value());
  EXPECT_EQ(testing::code_of(*pending), Errc::kUnknownOutcome);
}

}  // namespace
}  // namespace lignum::server::unfit_leader_test
