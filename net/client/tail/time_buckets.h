#pragma once

// Time-zone-aware intervals for counts (docs/query.md, "Intervals of counts").
//
// Nodes are unaware of time zones. They count by a fixed interval, the resolution, chosen so that
// each interval lies within one bucket. The client then sums the intervals of each bucket.

#include "raft/base/types.h"
#include "storage/text/time_zone.h"

namespace lignum {

// Immutable; may be used by several threads. All times are in microseconds.
class TimeBuckets {
 public:
  // With a `length` of 0 there is one bucket, which starts at 0.
  TimeBuckets(TimeUs length, TimeZone zone);

  // Returns a duration that divides the start of every bucket since 1970, or 0 if the length is 0.
  // Performs about 10,000 time zone lookups.
  [[nodiscard]] TimeUs resolution() const;
  // Returns the start of the bucket that contains `time`.
  [[nodiscard]] TimeUs start_of(TimeUs time) const;
  // Returns the start of the bucket after the one that starts at `start`. The length is not 0.
  [[nodiscard]] TimeUs next_start(TimeUs start) const;

 private:
  // Rounds a clock time down to a multiple of the length.
  [[nodiscard]] TimeUs rounded_down(TimeUs clock) const;

  TimeUs length_;
  // The clock time from which multiples are counted.
  TimeUs origin_;
  TimeZone zone_;
};

}  // namespace lignum
