#pragma once

// Aggregates and prints the results of `jepsen sim`. Each run simulates a whole cluster under
// faults and is determined by one random seed. The worker processes of seed_runner.h send their
// reports to the parent process as lines of text.

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

// Serializes a report as one line, without newlines even if RunReport::what contains some.
[[nodiscard]] std::string report_line(const RunReport& report);
// Parses a line that report_line() produced. A malformed line fails a CHECK.
[[nodiscard]] RunReport parse_report(const std::string& line);

// Returns a copy of `name` that is never freed, because reports hold the names of faults as
// string_views. Use it only for names from a small, fixed set.
[[nodiscard]] std::string_view intern_name(const std::string& name);

// A failed run. `what` is the failure message.
struct FailedSeed {
  std::uint64_t seed = 0;
  Verdict verdict = Verdict::kSafety;
  std::string what;
};

// The totals over all runs of one call of run_seeds().
struct SeedRunnerReport {
  // Runs that have ended.
  std::uint64_t seeds = 0;
  // True if the user stopped before all runs had ended.
  bool interrupted = false;
  std::vector<FailedSeed> failed;
  // The virtual time that passed, and the number of simulator events that ran.
  Duration simulated{};
  std::uint64_t steps = 0;
  WorkloadCounts counts;
  // Seeds in which a node crashed or was disconnected under load, and the append requests that were
  // acknowledged in them.
  std::uint64_t disrupted_seeds = 0;
  std::uint64_t requests_in_disrupted = 0;
  // Snapshots that followers installed.
  std::uint64_t snapshots = 0;
  // The number of injected faults, by kind.
  std::map<std::string_view, std::uint64_t> faults;
  // How often each buggify point fired, by name. A buggify point is a place in the product code
  // where the simulator can force a rare but legal behavior (raft/base/buggify.h).
  std::map<std::string_view, std::uint64_t> buggify_points;
  // A hash over the runs in seed order. The simulator is deterministic, so two uninterrupted
  // executions of the same seeds must give the same hash.
  std::uint64_t hash = 0;
  // Elapsed real time.
  double seconds = 0;
  // CPU time summed over all workers.
  double cpu_seconds = 0;
  // The number of worker processes.
  unsigned jobs = 1;

  // Returns the worst verdict: safety, then crash, then liveness.
  [[nodiscard]] Verdict worst() const;
};

// Describes one run. For a crashed run there is only the reason.
void print_report(const RunReport& report);
void print_summary(const SeedRunnerReport& report);

}  // namespace lignum::jepsen
