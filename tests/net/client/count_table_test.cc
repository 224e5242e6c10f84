// Tests client-side counting: top values in bounded memory, and intervals in time zones.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>

#include <cstdint>
#include <initializer_list>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/count_table.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "storage/query/count_aggregation.h"
#include "storage/text/time_buckets.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"

namespace lignum::count_table_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;
using testing::StartsWith;

Counts counts_of(std::optional<std::string> value, std::uint64_t records = 1, WallTime time = {}) {
  Counts counts;
  counts.records[{.time = time, .value = std::move(value)}] = records;
  return counts;
}

TEST(CountTable, LateFrequentValueRanksFirstWithExactCount) {
  CountTable tally({.field = "ip"}, TimeZone::utc());
  for (int i = 0; i < 100'000; ++i) ASSERT_TRUE(tally.add(counts_of(std::to_string(i))));
  ASSERT_TRUE(tally.add(counts_of("late", 2)));
  tally.keep_most_frequent(1);
  EXPECT_EQ(tally.json(),
            "{\"value\":\"late\",\"records\":2}\n{\"others\":true,\"records\":100000}\n");
}

TEST(CountTable, CountsStayWithinErrorBoundOverMemoryLimit) {
  constexpr std::uint64_t kRecords = 30'000;
  CountTable tally({.field = "ip"}, TimeZone::utc(), 40'000);
  std::map<std::string, std::uint64_t> truth;
  Random random(1);
  for (std::uint64_t i = 0; i < kRecords; ++i) {
    // Mixes rare values, bursts of frequent values, and one value that is rare until near the end.
    std::string value = fmt::format("rare{}", random.below(5000));
    if (random.chance(1, 5)) value = fmt::format("burst{}", i / 500 % 7);
    if (i % 1000 == 0 || (i > kRecords * 8 / 10 && i % 2 == 0)) value = "top";
    ++truth[value];
    ASSERT_TRUE(tally.add(counts_of(value)));
  }
  const auto rows = tally.rows();
  EXPECT_EQ(rows.front().group.value, "top");
  EXPECT_LT(rows.front().records, truth["top"]);
  EXPECT_LT(rows.size(), 150U);
  EXPECT_LT(tally.error_max(), kRecords / 50);
  std::uint64_t total = 0;
  for (const CountTable::Row& row : rows) {
    total += row.records;
    if (!row.group.value) continue;
    const std::uint64_t real = std::exchange(truth[*row.group.value], 0);
    EXPECT_TRUE(row.records <= real && real <= row.records + row.error_max) << *row.group.value;
  }
  EXPECT_EQ(total, kRecords);
  for (const auto& [value, records] : truth) EXPECT_LE(records, tally.error_max()) << value;
  EXPECT_THAT(tally.json(), HasSubstr(fmt::format(R"("error_max":{}}})", tally.error_max())));
  EXPECT_THAT(tally.chart(Zone::kUtc), HasSubstr(fmt::format("up to {} more", tally.error_max())));
}

TEST(CountTable, TooManyIntervalsAreRefused) {
  CountTable tally({.interval = kMinute, .field = ""}, TimeZone::utc(), 10'000);
  Result<void> added;
  int rows = 0;
  for (; added && rows < 1000; ++rows)
    added = tally.add(counts_of(std::nullopt, 1, WallTime(rows * kMinute)));
  ASSERT_FALSE(added);
  EXPECT_GT(rows, 100);
  EXPECT_THAT(added.error().message(), HasSubstr("count by a longer duration"));
}

TEST(CountTable, ValueMovesToOthersWithAllItsIntervalsAndNumbers) {
  CountTable tally({.interval = kMinute, .field = "ip", .of = "n"}, TimeZone::utc());
  tally.limit_intervals(2);
  const auto add = [&](const char* value, int minute, std::uint64_t records) {
    Counts counts = counts_of(value, records, WallTime(minute * kMinute));
    query::add_number(counts.numbers[counts.records.begin()->first], static_cast<double>(records),
                      1);
    ASSERT_TRUE(tally.add(counts));
  };
  add("a", 0, 5);
  add("b", 0, 3);
  add("c", 0, 1);
  add("b", 1, 4);
  add("c", 1, 2);
  EXPECT_FALSE(tally.is_truncated());
  add("c", 2, 100);
  EXPECT_TRUE(tally.is_truncated());
  tally.keep_most_frequent(1);
  std::vector<std::string> rows;
  for (const CountTable::Row& row : tally.rows()) {
    rows.push_back(fmt::format("{} {} {} {}", row.group.value.value_or("others"), row.records,
                               row.numbers.sum, query::percentile(row.numbers, 50)));
  }
  EXPECT_THAT(rows, ElementsAre("b 3 3 3", "others 6 6 1", "b 4 4 4", "others 2 2 2"));
  EXPECT_EQ(tally.total(), 15U);
  EXPECT_EQ(tally.with_numbers(), 5U);
}

TEST(CountTable, RoundedNumbersAreMarked) {
  const auto printed = [](std::initializer_list<double> numbers) {
    Counts counts = counts_of(std::nullopt, numbers.size());
    for (const double number : numbers) query::add_number(counts.numbers[{}], number, 1);
    CountTable tally({.field = "", .of = "n"}, TimeZone::utc());
    EXPECT_TRUE(tally.add(counts));
    EXPECT_EQ(tally.json().contains(R"("rounded":true)"),
              tally.chart(Zone::kUtc).contains("rounded"));
    return tally.json();
  };
  EXPECT_THAT(printed({9007199254740990.0, 1}), HasSubstr(R"("sum":9007199254740991,)"));
  EXPECT_THAT(printed({9007199254740990.0, 1}), Not(HasSubstr("rounded")));
  EXPECT_THAT(printed({9007199254740990.0, 3}), HasSubstr("rounded"));
  EXPECT_THAT(printed({1e17, 1, -1e17}), HasSubstr("rounded"));
  EXPECT_THAT(printed({1e308, 1e308}), HasSubstr("rounded"));
  EXPECT_THAT(printed({1700000000.123456}), HasSubstr(R"("max":1700000000.123456)"));
  EXPECT_THAT(printed({1234567890123.25}), HasSubstr(R"("sum":1234567890123.25,)"));
  EXPECT_THAT(printed({12345678901.23, 0.04}), HasSubstr(R"("sum":12345678901.27,)"));
  EXPECT_THAT(printed({1e10, 0.01, -1e10}), HasSubstr(R"("sum":0.01,)"));
  EXPECT_THAT(printed({1e10, 0.01, -1e10}), Not(HasSubstr("rounded")));
  EXPECT_THAT(printed({1763556497.161513790}), HasSubstr("rounded"));
  EXPECT_THAT(printed({0, 1e10, 1e-9, 5}), HasSubstr("rounded"));
  EXPECT_THAT(printed({9e15, 0.25}), HasSubstr("rounded"));
  EXPECT_THAT(printed({1e17, -1e17}), HasSubstr(R"("sum":0,)"));
}

TEST(CountTable, LongSumOfCentsIsExact) {
  CountTable tally({.field = "", .of = "n"}, TimeZone::utc());
  std::uint64_t total = 0;
  for (std::uint64_t i = 1; i <= 20'000; ++i) {
    const std::uint64_t cents = i * i * 7919 % 1'000'000'007;
    const std::uint64_t times = 1 + i % 3;
    total += cents * times;
    Counts counts = counts_of(std::nullopt, times);
    query::add_number(counts.numbers[{}], static_cast<double>(cents) / 100, times);
    ASSERT_TRUE(tally.add(counts));
  }
  EXPECT_THAT(tally.json(),
              HasSubstr(fmt::format(R"("sum":{},)", static_cast<double>(total) / 100)));
  EXPECT_THAT(tally.json(), Not(HasSubstr("rounded")));
}

WallTime utc(std::string_view text) { return *parse_time(text, WallTime(), TimeZone::utc()); }

// The starts of four buckets in UTC, from the one that contains `from`.
std::vector<std::string> starts(std::string_view zone, Duration length, std::string_view from) {
  const TimeBuckets buckets(length, *TimeZone::named(zone));
  std::vector<std::string> texts;
  for (WallTime start = buckets.start_of(utc(from)); texts.size() < 4;
       start = buckets.next_start(start)) {
    texts.push_back(rfc3339(start, Zone::kUtc).substr(5, 11));
    EXPECT_EQ(start.time_since_epoch() % buckets.resolution(), Duration::zero()) << zone;
    EXPECT_EQ(buckets.start_of(start), start) << zone;
  }
  return texts;
}

TEST(TimeBuckets, DaysAndWeeksBeginAtLocalMidnight) {
  EXPECT_THAT(starts("Europe/Berlin", kDay, "2026-10-24 12:00"),
              ElementsAre("10-23T22:00", "10-24T22:00", "10-25T23:00", "10-26T23:00"));
  EXPECT_THAT(starts("America/New_York", 7 * kDay, "2026-03-02 04:59"),
              ElementsAre("02-23T05:00", "03-02T05:00", "03-09T04:00", "03-16T04:00"));
  EXPECT_THAT(starts("UTC", 7 * kDay, "1969-12-31 00:00"),
              ElementsAre("12-29T00:00", "01-05T00:00", "01-12T00:00", "01-19T00:00"));
  // Cuba skips midnight in March, and repeats it in November. Samoa skipped December 30, 2011.
  EXPECT_THAT(starts("America/Havana", kDay, "2024-03-09 12:00"),
              ElementsAre("03-09T05:00", "03-10T05:00", "03-11T04:00", "03-12T04:00"));
  EXPECT_THAT(starts("America/Havana", kDay, "2024-11-03 05:30"),
              ElementsAre("11-03T04:00", "11-04T05:00", "11-05T05:00", "11-06T05:00"));
  EXPECT_THAT(starts("Pacific/Apia", kDay, "2011-12-29 00:00"),
              ElementsAre("12-28T10:00", "12-29T10:00", "12-30T10:00", "12-31T10:00"));
}

TEST(TimeBuckets, HoursFollowTheLocalClock) {
  EXPECT_THAT(starts("Asia/Kathmandu", kHour, "2026-01-01 01:00"),
              ElementsAre("01-01T00:15", "01-01T01:15", "01-01T02:15", "01-01T03:15"));
  EXPECT_THAT(starts("-03:30", kHour, "2026-01-01 01:00"),
              ElementsAre("01-01T00:30", "01-01T01:30", "01-01T02:30", "01-01T03:30"));
  EXPECT_THAT(starts("Europe/Berlin", kHour, "2026-10-24 23:00"),
              ElementsAre("10-24T23:00", "10-25T00:00", "10-25T01:00", "10-25T02:00"));
  EXPECT_THAT(starts("Europe/Berlin", 6 * kHour, "2026-10-25 04:00"),
              ElementsAre("10-24T22:00", "10-25T05:00", "10-25T11:00", "10-25T17:00"));
  EXPECT_THAT(starts("Europe/Berlin", 2 * kHour, "2026-03-29 00:00"),
              ElementsAre("03-28T23:00", "03-29T01:00", "03-29T02:00", "03-29T04:00"));
  EXPECT_THAT(starts("Australia/Lord_Howe", kHour, "2024-04-06 13:00"),
              ElementsAre("04-06T13:00", "04-06T14:00", "04-06T15:30", "04-06T16:30"));
}

TEST(TimeBuckets, NodesCountByTheLongestIntervalThatFits) {
  EXPECT_EQ(TimeBuckets(kDay, TimeZone::utc()).resolution(), kDay);
  EXPECT_EQ(TimeBuckets(kDay, *TimeZone::named("Europe/Berlin")).resolution(), kHour);
  EXPECT_EQ(TimeBuckets(kDay, *TimeZone::named("Asia/Kolkata")).resolution(), 30 * kMinute);
}

TEST(TimeZone, AppliesToTimesWithoutExplicitZone) {
  const TimeZone tokyo = *TimeZone::named("Asia/Tokyo");
  const WallTime now = utc("2026-05-01 20:00");
  EXPECT_EQ(parse_time("2026-05-01", now, tokyo), utc("2026-04-30 15:00"));
  EXPECT_EQ(parse_time("today", now, tokyo), utc("2026-05-01 15:00"));
  EXPECT_EQ(parse_time("2026-05-01T00:00:00Z", now, tokyo), utc("2026-05-01"));
}

TEST(TimeZone, ReportsMissingDatabase) {
  ::setenv("TZDIR", "/nonexistent", 1);
  const auto berlin = TimeZone::named("Europe/Berlin");
  EXPECT_TRUE(TimeZone::named("UTC"));
  EXPECT_TRUE(TimeZone::named("+05:30"));
  ::unsetenv("TZDIR");
  ASSERT_FALSE(berlin);
  EXPECT_THAT(berlin.error().message(),
              testing::HasSubstr("no time zone database in /nonexistent"));
}

TEST(TimeZone, AcceptsOnlyZoneNamesAndOffsets) {
  for (const char* const name : {"", "Europe", "Mars/Olympus", "/etc/localtime", "../zoneinfo/UTC",
                                 "Europe//Berlin", "leapseconds", "+24:00", "+5:30", "+05:3x"}) {
    const auto zone = TimeZone::named(name);
    ASSERT_FALSE(zone) << name;
    EXPECT_THAT(zone.error().message(), StartsWith("unknown time zone"));
  }
}

}  // namespace
}  // namespace lignum::count_table_test
