#pragma once

// Reads dates and times as programs write them into their logs. Used for ingested lines and for
// times on the command line. The functions are pure, except that a time without a zone is local
// time of this process (TZ).

#include <cstddef>
#include <optional>
#include <string_view>

#include "raft/base/time.h"

namespace lignum::storage {

// The fields of a parsed date and optional time of day.
struct ParsedTime {
  std::optional<int> year;
  int month = 0;  // from 1
  int day = 0;
  int hour = 0;
  int minute = 0;
  int second = 0;
  int microsecond = 0;
  // Minutes east of Greenwich.
  std::optional<int> offset;
  // An abbreviation such as CET, if there is no offset. Points into the text.
  std::string_view zone;
  bool has_time_of_day = false;
  // Number of bytes consumed.
  std::size_t length = 0;
};

// Parses the date and time at the start of `text`, in any common format: RFC 3339 and its variants,
// syslog, ctime, Apache, Java, Redis and others. Formats in which day and month are ambiguous
// (01/02/2026) are not accepted.
[[nodiscard]] std::optional<ParsedTime> leading_time(std::string_view text);
// Parses one specific format, such as "Y-m-dTc". The letters are: Y year, y two-digit year, m
// month, b month name, d day, e day of one or two digits, w weekday name, c time of day with
// optional fraction and zone, H M S hour, minute and second, z zone, and T the separator between
// date and time. A space matches one or more spaces.
[[nodiscard]] std::optional<ParsedTime> leading_time(std::string_view text,
                                                     std::string_view format);

// Converts to a timestamp. Without a year, returns the latest such time up to one day after `now`.
// Returns nothing if the date does not exist or the zone is unknown.
[[nodiscard]] std::optional<WallTime> to_timestamp(const ParsedTime& written, WallTime now);

// Parses seconds, milliseconds, microseconds or nanoseconds since 1970, inferring the unit from the
// magnitude. Returns nothing for values before 1973, which could be durations.
[[nodiscard]] std::optional<WallTime> unix_time(std::string_view number);

// Parses all of `text` as a date with a time of day, or as in unix_time().
[[nodiscard]] std::optional<WallTime> read_time(std::string_view text, WallTime now);

}  // namespace lignum::storage
