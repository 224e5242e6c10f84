#pragma once

// Computes how far the event times of a batch (the timestamps that the producer assigned) are ahead
// of its append time (when the leader accepted it). The log is ordered only by append time. A
// reader that wants all records from some event time on therefore subtracts the shard's largest
// lead from that time, to find the append time at which to begin.

#include <algorithm>

#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

// `event_time_max` is the latest event time in the batch. The result is negative if all records of
// the batch are older than its append time.
[[nodiscard]] inline Duration event_time_lead(TimeMs event_time_max, WallTime append_time) {
  constexpr TimeMs kMax = to_millis(WallTime::max());
  return WallTime(std::clamp<TimeMs>(event_time_max, 0, kMax) * kMillisecond) -
         std::max(append_time, WallTime());
}

}  // namespace lignum
