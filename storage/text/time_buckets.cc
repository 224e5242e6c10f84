#include "storage/text/time_buckets.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "raft/base/time.h"
#include "storage/text/time_zone.h"

namespace lignum {

namespace {

constexpr Duration kWeek = 7 * kDay;
// January 5, 1970.
constexpr WallTime kFirstMonday{4 * kDay};
// About 18,000 years. Sums of times and lengths cannot overflow.
constexpr Duration kLengthMax = Duration::max() / 16;
// The year 2050. Later transitions only repeat the rules of earlier years.
constexpr WallTime kRulesEnd{4175 * kWeek};

Duration common_divisor(Duration left, Duration right) {
  return Duration(std::gcd(left.count(), right.count()));
}

}  // namespace

TimeBuckets::TimeBuckets(Duration length, TimeZone zone)
    : length_(std::min(length, kLengthMax)),
      origin_(length_ % kWeek == Duration::zero() ? kFirstMonday : WallTime()),
      zone_(std::move(zone)) {}

Duration TimeBuckets::resolution() const {
  if (length_ == Duration::zero()) return Duration::zero();
  Duration offset = zone_.offset_at(WallTime());
  Duration resolution = common_divisor(common_divisor(length_, origin_.time_since_epoch()), offset);
  // No zone has changed its offset twice within three days.
  constexpr Duration kStride = 3 * kDay;
  for (WallTime time{kStride}; time < kRulesEnd; time += kStride) {
    const Duration previous = std::exchange(offset, zone_.offset_at(time));
    if (offset == previous) continue;
    const WallTime transition = zone_.transition_between(time - kStride, time);
    resolution = common_divisor(resolution, common_divisor(offset, transition.time_since_epoch()));
  }
  return resolution;
}

WallTime TimeBuckets::rounded_down(WallTime clock) const {
  const Duration into = (clock - origin_) % length_;
  return clock - (into < Duration::zero() ? into + length_ : into);
}

WallTime TimeBuckets::start_of(WallTime time) const {
  if (length_ == Duration::zero()) return WallTime();
  if (length_ % kDay == Duration::zero())
    return zone_.first_moment_of(rounded_down(time + zone_.offset_at(time)));
  while (true) {
    const Duration offset = zone_.offset_at(time);
    const WallTime clock = rounded_down(time + offset);
    if (zone_.offset_at(clock - offset) == offset) return clock - offset;
    // The offset has changed since then. The bucket starts there if the clock jumped over its time.
    const WallTime transition = zone_.transition_between(clock - offset, time);
    time = transition - Duration(1);
    if (time + zone_.offset_at(time) < clock) return transition;
  }
}

WallTime TimeBuckets::next_start(WallTime start) const {
  WallTime inside = start;
  WallTime beyond = start + 2 * (length_ + kDay);
  while (beyond - inside > Duration(1)) {
    const WallTime middle = inside + (beyond - inside) / 2;
    (start_of(middle) > start ? beyond : inside) = middle;
  }
  return beyond;
}

}  // namespace lignum
