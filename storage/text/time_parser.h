#pragma once

// Reads dates and times as programs write them into their logs. Pure, except that a time without a
// zone is local time of this process (TZ).

#include <cstddef>
#include <optional>
#include <string_view>

#include "raft/base/types.h"

namespace lignum::storage {

// A date, and mostly a time of day, as they are written.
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
  // Bytes of the text that it takes.
  std::size_t length = 0;
};

// The date and time at the front of `text`, in any common format: RFC 3339 and its relatives,
// syslog, ctime, Apache, Java, Redis and others. Formats in which day and month could be confused
// (01/02/2026) are not taken.
[[nodiscard]] std::optional<ParsedTime> leading_time(std::string_view text);
// The same in one format. Its letters are those of kFormats in time_parser.cc.
[[nodiscard]] std::optional<ParsedTime> leading_time(std::string_view text,
                                                     std::string_view format);

// The moment that is meant. Without a year it is the last such moment before `now`, or up to a day
// after it. Nothing if the calendar does not have the date, or if nobody can know the zone.
[[nodiscard]] std::optional<TimeUs> moment_of(const ParsedTime& written, TimeUs now);

// A number of seconds, milliseconds, microseconds or nanoseconds since 1970: its size tells which.
// Nothing for smaller numbers than those of 1973, which may as well be durations.
[[nodiscard]] std::optional<TimeUs> unix_time(std::string_view number);

// The moment that the whole of `text` means: a date with a time of day, or a number as above.
[[nodiscard]] std::optional<TimeUs> read_time(std::string_view text, TimeUs now);

}  // namespace lignum::storage
