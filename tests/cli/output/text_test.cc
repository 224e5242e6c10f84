// Tests the parsing and formatting of sizes, durations, times and shard names, and logctl's tables
// and exit codes.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>
#include <time.h>

#include <chrono>
#include <cstdint>
#include <string_view>

#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/cluster_settings.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli::text_test {
namespace {

using std::chrono::hours;
using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;
using testing::HasSubstr;

// 2023-11-14T22:13:20Z
constexpr WallTime kSampleTime = wall_time(1'700'000'000'000'000);

// Sets a time zone east of Greenwich without daylight saving time, so that local and UTC days
// differ.
class LocalTime : public testing::Test {
 protected:
  LocalTime() {
    ::setenv("TZ", "XST-5:30", 1);
    ::tzset();
  }
  ~LocalTime() override {
    ::unsetenv("TZ");
    ::tzset();
  }
};

TEST(SizeText, ParsesBinaryAndDecimalUnits) {
  EXPECT_EQ(parse_size("0"), 0U);
  EXPECT_EQ(parse_size("4096"), 4096U);
  EXPECT_EQ(parse_size("100B"), 100U);
  EXPECT_EQ(parse_size("64KiB"), 65536U);
  EXPECT_EQ(parse_size("1.5MiB"), 1572864U);
  EXPECT_EQ(parse_size("2GiB"), 2147483648U);
  EXPECT_EQ(parse_size("1kB"), 1000U);
  EXPECT_EQ(parse_size("1KB"), 1000U);
  EXPECT_EQ(parse_size("5MB"), 5000000U);
  EXPECT_EQ(parse_size("1TB"), 1000000000000U);
}

TEST(SizeText, RejectsInvalidSizeWithExample) {
  for (const std::string_view text : {"", "x", "-1", "1KIB", "1 ", "KiB", "nan", "inf", "0x10"}) {
    const auto size = parse_size(text);
    ASSERT_FALSE(size) << text;
    EXPECT_EQ(size.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(size.error().message(), HasSubstr("64KiB"));
  }
}

TEST(DurationText, ParsesGoStyleDurations) {
  EXPECT_EQ(parse_duration("0s"), microseconds(0));
  EXPECT_EQ(parse_duration("300ms"), milliseconds(300));
  EXPECT_EQ(parse_duration("1.5s"), milliseconds(1500));
  EXPECT_EQ(parse_duration("5m"), minutes(5));
  EXPECT_EQ(parse_duration("2h30m"), minutes(150));
  EXPECT_EQ(parse_duration("7d"), hours(168));
  EXPECT_EQ(parse_duration("2w"), hours(336));
  EXPECT_EQ(parse_duration("10us"), microseconds(10));
  EXPECT_EQ(parse_duration("1h0m1s"), hours(1) + seconds(1));
}

TEST(DurationText, RejectsMissingOrInvalidUnit) {
  for (const std::string_view text : {"", "5", "m", "5 m", "-5m", "5x", "1h2", "1e3s"}) {
    EXPECT_FALSE(parse_duration(text)) << text;
  }
}

TEST(TimeText, ParsesRfc3339) {
  EXPECT_EQ(parse_time("2023-11-14T22:13:20Z", WallTime()), kSampleTime);
  EXPECT_EQ(parse_time("2023-11-14T22:13:20.5Z", WallTime()), kSampleTime + kSecond / 2);
  EXPECT_EQ(parse_time("2023-11-14T22:13:20.000001Z", WallTime()), kSampleTime + Duration(1));
  EXPECT_EQ(parse_time("2023-11-15T00:13:20+02:00", WallTime()), kSampleTime);
  EXPECT_EQ(parse_time("2023-11-14T16:43:20-05:30", WallTime()), kSampleTime);
  EXPECT_EQ(parse_time("1969-12-31T23:59:59Z", WallTime()), WallTime(-kSecond));
}

TEST(TimeText, ParsesEpochSecondsAndRelativeTimes) {
  EXPECT_EQ(parse_time("@1700000000", WallTime()), kSampleTime);
  EXPECT_EQ(parse_time("@1700000000.25", WallTime()), kSampleTime + kSecond / 4);
  EXPECT_EQ(parse_time("5m", kSampleTime), kSampleTime - 300 * kSecond);
  EXPECT_EQ(parse_time("2h", kSampleTime), kSampleTime - 7200 * kSecond);
  EXPECT_EQ(parse_time("1000000h", kSampleTime), WallTime());
  EXPECT_FALSE(parse_time("@253402300800", kSampleTime));
  EXPECT_EQ(parse_time("now", kSampleTime), kSampleTime);
}

TEST_F(LocalTime, TimesWithoutZoneAreLocal) {
  EXPECT_EQ(parse_time("2023-11-15 03:43:20", WallTime()), kSampleTime);
  EXPECT_EQ(parse_time("2023-11-15 03:43", WallTime()), kSampleTime - 20 * kSecond);
  EXPECT_EQ(parse_time("2023-11-15", WallTime()), parse_time("2023-11-14T18:30:00Z", WallTime()));
  EXPECT_EQ(parse_time("today", kSampleTime), parse_time("2023-11-15", WallTime()));
  EXPECT_EQ(parse_time("yesterday", kSampleTime), parse_time("2023-11-14", WallTime()));
  EXPECT_EQ(rfc3339(kSampleTime, Zone::kLocal), "2023-11-15T03:43:20.000000+05:30");
  EXPECT_EQ(short_time(kSampleTime, Zone::kLocal), "Nov 15 03:43:20.000");
}

TEST_F(LocalTime, TimeOfDayRefersToToday) {
  // The local time is 03:43:20.
  EXPECT_EQ(parse_time("03:43", kSampleTime), kSampleTime - 20 * kSecond);
  EXPECT_EQ(parse_time("00:00:00", kSampleTime), parse_time("today", kSampleTime));
  EXPECT_EQ(parse_time("today 03:43", kSampleTime), kSampleTime - 20 * kSecond);
  EXPECT_EQ(parse_time("yesterday 18:00", kSampleTime),
            parse_time("2023-11-14 18:00", kSampleTime));
  EXPECT_EQ(parse_time("23:00 UTC", kSampleTime), parse_time("2023-11-14T23:00:00Z", kSampleTime));
  EXPECT_EQ(parse_time("Nov 15 03:43:20.000", kSampleTime), kSampleTime);
  EXPECT_TRUE(is_time_of_day("23:00"));
  EXPECT_FALSE(is_time_of_day("2023-11-14 23:00"));
}

TEST(TimeText, ParsesInformalTimes) {
  for (const std::string_view text :
       {"1h", "-1h", "1 hour ago", "1h ago", "60min", "60 minutes ago", "30 min 30 min ago"}) {
    EXPECT_EQ(parse_time(text, kSampleTime), kSampleTime - 3600 * kSecond) << text;
  }
  EXPECT_EQ(parse_time("2 days ago", kSampleTime), kSampleTime - kSecond * 48 * 3600);
  EXPECT_EQ(parse_time("1700000000", kSampleTime), kSampleTime);
  EXPECT_EQ(parse_time("1700000000000", kSampleTime), kSampleTime);
  EXPECT_EQ(parse_time("2023-11-14T22:13:20+0000", kSampleTime), kSampleTime);
  EXPECT_EQ(parse_time("2023-11-14 22:13:20 UTC", kSampleTime), kSampleTime);
}

TEST(TimeText, RejectsMalformedTimes) {
  for (const std::string_view text :
       {"", "soon", "2023-13-01", "2023-11-14T22:13:20Zx", "2023-11-14T22:13:20+2", "@", "@x",
        "2023-11-14 22", "25:00", "20231114", "-", "ago", "5", "1 fortnight ago", "yesterdays"}) {
    const auto time = parse_time(text, kSampleTime);
    ASSERT_FALSE(time) << text;
    EXPECT_EQ(time.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(time.error().message(), HasSubstr("yesterday"));
  }
}

TEST(TimeText, RejectsNonexistentDatesAndTimes) {
  for (const std::string_view text :
       {"2026-02-30", "2026-02-29", "2025-02-29", "1900-02-29", "2026-04-31", "2026-06-31 10:00",
        "2026-02-30T10:00:00Z", "2026-02-30T10:00:00+02:00", "2026-01-01T00:00:61Z"}) {
    const auto time = parse_time(text, kSampleTime);
    ASSERT_FALSE(time) << text;
    EXPECT_EQ(time.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(time.error().message(), HasSubstr("calendar")) << text;
  }
  for (const std::string_view text :
       {"2026-13-01", "2026-00-01", "2026-01-00", "2026-01-32", "2026-01-01T25:00:00Z",
        "2026-01-01T24:00:00Z", "2026-01-01T10:60:00Z", "2026-01-01T10:00:00+24:00",
        "2026-01-01T10:00:00+01:60"}) {
    EXPECT_FALSE(parse_time(text, kSampleTime)) << text;
  }
  EXPECT_TRUE(parse_time("2024-02-29", kSampleTime));
  EXPECT_TRUE(parse_time("2000-02-29T23:59:59Z", kSampleTime));
  // A leap second maps to the first second of the next minute.
  EXPECT_EQ(parse_time("2016-12-31T23:59:60Z", WallTime()),
            parse_time("2017-01-01T00:00:00Z", WallTime()));
}

TEST(TimeText, FormattedTimesRoundTrip) {
  EXPECT_EQ(rfc3339(kSampleTime + Duration(123456), Zone::kUtc), "2023-11-14T22:13:20.123456Z");
  EXPECT_EQ(rfc3339(wall_time(-1), Zone::kUtc), "1969-12-31T23:59:59.999999Z");
  EXPECT_EQ(short_time(kSampleTime + 7 * kMillisecond, Zone::kUtc), "Nov 14 22:13:20.007");
  for (const WallTime time :
       {kSampleTime, kSampleTime + Duration(1), WallTime(), wall_time(-123456789)}) {
    EXPECT_EQ(parse_time(rfc3339(time, Zone::kUtc), WallTime()), time);
  }
}

TEST(QuantityText, FormatsHumanReadableValues) {
  EXPECT_EQ(human_bytes(0), "0 B");
  EXPECT_EQ(human_bytes(1023), "1023 B");
  EXPECT_EQ(human_bytes(1536), "1.5 KiB");
  EXPECT_EQ(human_bytes(std::uint64_t{5} << 40), "5.0 TiB");
  EXPECT_EQ(human_duration(hours(168)), "7d");
  EXPECT_EQ(human_duration(minutes(150)), "2h30m");
  EXPECT_EQ(human_duration(milliseconds(350)), "350ms");
  EXPECT_EQ(human_duration(milliseconds(0)), "0s");
  EXPECT_EQ(human_duration(milliseconds(-1)), "forever");
}

TEST(QuantityText, GroupsDigits) {
  EXPECT_EQ(grouped(0), "0");
  EXPECT_EQ(grouped(999), "999");
  EXPECT_EQ(grouped(1000), "1,000");
  EXPECT_EQ(grouped(1234567), "1,234,567");
}

TEST(ShardName, SplitsAtTheSlash) {
  const auto whole = parse_shard_name("app");
  ASSERT_TRUE(whole);
  EXPECT_EQ(whole->stream, "app");
  EXPECT_FALSE(whole->shard);
  const auto shard = parse_shard_name("app/12");
  ASSERT_TRUE(shard);
  EXPECT_EQ(shard->shard, ShardNumber(12));
  for (const std::string_view text : {"app/", "app/x", "app/-1", "app/1/2", "app/99999999999"}) {
    EXPECT_FALSE(parse_shard_name(text)) << text;
  }
}

TEST(Visible, EscapesControlCharactersAndInvalidUtf8) {
  EXPECT_EQ(visible("plain \xC3\xA9 \xF0\x9F\x98\x80\ttab"),
            "plain \xC3\xA9 \xF0\x9F\x98\x80\ttab");
  EXPECT_EQ(visible("\x1b[2Jx"), "\\x1b[2Jx");
  EXPECT_EQ(visible(std::string_view("a\0b", 3)), "a\\x00b");
  EXPECT_EQ(visible("\x7f"), "\\x7f");
  // An encoded C1 control, a lone continuation byte, an overlong form, a surrogate and a truncated
  // sequence.
  EXPECT_EQ(visible("\xC2\x9B"), "\\xc2\\x9b");
  EXPECT_EQ(visible("\x80"), "\\x80");
  EXPECT_EQ(visible("\xC0\xAF"), "\\xc0\\xaf");
  EXPECT_EQ(visible("\xED\xA0\x80"), "\\xed\\xa0\\x80");
  EXPECT_EQ(visible("\xE2\x82"), "\\xe2\\x82");
  EXPECT_TRUE(is_utf8("\xE2\x82\xAC"));
  EXPECT_FALSE(is_utf8("\xE2\x82"));
}

TEST(Table, AlignsColumns) {
  Table table({"A", "LONG", "END"});
  table.add({"wide one", "x", "the last may be very long"});
  table.add({"b"});
  EXPECT_EQ(table.text(),
            "A         LONG  END\n"
            "wide one  x     the last may be very long\n"
            "b\n");
}

// docs/reference/logctl.md documents these codes for scripts, so they must not change.
TEST(ExitCode, IsStable) {
  EXPECT_EQ(exit_code(Errc::kInvalidArgument), ExitCode::kUsage);
  EXPECT_EQ(exit_code(Errc::kNotFound), ExitCode::kNotFound);
  EXPECT_EQ(exit_code(Errc::kPermissionDenied), ExitCode::kPermission);
  EXPECT_EQ(exit_code(Errc::kUnavailable), ExitCode::kUnavailable);
  EXPECT_EQ(exit_code(Errc::kTimeout), ExitCode::kUnavailable);
  EXPECT_EQ(exit_code(Errc::kUnknownOutcome), ExitCode::kUnknown);
  EXPECT_EQ(exit_code(Errc::kOffsetMismatch), ExitCode::kConflict);
  EXPECT_EQ(exit_code(Errc::kAlreadyExists), ExitCode::kConflict);
  EXPECT_EQ(exit_code(Errc::kConflict), ExitCode::kConflict);
  EXPECT_EQ(exit_code(Errc::kCorrupt), ExitCode::kLocal);
  EXPECT_EQ(exit_code(Errc::kIo), ExitCode::kLocal);
  EXPECT_EQ(exit_code(Errc::kInternal), ExitCode::kFailed);
  EXPECT_EQ(exit_code(Errc::kCancelled), ExitCode::kInterrupted);
}

TEST(Utf8Boundary, DoesNotSplitAFourByteCharacter) {
  for (const unsigned bytes_max : {1U, 2U, 3U, 4U}) {
    EXPECT_EQ(utf8_boundary("a\xF0\x9F\x98\x80z", bytes_max), 1U);
  }
}

TEST(Retention, RefusesMUnlessAnotherUnitExplainsIt) {
  for (const std::string_view text : {"12m", "1.5m", "12 m", "1year6m", "1m15d"})
    EXPECT_FALSE(parse_retention_period(text)) << text;
  for (const std::string_view text : {"90min", "1h30m", "90m0s", "1 hour 30 m"})
    EXPECT_EQ(parse_retention_period(text), minutes(90)) << text;
  EXPECT_EQ(exact_retention_period(minutes(90)), "90min");
  EXPECT_EQ(exact_retention_period(std::chrono::milliseconds(90)), "90ms");
}

TEST(Retention, StoredUndoWindowInMKeepsItsMeaning) {
  EXPECT_EQ(undo_window_of("30m"), minutes(30));
  EXPECT_EQ(setting_text(kUndoWindowSetting, "30m"), "30min");
  EXPECT_EQ(setting_text(kUndoWindowSetting, "48h"), "48h");
}

}  // namespace
}  // namespace lignum::cli::text_test
