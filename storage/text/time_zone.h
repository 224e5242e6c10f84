#pragma once

// Time zones: the offset from UTC at any moment, for the zone of the process or one that is named.
// Used to parse times and to align counts to local days and hours.
//
// A *moment* counts from 1970 UTC. A *clock time* is a moment plus its offset, so that
// multiples of 24 hours are local midnights. Both must be within a quarter of the range of
// WallTime.

#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum {

// Immutable; may be used by several threads. Never changes the zone of the process.
class TimeZone {
 public:
  [[nodiscard]] static TimeZone utc() { return fixed(Duration::zero()); }
  // The zone of the C library: TZ, or /etc/localtime.
  [[nodiscard]] static TimeZone local();
  // An IANA name such as Europe/Berlin, or an offset such as +05:30. Reads the system's tzdata when
  // a name is first used. kInvalidArgument if it has no such zone.
  [[nodiscard]] static Result<TimeZone> named(std::string_view name);

  // Returns the offset from UTC at `moment`; positive east of Greenwich.
  [[nodiscard]] Duration offset_at(WallTime moment) const { return offset_at_(moment); }
  // Returns the first moment at which the clock shows `clock`, or jumps over it.
  [[nodiscard]] WallTime first_moment_of(WallTime clock) const;
  // Returns a moment in (before, after] at which the offset becomes that of `after`. `before` and
  // `after` must have different offsets.
  [[nodiscard]] WallTime transition_between(WallTime before, WallTime after) const;

 private:
  explicit TimeZone(CopyableFunction<Duration(WallTime)> offset_at)
      : offset_at_(std::move(offset_at)) {}
  [[nodiscard]] static TimeZone fixed(Duration offset);

  CopyableFunction<Duration(WallTime)> offset_at_;
};

// Like parse_time() of units.h, but times without a zone of their own are in `zone`.
[[nodiscard]] Result<WallTime> parse_time(std::string_view text, WallTime now,
                                          const TimeZone& zone);

}  // namespace lignum
