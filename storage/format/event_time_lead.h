#pragma once

// How far the timestamps of a batch are ahead of its append time. Readers that start by event time
// subtract the largest lead of a shard to find the append time at which to begin.

#include <algorithm>

#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

// Negative if all records of the batch are older than its append time.
[[nodiscard]] inline Duration event_time_lead(TimeMs event_time_max, WallTime append_time) {
  constexpr TimeMs kMax = to_millis(WallTime::max());
  return WallTime(std::clamp<TimeMs>(event_time_max, 0, kMax) * kMillisecond) -
         std::max(append_time, WallTime());
}

}  // namespace lignum
