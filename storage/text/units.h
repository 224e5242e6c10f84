#pragma once

// Parses and prints sizes, durations and times, for command lines, settings and messages. The
// functions read no clock: the caller passes `now`.

#include <chrono>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

// Parses decimal digits only: 010 is ten; signs, spaces, decimal points and 0x10 are rejected.
// Numbers above `most` are rejected too, whereas strtoull would saturate and make a trim delete
// everything.
[[nodiscard]] Result<std::uint64_t> parse_whole_number(
    std::string_view text, std::uint64_t most = std::numeric_limits<std::uint64_t>::max());

// "4096", "64KiB", "1MiB", "2GiB" (binary) or "1kB", "5MB" (decimal). Below 2^63.
[[nodiscard]] Result<std::uint64_t> parse_size(std::string_view text);
// Like parse_size(), for retention limits. A number below 1 MiB needs a unit: "50" usually means
// 50GiB, and a limit of 50 bytes would delete nearly everything.
[[nodiscard]] Result<std::uint64_t> parse_size_limit(std::string_view text);
// Bytes per second, as "10MiB/s" or "10MiB".
[[nodiscard]] Result<std::uint64_t> parse_rate(std::string_view text);

// Like in Go: "300ms", "1.5s", "5m", "2h30m", "7d", "2w". A number without a unit is refused.
[[nodiscard]] Result<Duration> parse_duration(std::string_view text);

// Like parse_duration(), for settings: whole milliseconds, up to 2^63 - 1. Spaces are allowed.
[[nodiscard]] Result<std::chrono::milliseconds> parse_period(std::string_view text);
// Like parse_period(), for every setting that says how long something is kept. It refuses "12m",
// which is meant as months as often as minutes, but accepts "2h30m".
[[nodiscard]] Result<std::chrono::milliseconds> parse_retention_period(std::string_view text);
// Applies only that rule, also to the times "-12m" and "12m ago". Any other text passes.
[[nodiscard]] Result<void> check_minutes_or_months(std::string_view text);

// Parses a duration that is used as a timeout. kInvalidArgument for 0 and above 36500d.
[[nodiscard]] Result<std::chrono::milliseconds> parse_wait(std::string_view text);

// A date and time as in storage/text/time_parser.h, with the year, so that it does not depend on
// the current time.
[[nodiscard]] Result<WallTime> parse_calendar_time(std::string_view text);
// Parses a point in time in any of these forms:
//   2026-11-23T10:00:00Z   with Z or an offset; fractions are taken
//   2026-11-23 10:00[:00]  local time; a bare date is its midnight
//   Nov 23 10:00:00        and other forms that logs have (storage/text/time_parser.h)
//   1700000000             since 1970, in seconds to nanoseconds; @0 is always seconds
//   5m, -5m, 5 min ago     that long ago, but not before 1970; a month has 30 days
//   10:00, yesterday 18:00 of today, of yesterday
//   now, today, yesterday
// Dates that do not exist (2026-02-30) are refused.
[[nodiscard]] Result<WallTime> parse_time(std::string_view text, WallTime now);
// True for 10:00 and the like, which parse_time() interprets as today, even if in the future.
[[nodiscard]] bool is_time_of_day(std::string_view text);

enum class Zone : std::uint8_t { kLocal, kUtc };

// "2026-11-23T10:00:00.123456Z" or, local, with the offset.
[[nodiscard]] std::string rfc3339(WallTime time, Zone zone);
// False for times before the year 0 and after 9999, which have no such form.
[[nodiscard]] bool has_rfc3339(TimeMs time);
// "Nov 23 10:00:00.123".
[[nodiscard]] std::string short_time(WallTime time, Zone zone);
// 1234567 as "1,234,567".
[[nodiscard]] std::string grouped(std::uint64_t number);
// "1 stream" or "2 streams".
[[nodiscard]] std::string with_count(std::uint64_t count, std::string_view noun);
// In the largest unit that loses nothing, so that the text can be parsed again: "1536MiB", "36h".
[[nodiscard]] std::string exact_size(std::uint64_t bytes);
[[nodiscard]] std::string exact_period(std::chrono::milliseconds period);
// The same for parse_retention_period(): "90min".
[[nodiscard]] std::string exact_retention_period(std::chrono::milliseconds period);

// "1.5 GiB".
[[nodiscard]] std::string human_bytes(std::uint64_t bytes);
// "7d", "2h30m", "350ms".
[[nodiscard]] std::string human_duration(std::chrono::milliseconds duration);
// Formats a clock offset: "1h". Offsets above a minute are rounded.
[[nodiscard]] std::string clock_difference(Duration ahead);
// Formats a clock offset with its direction: "1h ahead of", "1s200ms behind".
[[nodiscard]] std::string clock_distance(Duration ahead);

}  // namespace lignum
