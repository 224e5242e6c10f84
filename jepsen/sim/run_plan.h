#pragma once

// The configuration of one run of the cluster simulator, and how a random seed determines it. run.h
// executes a plan, and shrink.h reduces a plan that fails.

#include <cstddef>
#include <cstdint>
#include <string>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/nemesis/buggify_plan.h"
#include "jepsen/sim/nemesis/clock_skew.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

// The plan of a simulated run: everything that its seed decides before it starts.
struct RunPlan {
  std::uint64_t seed = 0;
  std::uint32_t nodes = 1;
  NodePlan node;
  WorkloadPlan workload;
  FaultPlan faults;
  // The conditions on every link during the fault phase.
  LinkConditions link_conditions;
  // How often each rare code path of raft/base/buggify.h is forced.
  BuggifyRates buggify_points{};
  ClockSkewPlan clock_skew{};
  // Duration of the faults.
  Duration fault_duration = 60 * kSecond;
  // After the faults everything is healed, except for this minority of nodes, which stay down.
  // Within `recovery_time_max` every shard must accept appends again.
  std::uint32_t held_down = 0;
  Duration recovery_time_max{};

  // Backups are made during the faults.
  bool backups = false;
  // Streams are tiered, also in the LifecycleScenario. The main simulation needs `backups` for
  // that.
  bool tier = false;
  // Mean time between two moves of a shard to another Raft group; 0: there are none.
  Duration moves{};
  // Nodes are upgraded and rolled back, and the cluster is finalized to the level after
  // `node.feature_level`. Needs `faults.placement`.
  bool upgrades = false;

  // After the run, also runs a separate simulation in which a node's data directory is replaced by
  // an earlier copy (nemesis/data_directory_rollback.h).
  bool rolls_back = false;
  // Afterwards, a separate cluster is started from a list of peers (BootstrapScenario).
  bool bootstraps = false;
  // Afterwards, a separate cluster runs all features on small disks (LifecycleScenario).
  bool lifecycle = false;
  // Nothing but that scenario runs, whatever the rest of the plan says.
  bool only_lifecycle = false;
  // Afterwards, a separate cluster must stay available during faults (steady_fault_scenario.h).
  bool steady_faults = false;
  // Likewise, nothing but this scenario runs.
  bool only_steady_faults = false;

  // Describes the plan in one line.
  [[nodiscard]] std::string describe() const;
};

// Draws a plan by swarm testing: a cluster, limits, and a random subset of the faults with random
// rates. A fault that masks others is thus absent from half of all runs. `tier` gives the run a
// tier, whatever the seed would choose.
[[nodiscard]] RunPlan draw_plan(std::uint64_t seed, bool tier = false);

}  // namespace lignum::jepsen
