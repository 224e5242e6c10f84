// Tests which of the bytes that groups report make a node request an eviction.

#include "server/group/disk_limit.h"

#include <gtest/gtest.h>

#include <cstdint>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/log/log_accounting.h"

namespace lignum::server::disk_limit_test {
namespace {

constexpr GroupId kReporter(1);

// A group stops reporting while it is halted or being repaired.
TEST(DiskLimitTest, BacklogOfSilentGroupEvictsNothingFromOthers) {
  constexpr GroupId kSilent(2);
  const MonotonicTime later = MonotonicTime() + 2 * DiskLimit::kSilent;
  for (const std::uint64_t backlog : {0U, 80U}) {
    DiskLimit limit;
    limit.set({.limit = 100});
    static_cast<void>(
        limit.report_usage(kSilent, {.bytes = 101, .compressible_bytes = backlog}, 2, {}));
    limit.report_forecast(kSilent, {.accounts = {.live = 101 - backlog, .backlog = backlog}}, {});
    ASSERT_TRUE(limit.report_usage(kReporter, {.bytes = 50}, 2, later).above_limit);
    limit.report_forecast(kReporter, {.accounts = {.live = 50}, .steps = {{.bytes = 50}}}, later);
    EXPECT_EQ(limit.horizon(kReporter).has_value(), backlog == 0);
    EXPECT_TRUE(limit.ledger()->admits_records());
  }
}

TEST(DiskLimitTest, NoGroupEvictsWhileAnotherCanOffload) {
  constexpr GroupId kTiered(2);
  DiskLimit limit;
  limit.set({.limit = 100});
  static_cast<void>(limit.report_usage(kTiered, {.bytes = 60}, 2, {}));
  static_cast<void>(limit.report_usage(kReporter, {.bytes = 90}, 2, {}));
  limit.report_forecast(kReporter, {.accounts = {.live = 90}, .steps = {{.bytes = 90}}}, {});
  // This step is the newer one, and does not suffice.
  limit.report_forecast(
      kTiered, {.accounts = {.live = 60}, .steps = {{.horizon = wall_time(5), .bytes = 10}}}, {},
      Remedy::kOffload);
  EXPECT_EQ(limit.horizon(kTiered, Remedy::kOffload), wall_time(5));
  EXPECT_FALSE(limit.horizon(kTiered).has_value());
  EXPECT_FALSE(limit.horizon(kReporter).has_value());
  EXPECT_EQ(limit.status().warning, "");
  limit.report_forecast(kTiered, {.accounts = {.live = 50}}, {});
  EXPECT_TRUE(limit.horizon(kReporter).has_value());
}

TEST(DiskLimitTest, WorkInProgressCountsOnlyIfTheFileSystemCannotHoldIt) {
  constexpr std::uint64_t kGiB = std::uint64_t{1} << 30;
  const storage::SpaceForecast copy{.accounts = {.live = 7 * kGiB, .temporary = 4 * kGiB}};
  const storage::SpaceForecast rewrites{.accounts = {.live = 11 * kGiB},
                                        .unmeasured_bytes = 4 * kGiB};
  for (storage::SpaceForecast forecast : {copy, rewrites}) {
    forecast.steps = {{.bytes = kGiB}};
    for (const std::uint64_t capacity : {11 * kGiB, 12 * kGiB}) {
      DiskLimit limit;
      limit.set({.limit = 8 * kGiB, .capacity = capacity});
      ASSERT_TRUE(limit.report_usage(kReporter, {.bytes = 11 * kGiB}, 1, {}).above_limit);
      limit.report_forecast(kReporter, forecast, {});
      EXPECT_EQ(limit.horizon(kReporter).has_value(), capacity == 11 * kGiB);
    }
  }
}

TEST(DiskLimitTest, OverheadCountsOnlyIfTheFileSystemCannotHoldIt) {
  constexpr std::uint64_t kGiB = std::uint64_t{1} << 30;
  DiskLimit limit;
  limit.set({.limit = 8 * kGiB, .capacity = 10 * kGiB});
  MonotonicTime now;
  const auto evicts = [&](std::uint64_t overhead, bool disk_full) {
    now += DiskLimit::kWarningDelay;
    const std::uint64_t bytes = 8 * kGiB + overhead;
    static_cast<void>(limit.report_usage(
        kReporter, {.bytes = bytes, .overhead_bytes = overhead, .disk_full = disk_full}, 1, now));
    limit.report_forecast(kReporter, {.accounts = {.live = bytes}, .steps = {{.bytes = kGiB}}},
                          now);
    return limit.horizon(kReporter).has_value();
  };
  EXPECT_TRUE(evicts(2 * kGiB, false));
  EXPECT_FALSE(evicts(kGiB, false));
  // Other files have taken the room, which the node believes only once that has lasted.
  EXPECT_FALSE(evicts(kGiB, true));
  EXPECT_TRUE(evicts(kGiB, true));
  EXPECT_TRUE(evicts(kGiB, false));
}

TEST(DiskLimitTest, CopyCountsOnceTheDiskHasStayedFull) {
  DiskLimit limit;
  limit.set({.limit = 100});
  for (const Duration elapsed : {Duration(), kSecond, DiskLimit::kWarningDelay}) {
    const MonotonicTime now(elapsed);
    ASSERT_TRUE(
        limit.report_usage(kReporter, {.bytes = 120, .disk_full = true}, 1, now).above_limit);
    limit.report_forecast(
        kReporter, {.accounts = {.live = 90, .temporary = 30}, .steps = {{.bytes = 50}}}, now);
    EXPECT_EQ(limit.horizon(kReporter).has_value(), elapsed == DiskLimit::kWarningDelay);
  }
}

}  // namespace
}  // namespace lignum::server::disk_limit_test
