#include "server/syslog/event_time.h"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <optional>
#include <ratio>

#include "raft/base/time.h"
#include "storage/text/time_parser.h"

namespace lignum::server::syslog {

namespace {

// A time this close to the arrival needs no explanation.
constexpr Duration kClockSkewMax = 5 * kMinute;
// Another zone is assumed only if it brings the time this close to the arrival.
constexpr Duration kZoneErrorMax = 2 * kMinute;
// Relays deliver backlogs, whose times are right. Without a zone, a delay of about an hour or more
// cannot be told from a sender further west whose clock is inexact.
constexpr Duration kDelayMax = 30 * kDay;
constexpr Duration kDelayWithoutZoneMax = 50 * kMinute;

// True if some place has this offset from UTC, in summer or in winter.
bool is_zone_offset(std::chrono::minutes offset) {
  constexpr auto kFractional = std::to_array<std::int64_t>(
      {-570, -210, -150, 210, 270, 330, 345, 390, 525, 570, 630, 765, 825});
  if (offset % kHour == Duration::zero()) return offset >= -12 * kHour && offset <= 14 * kHour;
  return std::ranges::find(kFractional, offset.count()) != kFractional.end();
}

std::optional<WallTime> in_fitting_zone(WallTime as_utc, WallTime arrival) {
  using QuarterHours = std::chrono::duration<std::int64_t, std::ratio<900>>;
  const std::chrono::minutes offset = std::chrono::round<QuarterHours>(as_utc - arrival);
  const WallTime time = as_utc - offset;
  if (!is_zone_offset(offset) || std::chrono::abs(time - arrival) > kZoneErrorMax)
    return std::nullopt;
  return time;
}

}  // namespace

ClockReading clock_reading(storage::ParsedTime parsed, WallTime arrival) {
  // A missing year is the latest that puts the time at most a day ahead, which covers all zones.
  ClockReading reading{.time = storage::to_timestamp(parsed, arrival),
                       .has_zone = parsed.offset || !parsed.zone.empty()};
  if (parsed.offset) return reading;
  parsed.offset = 0;
  reading.as_utc = storage::to_timestamp(parsed, arrival);
  return reading;
}

std::optional<WallTime> plausible_time(const ClockReading& reading, WallTime arrival) {
  const auto is_within = [&](Duration delay) {
    return reading.time && *reading.time >= arrival - delay &&
           *reading.time <= arrival + kClockSkewMax;
  };
  if (is_within(kClockSkewMax)) return reading.time;
  // This also overrides a zone's name, which is free text on devices: many write CET all year.
  if (reading.as_utc) {
    if (const auto time = in_fitting_zone(*reading.as_utc, arrival)) return time;
  }
  return is_within(reading.has_zone ? kDelayMax : kDelayWithoutZoneMax) ? reading.time
                                                                        : std::nullopt;
}

}  // namespace lignum::server::syslog
