// Tests which membership changes a leader accepts and rejects.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"
#include "tests/raft/values.h"

namespace lignum::raft::reconfiguration_test {
namespace {

constexpr std::uint64_t kLagMax = 5;

// A single-voter group with `entries` committed entries, including the leader's no-op. Members that
// are added receive nothing and reply only through acknowledge().
class Group {
 public:
  explicit Group(std::uint64_t entries, Options options = {.promotion_lag_max = kLagMax})
      : core_(
            options,
            InitialState{.self = member(1),
                         .group = GroupIncarnation(1),
                         .hard_state = {},
                         .base = {},
                         .last = {},
                         .terms = {},
                         .commit = {},
                         .configs = {{.index = Index(0), .membership = {.voters = {member(1)}}}}}) {
    core_.tick();
    flush();
    while (core_.last().index < Index(entries)) EXPECT_TRUE(propose(1));
    flush();
    EXPECT_EQ(core_.commit(), Index(entries));
  }

  Core& core() { return core_; }

  Result<LogId> propose(std::size_t bytes) {
    Entry entry;
    entry.header.kind = EntryKind::kBatch;
    entry.payload = Payload(std::vector<std::byte>(bytes));
    return core_.propose(std::move(entry));
  }
  Result<LogId> make(std::uint32_t node, MemberRole role) {
    const std::vector<MemberChange> changes{{.replica = member(node), .role = role}};
    return core_.change_membership(changes);
  }
  // Makes all accepted entries durable.
  void flush() {
    while (core_.has_output()) {
      const Output output = core_.take_output();
      for (const Message& message : output.send_now) note(message);
      if (!output.persist) continue;
      for (const Message& message : output.persist->send_after_persist) note(message);
      core_.on_persisted(output.persist->token);
    }
  }
  // Simulates the most recently added member acknowledging entries up to `match`.
  void acknowledge(std::uint32_t node, Index match) {
    core_.step({.from = member(node),
                .to = member(1),
                .body = AppendEntriesReply{.term = core_.term(),
                                           .session = session_,
                                           .previous = match,
                                           .match = match,
                                           .conflict = std::nullopt}});
    flush();
  }

 private:
  void note(const Message& message) {
    if (const auto* append = std::get_if<AppendEntries>(&message.body)) session_ = append->session;
  }

  Core core_;
  Session session_ = 0;
};

TEST(Reconfiguration, AddsVoterDirectlyOnlyIfLogIsShort) {
  Group brief(kLagMax);
  EXPECT_TRUE(brief.make(2, MemberRole::kVoter));

  Group group(kLagMax + 1);
  const auto refused = group.make(2, MemberRole::kVoter);
  ASSERT_FALSE(refused);
  // Retrying cannot help, because the log is not replicated to a non-member.
  EXPECT_EQ(refused.error().code(), Errc::kInvalidArgument);
  EXPECT_NE(refused.error().message().find("as a learner first"), std::string::npos);
  EXPECT_FALSE(group.core().membership().contains(member(2)));
  // The same applies within a larger change, such as replacing another voter.
  const std::vector<MemberChange> exchange{{.replica = member(1), .role = MemberRole::kNone},
                                           {.replica = member(2), .role = MemberRole::kVoter}};
  EXPECT_FALSE(group.core().change_membership(exchange));
  EXPECT_TRUE(group.make(2, MemberRole::kLearner));
}

TEST(Reconfiguration, LearnerIsPromotedOnceCaughtUp) {
  Group group(100);
  ASSERT_TRUE(group.make(2, MemberRole::kLearner));
  group.flush();
  const Index last = group.core().last().index;
  const auto refused = group.make(2, MemberRole::kVoter);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code(), Errc::kUnavailable);

  group.acknowledge(2, Index(last.value() - kLagMax - 1));
  EXPECT_FALSE(group.make(2, MemberRole::kVoter));
  group.acknowledge(2, Index(last.value() - kLagMax));
  EXPECT_TRUE(group.make(2, MemberRole::kVoter));
  EXPECT_TRUE(group.core().membership().is_voter(member(2)));
}

TEST(Reconfiguration, IgnoresUncommittedBytesLimit) {
  constexpr std::size_t kBytes = 1000;
  Group group(3, {.uncommitted_bytes_max = 2 * (kBytes + kEntryOverheadBytes)});
  EXPECT_TRUE(group.propose(kBytes));
  EXPECT_TRUE(group.propose(kBytes));
  ASSERT_TRUE(group.make(2, MemberRole::kLearner));
  EXPECT_EQ(group.propose(1).error().code(), Errc::kOverloaded);
  group.flush();
  EXPECT_TRUE(group.propose(kBytes));
}

}  // namespace
}  // namespace lignum::raft::reconfiguration_test
