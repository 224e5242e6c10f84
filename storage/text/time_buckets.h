#pragma once

// Divides time into the buckets of a histogram of record counts, such as hours or days, aligned to
// a local time zone. See docs/query.md, "Intervals of counts".
//
// Nodes are unaware of time zones. They count by a fixed interval, the resolution, chosen so that
// each interval lies within one bucket. The client then sums the intervals of each bucket.

#include "raft/base/time.h"
#include "storage/text/time_zone.h"

namespace lignum {

// Immutable; may be used by several threads.
class TimeBuckets {
 public:
  // With a `length` of 0 there is one bucket, which starts at 0.
  TimeBuckets(Duration length, TimeZone zone);

  // Returns a duration that divides the start of every bucket since 1970, or 0 if the length is 0.
  // Performs about 10,000 time zone lookups.
  [[nodiscard]] Duration resolution() const;
  // Returns the start of the bucket that contains `time`.
  [[nodiscard]] WallTime start_of(WallTime time) const;
  // Returns the start of the bucket after the one that starts at `start`. The length must not be 0.
  [[nodiscard]] WallTime next_start(WallTime start) const;

 private:
  // Rounds a clock time down to a multiple of the length.
  [[nodiscard]] WallTime rounded_down(WallTime clock) const;

  Duration length_;
  // The clock time from which multiples are counted.
  WallTime origin_;
  TimeZone zone_;
};

}  // namespace lignum
