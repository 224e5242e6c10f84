#pragma once

// Aggregates and prints the results of simulated runs.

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

// Serializes a report as one line, without newlines even if `what` contains some.
[[nodiscard]] std::string report_line(const RunReport& report);
// Parses a line of report_line() (CHECKed).
[[nodiscard]] RunReport parse_report(const std::string& line);

// Returns a copy of the text that is never freed, because reports refer to the names of faults. Use
// it only for the few names that exist.
[[nodiscard]] std::string_view intern_name(const std::string& name);

// A failed run.
struct FailedSeed {
  std::uint64_t seed = 0;
  Verdict verdict = Verdict::kSafety;
  std::string what;
};

struct SeedRunnerReport {
  // Runs that have ended.
  std::uint64_t seeds = 0;
  // True if the user stopped before all runs had ended.
  bool interrupted = false;
  std::vector<FailedSeed> failed;
  Duration simulated{};
  std::uint64_t steps = 0;
  WorkloadCounts counts;
  // Seeds in which a node crashed or was disconnected under load, and the append requests that were
  // acknowledged in them.
  std::uint64_t disrupted_seeds = 0;
  std::uint64_t requests_in_disrupted = 0;
  std::uint64_t snapshots = 0;
  std::map<std::string_view, std::uint64_t> faults;
  // How often each buggify point (raft/base/buggify.h) fired, by name.
  std::map<std::string_view, std::uint64_t> buggify_points;
  // Digest of all seeds in their order. Two uninterrupted runs of the same seeds must have the same
  // one.
  std::uint64_t hash = 0;
  double seconds = 0;
  // CPU time summed over all workers.
  double cpu_seconds = 0;
  unsigned jobs = 1;

  // Returns the worst verdict: safety, then crash, then liveness.
  [[nodiscard]] Verdict worst() const;
};

// Describes one run. For a crashed run there is only the reason.
void print_report(const RunReport& report);
void print_summary(const SeedRunnerReport& report);

}  // namespace lignum::jepsen
