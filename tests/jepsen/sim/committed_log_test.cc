// Tests what the simulator's safety checker infers from a group's committed entries.

#include "jepsen/sim/checker/replica_log.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>

#include "raft/base/types.h"

namespace lignum::jepsen::committed_log_test {
namespace {

LogId entry(std::uint64_t term, std::uint64_t index) {
  return {.term = Term(term), .index = Index(index)};
}

// Entries 1 and 2 of term 1, and entry 4 of term 3. No replica was seen to apply entry 3.
CommittedLog known_log() {
  CommittedLog log;
  EXPECT_TRUE(log.note(entry(1, 1), Term(1)));
  EXPECT_TRUE(log.note(entry(1, 2), Term(2)));
  EXPECT_TRUE(log.note(entry(3, 4), Term(3)));
  return log;
}

TEST(CommittedLog, DetectsConflictingEntryAtIndex) {
  CommittedLog log = known_log();
  EXPECT_TRUE(log.note(entry(1, 2), Term(5)));
  EXPECT_FALSE(log.note(entry(2, 2), Term(5)));
  EXPECT_EQ(log.term_at(Index(2)), Term(1));
  EXPECT_EQ(log.term_at(Index(3)), std::nullopt);
  EXPECT_EQ(log.last(), Index(4));
}

TEST(CommittedLog, TracksTermInWhichEntryWasCommitted) {
  const CommittedLog log = known_log();
  EXPECT_TRUE(log.had(entry(1, 2), Term(2)));
  EXPECT_FALSE(log.had(entry(1, 2), Term(1)));
  EXPECT_FALSE(log.had(entry(2, 2), Term(9)));
  EXPECT_FALSE(log.had(entry(3, 5), Term(9)));
}

// A follower acknowledged entries 3 to 5 of term 2. The leader of term 3 did not have them, and
// committed entry 4. It never wrote an entry 5.
TEST(CommittedLog, ExcludesAnEntryWithALaterTermAtOrBeforeItsIndex) {
  const CommittedLog log = known_log();
  EXPECT_TRUE(log.excludes(entry(2, 4)));
  EXPECT_TRUE(log.excludes(entry(2, 5)));
  EXPECT_TRUE(log.excludes(entry(2, 50)));
  // These may still be committed.
  EXPECT_FALSE(log.excludes(entry(2, 3)));
  EXPECT_FALSE(log.excludes(entry(3, 5)));
  EXPECT_FALSE(log.excludes(entry(4, 5)));
  EXPECT_FALSE(CommittedLog().excludes(entry(1, 1)));
}

}  // namespace
}  // namespace lignum::jepsen::committed_log_test
