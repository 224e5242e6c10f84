// Tests the Raft core through its messages and output, mostly in a group with a single voter.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"

namespace lignum::raft::core_test {
namespace {

constexpr ReplicaId kSelf{.node = NodeId(1), .incarnation = NodeIncarnation(11)};
constexpr ReplicaId kNonMember{.node = NodeId(2), .incarnation = NodeIncarnation(22)};
constexpr GroupIncarnation kGroup{5};

InitialState empty_boot() {
  return {.self = kSelf,
          .group = kGroup,
          .hard_state = {},
          .base = {},
          .last = {},
          .terms = {},
          .commit = Index(0),
          .configs = {{.index = Index(0), .membership = {.voters = {kSelf}}}}};
}

// The disk holds entries 1..9 of term 3. Entries up to 6 are known to be committed.
InitialState used_boot() {
  InitialState boot = empty_boot();
  boot.hard_state = {.term = Term(4), .vote = kNonMember};
  boot.last = {.term = Term(3), .index = Index(9)};
  boot.terms = {{.first = Index(1), .term = Term(3)}};
  boot.commit = Index(6);
  return boot;
}

Entry batch(std::size_t bytes) {
  Entry entry;
  entry.header.kind = EntryKind::kBatch;
  entry.payload = Payload(std::vector<std::byte>(bytes));
  return entry;
}

WriteToken persist_one(Core& core) {
  Output output = core.take_output();
  EXPECT_TRUE(output.persist.has_value());
  core.on_persisted(output.persist->token);
  return output.persist->token;
}

Core leader(InitialState boot, Options options = {}) {
  Core core(options, std::move(boot));
  core.tick();
  persist_one(core);
  return core;
}

TEST(Core, HasNoOutputBeforeFirstTick) {
  Core core({}, empty_boot());
  EXPECT_FALSE(core.has_output());
  EXPECT_EQ(core.role(), Role::kFollower);
  EXPECT_EQ(core.propose(batch(1)).error().code(), Errc::kNotLeader);
}

TEST(Core, FirstTickVotesForSelfInNewTerm) {
  Core core({}, used_boot());
  core.tick();
  const Output output = core.take_output();
  ASSERT_TRUE(output.persist.has_value());
  const HardState vote{.term = Term(5), .vote = kSelf};
  EXPECT_EQ(output.persist->hard_state, vote);
  EXPECT_TRUE(output.persist->append.empty());
  EXPECT_EQ(output.persist->truncate_after, std::nullopt);
  ASSERT_TRUE(output.role_change.has_value());
  EXPECT_EQ(output.role_change->role, Role::kCandidate);
}

TEST(Core, LeadsOnlyWhenItsVoteIsDurable) {
  Core core({}, used_boot());
  core.tick();
  const Output output = core.take_output();
  core.tick();
  EXPECT_EQ(core.role(), Role::kCandidate);
  EXPECT_EQ(core.leader(), std::nullopt);
  EXPECT_EQ(core.leadership_start(), std::nullopt);
  EXPECT_EQ(core.propose(batch(1)).error().code(), Errc::kNotLeader);
  EXPECT_FALSE(core.has_output());

  core.on_persisted(output.persist->token);
  EXPECT_EQ(core.role(), Role::kLeader);
  EXPECT_EQ(core.leader(), kSelf);
  EXPECT_EQ(core.leadership_start(), Index(10));
}

TEST(Core, NewLeaderAppendsNoOp) {
  Core core = leader(used_boot());
  const Output output = core.take_output();
  ASSERT_TRUE(output.persist.has_value());
  ASSERT_EQ(output.persist->append.size(), 1U);
  const EntryHeader& header = output.persist->append.front().header;
  EXPECT_EQ(header.kind, EntryKind::kNoOp);
  EXPECT_EQ(header.group, kGroup);
  EXPECT_EQ(header.index, Index(10));
  EXPECT_EQ(header.term, Term(5));
  EXPECT_EQ(header.append_time, WallTime());
  ASSERT_TRUE(output.role_change.has_value());
  EXPECT_EQ(output.role_change->role, Role::kLeader);
  EXPECT_EQ(output.role_change->term, Term(5));
  EXPECT_EQ(output.role_change->leader, kSelf);
}

TEST(Core, CommitsEntriesOfEarlierTermsOnlyWithItsOwnNoOp) {
  Core core = leader(used_boot());
  EXPECT_EQ(core.durable(), Index(9));
  EXPECT_EQ(core.commit(), Index(6));
  EXPECT_EQ(core.take_output().commit, Index(6));
}

TEST(Core, CommitsOnlyFlushedEntries) {
  Core core = leader(used_boot());
  const Output no_op = core.take_output();
  const auto first = core.propose(batch(10));
  const Output second = core.take_output();
  const auto third = core.propose(batch(10));
  ASSERT_TRUE(first && third);
  EXPECT_EQ(*first, (LogId{.term = Term(5), .index = Index(11)}));
  EXPECT_EQ(*third, (LogId{.term = Term(5), .index = Index(12)}));
  EXPECT_EQ(core.commit(), Index(6));
  core.on_persisted(no_op.persist->token);
  EXPECT_EQ(core.commit(), Index(10));
  core.on_persisted(second.persist->token);
  EXPECT_EQ(core.commit(), Index(11));
  EXPECT_TRUE(core.has_output());
  EXPECT_EQ(core.take_output().commit, Index(11));
  EXPECT_EQ(core.durable(), Index(11));
  EXPECT_EQ(core.last().index, Index(12));
}

TEST(Core, BatchesProposalsIntoOneFlush) {
  Core core = leader(empty_boot());
  persist_one(core);
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(core.propose(batch(3)));
  const Output output = core.take_output();
  ASSERT_TRUE(output.persist.has_value());
  ASSERT_EQ(output.persist->append.size(), 5U);
  for (std::size_t i = 0; i < 5; ++i) {
    EXPECT_EQ(output.persist->append[i].header.index, Index(2 + i));
    EXPECT_EQ(output.persist->append[i].payload.size(), 3U);
  }
  EXPECT_FALSE(core.has_output());
}

TEST(Core, RejectsProposalOverUncommittedLimit) {
  constexpr std::size_t kMax = 4096;
  Core core = leader(empty_boot(), {.uncommitted_bytes_max = kMax});
  persist_one(core);
  ASSERT_TRUE(core.propose(batch(2000)));
  const WriteToken first = core.take_output().persist->token;
  ASSERT_TRUE(core.propose(batch(1500)));
  EXPECT_EQ(core.propose(batch(1000)).error().code(), Errc::kOverloaded);
  EXPECT_EQ(core.last().index, Index(3));
  core.on_persisted(first);
  EXPECT_TRUE(core.propose(batch(1000)));
}

TEST(Core, AcceptsOversizedEntryIfNothingIsUncommitted) {
  Core core = leader(empty_boot(), {.uncommitted_bytes_max = 4096});
  persist_one(core);
  EXPECT_TRUE(core.propose(batch(9000)));
  EXPECT_EQ(core.propose(batch(1)).error().code(), Errc::kOverloaded);
  persist_one(core);
  EXPECT_TRUE(core.propose(batch(1)));
}

TEST(Core, LeaderIgnoresVoteRequests) {
  Core core = leader(used_boot());
  persist_one(core);
  static_cast<void>(core.take_output());
  const Term before = core.term();
  for (const Campaign kind : {Campaign::kPreVote, Campaign::kElection}) {
    core.step(
        {.from = kNonMember,
         .to = kSelf,
         .body = RequestVote{
             .term = Term(99), .last = {.term = Term(98), .index = Index(1000)}, .kind = kind}});
    EXPECT_FALSE(core.has_output());
  }
  EXPECT_EQ(core.term(), before);
  EXPECT_EQ(core.role(), Role::kLeader);
}

TEST(Core, SuspendedLeaderKeepsVoteAndDoesNotCampaign) {
  Core core = leader(used_boot());
  persist_one(core);
  const Term led = core.term();
  core.suspend_campaigning();
  EXPECT_EQ(core.role(), Role::kFollower);
  EXPECT_EQ(core.leader(), std::nullopt);
  EXPECT_EQ(core.take_output().role_change->role, Role::kFollower);
  for (int i = 0; i < 100; ++i) core.tick();
  core.campaign(Campaign::kTransfer);
  core.step({.from = kNonMember, .to = kSelf, .body = TimeoutNow{.term = led}});
  EXPECT_EQ(core.role(), Role::kFollower);
  EXPECT_EQ(core.term(), led);
  EXPECT_EQ(core.vote(), kSelf);

  core.resume_campaigning();
  core.tick();
  EXPECT_EQ(core.term(), led.next());
  persist_one(core);
  EXPECT_EQ(core.role(), Role::kLeader);
}

TEST(Core, SuspendedCandidateIsNotElected) {
  Core core({}, used_boot());
  core.tick();
  const WriteToken vote = core.take_output().persist->token;
  core.suspend_campaigning();
  core.on_persisted(vote);
  EXPECT_EQ(core.role(), Role::kFollower);
}

TEST(Core, ConfirmsFollowerReadImmediately) {
  InitialState boot = empty_boot();
  boot.configs.front().membership.learners = {kNonMember};
  Core core = leader(std::move(boot));
  persist_one(core);
  while (core.has_output()) static_cast<void>(core.take_output());
  core.step(
      {.from = kNonMember, .to = kSelf, .body = ReadIndexRequest{.term = core.term(), .id = 7}});
  ASSERT_TRUE(core.has_output()) << "it would wait for the next tick";
  const Output output = core.take_output();
  EXPECT_TRUE(std::ranges::any_of(output.send_now, [](const Message& message) {
    return std::holds_alternative<ReadIndexReply>(message.body);
  }));
}

TEST(Core, IgnoresMisaddressedMessagesAndUnsolicitedVotes) {
  Core core({}, used_boot());
  const ReplicaId before_the_wipe{.node = kSelf.node, .incarnation = NodeIncarnation(10)};
  core.step({.from = kNonMember, .to = before_the_wipe, .body = RequestVote{.term = Term(9)}});
  core.step({.from = kNonMember,
             .to = kSelf,
             .body = RequestVoteReply{.term = Term(4), .candidacy = Term(5), .granted = true}});
  EXPECT_FALSE(core.has_output());
  core.tick();
  const WriteToken vote = core.take_output().persist->token;
  core.step({.from = kNonMember,
             .to = kSelf,
             .body = RequestVoteReply{.term = Term(4), .candidacy = Term(5), .granted = true}});
  EXPECT_EQ(core.role(), Role::kCandidate);
  core.on_persisted(vote);
  EXPECT_EQ(core.role(), Role::kLeader);
}

// The log starts after entry 9 of term 3, and the leader has a different entry at that index.
TEST(Core, ConflictAtLogBaseReportsDivergence) {
  InitialState boot = used_boot();
  boot.base = boot.last;
  boot.terms.clear();
  boot.commit = boot.last.index;
  Core core({}, std::move(boot));
  std::vector<Entry> entries(3);
  for (std::size_t i = 0; i < entries.size(); ++i) {
    entries[i].header.term = Term(2);
    entries[i].header.index = Index(8 + i);
  }
  core.step({.from = kNonMember,
             .to = kSelf,
             .body = AppendEntries{.term = Term(5),
                                   .session = 1,
                                   .previous = {.term = Term(2), .index = Index(7)},
                                   .commit = Index(7),
                                   .entries = std::move(entries)}});
  EXPECT_EQ(core.take_output().divergence, Index(9));
  EXPECT_TRUE(core.corrupt());
}

TEST(Core, OutputIsBoundedUnderMessageFlood) {
  constexpr std::size_t kFlood = 5000;
  Core core({}, empty_boot());
  for (std::size_t i = 0; i < kFlood; ++i) {
    core.step({.from = kNonMember,
               .to = kSelf,
               .body = RequestVote{.term = Term(0), .kind = Campaign::kPreVote}});
  }
  EXPECT_LE(core.take_output().send_now.size(), 1024U);
}

// Session numbers restart with each process. A reply that echoed the session of a delayed append
// could match an unrelated session that is open now.
TEST(Core, ReplyToStaleLeaderCarriesNoSession) {
  Core core({}, used_boot());
  core.step(
      {.from = kNonMember, .to = kSelf, .body = AppendEntries{.term = Term(2), .session = 1}});
  core.step({.from = kNonMember, .to = kSelf, .body = Heartbeat{.term = Term(2), .session = 1}});
  const Output output = core.take_output();
  ASSERT_EQ(output.send_now.size(), 2U);
  for (const Message& message : output.send_now) EXPECT_EQ(term_of(message), Term(4));
  EXPECT_EQ(std::get<AppendEntriesReply>(output.send_now[0].body).session, 0U);
  EXPECT_EQ(std::get<HeartbeatReply>(output.send_now[1].body).session, 0U);
}

// One of two voters, with the log of used_boot() compacted up to entry 5.
class CoreWithPeer : public ::testing::Test {
 protected:
  static constexpr ReplicaId kPeer{.node = NodeId(3), .incarnation = NodeIncarnation(33)};
  static constexpr LogId kEnd{.term = Term(3), .index = Index(9)};

  static InitialState boot() {
    InitialState state = used_boot();
    state.configs.front().membership.voters.push_back(kPeer);
    return state;
  }
  static AppendEntries append_at_end(Term term) {
    Entry entry = batch(1);
    entry.header.term = term;
    entry.header.index = kEnd.index.next();
    return {.term = term, .previous = kEnd, .entries = {entry}};
  }
  void SetUp() override { core.on_compacted({.term = Term(3), .index = Index(5)}); }
  Output receive(MessageBody body) {
    core.step({.from = kPeer, .to = kSelf, .body = std::move(body)});
    return core.take_output();
  }

  Core core{{.pre_vote = false, .check_quorum = false}, boot()};
};

TEST_F(CoreWithPeer, RefusesEntriesFromLeaderOfEarlierTerm) {
  receive(append_at_end(Term(3)));
  EXPECT_EQ(core.last(), kEnd);
  receive(append_at_end(Term(4)));
  EXPECT_EQ(core.last().index, Index(10));
}

// The leader may have other entries at the indexes 8 and 9.
TEST_F(CoreWithPeer, CommitsOnlyEntriesThatMatchTheLeader) {
  receive(AppendEntries{
      .term = Term(4), .previous = {.term = Term(3), .index = Index(7)}, .commit = Index(9)});
  EXPECT_EQ(core.commit(), Index(7));
}

// The entry will be acknowledged after its flush, so it may yet be committed.
TEST_F(CoreWithPeer, DeniesVoteToCandidateThatLacksUnflushedEntry) {
  receive(append_at_end(Term(4)));
  ASSERT_EQ(core.durable(), kEnd.index);
  const auto vote_for = [this](Term term, LogId last) {
    return receive(RequestVote{.term = term, .last = last}).persist->hard_state->vote;
  };
  EXPECT_EQ(vote_for(Term(5), kEnd), std::nullopt);
  EXPECT_EQ(vote_for(Term(6), core.last()), kPeer);
}

TEST_F(CoreWithPeer, IgnoresSnapshotBelowCommitIndex) {
  const Snapshot old{.id = {.term = Term(3), .index = Index(4)}, .membership = core.membership()};
  const Output output = receive(InstallSnapshot{.term = Term(4), .snapshot = old});
  EXPECT_FALSE(output.persist && output.persist->restore);
  EXPECT_EQ(core.last(), kEnd);
  EXPECT_EQ(core.commit(), Index(6));
}

// The previous leader may have committed the entries 7 to 9.
TEST(Core, NewLeaderConfirmsNoReadBeforeItsNoOpIsCommitted) {
  Core core = leader(used_boot());
  ASSERT_TRUE(core.read_index());
  const Output before = core.take_output();
  EXPECT_TRUE(before.reads.empty());
  core.on_persisted(before.persist->token);
  const Output after = core.take_output();
  ASSERT_EQ(after.reads.size(), 1U);
  EXPECT_EQ(after.reads[0].index, Index(10));
}

TEST(CoreDeathTest, TokensCompleteInOrder) {
  Core core = leader(empty_boot());
  const WriteToken no_op = core.take_output().persist->token;
  ASSERT_TRUE(core.propose(batch(1)));
  const WriteToken second = core.take_output().persist->token;
  EXPECT_DEATH(core.on_persisted(second), "front");
  core.on_persisted(no_op);
  EXPECT_DEATH(core.on_persisted(no_op), "front");
}

TEST(CoreDeathTest, RejectsInconsistentInitialState) {
  InitialState older = used_boot();
  older.hard_state.term = Term(2);
  EXPECT_DEATH(Core({}, older), "term");
  InitialState ahead = used_boot();
  ahead.commit = Index(10);
  EXPECT_DEATH(Core({}, ahead), "commit");
  InitialState gap = used_boot();
  gap.terms.clear();
  EXPECT_DEATH(Core({}, gap), "CHECK");
  EXPECT_DEATH(Core({.heartbeat_ticks = 0}, used_boot()), "validate");
}

}  // namespace
}  // namespace lignum::raft::core_test
