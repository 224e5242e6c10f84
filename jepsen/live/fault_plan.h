#pragma once

// The fault schedule of a live run, either generated from a seed or parsed from a script.

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/live/fault.h"
#include "raft/base/error.h"

namespace lignum::jepsen::live {

// One fault of a run. As a line of a script: "12.5 kill leader for 4".
struct PlannedFault {
  double at = 0;      // seconds since the faults begin
  double length = 0;  // seconds until it ends
  const FaultKind* kind = nullptr;
  // "leader" (the node that leads the most groups then), "all", or numbers: "2", "1+3".
  std::string target;
};

struct PlanOptions {
  std::uint64_t seed = 0;
  std::uint32_t nodes = 3;
  double seconds = 60;
  std::vector<const FaultKind*> kinds;
};

// Faults of the given kinds, ordered by time; all end before `seconds`. The same options give the
// same plan.
[[nodiscard]] std::vector<PlannedFault> draw_plan(const PlanOptions& options);

// Reads a script: one fault a line, and comments after '#'. kInvalidArgument names the line.
[[nodiscard]] Result<std::vector<PlannedFault>> parse_script(std::string_view text,
                                                             std::uint32_t nodes);
[[nodiscard]] std::string script_line(const PlannedFault& fault);

}  // namespace lignum::jepsen::live
