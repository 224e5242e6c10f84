// Tests a leader that sends snapshots. Each result from the host applies to exactly one transfer,
// in whatever order results and follower acknowledgments arrive.

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "raft/progress.h"
#include "tests/raft/values.h"

namespace lignum::raft::snapshot_transfer_test {
namespace {

constexpr std::uint64_t kBase = 5;
constexpr std::uint64_t kLast = 9;

// Replica 1 of three. Its log holds entries 6 .. 9 of term 1; all of them are committed.
InitialState compacted_boot() {
  return {.self = member(1),
          .group = GroupIncarnation(1),
          .hard_state = {.term = Term(1), .vote = std::nullopt},
          .base = log_id(1, kBase),
          .last = log_id(1, kLast),
          .terms = {{.first = Index(kBase + 1), .term = Term(1)}},
          .commit = Index(kLast),
          .configs = {{.index = Index(0), .membership = {.voters = members_of({1, 2, 3})}}}};
}

class SnapshotTransfer : public ::testing::Test {
 protected:
  SnapshotTransfer() {
    for (std::uint64_t index = kBase + 1; index <= kLast; ++index) {
      Entry entry;
      entry.header.index = Index(index);
      entry.header.term = Term(1);
      entries_.push_back(std::move(entry));
    }
    lead();
  }

  void lead() {
    core.campaign(Campaign::kElection);
    drain();
    core.step(
        {.from = member(2),
         .to = member(1),
         .body = RequestVoteReply{.term = core.term(), .candidacy = core.term(), .granted = true}});
    drain();
    ASSERT_EQ(core.role(), Role::kLeader);
  }
  // Processes the core's output and records its snapshot requests.
  void drain() {
    while (core.has_output()) {
      Output output = core.take_output();
      for (const SendSnapshot& each : output.send_snapshot) requests.push_back(each);
      for (const Message& message : output.send_now) note(message);
      if (output.persist) {
        for (const Entry& entry : output.persist->append) entries_.push_back(entry);
        for (const Message& message : output.persist->send_after_persist) note(message);
        core.on_persisted(output.persist->token);
      }
      for (const Fetch& fetch : output.fetch) answer(fetch);
    }
  }
  void answer(const Fetch& fetch) {
    if (fetch.first <= core.base().index) return core.on_fetch_failed(fetch);
    std::vector<Entry> found;
    for (const Entry& entry : entries_) {
      if (entry.header.index >= fetch.first && entry.header.index <= fetch.last) {
        found.push_back(entry);
      }
    }
    core.supply(fetch, std::move(found));
  }
  void note(const Message& message) {
    const auto* const append = std::get_if<AppendEntries>(&message.body);
    if (append == nullptr) return;
    sessions[message.to] = append->session;
    if (message.to == member(3)) last_append = *append;
  }
  // Replica 3 has an empty log, so it rejects every probe.
  void reject() {
    core.step({.from = member(3),
               .to = member(1),
               .body = AppendEntriesReply{.term = core.term(),
                                          .session = last_append.session,
                                          .previous = last_append.previous.index,
                                          .match = {},
                                          .conflict = LogId{}}});
    drain();
  }
  void accept(std::uint64_t match, std::uint32_t node = 3) {
    core.step({.from = member(node),
               .to = member(1),
               .body = AppendEntriesReply{.term = core.term(),
                                          .session = sessions[member(node)],
                                          .previous = Index(match),
                                          .match = Index(match),
                                          .conflict = std::nullopt}});
  }
  void hear() {
    core.step({.from = member(3),
               .to = member(1),
               .body = HeartbeatReply{.term = core.term(), .session = last_append.session}});
    drain();
  }
  // Compacts the log past a follower that has just caught up to the old base.
  void fall_behind() {
    core.on_compacted(log_id(1, kLast));
    core.on_unreachable(member(3));
  }
  [[nodiscard]] PeerStatus peer() const { return core.peers().at(1); }
  void expect_waits_for(const SendSnapshot& request) {
    drain();
    EXPECT_EQ(peer().state, ProgressState::kSnapshot);
    ASSERT_FALSE(requests.empty());
    EXPECT_EQ(requests.back(), request) << "a second transfer beside the first";
  }

  Core core{{.pre_vote = false, .check_quorum = false}, compacted_boot()};
  std::vector<SendSnapshot> requests;
  AppendEntries last_append;
  std::map<ReplicaId, Session> sessions;

 private:
  std::vector<Entry> entries_;
};

TEST(SnapshotInstallation, ReplacesLongerLogOnlyIfItsTermConflicts) {
  for (const std::uint64_t term : {1U, 2U}) {
    InitialState boot = compacted_boot();
    boot.commit = Index(kBase);
    const Snapshot snapshot{.id = log_id(term, kLast - 1),
                            .membership = boot.configs.front().membership};
    Core follower({}, std::move(boot));
    follower.step({.from = member(2),
                   .to = member(1),
                   .body = InstallSnapshot{.term = Term(2), .snapshot = snapshot}});
    const Output output = follower.take_output();
    EXPECT_EQ(output.persist && output.persist->restore, term == 2);
  }
}

TEST_F(SnapshotTransfer, IsRequestedOnceAndEndsWithItsResult) {
  reject();
  ASSERT_EQ(requests.size(), 1U);
  reject();
  hear();
  expect_waits_for(requests.at(0));
  EXPECT_EQ(requests.size(), 1U);
  core.on_snapshot_sent(requests.at(0), log_id(1, kBase));
  drain();
  EXPECT_EQ(peer().state, ProgressState::kProbe);
  EXPECT_EQ(peer().next, Index(kBase + 1));
  EXPECT_EQ(peer().match, Index(0)) << "sent is not received";
}

// The core also checks its invariants after the host reports a result.
using SnapshotTransferDeathTest = SnapshotTransfer;
TEST_F(SnapshotTransferDeathTest, SnapshotBeyondLogEndAborts) {
  reject();
  EXPECT_DEATH(core.on_snapshot_sent(requests.at(0), log_id(1, kLast + 5)), "next");
}

// The follower's ack ends the first transfer, and the follower needs another snapshot before the
// host reports the first result.
TEST_F(SnapshotTransfer, EarlierSuccessDoesNotEndNextTransfer) {
  reject();
  accept(kBase);
  fall_behind();
  drain();
  ASSERT_EQ(requests.size(), 2U);
  EXPECT_NE(requests.at(0), requests.at(1));
  core.on_snapshot_sent(requests.at(0), log_id(1, kBase));
  expect_waits_for(requests.at(1));
  core.on_snapshot_sent(requests.at(1), log_id(1, kLast));
  EXPECT_EQ(peer().state, ProgressState::kProbe);
  EXPECT_EQ(peer().next, Index(kLast + 1));
  EXPECT_EQ(peer().match, Index(kBase));
}

TEST_F(SnapshotTransfer, EarlierFailureDoesNotStartThirdTransfer) {
  reject();
  accept(kBase);
  fall_behind();
  drain();
  ASSERT_EQ(requests.size(), 2U);
  core.on_snapshot_sent(requests.at(0), std::nullopt);
  hear();
  expect_waits_for(requests.at(1));
  EXPECT_EQ(requests.size(), 2U);
}

TEST_F(SnapshotTransfer, DuplicateResultIsIgnored) {
  reject();
  core.on_snapshot_sent(requests.at(0), std::nullopt);
  hear();
  ASSERT_EQ(requests.size(), 2U);
  core.on_snapshot_sent(requests.at(0), log_id(1, kBase));
  core.on_snapshot_sent(requests.at(0), std::nullopt);
  hear();
  expect_waits_for(requests.at(1));
  core.on_snapshot_sent(requests.at(1), std::nullopt);
  EXPECT_EQ(peer().state, ProgressState::kProbe) << "its own answer counts";
}

// The host abandoned the transfer because replica 3 was no longer a member.
TEST_F(SnapshotTransfer, ReaddedMemberGetsNewSnapshot) {
  accept(kBase);
  const auto commit = [&] {
    // Commit the joint configuration, then the final one.
    for (int i = 0; i < 2; ++i) {
      drain();
      accept(core.last().index.value(), 2);
    }
    ASSERT_EQ(core.commit(), core.last().index);
  };
  const auto make = [&](MemberRole role) {
    const std::vector<MemberChange> change{{.replica = member(3), .role = role}};
    ASSERT_TRUE(core.change_membership(change));
    commit();
  };
  commit();
  make(MemberRole::kNone);
  ASSERT_EQ(core.peers().size(), 2U) << "it is still to be told";
  fall_behind();
  drain();
  ASSERT_EQ(requests.size(), 1U);
  make(MemberRole::kLearner);
  ASSERT_EQ(requests.size(), 2U);
  expect_waits_for(requests.at(1));
}

// Results arrive in reverse order. The newest ends the transfer and the older one has no effect.
TEST_F(SnapshotTransfer, HandlesResultsInReverseOrder) {
  reject();
  accept(kBase);
  fall_behind();
  drain();
  ASSERT_EQ(requests.size(), 2U);
  core.on_snapshot_sent(requests.at(1), log_id(1, kLast));
  core.on_snapshot_sent(requests.at(0), log_id(1, kBase));
  EXPECT_EQ(peer().state, ProgressState::kProbe);
  EXPECT_EQ(peer().next, Index(kLast + 1));
}

TEST_F(SnapshotTransfer, IgnoresResultFromEarlierTerm) {
  reject();
  const SendSnapshot earlier = requests.at(0);
  core.step({.from = member(2), .to = member(1), .body = Heartbeat{.term = core.term().next()}});
  drain();
  ASSERT_EQ(core.role(), Role::kFollower);
  core.on_snapshot_sent(earlier, log_id(1, kBase));
  lead();
  reject();
  ASSERT_EQ(requests.size(), 2U);
  core.on_snapshot_sent(earlier, log_id(1, kBase));
  core.on_snapshot_sent(earlier, std::nullopt);
  expect_waits_for(requests.at(1));
  core.on_snapshot_sent(requests.at(1), log_id(1, kBase));
  EXPECT_EQ(peer().state, ProgressState::kProbe);
}

// The second transfer is needed before the host has taken the request for the first.
TEST_F(SnapshotTransfer, PendingRequestIsReplaced) {
  accept(kBase);
  Output output = core.take_output();
  ASSERT_EQ(output.fetch.size(), 1U);
  core.on_fetch_failed(output.fetch.front());
  accept(kBase + 1);
  fall_behind();
  drain();
  ASSERT_EQ(requests.size(), 1U);
  expect_waits_for(requests.at(0));
  core.on_snapshot_sent(requests.at(0), log_id(1, kLast));
  EXPECT_EQ(peer().state, ProgressState::kProbe);
}

TEST_F(SnapshotTransfer, DeposedLeaderRequestsNoSnapshot) {
  accept(kBase);
  Output output = core.take_output();
  ASSERT_EQ(output.fetch.size(), 1U);
  core.on_fetch_failed(output.fetch.front());
  core.step({.from = member(2), .to = member(1), .body = Heartbeat{.term = core.term().next()}});
  drain();
  EXPECT_TRUE(requests.empty());
}

}  // namespace
}  // namespace lignum::raft::snapshot_transfer_test
