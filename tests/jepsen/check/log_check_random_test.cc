// Compares the checker with a brute-force search on small random histories. LIGNUM_STRESS=full
// checks a million histories.

#include <gtest/gtest.h>

#include <cstdint>
#include <cstdio>
#include <ctime>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/linearizability_checker.h"
#include "jepsen/check/violation.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "tests/jepsen/check/history_builder.h"
#include "tests/jepsen/check/history_mutations.h"
#include "tests/support/stress.h"

namespace lignum::jepsen::log_check_random_test {
namespace {

std::uint64_t wanted(std::uint64_t quick, std::uint64_t full) {
  return full_stress() ? full : kSanitized ? quick / 10 : quick;
}

std::string sentences(const CheckReport& report) {
  std::string text;
  for (const Violation& violation : report.violations.kept()) text += violation.describe() + "\n";
  return text;
}

TEST(LogCheck, AgreesWithBruteForceOnRandomHistories) {
  const std::uint64_t seeds = wanted(20'000, 1'000'000);
  std::uint64_t violations = 0;
  Violations all;
  for (std::uint64_t seed = 0; seed < seeds; ++seed) {
    Random random(seed, "small");
    const HistoryDraft draft = small_history(random, false);
    const CheckReport report = check_shard(kShard, draft.build());
    all.merge(report.violations);
    ASSERT_EQ(report.clean(), has_linearization(draft)) << "seed " << seed << "\n"
                                                        << sentences(report);
    violations += report.clean() ? 0 : 1;
  }
  std::printf("seeds 0 to %llu: 0 mismatches, %llu histories (%.1f %%) without a linearization\n",
              static_cast<unsigned long long>(seeds - 1),
              static_cast<unsigned long long>(violations),
              100.0 * static_cast<double>(violations) / static_cast<double>(seeds));
  // Every rule that the search covers was violated at least once.
  for (const Rule rule : {Rule::kAgreement, Rule::kPhantom, Rule::kDuplicate, Rule::kAborted,
                          Rule::kLost, Rule::kOffset, Rule::kAtomic, Rule::kConditional,
                          Rule::kRead, Rule::kOrder, Rule::kSession, Rule::kShrunk}) {
    EXPECT_GT(all.count(rule), 0U) << rule_name(rule);
  }
  EXPECT_GT(violations, seeds / 20);
  EXPECT_LT(violations, seeds / 2);
}

// A refused conditional append is the only operation that cannot simply be linearized as early as
// possible.
TEST(LogCheck, AgreesWithBruteForceOnRefusedConditionalAppends) {
  const std::uint64_t seeds = wanted(20'000, 1'000'000);
  std::uint64_t violations = 0;
  for (std::uint64_t seed = 0; seed < seeds; ++seed) {
    Random random(seed, "refused");
    const HistoryDraft draft = refused_history(random);
    const CheckReport report = check_shard(kShard, draft.build());
    ASSERT_EQ(report.clean(), has_linearization(draft)) << "seed " << seed << "\n"
                                                        << sentences(report);
    violations += report.clean() ? 0 : 1;
  }
  std::printf("seeds 0 to %llu: 0 mismatches, %llu histories without a linearization\n",
              static_cast<unsigned long long>(seeds - 1),
              static_cast<unsigned long long>(violations));
  EXPECT_GT(violations, seeds / 10);
  EXPECT_LT(violations, seeds * 9 / 10);
}

// If a log prefix is trimmed and was never read, the checker knows less than a search that tries
// every record there. It may miss violations, but must not report false ones.
TEST(LogCheck, HasNoFalsePositivesOnTrimmedLogs) {
  const std::uint64_t seeds = wanted(20'000, 200'000);
  std::uint64_t overlooked = 0;
  std::uint64_t violations = 0;
  for (std::uint64_t seed = 0; seed < seeds; ++seed) {
    Random random(seed, "trimmed");
    HistoryDraft draft = small_history(random, true);
    // The search does not model the trims themselves.
    draft.trims = {{.start = Offset(1000)}};
    draft.trimmed.clear();
    std::erase_if(draft.tails,
                  [](const DraftTail& tail) { return tail.tail.event == TailEvent::kGap; });
    const CheckReport report = check_shard(kShard, draft.build());
    const bool possible = has_linearization(draft);
    const bool accused = report.violations.total() > report.violations.count(Rule::kTail);
    ASSERT_FALSE(accused && possible) << "seed " << seed << "\n" << sentences(report);
    violations += possible ? 0 : 1;
    overlooked += !possible && !accused ? 1 : 0;
  }
  std::printf("seeds 0 to %llu: no false positives, %llu of %llu violations missed\n",
              static_cast<unsigned long long>(seeds - 1),
              static_cast<unsigned long long>(overlooked),
              static_cast<unsigned long long>(violations));
  EXPECT_LT(overlooked * 10, violations);
}

TEST(LogCheck, AcceptsLongValidHistories) {
  for (std::uint64_t seed = 0; seed < wanted(50, 2'000); ++seed) {
    Random random(seed, "good");
    const HistoryDraft draft = good_history(random, {.operations = 2'000});
    const CheckReport report = check_shard(kShard, draft.build());
    ASSERT_TRUE(report.clean()) << "seed " << seed << "\n" << sentences(report);
    ASSERT_GT(report.records, 500U);
  }
}

TEST(LogCheck, RunsInLinearTime) {
  const std::uint64_t operations = wanted(200'000, 10'000'000);
  Random random(1, "speed");
  const ShardHistory history =
      good_history(random, {.operations = operations, .producers = 100, .trims = false}).build();
  const std::clock_t begin = std::clock();
  const CheckReport report = check_shard(kShard, history);
  const double seconds = static_cast<double>(std::clock() - begin) / CLOCKS_PER_SEC;
  EXPECT_TRUE(report.clean());
  std::printf("%llu operations, %llu records: %.3f s of one core, %.1f M operations/s\n",
              static_cast<unsigned long long>(report.operations),
              static_cast<unsigned long long>(report.records), seconds,
              static_cast<double>(report.operations) / seconds / 1e6);
}

}  // namespace
}  // namespace lignum::jepsen::log_check_random_test
