// Tests math, set, rename, parse and mask, and the functions with conditions, units and an order.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <cstddef>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/stage.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query::computed_fields_test {

namespace {

using testing::ElementsAre;
using testing::HasSubstr;

std::vector<TestRecord> timed_requests() {
  return {{.message = "path=/a status=500 took=900ms", .time = 2},
          {.message = "path=/a status=200 took=1.5s", .time = 1},
          {.message = "path=/b status=200 took=2m", .time = 3},
          {.message = "path=/b status=204 took=20ms", .time = 3}};
}

TEST(ComputedFields, ErrorRatioIncludesGroupsWithoutErrors) {
  EXPECT_THAT(rows_of("| stats count() if (status>=500) as bad, count() as all by path | math 100 "
                      "* bad / all as percent | sort by (path) desc",
                      timed_requests()),
              ElementsAre("/b|0|2|0", "/a|1|2|50"));
}

TEST(ComputedFields, DurationsSortByValueAndNeedConversionInFunctions) {
  EXPECT_THAT(rows_of("| sort -took | limit 3 | fields took", timed_requests()),
              ElementsAre("2m", "1.5s", "900ms"));
  const auto result =
      run_pipeline("| stats max(took), sum(duration(took))", timed_requests(), {}, 3);
  EXPECT_THAT(result->rows, ElementsAre("-|122.42"));
  EXPECT_THAT(result->report.hints, ElementsAre(HasSubstr("(4); duration(took) converts")));
}

TEST(ComputedFields, FirstAndLastFollowEventTimeThenPosition) {
  for (const std::size_t parts : {1U, 2U, 3U}) {
    EXPECT_THAT(
        run_pipeline("| stats first(status), last(status) by path", timed_requests(), {}, parts)
            ->rows,
        ElementsAre("/a|200|500", "/b|200|204"));
  }
}

TEST(ComputedFields, MathFollowsPrecedenceAndHasNoUndefinedResults) {
  const auto result = [](const std::string& expression) {
    return rows_of("| math " + expression + " as x | fields x",
                   {{.message = "a=7 a-b=2 size=3MiB", .time = 5}})
        .at(0);
  };
  EXPECT_EQ(result("1 + a * a-b - 8 / 4 / 2"), "14");
  EXPECT_EQ(result("-(a - 10) % 2 + abs(-a) + _time"), "13");
  EXPECT_EQ(result("0.1 + 0.2"), "0.3");
  EXPECT_EQ(result("round(1.005, 2) + round(a / 2)"), "5.01");
  EXPECT_EQ(result("bytes(size) / 1KiB"), "3072");
  EXPECT_EQ(result("-1 * 0"), "0");
  for (const char* text : {"1 / (1 / 0)", "a % 0", "size", "none", "duration(a)", "1e300 * 1e300"})
    EXPECT_EQ(result(text), "-") << text;
}

TEST(ComputedFields, RenameKeepsArraysAndThePlacesOfColumns) {
  const std::vector<TestRecord> records = {
      {.message = "c=3", .fields = {{"a", "[1,2]"}, {"b", "x"}}}};
  EXPECT_THAT(rows_of("| rename a as t, b as a, t as b, c as d, none as e", records),
              ElementsAre("c=3 a=x b=[1,2] d=3"));
  EXPECT_THAT(rows_of("| fields b, c, a | rename b as a", records), ElementsAre("x|3"));
}

TEST(ComputedFields, InvalidLevelOrTimeChangesNothing) {
  const auto result = run_pipeline(
      "| rename t as _time, l as level | fields _time, level, t, l",
      {{.message = "", .fields = {{"t", "2026-11-23 10:00:00"}, {"l", "SEVERE"}}},
       {.message = "", .fields = {{"t", "noon"}, {"l", "loud"}}, .level = Level::kInfo}});
  EXPECT_THAT(result->rows, ElementsAre("2026-11-23T10:00:00.000000Z|error|-|-",
                                        "1970-01-01T00:00:00.000000Z|info|noon|loud"));
  EXPECT_THAT(result->report.hints,
              ElementsAre(HasSubstr("not a level or a time (1)"), HasSubstr("(1)")));
}

TEST(ComputedFields, SetChangesOnlyMatchingRows) {
  EXPECT_THAT(rows_of(R"(| set level = warn if (a=1) | set a="x y" if (a=1))",
                      {{.message = "a=1"}, {.message = "a=2"}}),
              ElementsAre("[warn] a=1 a=x y", "a=2"));
}

TEST(ComputedFields, ParseReplacesNothing) {
  EXPECT_THAT(
      rows_of("| parse", {{.message = "CEF:0|||||||a=1 b=2 msg=c", .fields = {{"a", "0"}}}}),
      ElementsAre("CEF:0|||||||a=1 b=2 msg=c a=0 b=2"));
}

TEST(ComputedFields, MaskCoversMessageAndFieldsButNoCounts) {
  EXPECT_THAT(rows_of(R"(| mask 'pw=(\S+)')",
                      {{.message = R"({"pw":"s","n":1})",
                        .fields = {{"pw", "{s s"}, {"b", R"({"pw":"s"})"}, {"c", "pw=s"}}}}),
              ElementsAre(R"({"pw":"***","n":1} pw=*** b={"pw":"***"} c=pw=***)"));
  EXPECT_THAT(rows_of(R"(| top msg | mask '\d')", {{.message = "a1"}}), ElementsAre("a***|1"));
}

TEST(ComputedFields, MaskReturnsNoRowAfterExceedingItsBudget) {
  const std::vector<TestRecord> records = {{.message = std::string(20'000, 'a')}};
  PipelineOptions options;
  options.on_memory = [](std::size_t bytes) -> Result<void> {
    if (bytes < 500'000) return {};
    return fail(Errc::kTooLarge, "no memory");
  };
  EXPECT_TRUE(run_pipeline("| mask 'b'", records, options));
  EXPECT_FALSE(run_pipeline("| mask 'a'", records, options));
  const MatchGuard guard([]() -> Result<void> { return fail(Errc::kCancelled, "no time"); });
  EXPECT_FALSE(run_pipeline("| mask 'a.*b|a'", records));
}

}  // namespace

}  // namespace lignum::query::computed_fields_test
