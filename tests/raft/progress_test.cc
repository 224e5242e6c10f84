// Tests Progress, the leader's view of one follower. See also progress_random_test.cc.

#include "raft/progress.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>

#include "raft/base/types.h"

namespace lignum::raft::progress_test {
namespace {

constexpr Inflights::Limits kWindow{.messages_max = 3, .bytes_max = 1000};
constexpr Index kNoBase{0};

Progress begin_at(std::uint64_t next) { return Progress(1, Index(next), kWindow); }

// In kReplicate with match() = `match`.
Progress replicating_from(std::uint64_t match) {
  Progress progress = begin_at(match + 1);
  progress.on_sent(0, 0, Index(0));
  EXPECT_TRUE(progress.on_accepted(Index(match), kNoBase));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  return progress;
}

TEST(Progress, ProbesOneAtATime) {
  Progress progress = begin_at(9);
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
  EXPECT_FALSE(progress.paused());
  progress.on_sent(4, 100, Index(3));
  EXPECT_TRUE(progress.paused());
  EXPECT_EQ(progress.next(), Index(9));
  EXPECT_EQ(progress.inflights().count(), 0U);
  progress.on_heartbeat_ack();
  EXPECT_FALSE(progress.paused());
  // An empty message also counts as a probe.
  progress.on_sent(0, 0, Index(3));
  EXPECT_TRUE(progress.paused());
}

TEST(Progress, AnAcceptedProbeOpensTheWindow) {
  Progress progress = begin_at(9);
  progress.on_sent(4, 100, Index(3));
  EXPECT_TRUE(progress.on_accepted(Index(12), kNoBase));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  EXPECT_EQ(progress.match(), Index(12));
  EXPECT_EQ(progress.next(), Index(13));
  EXPECT_FALSE(progress.paused());
}

TEST(Progress, EmptyLogAcceptsProbe) {
  Progress progress = begin_at(1);
  progress.on_sent(0, 0, Index(0));
  EXPECT_TRUE(progress.on_accepted(Index(0), kNoBase));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  EXPECT_FALSE(progress.on_accepted(Index(0), kNoBase));
}

TEST(Progress, MessagesArePipelinedWithinTheWindow) {
  Progress progress = replicating_from(10);
  for (int i = 0; i < 3; ++i) {
    EXPECT_FALSE(progress.paused());
    progress.on_sent(2, 10, Index(10));
  }
  EXPECT_EQ(progress.next(), Index(17));
  EXPECT_EQ(progress.match(), Index(10));
  EXPECT_TRUE(progress.paused());
  EXPECT_TRUE(progress.on_accepted(Index(14), kNoBase));
  EXPECT_EQ(progress.inflights().count(), 1U);
  EXPECT_FALSE(progress.paused());
  // An acknowledgement of what is in flight does not lower next().
  EXPECT_EQ(progress.next(), Index(17));
}

TEST(Progress, TheWindowCountsBytes) {
  Progress progress = replicating_from(10);
  progress.on_sent(1, 999, Index(10));
  EXPECT_FALSE(progress.paused());
  progress.on_sent(1, 1, Index(10));
  EXPECT_TRUE(progress.paused());
}

TEST(Progress, EmptyMessagesDoNotOccupyWindow) {
  Progress progress = replicating_from(10);
  for (int i = 0; i < 9; ++i) progress.on_sent(0, 0, Index(10));
  EXPECT_EQ(progress.inflights().count(), 0U);
  EXPECT_EQ(progress.next(), Index(11));
}

// If everything in flight was lost, only another message can reveal that.
TEST(Progress, HeartbeatAckAllowsEmptyMessageWhenWindowIsFull) {
  Progress progress = replicating_from(10);
  for (int i = 0; i < 3; ++i) progress.on_sent(1, 10, Index(10));
  ASSERT_TRUE(progress.paused());
  progress.on_heartbeat_ack();
  EXPECT_FALSE(progress.paused());
  EXPECT_TRUE(progress.inflights().full());
  progress.on_sent(0, 0, Index(10));
  EXPECT_TRUE(progress.paused());
  EXPECT_EQ(progress.next(), Index(14));
  // Its rejection shows that the messages in flight were lost.
  EXPECT_TRUE(progress.on_rejected(Index(13), Index(10)));
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
  EXPECT_EQ(progress.next(), Index(11));
  EXPECT_EQ(progress.inflights().count(), 0U);
  EXPECT_FALSE(progress.paused());
}

TEST(Progress, AckThatFreesNothingKeepsWindowFull) {
  Progress progress = replicating_from(10);
  for (int i = 0; i < 3; ++i) progress.on_sent(4, 10, Index(10));
  EXPECT_TRUE(progress.on_accepted(Index(12), kNoBase));
  EXPECT_TRUE(progress.paused());
  EXPECT_FALSE(progress.on_accepted(Index(12), kNoBase));
  EXPECT_TRUE(progress.paused());
}

TEST(Progress, MatchNeverShrinks) {
  Progress progress = replicating_from(10);
  EXPECT_FALSE(progress.on_accepted(Index(9), kNoBase));
  EXPECT_EQ(progress.match(), Index(10));
  progress.on_unreachable();
  EXPECT_EQ(progress.match(), Index(10));
  EXPECT_FALSE(progress.on_accepted(Index(9), kNoBase));
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
}

TEST(Progress, RejectionCountsOnlyForOutstandingProbe) {
  Progress progress = begin_at(20);
  progress.on_sent(1, 10, Index(0));
  for (const std::uint64_t previous : {18U, 20U, 5U, 0U}) {
    EXPECT_FALSE(progress.on_rejected(Index(previous), Index(2))) << previous;
    EXPECT_TRUE(progress.paused());
    EXPECT_EQ(progress.next(), Index(20));
  }
  EXPECT_TRUE(progress.on_rejected(Index(19), Index(12)));
  EXPECT_EQ(progress.next(), Index(13));
  EXPECT_FALSE(progress.paused());
  progress.on_sent(1, 10, Index(0));
  EXPECT_FALSE(progress.on_rejected(Index(19), Index(12))) << "the same answer again";
  EXPECT_EQ(progress.next(), Index(13));
  EXPECT_TRUE(progress.paused());
}

TEST(Progress, IgnoresRejectionAtOrBelowMatch) {
  Progress progress = replicating_from(10);
  progress.on_sent(5, 10, Index(10));
  EXPECT_FALSE(progress.on_rejected(Index(10), Index(3)));
  EXPECT_FALSE(progress.on_rejected(Index(4), Index(3)));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  EXPECT_EQ(progress.next(), Index(16));
  // The same holds while probing: the follower has what it acknowledged.
  progress.on_unreachable();
  ASSERT_EQ(progress.next(), Index(11));
  EXPECT_FALSE(progress.on_rejected(Index(10), Index(3)));
  EXPECT_EQ(progress.next(), Index(11));
}

TEST(Progress, IgnoresRejectionOfUnsentIndex) {
  Progress progress = replicating_from(10);
  progress.on_sent(5, 10, Index(10));
  EXPECT_FALSE(progress.on_rejected(Index(16), Index(12)));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  EXPECT_TRUE(progress.on_rejected(Index(15), Index(12)));
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
  EXPECT_EQ(progress.next(), Index(13));
}

TEST(Progress, HintIsClampedBetweenMatchAndRejectedIndex) {
  Progress low = replicating_from(10);
  low.on_sent(9, 10, Index(10));
  EXPECT_TRUE(low.on_rejected(Index(19), Index(2)));
  EXPECT_EQ(low.next(), Index(11));
  // Each probe must go back at least one entry, or probing would never end.
  Progress high = begin_at(20);
  high.on_sent(0, 0, Index(0));
  EXPECT_TRUE(high.on_rejected(Index(19), Index(50)));
  EXPECT_EQ(high.next(), Index(19));
}

TEST(Progress, ProbesAfterSnapshotIndex) {
  Progress progress = begin_at(5);
  progress.become_snapshot();
  EXPECT_TRUE(progress.paused());
  progress.on_heartbeat_ack();
  EXPECT_TRUE(progress.paused());
  EXPECT_FALSE(progress.on_rejected(Index(4), Index(1)));
  progress.on_snapshot_sent(progress.transfer(), Index(40));
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
  EXPECT_EQ(progress.next(), Index(41));
  EXPECT_EQ(progress.match(), Index(0));
  EXPECT_TRUE(progress.paused()) << "the answer to the snapshot comes first";
  EXPECT_TRUE(progress.on_accepted(Index(40), Index(30)));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  EXPECT_EQ(progress.next(), Index(41));
}

// next() may return to where an old probe began. The rejection of that probe is stale.
TEST(Progress, IgnoresRejectionOfProbeFromBeforeSnapshot) {
  Progress progress = begin_at(41);
  progress.on_sent(0, 0, Index(0));
  progress.become_snapshot();
  progress.on_snapshot_sent(progress.transfer(), Index(40));
  ASSERT_EQ(progress.next(), Index(41));
  EXPECT_FALSE(progress.on_rejected(Index(40), Index(2)));
  EXPECT_EQ(progress.next(), Index(41));
  EXPECT_TRUE(progress.paused());
  progress.on_heartbeat_ack();
  progress.on_sent(0, 0, Index(0));
  EXPECT_TRUE(progress.on_rejected(Index(40), Index(2)));
}

TEST(Progress, FailedSnapshotIsRetriedAfterHeartbeat) {
  Progress progress = replicating_from(4);
  progress.become_snapshot();
  progress.on_snapshot_sent(progress.transfer(), std::nullopt);
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
  EXPECT_EQ(progress.next(), Index(5));
  EXPECT_TRUE(progress.paused());
  progress.on_heartbeat_ack();
  EXPECT_FALSE(progress.paused());
}

TEST(Progress, AckBelowMatchEndsUnneededSnapshot) {
  Progress progress = replicating_from(41);
  progress.become_snapshot();
  EXPECT_TRUE(progress.on_accepted(Index(37), Index(30)));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  EXPECT_EQ(progress.match(), Index(41));
}

// Any acknowledgment that reconnects the follower to the log ends the snapshot state, regardless of
// which snapshot was sent (etcd-io/raft 110).
TEST(Progress, AckAtLogBaseEndsSnapshot) {
  Progress progress = replicating_from(4);
  progress.become_snapshot();
  EXPECT_TRUE(progress.on_accepted(Index(28), Index(30)));
  EXPECT_EQ(progress.state(), ProgressState::kSnapshot);
  EXPECT_FALSE(progress.on_accepted(Index(28), Index(30)));
  EXPECT_TRUE(progress.on_accepted(Index(30), Index(30)));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate);
  EXPECT_EQ(progress.next(), Index(31));
  EXPECT_FALSE(progress.on_snapshot_sent(progress.transfer(), Index(40)));
  EXPECT_EQ(progress.state(), ProgressState::kReplicate) << "too late to matter";
  EXPECT_EQ(progress.next(), Index(31));
}

TEST(Progress, OlderSnapshotDoesNotMoveNextBelowMatch) {
  Progress progress = replicating_from(4);
  progress.become_snapshot();
  EXPECT_TRUE(progress.on_accepted(Index(28), Index(30)));
  progress.on_snapshot_sent(progress.transfer(), Index(20));
  EXPECT_EQ(progress.next(), Index(29));
}

TEST(Progress, UnreachableFollowerClearsInflights) {
  Progress progress = replicating_from(10);
  progress.on_sent(5, 10, Index(10));
  progress.on_unreachable();
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
  EXPECT_EQ(progress.next(), Index(11));
  EXPECT_EQ(progress.inflights().count(), 0U);
  EXPECT_FALSE(progress.paused());
  // An unreachable peer is not probed repeatedly.
  progress.on_sent(1, 10, Index(10));
  progress.on_unreachable();
  EXPECT_TRUE(progress.paused());
  progress.become_snapshot();
  progress.on_unreachable();
  EXPECT_EQ(progress.state(), ProgressState::kSnapshot);
}

TEST(Progress, StaysPausedWhileFetching) {
  Progress progress = replicating_from(10);
  progress.set_fetching(true);
  EXPECT_TRUE(progress.paused());
  progress.on_heartbeat_ack();
  progress.on_unreachable();
  EXPECT_TRUE(progress.paused());
  EXPECT_TRUE(progress.fetching());
  progress.set_fetching(false);
  EXPECT_FALSE(progress.paused());
}

TEST(Progress, ResendsCommitIndexAfterUnreachable) {
  Progress progress = replicating_from(10);
  progress.on_sent(5, 10, Index(14));
  EXPECT_EQ(progress.sent_commit(), Index(14));
  progress.on_commit_sent(Index(12));
  EXPECT_EQ(progress.sent_commit(), Index(14));
  progress.on_unreachable();
  EXPECT_EQ(progress.sent_commit(), Index(10));
  progress.on_commit_sent(Index(11));
  EXPECT_EQ(progress.sent_commit(), Index(11));
}

TEST(Progress, TakeRecentlyActiveClearsFlag) {
  Progress progress = begin_at(1);
  EXPECT_FALSE(progress.take_recently_active());
  progress.set_recently_active();
  EXPECT_TRUE(progress.recently_active());
  EXPECT_TRUE(progress.take_recently_active());
  EXPECT_FALSE(progress.recently_active());
}

TEST(ProgressDeathTest, NothingIsSentWhilePaused) {
  EXPECT_DEATH(begin_at(0), "next > ");
  Progress probing = begin_at(5);
  probing.on_sent(1, 1, Index(0));
  EXPECT_DEATH(probing.on_sent(1, 1, Index(0)), "paused");
  Progress full = replicating_from(10);
  for (int i = 0; i < 3; ++i) full.on_sent(1, 10, Index(10));
  full.on_heartbeat_ack();
  EXPECT_DEATH(full.on_sent(1, 1, Index(10)), "full");
}

}  // namespace
}  // namespace lignum::raft::progress_test
