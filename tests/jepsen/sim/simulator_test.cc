// End-to-end tests of the simulator: runs are deterministic, and violations are detected.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <string_view>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_plan.h"
#include "jepsen/sim/nemesis/bootstrap_scenario.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/buggify.h"
#include "raft/base/time.h"
#include "storage/format/feature_level.h"

namespace lignum::jepsen::simulator_test {
namespace {

// A short run without faults, to which tests add their own.
RunPlan quiet_plan(std::uint64_t seed, std::uint32_t nodes) {
  RunPlan plan = draw_plan(seed);
  plan.nodes = nodes;
  plan.node.members = nodes;
  plan.node.replicas_wanted = 0;
  plan.node.pace = {};
  plan.faults = {};
  plan.link_conditions = {};
  plan.workload.mix = {};
  plan.workload.kill_rate = 0;
  plan.fault_duration = 5 * kSecond;
  return plan;
}

TEST(Simulator, RunIsDeterministicForSeed) {
  for (const std::uint64_t seed : {3U, 4U}) {
    RunPlan plan = draw_plan(seed, /*tier=*/seed == 4);
    plan.fault_duration = 10 * kSecond;
    const RunReport first = run_plan(plan, nullptr);
    const RunReport second = run_plan(plan, nullptr);
    EXPECT_EQ(first.trace_hash, second.trace_hash);
    EXPECT_EQ(first.counts.acked, second.counts.acked);
    EXPECT_EQ(first.steps, second.steps);
    EXPECT_EQ(first.verdict, Verdict::kClean) << first.what;
    plan.seed += 100;
    EXPECT_NE(run_plan(plan, nullptr).trace_hash, first.trace_hash);
  }
}

TEST(Simulator, FaultFreeClusterServesAllClients) {
  for (const std::uint32_t nodes : {1U, 3U}) {
    const RunReport report = run_plan(quiet_plan(7, nodes), nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
    EXPECT_GT(report.counts.acked, 20U);
    EXPECT_EQ(report.counts.unknown, 0U);
  }
}

TEST(Simulator, BootstrapIsNotStarvedByLowReadLimit) {
  const auto trace_with = [](std::size_t reads_max) {
    RunPlan plan = draw_plan(10'000'000'011'226);
    plan.node.raft.reads_max = reads_max;
    World world(plan.seed, nullptr);
    BootstrapScenario(world, plan.node).play();
    EXPECT_FALSE(world.violation());
    return world.trace.hash();
  };
  // Starvation needs rare timing, but any refused read changes the trace.
  EXPECT_EQ(trace_with(1), trace_with(4096));
}

TEST(Simulator, KafkaClientsAreDeterministicAndMakeProgress) {
  for (const std::uint32_t incremental_members : {0U, KafkaPlan::kMembers}) {
    RunPlan plan = quiet_plan(7, 3);
    plan.node.serves_kafka = true;
    plan.workload.kafka = {
        .incremental_members = incremental_members, .stall_rate = 20'000, .evicts_producers = true};
    const RunReport report = run_plan(plan, nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
    EXPECT_EQ(run_plan(plan, nullptr).trace_hash, report.trace_hash);
    for (const auto* const event : {"Kafka batch stored", "Kafka record fetched",
                                    "Kafka offset committed", "Kafka request delayed"}) {
      EXPECT_TRUE(report.faults.contains(event)) << event;
    }
  }
}

TEST(Simulator, DetectsDiskThatIgnoresSync) {
  RunPlan plan = quiet_plan(7, 3);
  plan.node.disk.lies = true;
  const RunReport report = run_plan(plan, nullptr);
  EXPECT_EQ(report.verdict, Verdict::kSafety);
  EXPECT_THAT(report.what, ::testing::HasSubstr("disk"));
}

TEST(Simulator, DetectsSlowRecovery) {
  RunPlan plan = quiet_plan(7, 1);
  plan.recovery_time_max = Duration(10);
  const RunReport report = run_plan(plan, nullptr);
  EXPECT_EQ(report.verdict, Verdict::kLiveness);
}

TEST(Simulator, PowerCutsLoseNoAcknowledgedRecords) {
  RunPlan plan = quiet_plan(7, 1);
  plan.fault_duration = 20 * kSecond;
  plan.faults.power_cut = 2 * kSecond;
  plan.faults.power_cut_in_call = 2 * kSecond;
  const RunReport report = run_plan(plan, nullptr);
  EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
  EXPECT_GT(report.faults.at("power cut"), 2U);
}

// Combines disk wipes, membership changes and node kills.
RunPlan wiping_plan(std::uint64_t seed, std::uint32_t nodes) {
  RunPlan plan = quiet_plan(seed, nodes);
  plan.held_down = 0;
  plan.fault_duration = 20 * kSecond;
  plan.faults.wipe = kSecond;
  plan.faults.members = 5 * kSecond;
  plan.faults.kill = 5 * kSecond;
  plan.faults.duration_max = kSecond;
  return plan;
}

TEST(Simulator, WipedNodeRejoinsAsNewMemberWithoutDataLoss) {
  for (const std::uint32_t nodes : {3U, 5U}) {
    const RunReport report = run_plan(wiping_plan(7, nodes), nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
    EXPECT_GT(report.faults.at("disk wiped"), 2U);
    EXPECT_GT(report.faults.at("lost member replaced"), 2U);
    EXPECT_GT(report.counts.acked, 20U);
  }
}

// Such a node may vote twice in a term, and has lost entries that it acknowledged.
TEST(Simulator, DetectsWipedNodeRejoiningAsSameMember) {
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    RunPlan plan = wiping_plan(seed, 3);
    plan.faults.rejoin_mode = SimNode::RejoinMode::kSameMember;
    const RunReport report = run_plan(plan, nullptr);
    EXPECT_EQ(report.verdict, Verdict::kSafety) << "seed " << seed << ": " << report.what;
  }
}

TEST(Simulator, GrowingClusterReachesTargetPlacement) {
  RunPlan plan = quiet_plan(7, 5);
  plan.node.members = 1;
  plan.node.replace_after = 2 * kSecond;
  plan.node.raft.pre_vote = true;
  plan.node.raft.check_quorum = true;
  plan.held_down = 0;
  plan.fault_duration = 40 * kSecond;
  plan.faults.placement = kSecond;
  plan.faults.kill = 5 * kSecond;
  plan.faults.duration_max = kSecond;
  const RunReport report = run_plan(plan, nullptr);
  EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
  for (const auto* const change :
       {"node joined", "node drained", "long node outage", "group added"}) {
    EXPECT_TRUE(report.faults.contains(change)) << change;
  }
  EXPECT_GT(report.faults.at("node joined"), 3U);
}

TEST(Simulator, ClusterAddsGroupsForItsNodesUnderLoad) {
  RunPlan plan = quiet_plan(7, 5);
  plan.node.members = 1;
  plan.node.data_groups = 2;
  plan.node.replicas_wanted = 3;
  plan.node.replace_after = 2 * kSecond;
  plan.node.feature_level = kMaxFeatureLevel;
  plan.node.raft.pre_vote = true;
  plan.node.raft.check_quorum = true;
  plan.upgrades = false;
  plan.held_down = 0;
  plan.fault_duration = 60 * kSecond;
  plan.moves = 500 * kMillisecond;
  // The nodes join, but nothing else happens to them.
  plan.faults.placement = 1000 * kHour;
  const RunReport report = run_plan(plan, nullptr);
  EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
  ASSERT_TRUE(report.faults.contains("group added automatically"));
  EXPECT_EQ(report.faults.at("group added automatically"), 3U);
}

TEST(Simulator, PermanentLossOfHalfTheVotersLosesNoData) {
  for (const std::uint32_t nodes : {2U, 4U}) {
    for (const std::uint64_t seed : {7U, 8U}) {
      RunPlan plan = quiet_plan(seed, nodes);
      plan.held_down = 0;
      plan.fault_duration = 20 * kSecond;
      plan.faults.quorum = 5 * kSecond;
      plan.faults.kill = 5 * kSecond;
      plan.faults.duration_max = 5 * kSecond;
      const RunReport report = run_plan(plan, nullptr);
      EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
      EXPECT_EQ(report.faults.at("quorum lost"), 1U);
      EXPECT_GT(report.counts.acked, 20U);
    }
  }
}

TEST(Simulator, ArbitraryVerdictsAndCordonsAreSafe) {
  RunPlan plan = quiet_plan(7, 3);
  plan.node.gossips = true;
  plan.node.feature_level = kMaxFeatureLevel;
  plan.fault_duration = 15 * kSecond;
  plan.faults.verdicts = 300 * kMillisecond;
  const RunReport report = run_plan(plan, nullptr);
  EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
  EXPECT_TRUE(report.faults.contains("verdict injected"));
  EXPECT_TRUE(report.faults.contains("cordon changed"));
}

TEST(Simulator, EveryBuggifyPointFiresWithoutViolation) {
  std::map<std::string_view, std::uint64_t> fired;
  for (const std::uint32_t nodes : {1U, 3U}) {
    RunPlan plan = quiet_plan(11, nodes);
    plan.fault_duration = 30 * kSecond;
    plan.workload.pause_max = 30 * kMillisecond;
    plan.workload.tails = 1;
    plan.workload.mix = {.conditional = 5, .read = 20, .trim = 5};
    plan.faults.kill = 5 * kSecond;
    plan.buggify_points.fill(50'000);
    // Force the points that are reached only once or twice per run, and set limits that leave room
    // for both branches.
    for (const Buggify seldom : {Buggify::kServerProducerBlock, Buggify::kStorageSmallStateFile,
                                 Buggify::kServerFreshSnapshotFile}) {
      plan.buggify_points.at(static_cast<std::size_t>(seldom)) = 1'000'000;
    }
    plan.node.raft = {.inflight_messages_max = 8};
    plan.node.raft.heartbeat_ticks = 2;
    plan.node.segments.early_flush_bytes = 4096;
    const RunReport report = run_plan(plan, nullptr);
    EXPECT_EQ(report.verdict, Verdict::kClean) << report.what;
    for (const auto& [name, count] : report.buggify_points) fired[name] += count;
  }
  for (const BuggifyPoint& point : kBuggifyPoints) {
    EXPECT_GT(fired[point.name], 0U) << point.name << ": " << point.what;
  }
}

}  // namespace
}  // namespace lignum::jepsen::simulator_test
