#pragma once

// Reduces a failing run to the few faults that are needed for the failure.
//
// Removes faults, weather, users and time while the run still fails for the same reason (shrink.h);
// another reason would be another bug. Each attempt is a whole run. Halves the set of remaining
// strikes again and again (delta debugging, Zeller 2002), so in the end no single strike can be
// removed.

#include <cstdint>
#include <string>
#include <string_view>

#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/function_ref.h"

namespace lignum::jepsen {

// Replaces each number in `what` by "#" and removes the simulated time in front: "leads term 7" and
// "leads term 12" are the same reason. `what` is that of a RunReport or a FailedSeed.
[[nodiscard]] std::string reason_of(std::string_view what);

// The reduced plan, and the report of its run.
struct ShrinkResult {
  RunPlan plan;
  RunReport report;
  std::uint64_t runs = 0;

  // Returns the plan, and a line for each strike.
  [[nodiscard]] std::string describe() const;
};

// `run` is run_plan(), or a function that runs it in another process and reports a crash like other
// failures. `report` is the result of `plan` and must not be clean. After a crash the report has no
// ids of strikes, and none are needed.
[[nodiscard]] ShrinkResult shrink(const RunPlan& plan, const RunReport& report,
                                  FunctionRef<RunReport(const RunPlan&)> run);

}  // namespace lignum::jepsen
