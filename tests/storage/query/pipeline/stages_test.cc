// Tests the result of each stage of a pipeline.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

#include "storage/format/level.h"
#include "storage/text/time_zone.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query::stages_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

// Returns records whose field v has these values.
std::vector<TestRecord> with_values(const std::vector<std::string>& values) {
  std::vector<TestRecord> records;
  records.reserve(values.size());
  for (const std::string& value : values)
    records.push_back({.message = "", .fields = {{"v", value}}});
  return records;
}

std::vector<TestRecord> requests() {
  return {
      {.message = "took 30 ms", .fields = {{"host", "b"}}, .level = Level::kInfo, .time = 1'000},
      {.message = "took 10 ms", .fields = {{"host", "a"}}, .level = Level::kError, .time = 61'000},
      {.message = "it took 5 ms", .fields = {{"host", "b"}}, .level = Level::kWarn, .time = 2'500},
      {.message = "took long", .time = 3'000}};
}

TEST(ExtractStage, SetsFieldsOnlyIfWholePatternOccurs) {
  EXPECT_THAT(rows_of(R"(| extract "took <ms> ms" | fields ms)", requests()),
              ElementsAre("30", "10", "5", "-"));
  EXPECT_THAT(rows_of(R"(| extract "<a> <_> <b>")", {{.message = "x y z w"}}),
              ElementsAre("x y z w a=x b=z w"));
}

TEST(ExtractStage, ReplacesExistingFieldAndIgnoresColors) {
  EXPECT_THAT(rows_of(R"(| extract "<v>.<zone>" from v)", with_values({"\x1b[1mweb1\x1b[0m.eu"})),
              ElementsAre(" v=web1 zone=eu"));
}

TEST(ExtractStage, SetsMessageAndLevel) {
  const std::vector<TestRecord> records = {{.message = "WARNING: hot"}, {.message = "W: cold"}};
  EXPECT_THAT(rows_of(R"(| extract "<level>: <msg>")", records),
              ElementsAre("[warn] hot", "cold level=W"));
  EXPECT_THAT(rows_of(R"(| extract "<level>: " | uniq level)", records), ElementsAre("W", "warn"));
}

TEST(RegexpStage, SetsGroupsThatTookPart) {
  EXPECT_THAT(rows_of(R"(| regexp "(?<a>\d+)(?P<unit>ms)?" | fields a, unit)",
                      {{.message = "\xff 12ms"}, {.message = "7"}, {.message = "none"}}),
              ElementsAre("12|ms", "7|-", "-|-"));
}

TEST(JsonStage, FlattensObjectAfterPrefix) {
  EXPECT_THAT(rows_of("| json", {{.message = R"(10:00 {"msg":"hi","u":{"id":1.50},"t":["x","y"]})"},
                                 {.message = R"({"cut":)"}}),
              ElementsAre(R"(hi u.id=1.50 t=["x","y"])", R"({"cut":)"));
  EXPECT_THAT(rows_of("| json from v | fields a", with_values({R"({"a":true})"})),
              ElementsAre("true"));
}

TEST(JsonStage, KeepsTheMessageOfALineWithBothNames) {
  for (const char* const query : {"| fields msg", "| json | fields msg"})
    EXPECT_THAT(rows_of(query, {{.message = R"({"msg":"a","message":"b"})"}}), ElementsAre("b"));
}

TEST(JsonStage, WarnsIfFieldsExceedLimit) {
  std::string message = fmt::format(R"({{"{}":{{"a":0)", std::string(100'000, 'n'));
  for (int i = 0; i < 1'000; ++i) message += R"(,"a":0)";
  const auto result = run_pipeline("| json | stats count()", {{.message = message + "}}"}});
  ASSERT_TRUE(result);
  EXPECT_THAT(result->report.warnings, ElementsAre(HasSubstr("truncated: 'json'")));
}

TEST(LogfmtStage, SetsPairs) {
  EXPECT_THAT(
      rows_of("| logfmt", {{.message = R"(level=error msg="a b" v=2)", .fields = {{"v", "1"}}}}),
      ElementsAre("[error] a b v=2"));
}

TEST(WhereStage, FiltersRecordsAndTables) {
  EXPECT_THAT(rows_of(R"(| extract "took <ms> " | where ms>=10 | fields ms)", requests()),
              ElementsAre("30", "10"));
  EXPECT_THAT(rows_of("| top host | where count>1", requests()), ElementsAre("b|2"));
  EXPECT_THAT(rows_of("| uniq level | where level:>=warn", requests()),
              ElementsAre("error", "warn"));
  EXPECT_THAT(rows_of("| stats count() by 1m | where _time:>=@60 | fields count", requests()),
              ElementsAre("1"));
}

TEST(FieldsStage, KeepsOrRemovesFields) {
  EXPECT_THAT(rows_of("| limit 1 | fields _time, _stream, level, msg, host, other", requests()),
              ElementsAre("1970-01-01T00:00:01.000000Z|app|info|took 30 ms|b|-"));
  EXPECT_THAT(rows_of("| fields -a.*, -msg",
                      {{.message = "m", .fields = {{"a.x", "1"}, {"b", "2"}, {"a.y", "3"}}}}),
              ElementsAre(" b=2"));
}

TEST(StatsStage, AggregatesEachGroup) {
  EXPECT_THAT(rows_of(R"(| extract "took <ms> ms" | stats count(), count(ms), count_uniq(ms), )"
                      "sum(ms), avg(ms), min(ms), max(ms), p50(ms) by host",
                      requests()),
              ElementsAre("b|2|2|2|35|17.5|5|30|5", "-|1|0|0|-|-|-|-|-", "a|1|1|1|10|10|10|10|10"));
}

TEST(StatsStage, FractionsAreExactOrReportedAsRounded) {
  const auto amounts = with_values({"12345678901.23", "0.04"});
  EXPECT_THAT(rows_of("| stats sum(v), avg(v)", amounts),
              ElementsAre("12345678901.27|6172839450.635"));
  EXPECT_TRUE(run_pipeline("| stats sum(v)", amounts)->report.warnings.empty());
  EXPECT_THAT(
      run_pipeline("| stats max(v)", with_values({"1763556497.161513790"}))->report.warnings,
      ElementsAre(HasSubstr("rounded")));
}

TEST(StatsStage, ReturnsRowForEmptyInputOnlyWithoutGroups) {
  EXPECT_THAT(rows_of("| stats count(), max(v)", {}), ElementsAre("0|-"));
  EXPECT_THAT(rows_of("| stats count() by v", {}), IsEmpty());
}

TEST(StatsStage, GroupsByIntervalsOfZone) {
  EXPECT_THAT(rows_of("| stats count(), max(_time) by 1m", requests()),
              ElementsAre("1970-01-01T00:00:00.000000Z|3|1970-01-01T00:00:03.000000Z",
                          "1970-01-01T00:01:00.000000Z|1|1970-01-01T00:01:01.000000Z"));
  const auto local =
      run_pipeline("| stats count() by 1d", requests(), {.zone = *TimeZone::named("+05:30")});
  EXPECT_THAT(local->rows, ElementsAre("1969-12-31T18:30:00.000000Z|4"));
  EXPECT_THAT(rows_of("| stats count() by 1s | stats max(count), count() by 1h", requests()),
              ElementsAre("1970-01-01T00:00:00.000000Z|1|4"));
}

TEST(StatsStage, AcceptsExtremeEventTimes) {
  const std::vector<TestRecord> records = {{.message = "", .time = INT64_MAX},
                                           {.message = "", .time = INT64_MIN}};
  EXPECT_THAT(rows_of("| stats count(), min(_time) by 1d | fields count", records),
              ElementsAre("1", "1"));
}

TEST(StatsStage, PercentileUsesNearestRank) {
  std::vector<std::string> values;
  for (int i = 0; i < 1'000; ++i) values.push_back(std::to_string(i));
  EXPECT_THAT(rows_of("| stats p0(v), p50(v), p99.9(v), p100(v)", with_values(values)),
              ElementsAre("0|499|998|999"));
}

TEST(StatsStage, ReportsIgnoredValuesAndRounding) {
  const auto result = run_pipeline("| stats sum(v)", with_values({"12ms", "9007199254740993"}));
  EXPECT_THAT(result->report.hints, ElementsAre(HasSubstr("of 'v' that are not numbers")));
  EXPECT_THAT(result->report.warnings, ElementsAre(HasSubstr("rounded")));
  const auto huge = run_pipeline("| stats sum(v)", with_values({"1e308", "1e308"}));
  EXPECT_THAT(huge->rows, ElementsAre("-"));
  EXPECT_THAT(huge->report.warnings, ElementsAre(HasSubstr("overflow")));
}

TEST(TopStage, SkipsRowsWithoutField) {
  EXPECT_THAT(rows_of("| top host", requests()), ElementsAre("b|2", "a|1"));
  EXPECT_THAT(rows_of("| top 1 host, _stream", requests()), ElementsAre("b|app|2"));
}

TEST(SortStage, OrdersNumbersBeforeTextBeforeMissing) {
  std::vector<TestRecord> records = with_values({"b", "10", "-3", "a", "9"});
  records.insert(records.begin(), {.message = ""});
  EXPECT_THAT(rows_of("| sort v | fields v", records), ElementsAre("-3", "9", "10", "a", "b", "-"));
  EXPECT_THAT(rows_of("| sort -v | fields v", records),
              ElementsAre("10", "9", "-3", "b", "a", "-"));
}

TEST(SortStage, OrdersLongIntegersAndLevels) {
  EXPECT_THAT(
      rows_of("| sort v | fields v", with_values({"1700000000000000002", "1700000000000000001"})),
      ElementsAre("1700000000000000001", "1700000000000000002"));
  EXPECT_THAT(rows_of("| sort v | fields v",
                      with_values({"100000000000000001", "99999999999999999", "1.0", "1"})),
              ElementsAre("1.0", "1", "99999999999999999", "100000000000000001"));
  EXPECT_THAT(rows_of("| sort -level | fields level", requests()),
              ElementsAre("error", "warn", "info", "-"));
}

TEST(PipelineReport, NamesMissingFieldsAndPatternsWithoutMatch) {
  EXPECT_THAT(run_pipeline("| top hots", requests())->report.missing_fields, ElementsAre("hots"));
  EXPECT_THAT(run_pipeline("| where hots=a", requests())->report.missing_fields,
              ElementsAre("hots"));
  EXPECT_THAT(run_pipeline("| json", requests())->report.hints,
              ElementsAre("'json' found nothing in any of 4 rows"));
}

}  // namespace
}  // namespace lignum::query::stages_test
