#pragma once

// Reduces a failing run of the cluster simulator to the few faults that the failure needs, for
// `jepsen sim --shrink`. An injection is one occurrence of a fault.
//
// Removes faults, link conditions, users and time as long as the run still fails for the same
// reason (reason_of()); a different reason would be a different bug. Each attempt is a complete
// run. The set of injections is bisected repeatedly (delta debugging, Zeller 2002) until no single
// injection can be removed.

#include <cstdint>
#include <string>
#include <string_view>

#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/function_ref.h"

namespace lignum::jepsen {

// Replaces each number in `what` by "#" and removes the simulated time in front: "leads term 7" and
// "leads term 12" are the same reason. `what` is the failure message of a RunReport or a
// FailedSeed.
[[nodiscard]] std::string reason_of(std::string_view what);

// The reduced plan, and the report of its run.
struct ShrinkResult {
  RunPlan plan;
  RunReport report;
  // The number of runs that shrinking took.
  std::uint64_t runs = 0;

  // Describes the plan, with one line per injection.
  [[nodiscard]] std::string describe() const;
};

// `run` is run_plan(), or a function that calls it in a subprocess and reports a crash like any
// other failure. `report` is the result of `plan` and must not be clean. The report of a crash has
// no injection IDs, and none are needed.
[[nodiscard]] ShrinkResult shrink(const RunPlan& plan, const RunReport& report,
                                  FunctionRef<RunReport(const RunPlan&)> run);

}  // namespace lignum::jepsen
