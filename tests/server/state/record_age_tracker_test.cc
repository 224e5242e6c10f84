// Tests how RecordAgeTracker tracks the age of records.

#include "server/state/shard/record_age_tracker.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"

namespace lignum::server::record_age_tracker_test {
namespace {

RecordAgeTracker back(const RecordAgeTracker& ages) {
  const auto decoded = RecordAgeTracker::decode(ages.encode());
  EXPECT_TRUE(decoded) << decoded.error().message();
  return decoded.value_or(RecordAgeTracker());
}

TEST(RecordAgeTracker, AgeComesFromFirstCoveringNote) {
  RecordAgeTracker ages;
  EXPECT_EQ(ages.appended_by(wall_time(100)), std::nullopt);
  ages.add({.append_time = wall_time(1000), .confirmed = wall_time(10)});
  ages.add({.append_time = wall_time(2000), .confirmed = wall_time(20)});
  EXPECT_EQ(ages.appended_by(wall_time(9)), std::nullopt);
  EXPECT_EQ(ages.appended_by(wall_time(10)), wall_time(1000));
  EXPECT_EQ(ages.appended_by(wall_time(19)), wall_time(1000));
  EXPECT_EQ(ages.appended_by(wall_time(20)), wall_time(2000));
  // A leader that has counted less.
  ages.add({.append_time = wall_time(3000), .confirmed = wall_time(15)});
  EXPECT_EQ(ages.appended_by(wall_time(19)), wall_time(1000));
  EXPECT_EQ(ages.appended_by(wall_time(20)), wall_time(3000));
  EXPECT_EQ(back(ages), ages);
}

TEST(RecordAgeTracker, GapAgesOnlyEarlierRecords) {
  RecordAgeTracker ages;
  ages.close_gap(Duration(500));
  ages.add({.append_time = wall_time(1000), .confirmed = wall_time(10)});
  ages.add_gap({.append_time = wall_time(2000), .confirmed = wall_time(20)});
  ages.add({.append_time = wall_time(3000), .confirmed = wall_time(30)});
  // A second restart before the first gap was closed.
  ages.add_gap({.append_time = wall_time(4000), .confirmed = wall_time(40)});
  EXPECT_EQ(back(ages), ages);
  ages.close_gap(Duration(600));
  EXPECT_FALSE(ages.has_gap());
  EXPECT_EQ(ages.appended_by(wall_time(-90)), wall_time(1000));
  EXPECT_EQ(ages.appended_by(wall_time(19)), wall_time(1000));
  EXPECT_EQ(ages.appended_by(wall_time(29)), wall_time(2000));
  EXPECT_EQ(ages.appended_by(wall_time(30)), wall_time(3000));
  EXPECT_EQ(back(ages), ages);
}

// A stream was idle for a long time. Then a record came, and the power failed before its age was
// noted. It is not as old as the one before it.
TEST(RecordAgeTracker, RecordJustBeforeOutageIsNotAgedByIdleTime) {
  constexpr Duration kIdle = kSecond;
  RecordAgeTracker ages;
  ages.close_gap(Duration(500));
  ages.add({.append_time = wall_time(1000), .confirmed = wall_time(10)});
  // The count goes on from the note.
  ages.add_gap({.append_time = wall_time(1000) + kIdle, .confirmed = wall_time(10)});
  ages.close_gap(Duration(500) + kIdle);
  EXPECT_EQ(ages.appended_by(wall_time(10) - kIdle), wall_time(1000));
  EXPECT_EQ(ages.appended_by(wall_time(9)), wall_time(1000));
  EXPECT_EQ(ages.appended_by(wall_time(10)), wall_time(1000) + kIdle);
}

TEST(RecordAgeTracker, GapWithoutConfirmedClockHasZeroLength) {
  RecordAgeTracker ages;
  ages.add_gap({.append_time = wall_time(2000), .confirmed = wall_time(20)});
  ages.close_gap(Duration(1'000'000));
  EXPECT_EQ(ages.appended_by(wall_time(19)), std::nullopt);
}

TEST(RecordAgeTracker, ClockStepWhileRunningIsNotAGap) {
  RecordAgeTracker ages;
  ages.close_gap(Duration(500));
  ages.observe_wall(Duration(700));
  ages.observe_wall(Duration(600));
  ages.add({.append_time = wall_time(2000), .confirmed = wall_time(20)});
  ages.add_gap({.append_time = wall_time(2001), .confirmed = wall_time(20)});
  ages.observe_wall(Duration(9'000));
  ages.close_gap(Duration(705));
  EXPECT_EQ(ages.appended_by(wall_time(14)), std::nullopt);
  EXPECT_EQ(ages.appended_by(wall_time(15)), wall_time(2000));
}

// Thinning never overestimates a record's age, and underestimates it only slightly.
TEST(RecordAgeTracker, ThinningNotesKeepsAgesConservative) {
  Random random(1, "ages");
  RecordAgeTracker ages;
  std::vector<AgeNote> all;
  WallTime confirmed;
  for (std::int64_t i = 1; i <= 20'000; ++i) {
    confirmed += Duration(static_cast<std::int64_t>(1 + random.below(60'000'000)));
    all.push_back({.append_time = wall_time(i), .confirmed = confirmed});
    ages.add(all.back());
  }
  const std::string bytes = ages.encode();
  EXPECT_LT(bytes.size(), RecordAgeTracker::kNotesMax * 12);
  EXPECT_EQ(back(ages), ages);
  for (const AgeNote& note : all) {
    const auto before = ages.appended_by(note.confirmed - Duration(1));
    EXPECT_TRUE(!before || *before < note.append_time);
    const Duration age = confirmed - note.confirmed;
    const auto soon = ages.appended_by(note.confirmed + age / 50 + 2 * kMinute);
    ASSERT_TRUE(soon.has_value());
    EXPECT_GE(*soon, note.append_time) << to_micros(age);
  }
}

TEST(RecordAgeTracker, RejectsMalformedEncoding) {
  EXPECT_FALSE(RecordAgeTracker::decode("\x0a\xff"));
  EXPECT_FALSE(RecordAgeTracker::decode(std::string("\x0a\x01\x02", 3)))
      << "a stamp without a time";
}

}  // namespace
}  // namespace lignum::server::record_age_tracker_test
