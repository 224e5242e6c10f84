#include "net/client/tail/time_buckets.h"

#include <algorithm>
#include <limits>
#include <numeric>
#include <utility>

#include "raft/base/types.h"
#include "storage/text/time_zone.h"

namespace lignum {

namespace {

constexpr TimeUs kDayUs = TimeUs{86'400} * 1'000'000;
constexpr TimeUs kWeekUs = 7 * kDayUs;
// January 5, 1970.
constexpr TimeUs kFirstMonday = 4 * kDayUs;
// About 18,000 years. Sums of times and lengths cannot overflow.
constexpr TimeUs kLengthMax = std::numeric_limits<TimeUs>::max() / 16;
// The year 2050. Later transitions only repeat the rules of earlier years.
constexpr TimeUs kRulesEnd = 4175 * kWeekUs;

}  // namespace

TimeBuckets::TimeBuckets(TimeUs length, TimeZone zone)
    : length_(std::min(length, kLengthMax)),
      origin_(length_ % kWeekUs == 0 ? kFirstMonday : 0),
      zone_(std::move(zone)) {}

TimeUs TimeBuckets::resolution() const {
  if (length_ == 0) return 0;
  TimeUs offset = zone_.offset_at(0);
  TimeUs resolution = std::gcd(std::gcd(length_, origin_), offset);
  // No zone has changed its offset twice within three days.
  constexpr TimeUs kStride = 3 * kDayUs;
  for (TimeUs time = kStride; time < kRulesEnd; time += kStride) {
    const TimeUs previous = std::exchange(offset, zone_.offset_at(time));
    if (offset == previous) continue;
    const TimeUs transition = zone_.transition_between(time - kStride, time);
    resolution = std::gcd(resolution, std::gcd(offset, transition));
  }
  return resolution;
}

TimeUs TimeBuckets::rounded_down(TimeUs clock) const {
  const TimeUs into = (clock - origin_) % length_;
  return clock - (into < 0 ? into + length_ : into);
}

TimeUs TimeBuckets::start_of(TimeUs time) const {
  if (length_ == 0) return 0;
  if (length_ % kDayUs == 0)
    return zone_.first_moment_of(rounded_down(time + zone_.offset_at(time)));
  while (true) {
    const TimeUs offset = zone_.offset_at(time);
    const TimeUs clock = rounded_down(time + offset);
    if (zone_.offset_at(clock - offset) == offset) return clock - offset;
    // The offset has changed since then. The bucket starts there if the clock jumped over its time.
    const TimeUs transition = zone_.transition_between(clock - offset, time);
    time = transition - 1;
    if (time + zone_.offset_at(time) < clock) return transition;
  }
}

TimeUs TimeBuckets::next_start(TimeUs start) const {
  TimeUs inside = start;
  TimeUs beyond = start + 2 * (length_ + kDayUs);
  while (beyond - inside > 1) {
    const TimeUs middle = inside + (beyond - inside) / 2;
    (start_of(middle) > start ? beyond : inside) = middle;
  }
  return beyond;
}

}  // namespace lignum
