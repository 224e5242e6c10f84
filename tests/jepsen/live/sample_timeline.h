#pragma once

#include <cstdint>

#include "jepsen/live/timeline.h"

namespace lignum::jepsen {

struct SampleOptions {
  std::uint64_t seed = 1;
  // In seconds.
  double duration = 300;
  std::uint32_t faults = 12;
};

// A made-up run that looks like one of a real cluster: three nodes, nine groups, and faults that
// stop appends until other nodes lead. The same options give the same run.
[[nodiscard]] Timeline sample_timeline(const SampleOptions& options);

}  // namespace lignum::jepsen
