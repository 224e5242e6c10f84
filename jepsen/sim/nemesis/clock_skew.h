#pragma once

// The nemesis (fault injector) that skews wall clocks in a simulated run. It tests that a wrong
// clock does not make retention delete records early (retention_workload.h).

#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

struct ClockSkewPlan {
  // Mean time between two clock errors. 0: never.
  Duration every{};
  // Upper limit for the duration of an error.
  Duration duration_max{};
  // Number of nodes, from the first one on, whose clocks are always wrong.
  std::size_t always = 0;
  // All nodes are killed once, `down_at` after the start, for `down_for`. 0: never.
  Duration down_at{};
  Duration down_for{};
};

// Skews the wall clocks of simulated nodes by one second to ten years, in either direction.
//
// Most clocks are corrected before they would be trusted (server/replica/append_time_clocks.h). If
// the voters do not change, a minority of the nodes may be skewed permanently. In some runs all
// nodes are down for a while, so that no node counts confirmed time: the age of a Raft group as
// measured by monotonic clocks, from which retention computes the age of records. Owned by a Run.
// Used only in runs without other clock faults (run_plan.cc), so that the true age of each record
// is known.
class ClockSkewNemesis {
 public:
  // The nodes must outlive this object.
  ClockSkewNemesis(World& world, std::vector<SimNode*> nodes, const ClockSkewPlan& plan);
  // Skews the clocks that are always wrong. Called before the nodes start.
  void apply_permanent_skew();
  // Starts injecting temporary skew, and schedules the downtime of the plan.
  void begin();
  // Injects no further skew. Temporarily skewed clocks are still corrected.
  void end() { injecting_ = false; }

 private:
  void plan_next();
  void inject();
  void stop_all();
  // Between one second and ten years, in either direction.
  [[nodiscard]] Duration draw_distance();

  World& world_;
  const std::vector<SimNode*> nodes_;
  const ClockSkewPlan plan_;
  Random random_;
  bool injecting_ = false;
};

}  // namespace lignum::jepsen
