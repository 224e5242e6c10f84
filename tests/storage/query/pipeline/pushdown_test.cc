// Tests which stages are sent to the nodes, and how the client treats their encoded states.

#include "storage/query/pipeline/pushdown.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/text/time_zone.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query::pushdown_test {
namespace {

// Returns "client", "count INTERVAL_MINUTES FIELDS" or "stages".
std::string plan_of(std::string_view text, const TimeZone& zone = TimeZone::utc()) {
  const auto by = pushdown_request(Pipeline::parse(text).value(), zone);
  if (!by) return "client";
  if (!by->stages.empty()) return "stages";
  return fmt::format("count {} {},{}", by->interval / kMinute, by->field, by->second_field);
}

TEST(Pushdown, UsesOrdinaryCountIfThatSuffices) {
  EXPECT_EQ(plan_of("a | stats count()"), "count 0 ,");
  EXPECT_EQ(plan_of("| stats count() by 1h | sort count"), "count 60 ,");
  EXPECT_EQ(plan_of("| uniq 1h", TimeZone::named("+05:30").value()), "count 30 ,");
}

TEST(Pushdown, SendsOtherCollectingPipelinesAsStages) {
  for (const std::string_view text :
       {"| top a", "| top level", "| stats count(a)", "| stats count() if (a)", "| json | top a",
        "| sort a", "| patterns"}) {
    EXPECT_EQ(plan_of(text), "stages") << text;
  }
}

TEST(Pushdown, KeepsStagesThatNeedOrder) {
  for (const std::string_view text : {"a", "| json", "| limit 5 | top a"}) {
    EXPECT_EQ(plan_of(text), "client") << text;
  }
}

TEST(Pushdown, SendsStagesThatReadStreamName) {
  for (const std::string_view text : {"| top _stream", "| stats count_uniq(_stream)",
                                      "| sort _stream", "| fields _stream, a | top a"}) {
    EXPECT_EQ(plan_of(text), "stages") << text;
  }
}

TEST(Pushdown, LeadingWhereBecomesPartOfFilter) {
  const auto hoisted = [](std::string_view text) {
    Pipeline pipeline = Pipeline::parse(text).value();
    std::string result = pipeline.filter().text();
    pipeline.hoist_filters(result);
    EXPECT_EQ(pipeline.stages().size(), Pipeline::parse(pipeline.stage_text())->stages().size());
    result += pipeline.stage_text();
    std::erase(result, ' ');
    return result;
  };
  EXPECT_EQ(hoisted("a=1 | where a=2 | top a"), "(a=1)AND(a=2)|topa");
  EXPECT_EQ(hoisted(R"(| where "|" || b | where c | json | where d)"),
            R"((("|"||b))AND(c)|json|whered)");
  EXPECT_EQ(hoisted("| where a"), "(a)|wherea");
  EXPECT_EQ(hoisted("| limit 1 | where a"), "|limit1|wherea");
}

TEST(Pushdown, NodeSeesLimitThatWasAdded) {
  Pipeline pipeline = Pipeline::parse("a|sort b").value();
  pipeline.add_limit(5'000);
  EXPECT_EQ(pipeline.stage_text(), "|sort b | limit 5000");
}

TEST(Pushdown, NodeDeclinesUnknownUnmergeableAndExpensiveStages) {
  EXPECT_TRUE(parse_pushed_stages("| top a"));
  EXPECT_FALSE(parse_pushed_stages("| future a | top a"));
  EXPECT_FALSE(parse_pushed_stages("| limit 1 | top a"));
  EXPECT_FALSE(parse_pushed_stages("a | top a"));
  std::string expensive = "| where";
  for (int i = 0; i < 40; ++i) expensive += " ~a";
  EXPECT_FALSE(parse_pushed_stages(expensive + " | top a"));
}

TEST(StageFilter, NeedsMemoryForItsPatterns) {
  const auto is_accepted = [](const char* text) {
    const auto charge = [](auto bytes) -> Result<void> {
      if (bytes < 100'000U) return {};
      return fail(Errc::kOverloaded, "no memory");
    };
    return make_stage_filter(stage_filter_request(Pipeline::parse(text).value()), charge) !=
           nullptr;
  };
  EXPECT_TRUE(is_accepted("| json | where a=b"));
  EXPECT_FALSE(is_accepted("| json | where a:~b.c"));
}

std::string example_state(const Pipeline& pipeline) {
  PipelineExecutor executor(pipeline, {});
  std::vector<FieldView> storage;
  for (std::uint64_t i = 0; i < 6; ++i) {
    const TestRecord record{.message = fmt::format("took {} ms", i),
                            .fields = {{"host", fmt::format("web{}", i % 2)}},
                            .level = Level::kInfo};
    EXPECT_TRUE(executor.add(record.view(i, storage)));
  }
  EXPECT_TRUE(executor.flush());
  return executor.state().state;
}

Result<void> use_state(const Pipeline& pipeline, const std::string& state) {
  PipelineExecutor executor(pipeline, {});
  Counts counts;
  counts.state = state;
  TRY(executor.add_counts(counts));
  TRY(executor.finish());
  while (true) {
    TRY_ASSIGN(row, executor.next());
    if (!row) return {};
  }
}

class EncodedState : public testing::TestWithParam<std::string_view> {
 protected:
  const Pipeline pipeline_ = Pipeline::parse(GetParam()).value();
  const std::string state_ = example_state(pipeline_);
};

TEST_P(EncodedState, IsRejectedIfTruncatedOrExtended) {
  ASSERT_TRUE(use_state(pipeline_, state_));
  for (std::size_t size = 1; size < state_.size(); ++size) {
    EXPECT_FALSE(use_state(pipeline_, state_.substr(0, size))) << size;
  }
  EXPECT_FALSE(use_state(pipeline_, state_ + '\0'));
}

TEST_P(EncodedState, RandomChangesDoNotCrashClient) {
  Random random(1);
  for (int i = 0; i < 3'000; ++i) {
    std::string changed = state_;
    for (std::uint64_t bytes = 1 + random.below(3); bytes > 0; --bytes) {
      changed[random.below(changed.size())] = static_cast<char>(random.below(256));
    }
    const Result<void> used = use_state(pipeline_, changed);
    ASSERT_TRUE(used || used.error().code() == Errc::kProtocol);
  }
}

INSTANTIATE_TEST_SUITE_P(
    Stages, EncodedState,
    testing::Values(
        R"(| extract "took <ms> " | stats p50(ms), count_uniq(ms), max(_time) by 1h, host)",
        "| where host:* | sort -host | limit 2", "| fields _time, msg | patterns",
        "| patterns by 1s",
        "| set a=1 | math a / host as b | stats count() if (a=1), last(msg) by host"));

TEST(Pushdown, StateHasDocumentedEncoding) {
  // 6 records; the field was seen; 2 groups, each with its time, value and count.
  const std::string_view expected("\x0c\2\2\4\0\x0a\x08web0\6\0\x0a\x08web1\6", 20);
  EXPECT_EQ(example_state(Pipeline::parse("| top host").value()), expected);
  static_assert(kPipelineStateVersion == 2);
}

}  // namespace
}  // namespace lignum::query::pushdown_test
