// Tests the steps from a group's current membership to its desired one.

#include "server/group/membership_reconciler.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <vector>

#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"

namespace lignum::server::membership_reconciler_test {
namespace {

constexpr std::uint64_t kLagMax = 100;
constexpr Index kLast(1000);

ReplicaId replica(std::uint32_t node) {
  return {.node = NodeId(node), .incarnation = NodeIncarnation(node)};
}

raft::PeerStatus peer(std::uint32_t node, std::uint64_t match, bool active = true) {
  return {.replica = replica(node), .match = Index(match), .recently_active = active};
}

std::vector<raft::MemberChange> next(const raft::Membership& now,
                                     const std::vector<ReplicaId>& wanted,
                                     const std::vector<raft::PeerStatus>& peers) {
  return next_member_changes(now, {.voters = wanted, .learners = {}}, peers, kLast, kLagMax);
}

TEST(MembershipReconciler, NewNodesBeginAsLearners) {
  const raft::Membership one{.voters = {replica(1)}};
  const auto changes = next(one, {replica(1), replica(2), replica(3)}, {});
  ASSERT_EQ(changes.size(), 2U);
  for (const auto& change : changes) EXPECT_EQ(change.role, raft::MemberRole::kLearner);
}

// The replica was moved off node 3 and back before the group applied the change.
TEST(MembershipReconciler, KeepsExistingMemberOnSameNode) {
  const ReplicaId recreated{.node = NodeId(3), .incarnation = NodeIncarnation(77)};
  const DesiredMembers wanted{.voters = {replica(1), replica(2), recreated}, .learners = {}};
  const raft::Membership before{.voters = {replica(1), replica(2), replica(3)}};
  EXPECT_EQ(keep_members(wanted, before, {}).voters.back(), replica(3));
  const raft::Membership after{.voters = {replica(1), replica(2), replica(4)}};
  EXPECT_EQ(keep_members(wanted, after, {}).voters.back(), recreated);
}

TEST(MembershipReconciler, TwoNodesHaveOneVoter) {
  const raft::Membership two{.voters = {replica(1)}, .learners = {replica(2)}};
  EXPECT_TRUE(next(two, {replica(1), replica(2)}, {peer(2, 1000)}).empty());
}

TEST(MembershipReconciler, OneGrowsToThreeVotersAtOnceWhenBothHaveCaughtUp) {
  const raft::Membership now{.voters = {replica(1)}, .learners = {replica(2), replica(3)}};
  const std::vector<ReplicaId> wanted = {replica(1), replica(2), replica(3)};
  EXPECT_TRUE(next(now, wanted, {peer(2, 1000), peer(3, 800)}).empty());
  EXPECT_TRUE(next(now, wanted, {peer(2, 1000), peer(3, 950, false)}).empty());
  const auto changes = next(now, wanted, {peer(2, 1000), peer(3, 950)});
  ASSERT_EQ(changes.size(), 2U);
  for (const auto& change : changes) EXPECT_EQ(change.role, raft::MemberRole::kVoter);
}

// The log is so short that no learner exceeds the lag limit.
TEST(MembershipReconciler, DoesNotPromoteLearnerThatNeverReplied) {
  const raft::Membership now{.voters = {replica(1)}, .learners = {replica(2), replica(3)}};
  const std::vector<raft::PeerStatus> peers = {peer(2, 10), peer(3, 0)};
  const DesiredMembers wanted{.voters = {replica(1), replica(2), replica(3)}, .learners = {}};
  EXPECT_TRUE(next_member_changes(now, wanted, peers, Index(10), kLagMax).empty());
}

TEST(MembershipReconciler, KeepsLostVoterUntilReplacementIsPromoted) {
  const std::vector<ReplicaId> wanted = {replica(1), replica(2), replica(4)};
  const raft::Membership before{.voters = {replica(1), replica(2), replica(3)}};
  const auto first = next(before, wanted, {peer(2, 1000), peer(3, 0, false)});
  ASSERT_EQ(first.size(), 1U);
  EXPECT_EQ(first[0].replica, replica(4));
  EXPECT_EQ(first[0].role, raft::MemberRole::kLearner);

  const raft::Membership learning{.voters = before.voters, .learners = {replica(4)}};
  EXPECT_TRUE(next(learning, wanted, {peer(2, 1000), peer(3, 0, false), peer(4, 10)}).empty());

  const auto last = next(learning, wanted, {peer(2, 1000), peer(3, 0, false), peer(4, 1000)});
  ASSERT_EQ(last.size(), 2U);
  EXPECT_EQ(last[0].replica, replica(4));
  EXPECT_EQ(last[0].role, raft::MemberRole::kVoter);
  EXPECT_EQ(last[1].replica, replica(3));
  EXPECT_EQ(last[1].role, raft::MemberRole::kNone);
}

TEST(MembershipReconciler, KeepsReplicaIfItsNodeIsChosenAgain) {
  const raft::Membership now{.voters = {replica(1), replica(2), replica(3)}};
  const ReplicaId again{.node = NodeId(3), .incarnation = NodeIncarnation(30)};
  EXPECT_TRUE(next(now, {replica(1), replica(2), again}, {peer(2, 1000), peer(3, 1000)}).empty());
  // The node never had it, or has lost it.
  const auto silent =
      next(now, {replica(1), replica(2), again}, {peer(2, 1000), peer(3, 1000, false)});
  ASSERT_EQ(silent.size(), 1U);
  EXPECT_EQ(silent[0].replica, again);
  // It has left: the node gets a new one.
  const raft::Membership left{.voters = {replica(1), replica(2), replica(4)}};
  const auto changes = next(left, {replica(1), replica(2), again}, {peer(2, 1000), peer(4, 1000)});
  ASSERT_EQ(changes.size(), 1U);
  EXPECT_EQ(changes[0].replica, again);
}

TEST(MembershipReconciler, DoesNotShrinkToVotersWithoutAQuorum) {
  const raft::Membership five{
      .voters = {replica(1), replica(2), replica(3), replica(4), replica(5)}};
  const std::vector<raft::PeerStatus> peers = {peer(2, 1000, false), peer(3, 1000, false),
                                               peer(4, 1000), peer(5, 1000)};
  EXPECT_TRUE(next(five, {replica(1), replica(2), replica(3)}, peers).empty());
  EXPECT_EQ(next(five, {replica(1), replica(2), replica(4)}, peers).size(), 2U);
}

TEST(MembershipReconciler, RemovesNoVoterIfFewerThanThreeAreDesired) {
  const raft::Membership now{.voters = {replica(1), replica(2), replica(3)}};
  EXPECT_TRUE(next(now, {replica(1), replica(2)}, {peer(2, 1000)}).empty());
}

}  // namespace
}  // namespace lignum::server::membership_reconciler_test
