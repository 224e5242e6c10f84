// Tests how AppendAges tracks the age of records.

#include "server/state/shard/append_ages.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/types.h"

namespace lignum::server {
namespace {

AppendAges back(const AppendAges& ages) {
  const auto decoded = AppendAges::decode(ages.encode());
  EXPECT_TRUE(decoded) << decoded.error().message();
  return decoded.value_or(AppendAges());
}

TEST(AppendAges, AgeComesFromFirstCoveringNote) {
  AppendAges ages;
  EXPECT_EQ(ages.appended_by(100), std::nullopt);
  ages.add({.append_time = 1000, .confirmed_us = 10});
  ages.add({.append_time = 2000, .confirmed_us = 20});
  EXPECT_EQ(ages.appended_by(9), std::nullopt);
  EXPECT_EQ(ages.appended_by(10), 1000);
  EXPECT_EQ(ages.appended_by(19), 1000);
  EXPECT_EQ(ages.appended_by(20), 2000);
  // A leader that has counted less.
  ages.add({.append_time = 3000, .confirmed_us = 15});
  EXPECT_EQ(ages.appended_by(19), 1000);
  EXPECT_EQ(ages.appended_by(20), 3000);
  EXPECT_EQ(back(ages), ages);
}

TEST(AppendAges, GapAgesOnlyEarlierRecords) {
  AppendAges ages;
  ages.close_gap(500);
  ages.add({.append_time = 1000, .confirmed_us = 10});
  ages.add_gap({.append_time = 2000, .confirmed_us = 20});
  ages.add({.append_time = 3000, .confirmed_us = 30});
  // A second restart before the first gap was closed.
  ages.add_gap({.append_time = 4000, .confirmed_us = 40});
  EXPECT_EQ(back(ages), ages);
  ages.close_gap(600);
  EXPECT_FALSE(ages.has_gap());
  EXPECT_EQ(ages.appended_by(-90), 1000);
  EXPECT_EQ(ages.appended_by(19), 1000);
  EXPECT_EQ(ages.appended_by(29), 2000);
  EXPECT_EQ(ages.appended_by(30), 3000);
  EXPECT_EQ(back(ages), ages);
}

// A stream was idle for a long time. Then a record came, and the power failed before its age was
// noted. It is not as old as the one before it.
TEST(AppendAges, RecordJustBeforeOutageIsNotAgedByIdleTime) {
  constexpr std::int64_t kIdle = 1'000'000;
  AppendAges ages;
  ages.close_gap(500);
  ages.add({.append_time = 1000, .confirmed_us = 10});
  // The count goes on from the note.
  ages.add_gap({.append_time = 1000 + kIdle, .confirmed_us = 10});
  ages.close_gap(500 + kIdle);
  EXPECT_EQ(ages.appended_by(10 - kIdle), 1000);
  EXPECT_EQ(ages.appended_by(9), 1000);
  EXPECT_EQ(ages.appended_by(10), 1000 + kIdle);
}

TEST(AppendAges, GapWithoutConfirmedClockHasZeroLength) {
  AppendAges ages;
  ages.add_gap({.append_time = 2000, .confirmed_us = 20});
  ages.close_gap(1'000'000);
  EXPECT_EQ(ages.appended_by(19), std::nullopt);
}

TEST(AppendAges, ClockStepWhileRunningIsNotAGap) {
  AppendAges ages;
  ages.close_gap(500);
  ages.observe_wall(700);
  ages.observe_wall(600);
  ages.add({.append_time = 2000, .confirmed_us = 20});
  ages.add_gap({.append_time = 2001, .confirmed_us = 20});
  ages.observe_wall(9'000);
  ages.close_gap(705);
  EXPECT_EQ(ages.appended_by(14), std::nullopt);
  EXPECT_EQ(ages.appended_by(15), 2000);
}

// Thinning never overestimates a record's age, and underestimates it only slightly.
TEST(AppendAges, ThinningNotesKeepsAgesConservative) {
  Random random(1, "ages");
  AppendAges ages;
  std::vector<AgeNote> all;
  std::int64_t confirmed = 0;
  for (TimeUs append_time = 1; append_time <= 20'000; ++append_time) {
    confirmed += static_cast<std::int64_t>(1 + random.below(60'000'000));
    all.push_back({.append_time = append_time, .confirmed_us = confirmed});
    ages.add(all.back());
  }
  const std::string bytes = ages.encode();
  EXPECT_LT(bytes.size(), AppendAges::kNotesMax * 12);
  EXPECT_EQ(back(ages), ages);
  for (const AgeNote& note : all) {
    const auto before = ages.appended_by(note.confirmed_us - 1);
    EXPECT_TRUE(!before || *before < note.append_time);
    const std::int64_t age = confirmed - note.confirmed_us;
    const auto soon = ages.appended_by(note.confirmed_us + age / 50 + 120'000'000);
    ASSERT_TRUE(soon.has_value());
    EXPECT_GE(*soon, note.append_time) << age;
  }
}

TEST(AppendAges, RejectsMalformedEncoding) {
  EXPECT_FALSE(AppendAges::decode("\x0a\xff"));
  EXPECT_FALSE(AppendAges::decode(std::string("\x0a\x01\x02", 3))) << "a stamp without a time";
}

}  // namespace
}  // namespace lignum::server
