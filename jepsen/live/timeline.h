#pragma once

// The events and statistics of a live run, from which report.h writes the HTML report. A live run
// (`jepsen live`) injects faults into a cluster of real server processes. Times are seconds since
// the start of the run, unless a name ends in _ms.

#include <cstdint>
#include <string>
#include <vector>

namespace lignum::jepsen {

// The period in which one fault was active, for example the fault "kill" with the target "node 2".
struct FaultInterval {
  std::string name;
  std::string target;
  double from = 0;
  double to = 0;
};

// A period in which `node` led the Raft group `group`.
struct LeaderSpan {
  std::uint32_t group = 0;
  std::uint32_t node = 0;
  double from = 0;
  double to = 0;
};

// One second of the workload.
struct SecondStats {
  // Appends by outcome: acknowledged, definitely failed, or unknown.
  std::uint64_t acked = 0;
  std::uint64_t failed = 0;
  std::uint64_t unknown = 0;
  // Records that readers received.
  std::uint64_t read = 0;
  // Latency from the start of an append to its acknowledgement.
  double p50_ms = 0;
  double p99_ms = 0;
  double max_ms = 0;
};

// A period of more than 1 s in which some shard acknowledged no append.
struct Pause {
  double from = 0;
  double to = 0;
};

// The work of one feature (features/feature.h), such as "backups" and "12 complete, 3 failed",
// or the availability during one steady fault.
struct FeatureSummary {
  std::string name;
  std::string counts;
};

struct Timeline {
  // The command line that repeats the run.
  std::string command;
  std::uint64_t seed = 0;
  std::uint32_t nodes = 0;
  // The result of the run in words.
  std::string verdict;
  // True if the run passed.
  bool clean = false;
  double duration = 0;
  // When all faults had ended, and when every shard then accepted appends again. 0 if the run did
  // not get that far.
  double healed_at = 0;
  double recovered_at = 0;
  // One element for each second of the run.
  std::vector<SecondStats> seconds;
  std::vector<FaultInterval> faults;
  std::vector<LeaderSpan> leaders;
  std::vector<Pause> pauses;
  std::vector<FeatureSummary> features;
  // One message for each failed check or node error.
  std::vector<std::string> violations;
};

}  // namespace lignum::jepsen
