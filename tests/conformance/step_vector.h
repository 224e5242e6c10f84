#pragma once

// Checks one recorded (state, message) -> (state, reply) step: puts a core into the state, delivers
// the message and reports the differences. Not thread-safe.

#include <string>

#include "tests/conformance/golden.h"

namespace lignum::conformance {

struct StepOutcome {
  // Why the state could not be constructed or the vector does not apply. Otherwise empty.
  std::string skipped;
  // The differences. Empty if the results are equal.
  std::string difference;
};

StepOutcome run_step(const GoldenStep& step);

}  // namespace lignum::conformance
