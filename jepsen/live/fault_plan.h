#pragma once

// The fault schedule of `jepsen live`, which tests a cluster of real logd processes. A plan is
// either generated from a seed or parsed from a script, and LiveNemesis executes it.
//
// A script has one fault per line, as `AT FAULT TARGET for LENGTH`, such as "12.5 kill leader for
// 4". AT and LENGTH are seconds, FAULT is a name from the table in fault.cc (kill, partition,
// power-loss ...), and TARGET is as in PlannedFault. Lines may be in any order, and '#' starts a
// comment.

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/live/fault.h"
#include "raft/base/error.h"

namespace lignum::jepsen::live {

// One fault of a run.
struct PlannedFault {
  double at = 0;      // seconds since the faults begin
  double length = 0;  // seconds until it ends
  const FaultKind* kind = nullptr;
  // The nodes to affect: "leader" (the node that leads the most Raft groups at that time), "meta"
  // (the leader of group 0), "all", or node numbers from 1, joined by '+': "2", "1+3". If a link
  // has only one node, its other end is the next node.
  std::string target;
};

struct PlanOptions {
  std::uint64_t seed = 0;
  std::uint32_t nodes = 3;
  double seconds = 60;
  std::vector<const FaultKind*> kinds;
};

// Generates random faults of the given kinds, ordered by time; all end within `options.seconds`.
// The same options give the same plan.
[[nodiscard]] std::vector<PlannedFault> draw_plan(const PlanOptions& options);

// Plans each of the kinds once, in a random order, for `options.seconds` each.
[[nodiscard]] std::vector<PlannedFault> draw_steady_plan(const PlanOptions& options);

// Parses a script for a cluster of `nodes` nodes. kInvalidArgument names the invalid line.
[[nodiscard]] Result<std::vector<PlannedFault>> parse_script(std::string_view text,
                                                             std::uint32_t nodes);
// Formats a fault as a line of a script.
[[nodiscard]] std::string script_line(const PlannedFault& fault);

}  // namespace lignum::jepsen::live
