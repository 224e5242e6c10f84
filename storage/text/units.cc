#include "storage/text/units.h"

#include <fmt/compile.h>
#include <fmt/format.h>
#include <time.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <ctime>
#include <expected>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/time_parser.h"
#include "storage/text/time_zone.h"

namespace lignum {

namespace {

// Seconds since 1970: years have four digits.
constexpr double kYear10000 = 253'402'300'800;

// Holds every whole number of 64 bits exactly.
using Exact = long double;
// The disk formats and the protocol store signed numbers.
constexpr std::int64_t kNumberMax = std::numeric_limits<std::int64_t>::max();

struct Number {
  Exact value = 0;
  std::string_view rest;
};

std::optional<Number> leading_number(std::string_view text) {
  // For a long double that may be "nan" or "inf", libstdc++ 12 reads on until it finds a NUL byte.
  const std::string digits(text.substr(0, text.find_first_not_of("0123456789.")));
  Exact value = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value,
                                            std::chars_format::fixed);
  if (error != std::errc{} || !std::isfinite(value)) return std::nullopt;
  return Number{.value = value, .rest = text.substr(static_cast<std::size_t>(end - digits.data()))};
}

template <std::size_t kCount>
using Units = std::array<std::pair<std::string_view, double>, kCount>;

// The binary ones first, from the largest down.
constexpr Units<15> kSizeUnits = {{{"EiB", 0x1p60},
                                   {"PiB", 0x1p50},
                                   {"TiB", 0x1p40},
                                   {"GiB", 0x1p30},
                                   {"MiB", 0x1p20},
                                   {"KiB", 0x1p10},
                                   {"B", 1},
                                   {"", 1},
                                   {"kB", 1e3},
                                   {"KB", 1e3},
                                   {"MB", 1e6},
                                   {"GB", 1e9},
                                   {"TB", 1e12},
                                   {"PB", 1e15},
                                   {"EB", 1e18}}};

// In milliseconds, from the largest down.
constexpr Units<5> kPeriodUnits = {
    {{"d", 86400e3}, {"h", 3600e3}, {"m", 60e3}, {"s", 1e3}, {"ms", 1}}};

constexpr double kMicrosPerDay = 86400e6;
constexpr Units<27> kTimeUnits = {{{"ns", 1e-3},
                                   {"us", 1},
                                   {"ms", 1e3},
                                   {"s", 1e6},
                                   {"sec", 1e6},
                                   {"secs", 1e6},
                                   {"second", 1e6},
                                   {"seconds", 1e6},
                                   {"m", 60e6},
                                   {"min", 60e6},
                                   {"mins", 60e6},
                                   {"minute", 60e6},
                                   {"minutes", 60e6},
                                   {"h", 3600e6},
                                   {"hr", 3600e6},
                                   {"hour", 3600e6},
                                   {"hours", 3600e6},
                                   {"d", kMicrosPerDay},
                                   {"day", kMicrosPerDay},
                                   {"days", kMicrosPerDay},
                                   {"w", 7 * kMicrosPerDay},
                                   {"week", 7 * kMicrosPerDay},
                                   {"weeks", 7 * kMicrosPerDay},
                                   {"month", 30 * kMicrosPerDay},
                                   {"months", 30 * kMicrosPerDay},
                                   {"year", 365 * kMicrosPerDay},
                                   {"years", 365 * kMicrosPerDay}}};

std::string_view without_space(std::string_view text) {
  return text.substr(std::min(text.find_first_not_of(' '), text.size()));
}

enum class Spaces : std::uint8_t { kRefused, kAllowed };

// Returns the first word of `text`, which ends at a digit or a space, if it is a unit of time.
const std::pair<std::string_view, double>* leading_time_unit(std::string_view text) {
  const std::string_view word = text.substr(0, text.find_first_of("0123456789 "));
  const auto* const unit =
      std::ranges::find(kTimeUnits, word, [](const auto& known) { return known.first; });
  return unit == kTimeUnits.end() ? nullptr : unit;
}

// True if a valid period has the unit "m", and no other unit below a day shows what that means.
bool has_ambiguous_m(std::string_view text) {
  bool has_m = false;
  while (const auto number = leading_number(without_space(text))) {
    text = without_space(number->rest);
    const auto& [word, micros] = *leading_time_unit(text);
    if (word != "m" && micros < kMicrosPerDay) return false;
    has_m = has_m || word == "m";
    text.remove_prefix(word.size());
  }
  return has_m;
}

// The length of "2h30m" or, with spaces, "2 hours 30 minutes", in units of `unit_us` microseconds.
std::optional<Exact> sum_of_units(std::string_view text, Spaces spaces, Exact unit_us = 1) {
  if (text.empty()) return std::nullopt;
  Exact total = 0;
  while (!text.empty()) {
    const auto number = leading_number(text);
    if (!number) return std::nullopt;
    text = spaces == Spaces::kAllowed ? without_space(number->rest) : number->rest;
    const auto* const unit = leading_time_unit(text);
    if (unit == nullptr) return std::nullopt;
    total += number->value * (unit->second / unit_us);
    text.remove_prefix(unit->first.size());
    if (spaces == Spaces::kAllowed) text = without_space(text);
  }
  return total;
}

std::unexpected<Error> not_a_duration(std::string_view text) {
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not a duration; write it like 300ms, 5m, 2h30m or 7d", text));
}

template <std::size_t kCount>
std::string in_largest_unit(std::uint64_t value, const Units<kCount>& units) {
  const auto* const unit = std::ranges::find_if(units, [value](const auto& each) {
    return each.second == 1 || (value != 0 && value % static_cast<std::uint64_t>(each.second) == 0);
  });
  return fmt::format("{}{}", value / static_cast<std::uint64_t>(unit->second), unit->first);
}

// "5m", "-5m", "5 min ago", "1 hour 30 minutes ago".
std::optional<WallTime> time_ago(std::string_view text, WallTime now) {
  constexpr std::string_view kAgo = " ago";
  if (text.ends_with(kAgo)) {
    text.remove_suffix(kAgo.size());
  } else if (text.starts_with('-')) {
    text.remove_prefix(1);
  }
  const auto ago = sum_of_units(text, Spaces::kAllowed);
  if (!ago || *ago > 9e18) return std::nullopt;
  // Times before 1970 are clamped to the epoch.
  return std::max(WallTime(), now - Duration(std::llround(*ago)));
}

// A time without a zone of its own is in `zone`.
std::optional<WallTime> moment_in(const TimeZone& zone, storage::ParsedTime written, WallTime now) {
  if (written.offset || !written.zone.empty()) return storage::to_timestamp(written, now);
  written.offset = 0;
  const auto clock = storage::to_timestamp(written, now + zone.offset_at(now));
  return clock ? std::optional(zone.first_moment_of(*clock)) : std::nullopt;
}

// Parses all of `text` as a date with an optional time of day. kInvalidArgument for a date that
// does not exist. Returns nothing if the text has another form.
std::optional<Result<WallTime>> calendar_time(std::string_view text, WallTime now,
                                              const TimeZone& zone) {
  const auto written = storage::leading_time(text);
  if (!written || written->length != text.size()) return std::nullopt;
  if (const auto time = moment_in(zone, *written, now)) return *time;
  if (!written->zone.empty()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}': {} is the name of several time zones; write an offset such as "
                            "+08:00",
                            text, written->zone));
  }
  return fail(Errc::kInvalidArgument, fmt::format("'{}' does not exist in the calendar", text));
}

std::tm broken_down(std::time_t seconds, Zone zone) {
  std::tm broken{};
  if (zone == Zone::kUtc) {
    ::gmtime_r(&seconds, &broken);
  } else {
    ::localtime_r(&seconds, &broken);
  }
  return broken;
}

std::time_t whole_seconds(WallTime time) {
  return std::chrono::floor<std::chrono::seconds>(time.time_since_epoch()).count();
}

// "10:00", "today", "yesterday 18:00": a time of day, midnight if it is left out.
std::optional<WallTime> time_of_day(std::string_view text, WallTime now, const TimeZone& zone) {
  constexpr std::string_view kToday = "today";
  constexpr std::string_view kYesterday = "yesterday";
  const bool yesterday = text.starts_with(kYesterday);
  const bool named = yesterday || text.starts_with(kToday);
  std::string_view clock = text;
  if (named) {
    clock.remove_prefix(yesterday ? kYesterday.size() : kToday.size());
    if (!clock.empty() && !clock.starts_with(' ')) return std::nullopt;
    clock = without_space(clock);
  }
  storage::ParsedTime written;
  if (!clock.empty()) {
    const auto read = storage::leading_time(clock, "c");
    if (!read || read->length != clock.size() || !read->zone.empty()) return std::nullopt;
    written = *read;
  } else if (!named) {
    return std::nullopt;
  }
  // The day is that of the zone.
  const Duration offset = written.offset ? *written.offset * kMinute : zone.offset_at(now);
  const std::tm day = broken_down(whole_seconds(now + offset), Zone::kUtc);
  const std::chrono::year_month_day today(std::chrono::year(day.tm_year + 1900),
                                          std::chrono::month(static_cast<unsigned>(day.tm_mon + 1)),
                                          std::chrono::day(static_cast<unsigned>(day.tm_mday)));
  const std::chrono::year_month_day date =
      std::chrono::sys_days(today) - std::chrono::days(yesterday ? 1 : 0);
  written.year = static_cast<int>(date.year());
  written.month = static_cast<int>(static_cast<unsigned>(date.month()));
  written.day = static_cast<int>(static_cast<unsigned>(date.day()));
  return moment_in(zone, written, now);
}

}  // namespace

Result<std::uint64_t> parse_whole_number(std::string_view text, std::uint64_t most) {
  std::uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error == std::errc::invalid_argument || end != text.data() + text.size()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not a whole number; use digits only, like 42", text));
  }
  if (error != std::errc{} || number > most) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is too large; the maximum is {}", text, most));
  }
  return number;
}

Result<std::uint64_t> parse_size(std::string_view text) {
  if (const auto number = leading_number(text)) {
    for (const auto& [unit, factor] : kSizeUnits) {
      if ((unit.empty() ? number->rest : without_space(number->rest)) != unit) continue;
      const Exact bytes = number->value * factor;
      if (bytes <= kNumberMax) return static_cast<std::uint64_t>(bytes);
      return fail(
          Errc::kInvalidArgument,
          fmt::format("'{}' is too large: at most {} bytes, one less than 8EiB", text, kNumberMax));
    }
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not a size; write it like 4096, 64KiB or 1MB", text));
}

Result<std::uint64_t> parse_size_limit(std::string_view text) {
  constexpr std::uint64_t kBareMin = std::uint64_t{1} << 20;
  TRY_ASSIGN(bytes, parse_size(text));
  const bool has_unit = text.find_first_not_of("0123456789.") != std::string_view::npos;
  if (has_unit || bytes == 0 || bytes >= kBareMin) return bytes;
  return fail(Errc::kInvalidArgument,
              fmt::format("'{0}' has no unit; write {0}GiB, or {0}B for bytes", text));
}

Result<std::uint64_t> parse_rate(std::string_view text) {
  if (text.ends_with("/s")) text.remove_suffix(2);
  return parse_size_limit(text);
}

Result<Duration> parse_duration(std::string_view text) {
  const auto total = sum_of_units(text, Spaces::kRefused);
  if (!total || *total > 9e18) return not_a_duration(text);
  return Duration(std::llround(*total));
}

Result<std::chrono::milliseconds> parse_period(std::string_view text) {
  const auto total = sum_of_units(text, Spaces::kAllowed, 1000);
  if (!total) return not_a_duration(text);
  if (*total > kNumberMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is too large: at most {}d", text, kNumberMax / 86'400'000));
  }
  return std::chrono::milliseconds(*total > 0 ? std::max(1LL, std::llround(*total)) : 0);
}

Result<std::chrono::milliseconds> parse_retention_period(std::string_view text) {
  if (!sum_of_units(text, Spaces::kAllowed)) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("'{}' is not a duration; write it like 30min, 12h, 7d or 6months", text));
  }
  TRY(check_minutes_or_months(text));
  return parse_period(text);
}

Result<void> check_minutes_or_months(std::string_view text) {
  std::string_view period = text.substr(text.starts_with('-') ? 1 : 0);
  if (period.ends_with(" ago")) period.remove_suffix(4);
  if (!sum_of_units(period, Spaces::kAllowed) || !has_ambiguous_m(period)) return {};
  return fail(
      Errc::kInvalidArgument,
      fmt::format("'{}' could be minutes or months; write 'min' or 'months' for the 'm'", text));
}

Result<std::chrono::milliseconds> parse_wait(std::string_view text) {
  // Callers add a timeout to a clock, some in nanoseconds, which must not overflow.
  constexpr std::chrono::days kWaitMax{36500};
  TRY_ASSIGN(duration, parse_duration(text));
  if (duration == Duration::zero()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is too short; write how long to wait, like 500ms or 10s", text));
  }
  if (duration > kWaitMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is too long; the longest is {}d", text, kWaitMax.count()));
  }
  return std::chrono::ceil<std::chrono::milliseconds>(duration);
}

Result<WallTime> parse_calendar_time(std::string_view text) {
  const auto written = storage::leading_time(text);
  if (written && written->year) {
    if (auto time = calendar_time(text, WallTime(), TimeZone::local())) return *std::move(time);
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not a time; write it like 2026-11-23T10:00:00Z", text));
}

bool is_time_of_day(std::string_view text) {
  const auto clock = storage::leading_time(text, "c");
  return clock && clock->length == text.size();
}

Result<WallTime> parse_time(std::string_view text, WallTime now) {
  return parse_time(text, now, TimeZone::local());
}

Result<WallTime> parse_time(std::string_view text, WallTime now, const TimeZone& zone) {
  if (text == "now") return now;
  if (const auto time = time_of_day(text, now, zone)) return *time;
  if (text.starts_with('@')) {
    const auto seconds = leading_number(text.substr(1));
    if (seconds && seconds->rest.empty() && seconds->value < kYear10000) {
      return wall_time(std::llround(seconds->value * to_micros(kSecond)));
    }
  }
  if (auto time = calendar_time(text, now, zone)) return *std::move(time);
  if (const auto time = storage::unix_time(text)) return *time;
  if (const auto time = time_ago(text, now)) return *time;
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not a time; write it like 5m or '2 hours ago', 10:00 (today), "
                          "'yesterday 18:00', '2026-11-23 10:00' or 2026-11-23T10:00:00Z",
                          text));
}

std::string rfc3339(WallTime time, Zone zone) {
  const std::time_t seconds = whole_seconds(time);
  const std::tm broken = broken_down(seconds, zone);
  std::string text =
      fmt::format(FMT_COMPILE("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}"), broken.tm_year + 1900,
                  broken.tm_mon + 1, broken.tm_mday, broken.tm_hour, broken.tm_min, broken.tm_sec,
                  to_micros(time - WallTime(seconds * kSecond)));
  if (zone == Zone::kUtc) return std::move(text) + "Z";
  const long offset = broken.tm_gmtoff / 60;
  return text + fmt::format("{}{:02}:{:02}", offset < 0 ? '-' : '+', std::labs(offset) / 60,
                            std::labs(offset) % 60);
}

bool has_rfc3339(TimeMs time) {
  constexpr TimeMs kYear0 = -62'167'219'200'000;
  return time >= kYear0 && time < static_cast<TimeMs>(kYear10000) * 1000;
}

std::string short_time(WallTime time, Zone zone) {
  constexpr std::array<std::string_view, 12> kMonths = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                                        "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
  const std::time_t seconds = whole_seconds(time);
  const std::tm broken = broken_down(seconds, zone);
  return fmt::format("{} {:02} {:02}:{:02}:{:02}.{:03}",
                     kMonths.at(static_cast<std::size_t>(broken.tm_mon)), broken.tm_mday,
                     broken.tm_hour, broken.tm_min, broken.tm_sec,
                     to_millis(time - WallTime(seconds * kSecond)));
}

std::string grouped(std::uint64_t number) {
  std::string text = fmt::format("{}", number);
  for (std::size_t at = text.size(); at > 3; at -= 3) text.insert(at - 3, 1, ',');
  return text;
}

std::string with_count(std::uint64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string exact_size(std::uint64_t bytes) { return in_largest_unit(bytes, kSizeUnits); }

std::string exact_period(std::chrono::milliseconds period) {
  return in_largest_unit(static_cast<std::uint64_t>(period.count()), kPeriodUnits);
}

std::string exact_retention_period(std::chrono::milliseconds period) {
  const std::string text = exact_period(period);
  return text.ends_with('m') ? text + "in" : text;
}

std::string human_bytes(std::uint64_t bytes) {
  if (bytes < 1024) return fmt::format("{} B", bytes);
  auto value = static_cast<double>(bytes);
  std::string_view unit;
  for (const std::string_view next : {"KiB", "MiB", "GiB", "TiB"}) {
    if (value < 1024) break;
    value /= 1024;
    unit = next;
  }
  return fmt::format("{:.1f} {}", value, unit);
}

std::string human_duration(std::chrono::milliseconds duration) {
  std::int64_t left = duration.count();
  if (left < 0) return "forever";
  if (left == 0) return "0s";
  std::string text;
  int parts = 0;
  for (const auto& [unit, factor] : kPeriodUnits) {
    const auto length = static_cast<std::int64_t>(factor);
    const std::int64_t count = left / length;
    if (count == 0 || parts == 2) continue;
    text += fmt::format("{}{}", count, unit);
    left -= count * length;
    ++parts;
  }
  return text;
}

std::string clock_difference(Duration ahead) {
  const auto distance = std::chrono::round<std::chrono::milliseconds>(std::chrono::abs(ahead));
  if (distance < std::chrono::minutes(1)) return human_duration(distance);
  return human_duration(std::chrono::round<std::chrono::seconds>(distance));
}

std::string clock_distance(Duration ahead) {
  return clock_difference(ahead) + (ahead > Duration::zero() ? " ahead of" : " behind");
}

}  // namespace lignum
