// Tests collecting stages whose state exceeds the memory budget: the memory stays bounded, the
// result says that it is approximate, and the stated error holds, also after merging.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/distinct_sketch.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query::approximation_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::StartsWith;

constexpr std::size_t kSmallBudget = std::size_t{64} << 10;

TEST(Aggregator, ErrorBoundsHoldAfterEvictions) {
  constexpr std::size_t kBytes = 4'000;
  for (std::uint64_t seed = 0; seed < 20; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    std::map<std::uint64_t, std::uint64_t> truth;
    Aggregator all(0);
    for (int parts = 0; parts < 4; ++parts) {
      const std::uint64_t shift = random.below(30);
      for (int i = 0; i < 1'000; ++i) {
        const std::uint64_t key = shift + random.below(1 + random.below(1 + random.below(400)));
        ++truth[key];
        all.add({.tag = static_cast<std::int64_t>(key)}, 1);
        if (all.bytes() > kBytes) all.shrink_to(kBytes / 4 * 3);
      }
    }
    EXPECT_GT(all.error_max(), 0U);
    EXPECT_LT(all.error_max(), 4'000U / 20);
    for (Aggregator::Group group = 0; group < all.size(); ++group) {
      const std::uint64_t count =
          truth.extract(static_cast<std::uint64_t>(all.key(group).tag)).mapped();
      EXPECT_LE(all.count(group), count);
      EXPECT_GE(all.count(group) + all.error_max(), count);
    }
    for (const auto& [key, count] : truth) EXPECT_LE(count, all.error_max());
  }
}

TEST(DistinctSketch, SketchIsWithinThreeStandardErrors) {
  DistinctSketch counter;
  EXPECT_EQ(counter.count(), 0U);
  std::uint64_t values = 0;
  for (const std::uint64_t count : {1U, 100U, 5'000U, 40'000U, 300'000U}) {
    for (; values < count; ++values)
      counter.add(fmt::format("10.0.{}.{}", values / 256, values % 256));
    const auto exact = static_cast<double>(count);
    EXPECT_NEAR(static_cast<double>(counter.count()), exact,
                exact * 3 * DistinctSketch::kStandardErrorPercent / 100);
  }
}

// The rare groups come first, so that evicting them renumbers the sketch and the histogram.
TEST(Approximation, SurvivingGroupKeepsItsSketchAndHistogram) {
  DistinctSketch whole;
  std::vector<TestRecord> records;
  for (int i = 0; i < 3'000; ++i) {
    records.push_back({.message = std::to_string(i), .fields = {{"v", "rare"}, {"n", "-1"}}});
    records.push_back(
        {.message = "often", .fields = {{"v", std::to_string(i)}, {"n", std::to_string(i % 3)}}});
    whole.add(std::to_string(i));
  }
  for (const std::size_t parts : {1U, 3U}) {
    const auto result = run_pipeline("| stats count_uniq(v), p50(n), sum(n) by msg | limit 1",
                                     records, {.bytes_max = kSmallBudget}, parts);
    ASSERT_TRUE(result);
    EXPECT_THAT(result->rows, ElementsAre(fmt::format("often|{}|1|3000", whole.count())));
    EXPECT_EQ(result->report.warnings.size(), 2U);
  }
}

// Returns distinct values without digits, and then 500 records of one value.
std::vector<TestRecord> rare_then_frequent() {
  std::vector<TestRecord> records;
  for (int i = 0; i < 5'000; ++i) {
    std::string word = std::to_string(i);
    for (char& c : word) c = static_cast<char>(c - '0' + 'a');
    records.push_back({.message = word});
  }
  records.insert(records.end(), 500, {.message = "late"});
  return records;
}

TEST(Approximation, FrequentValueSurvivesManyRareOnes) {
  for (const std::size_t parts : {1U, 3U}) {
    for (const char* text :
         {"| top 1 msg", "| stats last(msg), count() by msg | limit 1 | fields -msg",
          "| patterns | limit 1 | fields pattern, count"}) {
      const auto result =
          run_pipeline(text, rare_then_frequent(), {.bytes_max = kSmallBudget}, parts);
      ASSERT_TRUE(result);
      EXPECT_THAT(result->rows, ElementsAre("late|500"));
      EXPECT_THAT(result->report.warnings, ElementsAre(StartsWith("approximate: ")));
      EXPECT_LE(result->bytes, kSmallBudget);
    }
  }
}

TEST(Approximation, CountUniqBecomesEstimateAndKeepsGroups) {
  const char* const text = "| stats count_uniq(msg), count()";
  const auto exact = run_pipeline(text, rare_then_frequent());
  EXPECT_THAT(exact->rows, ElementsAre("5001|5500"));
  EXPECT_THAT(exact->report.warnings, IsEmpty());
  const auto estimate = run_pipeline(text, rare_then_frequent(), {.bytes_max = kSmallBudget}, 2);
  ASSERT_THAT(estimate->rows, ElementsAre(testing::EndsWith("|5500")));
  EXPECT_NEAR(std::stod(estimate->rows.front()), 5'001, 120);
  EXPECT_THAT(estimate->report.warnings, ElementsAre(HasSubstr("standard error of 0.8%")));
  EXPECT_LE(estimate->bytes, kSmallBudget);
}

TEST(Approximation, SingleGroupAboveBudgetIsRefused) {
  const auto result = run_pipeline("| uniq msg", {{.message = std::string(kSmallBudget, 'x')}},
                                   {.bytes_max = kSmallBudget});
  ASSERT_FALSE(result);
  EXPECT_EQ(result.error().code(), Errc::kTooLarge);
}

TEST(Approximation, SortWarnsUnlessLimitIsExplicit) {
  const auto implicit = run_pipeline("| sort msg", rare_then_frequent());
  EXPECT_EQ(implicit->rows.size(), 1'000U);
  EXPECT_THAT(implicit->report.warnings, ElementsAre(HasSubstr("first 1,000 of 5,500 rows")));
  const auto larger = run_pipeline("| sort msg | fields msg | limit 2000", rare_then_frequent());
  EXPECT_EQ(larger->rows.size(), 2'000U);
  EXPECT_THAT(larger->report.warnings, IsEmpty());
}

TEST(Approximation, SortAboveBudgetReturnsPrefixOfOrder) {
  Random random(1);
  std::vector<TestRecord> records;
  records.reserve(600);
  for (int i = 0; i < 600; ++i) {
    records.push_back({.message = std::string(random.chance(1, 10) ? 9'000 : 1, 'x'),
                       .fields = {{"v", std::to_string(random.below(1'000))}}});
  }
  const char* const text = "| sort v | limit 500 | fields v";
  for (const std::size_t parts : {1U, 4U}) {
    const auto result = run_pipeline(text, records, {.bytes_max = kSmallBudget}, parts);
    std::vector<std::string> prefix = rows_of(text, records);
    ASSERT_GT(result->rows.size(), 10U);
    prefix.resize(result->rows.size());
    EXPECT_EQ(result->rows, prefix);
    EXPECT_THAT(result->report.warnings, ElementsAre(HasSubstr("more exceed 64")));
    EXPECT_LE(result->bytes, kSmallBudget);
  }
}

}  // namespace
}  // namespace lignum::query::approximation_test
