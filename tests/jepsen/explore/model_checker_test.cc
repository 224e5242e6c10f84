// Model-checks small clusters. LIGNUM_STRESS=full adds the large scopes listed in
// docs/internals/raft.md; `jepsen explore` accepts any scope.

#include <gtest/gtest.h>

#include <iostream>

#include "jepsen/explore/model_checker.h"
#ifdef LIGNUM_MUTANTS
#include "jepsen/mutants/mutant.h"
#endif
#include "tests/support/stress.h"

namespace lignum::jepsen::model_checker_test {
namespace {

Exploration run(const Scope& scope) {
  Exploration found = explore(scope, [](const ExplorationProgress&) {});
  std::cout << found.states << " states, " << found.events << " events\n";
  return found;
}

void expect_clean(const Exploration& found) {
  EXPECT_TRUE(found.complete);
  EXPECT_EQ(found.violation, "");
  // The scope is large enough to reach its goal state.
  EXPECT_GT(found.fulfilled, 0U);
}

TEST(ModelCheckerTest, OneLeaderOneAppend) {
  const Exploration found =
      run({.replicas = 3, .elections = 1, .appends = 1, .crashes = 0, .drops = 0});
  expect_clean(found);
  EXPECT_GT(found.states, 1000U);
}

// The smallest scope with successive or concurrent leaders, in which the voting rules matter.
constexpr Scope kTwoLeaders{.replicas = 3, .elections = 2, .appends = 0, .crashes = 0, .drops = 0};

TEST(ModelCheckerTest, ThreeReplicasTwoElections) {
  const Exploration found = run(kTwoLeaders);
  expect_clean(found);
  EXPECT_GT(found.states, 50'000U);
}

#ifdef LIGNUM_MUTANTS
TEST(ModelCheckerTest, VoteByDurableLogMutantNeedsTwoElections) {
  const Mutant before = selected_mutant();
  selected_mutant() = Mutant::kVoteByDurableLog;
  expect_clean(run({.replicas = 3, .elections = 1, .appends = 1, .crashes = 0, .drops = 0}));
  EXPECT_EQ(run(kTwoLeaders).violation, "a leader lacks a committed entry");
  selected_mutant() = before;
}
#endif

TEST(ModelCheckerTest, TwoReplicasTwoElectionsACrashAndALostMessage) {
  expect_clean(run({.replicas = 2, .elections = 2, .appends = 1, .crashes = 1, .drops = 1}));
}

TEST(ModelCheckerTest, ThreeReplicasTwoAppendsACrashAndALostMessage) {
  if (!full_stress()) GTEST_SKIP() << "minutes: LIGNUM_STRESS=full";
  expect_clean(run({.replicas = 3, .elections = 1, .appends = 2, .crashes = 1, .drops = 1}));
}

TEST(ModelCheckerTest, ThreeReplicasTwoElectionsAndAnAppend) {
  if (!full_stress()) GTEST_SKIP() << "half a minute and a gigabyte: LIGNUM_STRESS=full";
  expect_clean(run({.replicas = 3, .elections = 2, .appends = 1, .crashes = 0, .drops = 0}));
}

TEST(ModelCheckerTest, ThreeReplicasTwoElectionsAndACrash) {
  if (!full_stress()) GTEST_SKIP() << "ten seconds: LIGNUM_STRESS=full";
  expect_clean(run({.replicas = 3, .elections = 2, .appends = 0, .crashes = 1, .drops = 0}));
}

}  // namespace
}  // namespace lignum::jepsen::model_checker_test
