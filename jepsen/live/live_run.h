#pragma once

// One run of `jepsen live`, from startup to verdict: clients use a cluster of real logd processes
// while faults are injected, and their history of operations is then checked for linearizability.

#include <cstdint>
#include <filesystem>
#include <string>
#include <vector>

#include "jepsen/live/fault_plan.h"
#include "jepsen/live/features/feature.h"
#include "jepsen/live/sandbox.h"

namespace lignum::jepsen::live {

struct LiveOptions {
  std::string command;  // repeats the run; for the report
  // Where the report of the run is written.
  std::filesystem::path report;
  std::uint64_t seed = 0;
  std::uint32_t nodes = 3;
  // The length of the phase in which faults are injected.
  double seconds = 60;
  std::vector<PlannedFault> plan;
  // The faults are injected one at a time, and availability is judged during each.
  bool steady = false;
  // In the order of feature_kinds().
  std::vector<const FeatureKind*> features;
  // The directory that receives the nodes' logs and data and the history, if the run fails or
  // `keep` is set.
  std::filesystem::path evidence;
  bool keep = false;
};

// Starts the nodes and the workload in `sandbox`, the isolated environment of the run, injects the
// planned faults, heals them and checks the history. Prints its progress. Returns the exit code
// (jepsen/README.md).
[[nodiscard]] int live_run(const LiveOptions& options, const Sandbox& sandbox);

}  // namespace lignum::jepsen::live
