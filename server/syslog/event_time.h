#pragma once

// Chooses the event time of a syslog message. The time of arrival settles what the timestamp leaves
// open or makes implausible (docs/inputs.md#timestamps). The functions are thread-safe.

#include <optional>

#include "raft/base/time.h"
#include "storage/text/time_parser.h"

namespace lignum::server::syslog {

// What a timestamp says. It is empty if the sender has marked its clock as unreliable.
struct ClockReading {
  // The time in the written zone, or else in the node's. Unset if the zone's name is unknown.
  std::optional<WallTime> time{};
  // The date and the time of day, as if they were UTC. Unset if the timestamp has a numeric offset,
  // which leaves no zone to infer.
  std::optional<WallTime> as_utc{};
  // True if `time` does not rest on the assumption that the sender is in the node's zone.
  bool has_zone = false;
};

[[nodiscard]] ClockReading clock_reading(storage::ParsedTime parsed, WallTime arrival);

// Returns `reading.time`, the same time of day in another zone, or nothing if neither is plausible.
[[nodiscard]] std::optional<WallTime> plausible_time(const ClockReading& reading, WallTime arrival);

}  // namespace lignum::server::syslog
