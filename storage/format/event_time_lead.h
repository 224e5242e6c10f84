#pragma once

// How far the timestamps of a batch are ahead of its append time. Readers that start by event time
// subtract the largest lead of a shard to find the append time at which to begin.

#include <algorithm>
#include <limits>

#include "raft/base/types.h"

namespace lignum {

// In microseconds. Negative if all records of the batch are older than its append time.
[[nodiscard]] inline TimeUs event_time_lead(TimeMs event_time_max, TimeUs append_time) {
  constexpr TimeMs kMax = std::numeric_limits<TimeUs>::max() / 1000;
  return std::clamp<TimeMs>(event_time_max, 0, kMax) * 1000 - std::max<TimeUs>(append_time, 0);
}

}  // namespace lignum
