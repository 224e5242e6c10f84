#pragma once

// Runs one simulation from a plan and returns a report. A simulation executes a whole cluster, its
// clients and injected faults on one thread in virtual time. `jepsen sim` does one run per seed.
//
//     setup --> faults (under load) --> recovery (all healed, every shard must accept appends)
//           --> audit (power cut everywhere, logs read from disk)
//
// The safety checks run after every step (one simulator event); a violation ends the run.
// Deterministic: equal plans give equal reports, including the trace hash.

#include <cstdint>
#include <cstdio>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/run_plan.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

struct RunReport {
  std::uint64_t seed = 0;
  Verdict verdict = Verdict::kClean;
  // The violation in one sentence, with the simulated time.
  std::string what;
  // A hash of all events of the run.
  std::uint64_t trace_hash = 0;
  // The virtual time that passed, and the number of events that ran.
  Duration simulated{};
  std::uint64_t steps = 0;
  WorkloadCounts counts;
  // Snapshots that followers have installed.
  std::uint64_t snapshots = 0;
  // Number of faults of each kind.
  std::map<std::string_view, std::uint64_t> faults;
  // How often each buggify point fired, by name. A buggify point is a place in the product code
  // where the simulator can force a rare but legal behavior (raft/base/buggify.h).
  std::map<std::string_view, std::uint64_t> buggify_points;
  // The injections that occurred, in order.
  std::vector<InjectionRecord> injected;
  // When the run ended or was aborted.
  MonotonicTime ended;
};

// `trace_output` receives the trace as text. May be null.
[[nodiscard]] RunReport run_plan(const RunPlan& plan, std::FILE* trace_output);

}  // namespace lignum::jepsen
