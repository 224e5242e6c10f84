// Tests the reduction of a failing run to a minimal one that fails for the same reason.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "jepsen/sim/shrink.h"

namespace lignum::jepsen::shrink_test {
namespace {

using testing::ElementsAre;

TEST(Reason, StripsNumbersAndTimestamp) {
  EXPECT_EQ(reason_of("at 12.345678 s: node 1, group 2: leads term 7, which node 10 led"),
            "node #, group #: leads term #, which node # led");
  EXPECT_EQ(reason_of("at rest"), "at rest");
  EXPECT_EQ(reason_of("CHECK failed: a at b.cc:17"), reason_of("CHECK failed: a at b.cc:4"));
  EXPECT_NE(reason_of("signal 6 (Aborted)"), reason_of("signal 11 (Segmentation fault)"));
}

// Fakes runs with eight injections of each of three kinds. The `needed` injections together trigger
// one bug; any three others trigger a different bug with the same verdict.
struct FakeRuns {
  Verdict verdict = Verdict::kSafety;
  std::set<InjectionId> needed{{.kind = 1, .number = 3}, {.kind = 2, .number = 6}};

  RunReport operator()(const RunPlan& plan) const {
    constexpr std::array kKinds = {"pause", "power cut", "partition"};
    constexpr std::uint64_t kOfEach = 8;
    RunReport report;
    std::uint64_t of_needed = 0;
    for (std::size_t kind = 0; kind < kKinds.size(); ++kind) {
      for (std::uint64_t number = 0; number < kOfEach; ++number) {
        const InjectionId id{.kind = kind, .number = number};
        if (plan.faults.only && !plan.faults.only->contains(id)) continue;
        of_needed += needed.contains(id) ? 1 : 0;
        // A run that crashes reports no injection IDs.
        report.injected.push_back(
            {.id = verdict == Verdict::kCrash ? InjectionId{} : id, .what = kKinds[kind]});
      }
    }
    report.verdict = verdict;
    if (of_needed == needed.size()) {
      report.what = "at 1.000000 s: lost: shard " + std::to_string(report.injected.size());
    } else if (report.injected.size() >= 3) {
      report.what = "at 1.000000 s: duplicate: shard 1";
    } else {
      report.verdict = Verdict::kClean;
    }
    return report;
  }
};

TEST(Shrink, PreservesReasonAsWellAsVerdict) {
  for (const Verdict verdict : {Verdict::kSafety, Verdict::kLiveness, Verdict::kCrash}) {
    const FakeRuns runs{.verdict = verdict};
    const RunPlan plan = draw_plan(1);
    const ShrinkResult shrunk = shrink(plan, runs(plan), runs);
    EXPECT_EQ(shrunk.report.verdict, verdict);
    EXPECT_EQ(reason_of(shrunk.report.what), "lost: shard #");
    ASSERT_TRUE(shrunk.plan.faults.only.has_value());
    EXPECT_EQ(*shrunk.plan.faults.only, runs.needed) << verdict_name(verdict);
    EXPECT_EQ(shrunk.report.injected.size(), 2U);
  }
}

}  // namespace
}  // namespace lignum::jepsen::shrink_test
