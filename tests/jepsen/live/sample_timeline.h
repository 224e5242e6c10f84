#pragma once

// Synthetic timelines for testing the HTML report.

#include <cstdint>

#include "jepsen/live/timeline.h"

namespace lignum::jepsen {

struct SampleOptions {
  std::uint64_t seed = 1;
  // In seconds.
  double duration = 300;
  std::uint32_t faults = 12;
};

// Returns a realistic run with three nodes, nine groups, and faults that pause appends until new
// leaders are elected. The result depends only on `options`.
[[nodiscard]] Timeline sample_timeline(const SampleOptions& options);

}  // namespace lignum::jepsen
