// Runs whose disks are damaged: within what is promised they come right, beyond it nobody is lied
// to; and what no node could notice the judge does.

#include <gtest/gtest.h>

#include <cstdint>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/monotonic_time.h"

namespace lignum::jepsen {
namespace {

RunPlan corruption_plan(std::uint64_t seed) {
  RunPlan plan = draw_plan(seed);
  plan.nodes = 3;
  plan.node.members = 3;
  plan.node.pace = {};
  plan.node.scrub = {.chunk_interval_us = 200 * net::kMillisecond,
                     .pass_interval_us = 2 * net::kSecond};
  plan.faults = {.power_cut = 2 * net::kSecond,
                 .corruption = 500 * net::kMillisecond,
                 .duration_max = net::kSecond};
  plan.workload.unreadable = true;
  plan.held_down = 0;
  plan.link_conditions = {};
  plan.fault_duration = 10 * net::kSecond;
  return plan;
}

std::uint64_t corruptions(const RunReport& report) {
  std::uint64_t count = 0;
  for (const auto& [name, injected] : report.faults) {
    if (name == "bit rotten" || name == "write lost" || name == "write misdirected" ||
        name == "segment lost") {
      count += injected;
    }
  }
  return count;
}

TEST(CorruptionRuns, WithinWhatIsPromisedEverythingComesRight) {
  std::uint64_t injected = 0;
  for (std::uint64_t seed = 1; seed <= 6; ++seed) {
    const RunReport report = run_plan(corruption_plan(seed), nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << "seed " << seed << ": " << report.what;
    injected += corruptions(report);
  }
  EXPECT_GT(injected, 20U);
}

TEST(CorruptionRuns, BeyondItGroupsAreLostAndNobodyIsLiedTo) {
  std::uint64_t lost = 0;
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    RunPlan plan = corruption_plan(seed);
    plan.faults.beyond = true;
    plan.faults.corruption = 150 * net::kMillisecond;
    const RunReport report = run_plan(plan, nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << "seed " << seed << ": " << report.what;
    if (report.faults.contains("shard given up")) ++lost;
  }
  EXPECT_GT(lost, 2U);
}

// Nothing can tell it from a write that a crash tore: on all copies at once it takes with it what
// was acknowledged.
TEST(CorruptionRuns, WhatLooksLikeATornWriteIsNoticedByTheJudge) {
  std::uint64_t noticed = 0;
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    RunPlan plan = corruption_plan(seed);
    plan.faults.beyond = true;
    plan.faults.unproven = true;
    plan.faults.corruption = 100 * net::kMillisecond;
    if (run_plan(plan, nullptr).verdict == Verdict::kSafety) ++noticed;
  }
  EXPECT_GT(noticed, 0U);
}

}  // namespace
}  // namespace lignum::jepsen
