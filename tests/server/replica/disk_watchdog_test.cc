#include "server/replica/disk_watchdog.h"

#include <gtest/gtest.h>

#include <cstdint>

#include "raft/options.h"

namespace lignum::server {
namespace {

constexpr raft::Ticks kElection = 10;
constexpr raft::Ticks kLeast = DiskWatch::kPatienceMin * kElection;

// Whether something that takes so long is called stuck on its way.
bool stuck_within(DiskWatch& watch, raft::Ticks ticks, DiskWait what = DiskWait::kFlush) {
  DiskWaits waits;
  for (raft::Ticks i = 0; i < ticks; ++i) waits.count(what);
  const bool stuck = watch.too_long(waits);
  watch.on_answer(what, waits.end(what));
  return stuck;
}

TEST(DiskWatch, AFlushIsStuckAfterTwoElections) {
  DiskWatch watch(kElection);
  EXPECT_FALSE(stuck_within(watch, kLeast - 1));
  DiskWatch other(kElection);
  EXPECT_TRUE(stuck_within(other, kLeast));
}

TEST(DiskWatch, ADiskThatIsSlowAgainAndAgainIsNotCalledStuckAgainAndAgain) {
  DiskWatch watch(kElection);
  constexpr raft::Ticks kSlow = kLeast + 5;
  EXPECT_TRUE(stuck_within(watch, kSlow));
  for (int i = 0; i < 1000; ++i) {
    EXPECT_FALSE(stuck_within(watch, kSlow));
    // What is quick in between proves nothing yet.
    EXPECT_FALSE(stuck_within(watch, 1));
  }
}

TEST(DiskWatch, ItsPatienceHasABoundAndIsForgotten) {
  DiskWatch watch(kElection);
  EXPECT_TRUE(stuck_within(watch, 100'000));
  EXPECT_TRUE(stuck_within(watch, DiskWatch::kPatienceMax * kElection));
  for (std::uint32_t i = 0; i < DiskWatch::kQuickAnswers; ++i) {
    EXPECT_FALSE(stuck_within(watch, 0));
  }
  EXPECT_TRUE(stuck_within(watch, kLeast));
}

TEST(DiskWatch, QuickFlushesSayNothingOfCheckpoints) {
  DiskWatch watch(kElection);
  constexpr raft::Ticks kSlow = kLeast + 5;
  EXPECT_TRUE(stuck_within(watch, kSlow, DiskWait::kRoom));
  for (std::uint32_t i = 0; i < 2 * DiskWatch::kQuickAnswers; ++i) (void)stuck_within(watch, 0);
  EXPECT_FALSE(stuck_within(watch, kSlow, DiskWait::kRoom));
  EXPECT_TRUE(stuck_within(watch, kSlow));
}

TEST(DiskWatch, ItIsStuckForAsLongAsItIsForOne) {
  DiskWatch watch(kElection);
  watch.begin_stuck();
  watch.begin_stuck();
  watch.end_stuck();
  EXPECT_TRUE(watch.stuck());
  watch.end_stuck();
  EXPECT_FALSE(watch.stuck());
}

}  // namespace
}  // namespace lignum::server
