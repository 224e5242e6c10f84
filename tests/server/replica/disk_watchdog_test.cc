// Tests when DiskWatchdog considers a disk stuck.

#include "server/replica/disk_watchdog.h"

#include <gtest/gtest.h>

#include <cstdint>

#include "raft/options.h"

namespace lignum::server::disk_watchdog_test {
namespace {

constexpr raft::Ticks kElection = 10;
constexpr raft::Ticks kLeast = DiskWatchdog::kLimitMin * kElection;

// Returns whether an operation that takes `ticks` is reported as stuck.
bool stuck_within(DiskWatchdog& watch, raft::Ticks ticks, DiskWait what = DiskWait::kFlush) {
  DiskWaits waits;
  for (raft::Ticks i = 0; i < ticks; ++i) waits.count(what);
  const bool stuck = watch.too_long(waits);
  watch.on_completion(what, waits.end(what));
  return stuck;
}

TEST(DiskWatchdog, AFlushIsStuckAfterTwoElections) {
  DiskWatchdog watch(kElection);
  EXPECT_FALSE(stuck_within(watch, kLeast - 1));
  DiskWatchdog other(kElection);
  EXPECT_TRUE(stuck_within(other, kLeast));
}

TEST(DiskWatchdog, ConsistentlySlowDiskIsReportedOnce) {
  DiskWatchdog watch(kElection);
  constexpr raft::Ticks kSlow = kLeast + 5;
  EXPECT_TRUE(stuck_within(watch, kSlow));
  for (int i = 0; i < 1000; ++i) {
    EXPECT_FALSE(stuck_within(watch, kSlow));
    // A single fast completion does not reset the limit.
    EXPECT_FALSE(stuck_within(watch, 1));
  }
}

TEST(DiskWatchdog, LimitIsCappedAndResetByFastCompletions) {
  DiskWatchdog watch(kElection);
  EXPECT_TRUE(stuck_within(watch, 100'000));
  EXPECT_TRUE(stuck_within(watch, DiskWatchdog::kLimitMax * kElection));
  for (std::uint32_t i = 0; i < DiskWatchdog::kFastCompletions; ++i) {
    EXPECT_FALSE(stuck_within(watch, 0));
  }
  EXPECT_TRUE(stuck_within(watch, kLeast));
}

TEST(DiskWatchdog, FastFlushesDoNotResetOtherLimits) {
  DiskWatchdog watch(kElection);
  constexpr raft::Ticks kSlow = kLeast + 5;
  EXPECT_TRUE(stuck_within(watch, kSlow, DiskWait::kDiskSpace));
  for (std::uint32_t i = 0; i < 2 * DiskWatchdog::kFastCompletions; ++i)
    (void)stuck_within(watch, 0);
  EXPECT_FALSE(stuck_within(watch, kSlow, DiskWait::kDiskSpace));
  EXPECT_TRUE(stuck_within(watch, kSlow));
}

TEST(DiskWatchdog, StaysStuckWhileAnyReplicaIsStuck) {
  DiskWatchdog watch(kElection);
  watch.begin_stuck();
  watch.begin_stuck();
  watch.end_stuck();
  EXPECT_TRUE(watch.stuck());
  watch.end_stuck();
  EXPECT_FALSE(watch.stuck());
}

}  // namespace
}  // namespace lignum::server::disk_watchdog_test
