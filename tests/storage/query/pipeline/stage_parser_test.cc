// Tests the syntax of pipelines, and the errors for invalid ones.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "storage/format/feature_level.h"
#include "storage/query/lexer.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"

namespace lignum::query::stage_parser_test {
namespace {

using testing::AllOf;
using testing::HasSubstr;
using testing::StartsWith;

// Returns "[filter] stage stage -> column column", or the error.
std::string outline(std::string_view text) {
  const auto pipeline = Pipeline::parse(text);
  if (!pipeline) return pipeline.error().message();
  std::string out = fmt::format("[{}]", pipeline->filter().text());
  for (const StageSpec& stage : pipeline->stages()) out += " " + stage.name;
  if (!pipeline->columns().empty()) out += " ->";
  for (const Column& column : pipeline->columns()) out += " " + column.name;
  return out;
}

TEST(StageParser, SeparatesFilterFromStages) {
  EXPECT_EQ(outline(""), "[]");
  EXPECT_EQ(outline("| json"), "[] json");
  EXPECT_EQ(outline("status>=500 | json | limit 3"), "[status>=500 ] json limit");
  EXPECT_EQ(outline("status>=500|sort a|limit 3"), "[status>=500] sort limit");
  EXPECT_EQ(outline("error|json|logfmt|uniq a"), "[error] json logfmt uniq -> a");
  EXPECT_EQ(outline("a || b| json"), "[a || b] json");
  EXPECT_EQ(outline("error: | json"), "[error: ] json");
  EXPECT_EQ(outline("| where a OR (b c) | where d|limit 1"), "[] where where limit");
}

TEST(StageParser, SyntaxThatTheFirstReleaseLacksNeedsItsFeatureLevel) {
  for (const char* text :
       {"| set a=1 | top a", "| rename a as b", "| parse", "| mask 'a'", "| top a | math 1 as b",
        "| stats count() if (a)", "| stats last(a)", "| stats max(bytes(a))", "| sort by (a) desc",
        "| where _stream=a", "took>1s"}) {
    EXPECT_EQ(Pipeline::parse(text).value().feature_level(), kComputedFieldsLevel) << text;
  }
  EXPECT_EQ(
      Pipeline::parse("get|set a | json | stats sum(bytes), max(duration) by if | sort if desc")
          .value()
          .feature_level(),
      kFirstFeatureLevel);
}

TEST(StageParser, PipeInQuotesOrInWordIsText) {
  for (const std::string_view text : {R"("a | json")", "a|b", "~xml|json", "~xml|json|yaml",
                                      R"(path:~"a| top 3")", "sep = |", "a ||  json x"}) {
    EXPECT_EQ(outline(text), fmt::format("[{}]", text));
    EXPECT_EQ(Pipeline::find_stages(text), text.size());
  }
}

TEST(StageParser, PlainQueryRefusesPipeWithinWord) {
  for (const std::string_view name : kStageNames) {
    const std::string text = fmt::format("error|{} a", name);
    const auto query = Query::parse(text);
    ASSERT_FALSE(query) << text;
    EXPECT_THAT(query.error().message(), HasSubstr("pipes are not supported here"));
    EXPECT_THAT(outline(text), testing::Not(HasSubstr("unknown stage")));
  }
  EXPECT_EQ(outline("| wc"),
            fmt::format(
                "character 3 ('wc'): unknown stage; use one of {}, math, rename, set, parse, mask",
                fmt::join(kStageNames, ", ")));
}

TEST(StageParser, NamesColumns) {
  EXPECT_EQ(outline("| stats count(), p99.9(ms), sum(a.b) as total by host, 5m"),
            "[] stats -> _time host count p99.9_ms total");
  EXPECT_EQ(outline("| stats min(_time), count(user)"), "[] stats -> min_time count_user");
  EXPECT_EQ(outline("| top count"), "[] top top -> count rows");
  EXPECT_EQ(outline(R"(| uniq "5m", 'a b')"), "[] uniq -> 5m a b");
  EXPECT_EQ(outline(R"(| fields a, b | extract "<c>.<a>" from b | fields -b)"),
            "[] fields extract fields -> c a");
  EXPECT_EQ(outline("| patterns"), "[] patterns -> count level first last pattern query");
}

TEST(StageParser, AcceptsSpellingsOfOtherTools) {
  EXPECT_EQ(outline("* | stats by (_time:5m, host) count(*) as n | sort by (n desc)"),
            "[* ] stats sort -> _time host n");
  EXPECT_EQ(outline("| STATS count BY host | sort -count()"), "[] stats sort -> host count");
  EXPECT_EQ(outline("| stats p99(ms) by a | sort -p99(ms), +a"), "[] stats sort -> a p99_ms");
  EXPECT_EQ(outline("| top 3 by (a, b)"), "[] top top -> a b count");
}

TEST(StageParser, ErrorHasPositionAndExample) {
  EXPECT_EQ(outline("error | limit many"),
            "character 15 ('many'): expected a number of rows; this stage is written like '| limit "
            "20'");
  EXPECT_EQ(outline("| tpo 3 a"), "character 3 ('tpo'): unknown stage; did you mean 'top'?");
  EXPECT_THAT(outline("a |"), AllOf(StartsWith("at the end"), HasSubstr("'| top 10 host'")));
  EXPECT_THAT(outline("| json | where level:wran"), StartsWith("character 22 ('wran')"));
  EXPECT_THAT(outline("| top 3 a b"),
              AllOf(StartsWith("character 11 ('b')"), HasSubstr("10 host")));
}

TEST(StageParser, RefusesInvalidStages) {
  struct Case {
    std::string_view text;
    std::string_view error;
  };
  const std::vector<Case> cases = {
      {.text = "| frobnicate", .error = "use one of extract, regexp"},
      {.text = "| count", .error = "'| stats count() by host'"},
      {.text = "| json | status>=500", .error = "'| where status>=500'"},
      {.text = R"({a="b"} |= "x")", .error = "write only the text"},
      {.text = "(a | top 3 b)", .error = "inside parentheses"},
      {.text = "a OR | json", .error = "a word is missing"},
      {.text = "| where", .error = "expected a query"},
      {.text = "| extract <a>", .error = "a pattern in quotes"},
      {.text = R"(| extract "abc")", .error = "needs a name"},
      {.text = R"(| extract "<a><b>")", .error = "text between two captures"},
      {.text = R"(| extract "<_time> ")", .error = "cannot be set"},
      {.text = R"(| extract "<a>)", .error = "quote is not closed"},
      {.text = R"(| regexp "(")", .error = "not a regular expression"},
      {.text = R"(| regexp "a+")", .error = "groups with distinct names"},
      {.text = "| json from", .error = "expected a field name"},
      {.text = "| fields a, -b", .error = "either kept or removed"},
      {.text = "| fields -a, b", .error = "either kept or removed"},
      {.text = "| fields a.*", .error = "only remove"},
      {.text = "| fields a | fields -a", .error = "no column would remain"},
      {.text = "| stats", .error = "expected a function"},
      {.text = "| stats p101(a)", .error = "unknown function"},
      {.text = "| stats sum()", .error = "sum(duration_ms)"},
      {.text = "| stats sum(a", .error = "expected ')'"},
      {.text = "| stats avg(_time)", .error = "min(_time)"},
      {.text = "| stats count(), count()", .error = "occurs twice"},
      {.text = "| stats count() as level", .error = "reserved"},
      {.text = "| stats count() by 1m, 1h", .error = "only one duration"},
      {.text = "| stats count() by 0s", .error = "at least 1ms"},
      {.text = "| top 3 5m", .error = "does not group by time"},
      {.text = "| top limit=3 a", .error = "'| top 10 host'"},
      {.text = "| limit -1", .error = "a number of rows"},
      {.text = "| math a*2 as b", .error = "need spaces"},
      {.text = "| uniq a | math a/2 as b", .error = "spaces around each operator"},
      {.text = "| math _time - 5m as _time", .error = "plain number"},
      {.text = "| sort -ms | stats first(path)", .error = "go by event time"},
      {.text = "| math a + 1", .error = "'as' and a name"},
      {.text = "| math log(a) as b", .error = "unknown function"},
      {.text = "| math round(a, 0.1) as b", .error = "decimal places"},
      {.text = "| set a", .error = "NAME=VALUE"},
      {.text = "| set level=loud", .error = "expected a level"},
      {.text = "| set _stream=a", .error = "cannot be set"},
      {.text = "| stats count() if a=1", .error = "needs parentheses"},
      {.text = "| uniq a | stats count() if (b=1)", .error = "no column 'b'"},
      {.text = "| mask 'a*'", .error = "matches the empty string"},
      {.text = "| patterns by host", .error = "expected a duration"},
      {.text = "| uniq a | json", .error = "needs records"}};
  for (const Case& one : cases) EXPECT_THAT(outline(one.text), HasSubstr(one.error)) << one.text;
}

TEST(StageParser, LimitsTheGroupsOfAMask) {
  std::string text = "| mask '";
  for (int i = 0; i < 64; ++i) text += "(a)";
  EXPECT_TRUE(Pipeline::parse(text + "'"));
  EXPECT_THAT(outline(text + "(a)'"), HasSubstr("at most 64 groups"));
}

TEST(StageParser, LimitsOptionalRepetitions) {
  for (const std::string stage : {"~", "| mask ", "| regexp "}) {
    const std::string text = stage + R"("(?P<x>x)a{0,1000}b{0,1000}c{0,1000}d{0,1000})";
    EXPECT_TRUE(Pipeline::parse(text + R"(e{9}f{9,}g{9,9}\?")")) << stage;
    for (const char* const more : {"e?", "e{8,9}", R"(\(?)"}) {
      EXPECT_THAT(outline(text + more + '"'), HasSubstr("4001 optional repetitions")) << stage;
    }
  }
}

TEST(StageParser, RefusesUnknownColumnOfTable) {
  EXPECT_THAT(outline("| top 3 host | sort cuont"), HasSubstr("did you mean 'count'?"));
  EXPECT_THAT(outline("| top 3 host | where ms>1"), HasSubstr("use one of host, count"));
  EXPECT_THAT(outline("| uniq a | where level:error"), HasSubstr("no column 'level'"));
  EXPECT_THAT(outline("| uniq a | stats count() by 1m"), HasSubstr("no column '_time'"));
  EXPECT_THAT(outline(R"(| uniq a | extract "<b>.")"), HasSubstr("no column 'msg'"));
}

TEST(StageParser, RefusesPipelineAboveLimits) {
  std::string stages;
  for (std::size_t i = 0; i < Pipeline::kStagesMax; ++i) stages += "| json ";
  EXPECT_TRUE(Pipeline::parse(stages));
  EXPECT_THAT(outline(stages + "| json"), HasSubstr("at most 32 stages"));
  EXPECT_THAT(outline("| math " + std::string(10'000, '(')), HasSubstr("at most 64 terms"));
  EXPECT_THAT(
      outline(fmt::format("| rename {}", fmt::join(std::vector<std::string>(33, "a as b"), ","))),
      HasSubstr("at most 32 stages"));
  std::string names = "| fields a";
  for (std::size_t i = 0; i < Pipeline::kColumnsMax; ++i) names += fmt::format(", a{}", i);
  EXPECT_THAT(outline(names), HasSubstr("at most 64"));
  EXPECT_THAT(outline("| json" + std::string(Query::kBytesMax, ' ')), HasSubstr("16384 bytes"));
}

TEST(StageParser, PlainQueryRefusesPipes) {
  const auto query = Query::parse("error | top 3 host");
  ASSERT_FALSE(query);
  EXPECT_THAT(query.error().message(), HasSubstr("pipes are not supported here"));
}

TEST(StageParser, LimitBeforeCollectingStagePreventsMerging) {
  EXPECT_TRUE(Pipeline::parse("| json | top 3 a")->is_mergeable());
  EXPECT_FALSE(Pipeline::parse("| limit 5 | top 3 a")->is_mergeable());
  EXPECT_FALSE(Pipeline::parse("| json")->is_mergeable());
}

}  // namespace
}  // namespace lignum::query::stage_parser_test
