#pragma once

// The intervals of a count in a time zone (docs/query.md, "Intervals of counts").
//
// Nodes know no zones. They count by a fixed interval, the resolution, which is short enough that
// each one lies within one bucket. The client then adds these up.

#include "raft/base/types.h"
#include "storage/text/time_zone.h"

namespace lignum {

// Immutable; may be used by several threads. All times are in microseconds.
class TimeBuckets {
 public:
  // With a `length` of 0 there is one bucket, which starts at 0.
  TimeBuckets(TimeUs length, TimeZone zone);

  // Returns a duration that divides the start of every bucket since 1970; 0 if the length is 0.
  // Takes some 10,000 lookups in the zone.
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
