#pragma once

// Reads dates and times as programs write them into their logs. Pure, except that a time without a
// zone is local time of this process (TZ).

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
// Parses one specific format. See kFormats in time_parser.cc for the format letters.
[[nodiscard]] std::optional<ParsedTime> leading_time(std::string_view text,
                                                     std::string_view format);

// Converts to a timestamp. Without a year, returns the latest such time up to one day after `now`.
// Returns nothing if the date does not exist or the zone is unknown.
[[nodiscard]] std::optional<WallTime> moment_of(const ParsedTime& written, WallTime now);

// Parses seconds, milliseconds, microseconds or nanoseconds since 1970, inferring the unit from the
// magnitude. Returns nothing for values before 1973, which could be durations.
[[nodiscard]] std::optional<WallTime> unix_time(std::string_view number);

// Parses all of `text` as a date with a time of day, or as in unix_time().
[[nodiscard]] std::optional<WallTime> read_time(std::string_view text, WallTime now);

}  // namespace lignum::storage
