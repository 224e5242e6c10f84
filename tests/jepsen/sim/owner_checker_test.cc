#include "jepsen/sim/checker/owner_checker.h"

#include <cstdint>
#include <optional>
#include <string>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/time.h"

namespace lignum::jepsen::owner_checker_test {
namespace {

using ::testing::HasSubstr;

// Each call of a helper takes place one millisecond after the previous one.
class OwnerRule : public ::testing::Test {
 protected:
  using CommitId = OwnerChecker::CommitId;
  using TenureId = OwnerChecker::TenureId;
  static constexpr const char* kPartition = "app/0";
  static constexpr std::int64_t kOffset = 7;

  MonotonicTime tick() {
    world_.queue.after(kMillisecond, [] {});
    world_.queue.step();
    return world_.now();
  }
  TenureId assign(const std::string& member) {
    tick();
    return checker_.begin_tenure(kPartition, member);
  }
  CommitId send(TenureId tenure) {
    tick();
    return checker_.begin_commit(tenure, kOffset);
  }
  CommitId reply(CommitId id, Outcome outcome = Outcome::kOk) {
    tick();
    checker_.end_commit(id, outcome);
    return id;
  }
  void fetch(std::optional<CommitId> id, std::int64_t offset = kOffset) {
    checker_.on_fetched(
        {.partition = kPartition, .invoked = tick(), .commit = id, .offset = offset});
  }
  [[nodiscard]] std::string verdict() const {
    return world_.violation().value_or(InvariantViolation()).what;
  }

  World world_{1, nullptr};
  OwnerChecker checker_{world_};
};

TEST_F(OwnerRule, RejectsAssignmentThatIsNotStored) {
  checker_.on_stored("a");
  checker_.on_assigned("a");
  EXPECT_EQ(verdict(), "");
  checker_.on_assigned("b");
  EXPECT_THAT(verdict(), HasSubstr("was not stored"));
}

TEST_F(OwnerRule, AcceptsHandoverWithLateAcknowledgement) {
  const CommitId last = send(assign("a"));
  const CommitId first = reply(send(assign("b")));
  reply(last);
  fetch(first);
  EXPECT_EQ(verdict(), "");
}

TEST_F(OwnerRule, AcceptsStaleAssignmentWhoseCommitsAreRefused) {
  const TenureId current = assign("a");
  reply(send(assign("b")), Outcome::kFailed);
  fetch(reply(send(current)));
  EXPECT_EQ(verdict(), "");
}

TEST_F(OwnerRule, RejectsCommitOfFencedMember) {
  const TenureId fenced = assign("a");
  reply(send(assign("b")));
  reply(send(fenced));
  EXPECT_THAT(verdict(), HasSubstr("two members hold app/0"));
}

TEST_F(OwnerRule, AcceptsDelayedCommitOfCurrentOwner) {
  const TenureId tenure = assign("a");
  const CommitId delayed = send(tenure);
  reply(send(tenure));
  fetch(delayed);
  EXPECT_EQ(verdict(), "");
}

TEST_F(OwnerRule, RejectsDelayedCommitOfPreviousOwner) {
  const CommitId delayed = send(assign("a"));
  reply(send(assign("b")));
  fetch(delayed);
  EXPECT_THAT(verdict(), HasSubstr("two members hold app/0"));
}

TEST_F(OwnerRule, RejectsMissingCommit) {
  const CommitId id = send(assign("a"));
  fetch(std::nullopt, -1);
  EXPECT_EQ(verdict(), "");
  reply(id);
  fetch(std::nullopt, -1);
  EXPECT_THAT(verdict(), HasSubstr("a commit is lost"));
}

TEST_F(OwnerRule, RejectsOverwrittenCommit) {
  const TenureId tenure = assign("a");
  const CommitId older = reply(send(tenure));
  reply(send(tenure));
  fetch(older);
  EXPECT_THAT(verdict(), HasSubstr("a commit is lost"));
}

TEST_F(OwnerRule, RejectsVisibleCommitThatIsRefusedLater) {
  const CommitId id = send(assign("a"));
  fetch(id);
  reply(id, Outcome::kFailed);
  EXPECT_THAT(verdict(), HasSubstr("a refused commit took effect"));
}

TEST_F(OwnerRule, RejectsOffsetThatWasNotCommitted) {
  fetch(reply(send(assign("a"))), kOffset + 1);
  EXPECT_THAT(verdict(), HasSubstr("was never committed"));
}

}  // namespace
}  // namespace lignum::jepsen::owner_checker_test
