// Tests simulator runs with disk corruption. Within the fault model the cluster recovers; beyond
// it, clients never receive wrong data. The checker detects losses that no node can detect.

#include <gtest/gtest.h>

#include <cstdint>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/time.h"

namespace lignum::jepsen::corruption_runs_test {
namespace {

RunPlan corruption_plan(std::uint64_t seed) {
  RunPlan plan = draw_plan(seed);
  plan.nodes = 3;
  plan.node.members = 3;
  plan.node.pace = {};
  plan.node.scrub = {.chunk_interval = 200 * kMillisecond, .pass_interval = 2 * kSecond};
  plan.faults = {
      .power_cut = 2 * kSecond, .corruption = 500 * kMillisecond, .duration_max = kSecond};
  plan.workload.unreadable = true;
  plan.held_down = 0;
  plan.link_conditions = {};
  plan.fault_duration = 10 * kSecond;
  return plan;
}

std::uint64_t corruptions(const RunReport& report) {
  std::uint64_t count = 0;
  for (const auto& [name, injected] : report.faults) {
    if (name == "bit flip in log entry" || name == "write lost" || name == "write misdirected" ||
        name == "segment lost") {
      count += injected;
    }
  }
  return count;
}

TEST(CorruptionRuns, RecoversWithinFaultModel) {
  std::uint64_t injected = 0;
  for (std::uint64_t seed = 1; seed <= 6; ++seed) {
    const RunReport report = run_plan(corruption_plan(seed), nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << "seed " << seed << ": " << report.what;
    injected += corruptions(report);
  }
  EXPECT_GT(injected, 20U);
}

TEST(CorruptionRuns, LosesGroupsButStaysSafeBeyondFaultModel) {
  std::uint64_t lost = 0;
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    RunPlan plan = corruption_plan(seed);
    plan.faults.beyond = true;
    plan.faults.corruption = 150 * kMillisecond;
    const RunReport report = run_plan(plan, nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << "seed " << seed << ": " << report.what;
    if (report.faults.contains("shard lost")) ++lost;
  }
  EXPECT_GT(lost, 2U);
}

// Such corruption is indistinguishable from a torn write. If it hits all replicas at once,
// acknowledged records are lost.
TEST(CorruptionRuns, CheckerDetectsLossThatResemblesTornWrite) {
  std::uint64_t noticed = 0;
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    RunPlan plan = corruption_plan(seed);
    plan.faults.beyond = true;
    plan.faults.unproven = true;
    plan.faults.corruption = 100 * kMillisecond;
    if (run_plan(plan, nullptr).verdict == Verdict::kSafety) ++noticed;
  }
  EXPECT_GT(noticed, 0U);
}

}  // namespace
}  // namespace lignum::jepsen::corruption_runs_test
