#pragma once

// What happened in a run against a real cluster, for the report. All times are seconds since the
// start of the run.

#include <cstdint>
#include <string>
#include <vector>

namespace lignum::jepsen {

// "kill", "node 2"
struct FaultInterval {
  std::string name;
  std::string target;
  double from = 0;
  double to = 0;
};

struct LeaderSpan {
  std::uint32_t group = 0;
  std::uint32_t node = 0;
  double from = 0;
  double to = 0;
};

// One second of the workload.
struct Second {
  std::uint64_t acked = 0;
  std::uint64_t failed = 0;
  std::uint64_t unknown = 0;
  std::uint64_t read = 0;
  // Time until an acknowledgement.
  double p50_ms = 0;
  double p99_ms = 0;
  double max_ms = 0;
};

// No acknowledgement on some shard for longer than 1 s.
struct Pause {
  double from = 0;
  double to = 0;
};

struct Timeline {
  std::string command;
  std::uint64_t seed = 0;
  std::uint32_t nodes = 0;
  std::string verdict;
  bool clean = false;
  double duration = 0;
  // 0 if it did not happen.
  double healed_at = 0;
  double recovered_at = 0;
  std::vector<Second> seconds;
  std::vector<FaultInterval> faults;
  std::vector<LeaderSpan> leaders;
  std::vector<Pause> pauses;
  std::vector<std::string> violations;
};

}  // namespace lignum::jepsen
