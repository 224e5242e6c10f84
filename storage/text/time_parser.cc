#include "storage/text/time_parser.h"

#include <time.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <ctime>
#include <optional>
#include <string_view>
#include <system_error>
#include <utility>

#include "raft/base/time.h"
#include "storage/text/encoding.h"

namespace lignum::storage {

namespace {

// Y year, y its last two digits, m month, d day, e day of one or two digits, b name of the month, w
// name of the weekday, c time of day with an optional fraction and zone, H M S its parts without a
// colon, z zone, T what stands between date and time. A space stands for one or more.
constexpr std::array<std::string_view, 20> kFormats = {
    "Y-m-dTc",      // RFC 3339, Java, Python, PostgreSQL
    "Y/m/d c",      // Go, nginx
    "Y.m.d c",      // ClickHouse
    "d/b/Y:c",      // access logs
    "d/b/Y c",      // Django
    "d-b-Y c",      // Tomcat, PHP, BIND
    "w b e c Y",    // ctime(), Apache
    "w b e c z Y",  // date(1)
    "w b e Y c",    // JavaScript
    "w, e b Y c",   // RFC 5322, HTTP
    "w e b Y c",
    "b e, Y, c",  // java.util.logging
    "b e, Y c",   // the same, older
    "b e Y c",    // Cisco
    "b e c",      // syslog (RFC 3164)
    "e b Y c",    // Redis
    "e b c",      // Redis 2
    "YmdTHMSz",   // ISO 8601 without punctuation
    "ymd c",      // MySQL 5, Tornado
    "Y-m-d",
};

constexpr std::array<std::string_view, 12> kMonths = {
    "january", "february", "march",     "april",   "may",      "june",
    "july",    "august",   "september", "october", "november", "december"};
constexpr std::array<std::string_view, 7> kWeekdays = {
    "monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"};

// The abbreviations of the time zone database, in minutes. Those without an offset are ambiguous:
// China or Chicago, India or Israel, London or Dhaka, Halifax or Riyadh, Samoa or Singapore.
using ZoneName = std::pair<std::string_view, std::optional<int>>;
constexpr auto kZones = std::to_array<ZoneName>({
    {"UTC", 0},    {"GMT", 0},     {"WET", 0},     {"WEST", 60},  {"CET", 60},   {"CEST", 120},
    {"EET", 120},  {"EEST", 180},  {"MSK", 180},   {"EST", -300}, {"EDT", -240}, {"CDT", -300},
    {"MST", -420}, {"MDT", -360},  {"PST", -480},  {"PDT", -420}, {"JST", 540},  {"KST", 540},
    {"AEST", 600}, {"AEDT", 660},  {"NZST", 720},  {"NZDT", 780}, {"ACST", 570}, {"ACDT", 630},
    {"AWST", 480}, {"AKST", -540}, {"AKDT", -480}, {"HST", -600}, {"HDT", -540}, {"NST", -210},
    {"NDT", -150}, {"ADT", -180},  {"HKT", 480},   {"PKT", 300},  {"IDT", 180},  {"WIB", 420},
    {"WITA", 480}, {"WIT", 540},   {"ChST", 600},  {"SAST", 120}, {"WAT", 60},   {"CAT", 120},
    {"EAT", 180},  {"MET", 60},    {"MEST", 120},  {"CST", {}},   {"IST", {}},   {"BST", {}},
    {"AST", {}},   {"SST", {}},
});
// These are also words with which a message may begin.
constexpr auto kWordZones =
    std::to_array<std::string_view>({"ADT", "AST", "CAT", "EAT", "MET", "SST", "WIT"});

// Reads one format from the front of a text.
class Scanner {
 public:
  explicit Scanner(std::string_view text) : text_(text) {}

  std::optional<ParsedTime> scan(std::string_view format) {
    for (const char part : format) {
      if (!take(part)) return std::nullopt;
    }
    // "2026-12-19 10:00:001" and "10:00:00Zx" are something else.
    if (is_digit(peek()) || is_letter(peek())) return std::nullopt;
    time_.length = at_;
    return time_;
  }

 private:
  [[nodiscard]] char peek(std::size_t ahead = 0) const {
    return at_ + ahead < text_.size() ? text_[at_ + ahead] : '\0';
  }

  bool skip(char c) {
    if (peek() != c) return false;
    ++at_;
    return true;
  }

  // `least` to `most` digits, with a value from `low` to `high`.
  struct Range {
    std::size_t least = 2;
    std::size_t most = 2;
    int low = 0;
    int high = 99;
  };
  std::optional<int> number(Range range) {
    int value = 0;
    std::size_t count = 0;
    for (; count < range.most && is_digit(peek(count)); ++count) {
      value = value * 10 + (peek(count) - '0');
    }
    if (count < range.least || value < range.low || value > range.high) return std::nullopt;
    at_ += count;
    return value;
  }
  bool number_to(int& target, Range range) {
    const auto value = number(range);
    if (value) target = *value;
    return value.has_value();
  }

  // A name or its first three letters, in any case. Returns its position from 0.
  template <std::size_t kCount>
  std::optional<int> name_of(const std::array<std::string_view, kCount>& names) {
    std::size_t letters = 0;
    while (is_letter(peek(letters))) ++letters;
    const std::string_view word = text_.substr(at_, letters);
    const char first = ascii_lower(peek());
    for (std::size_t i = 0; i < kCount; ++i) {
      if (first != names.at(i).front()) continue;
      if (letters != 3 && letters != names.at(i).size()) continue;
      if (!std::ranges::equal(word, names.at(i).substr(0, letters), {}, ascii_lower)) continue;
      at_ += letters;
      return static_cast<int>(i);
    }
    return std::nullopt;
  }

  bool take(char part) {
    constexpr Range kDayRange{.low = 1, .high = 31};
    switch (part) {
      case 'Y':
        time_.year = number({.least = 4, .most = 4, .high = 9999});
        return time_.year.has_value();
      case 'y':
        time_.year = number({});
        if (time_.year) *time_.year += 2000;
        return time_.year.has_value();
      case 'm':
        return number_to(time_.month, {.low = 1, .high = 12});
      case 'd':
        return number_to(time_.day, kDayRange);
      case 'e':
        return number_to(time_.day, {.least = 1, .low = 1, .high = 31});
      case 'b': {
        const auto month = name_of(kMonths);
        time_.month = month.value_or(0) + 1;
        return month.has_value();
      }
      case 'w':
        return name_of(kWeekdays).has_value();
      case 'z':
        take_zone();
        return true;
      case 'T':
        return skip('T') || skip('t') || skip('_') || take(' ');
      case ' ':
        if (!skip(' ')) return false;
        while (skip(' ')) {
        }
        return true;
      case 'c':
      case 'H':
      case 'M':
      case 'S':
        time_.has_time_of_day = true;
        return take_clock(part);
      default:
        return skip(part);
    }
  }

  bool take_clock(char part) {
    constexpr Range kHourRange{.high = 23};
    constexpr Range kMinuteRange{.high = 59};
    constexpr Range kSecondRange{.high = 61};
    if (part == 'H') return number_to(time_.hour, kHourRange);
    if (part == 'M') return number_to(time_.minute, kMinuteRange);
    if (part == 'S') return number_to(time_.second, kSecondRange);
    if (!number_to(time_.hour, {.least = 1, .high = 23}) || !skip(':')) return false;
    if (!number_to(time_.minute, kMinuteRange)) return false;
    if (peek() == ':' && is_digit(peek(1))) {
      ++at_;
      if (!number_to(time_.second, kSecondRange)) return false;
      take_fraction();
    }
    take_half_of_day();
    take_zone();
    return true;
  }

  void take_fraction() {
    if ((peek() != '.' && peek() != ',') || !is_digit(peek(1))) return;
    ++at_;
    int unit = 100'000;
    for (; is_digit(peek()); ++at_, unit /= 10) time_.microsecond += unit * (peek() - '0');
  }

  // AM or PM. Java puts a narrow space before it.
  void take_half_of_day() {
    constexpr std::string_view kNarrow = "\u202f";
    const std::string_view rest = text_.substr(at_);
    const std::size_t space = rest.starts_with(' ') ? 1 : rest.starts_with(kNarrow) ? 3 : 0;
    const char half = ascii_lower(peek(space));
    if ((half != 'a' && half != 'p') || ascii_lower(peek(space + 1)) != 'm') return;
    if (is_letter(peek(space + 2)) || time_.hour > 12) return;
    at_ += space + 2;
    time_.hour = time_.hour % 12 + (half == 'p' ? 12 : 0);
  }

  // Z, +01:00, +0100, +01, UTC or CET, mostly after a space. Without one the time is local.
  void take_zone() {
    const std::size_t before = at_;
    const bool apart = skip(' ');
    if ((peek() == 'Z' || peek() == 'z') && !is_letter(peek(1))) {
      ++at_;
      time_.offset = 0;
      return;
    }
    if (!apart && take_offset()) return;
    const bool has_sign = peek() == '+' || peek() == '-';
    if (has_sign && (is_digit(peek(3)) || peek(3) == ':' || ends_zone(3)) && take_offset()) return;
    for (const auto& [zone, offset] : kZones) {
      const std::size_t size = zone.size();
      if (peek() != zone.front() || !text_.substr(at_).starts_with(zone) || is_letter(peek(size)))
        continue;
      if (std::ranges::count(kWordZones, zone) != 0 && !ends_zone(size)) continue;
      const std::string_view name = text_.substr(at_, size);
      at_ += size;
      if (offset != 0) {
        time_.zone = name;
      } else if (!take_offset()) {  // JavaScript: GMT+0100
        time_.offset = 0;
      }
      return;
    }
    at_ = before;
  }

  // Tells "-03" from "-03 degrees". True if what follows the next `bytes` is not a sentence, or is
  // the rest of PostgreSQL's header, which ends like "LOG:  ".
  [[nodiscard]] bool ends_zone(std::size_t bytes) const {
    const std::string_view rest = text_.substr(std::min(at_ + bytes, text_.size()));
    return rest.empty() || rest.starts_with(']') || rest.starts_with(",,") ||
           rest.starts_with(",\"") || rest.starts_with(" [") || rest.contains(":  ");
  }

  bool take_offset() {
    const std::size_t before = at_;
    const bool west = peek() == '-';
    if (!west && peek() != '+') return false;
    ++at_;
    const auto hours = number({.high = 23});
    // On Amazon RDS, a colon and the client's address follow the zone: +08:10.0.0.7(5432)
    const bool has_minutes = is_digit(peek(2)) && !is_digit(peek(3)) && peek(3) != '.';
    const bool colon = peek() == ':' && (has_minutes || !ends_zone(0)) && skip(':');
    const auto minutes = number({.high = 59});
    if (!hours || (colon && !minutes) || is_digit(peek())) {
      at_ = before;
      return false;
    }
    const int offset = *hours * 60 + minutes.value_or(0);
    time_.offset = west ? -offset : offset;
    // Java adds the name: 2026-12-19T10:00:00+01:00[Europe/Berlin]
    const std::size_t end = text_.find(']', at_);
    if (peek() == '[' && is_letter(peek(1)) && end != std::string_view::npos) at_ = end + 1;
    return true;
  }

  const std::string_view text_;
  std::size_t at_ = 0;
  ParsedTime time_;
};

std::int64_t days_of(const ParsedTime& written, int year) {
  const std::chrono::year_month_day date(std::chrono::year(year),
                                         std::chrono::month(static_cast<unsigned>(written.month)),
                                         std::chrono::day(static_cast<unsigned>(written.day)));
  return std::chrono::sys_days(date).time_since_epoch().count();
}

bool exists(const ParsedTime& written, int year) {
  const std::chrono::year_month_day date(std::chrono::year(year),
                                         std::chrono::month(static_cast<unsigned>(written.month)),
                                         std::chrono::day(static_cast<unsigned>(written.day)));
  return date.ok() && written.second <= 60;
}

std::tm local_time(std::time_t seconds) {
  std::tm broken{};
  ::localtime_r(&seconds, &broken);
  return broken;
}

std::optional<WallTime> moment_in(const ParsedTime& written, int year) {
  if (!exists(written, year)) return std::nullopt;
  std::int64_t seconds = days_of(written, year) * 86400 + std::int64_t{written.hour} * 3600 +
                         std::int64_t{written.minute} * 60 + written.second;
  if (written.offset) {
    seconds -= std::int64_t{*written.offset} * 60;
  } else {
    // Uses the offset of a nearby time, then that of the time itself. mktime() would reload the
    // time zone on each call.
    const std::tm near = local_time(seconds);
    const std::tm local = local_time(seconds - near.tm_gmtoff);
    const auto* const zone = std::ranges::find(kZones, written.zone, &ZoneName::first);
    if (written.zone.empty() || written.zone == local.tm_zone) {
      seconds -= local.tm_gmtoff;
    } else if (zone != kZones.end() && zone->second) {
      seconds -= std::int64_t{*zone->second} * 60;
    } else {
      return std::nullopt;
    }
  }
  // Seconds since 1970: years have four digits.
  constexpr std::int64_t kYear0 = -62'167'219'200;
  constexpr std::int64_t kYear10000 = 253'402'300'800;
  if (seconds < kYear0 || seconds >= kYear10000) return std::nullopt;
  return WallTime(seconds * kSecond) + Duration(written.microsecond);
}

}  // namespace

std::optional<ParsedTime> leading_time(std::string_view text, std::string_view format) {
  return Scanner(text).scan(format);
}

std::optional<ParsedTime> leading_time(std::string_view text) {
  if (text.empty() || (!is_digit(text.front()) && !is_letter(text.front()))) return std::nullopt;
  for (const std::string_view format : kFormats) {
    const bool starts_with_name = format.front() == 'w' || format.front() == 'b';
    if (starts_with_name != is_letter(text.front())) continue;
    if (auto time = leading_time(text, format)) return time;
  }
  return std::nullopt;
}

std::optional<WallTime> to_timestamp(const ParsedTime& written, WallTime now) {
  if (written.year) return moment_in(written, *written.year);
  constexpr Duration kAhead = kDay;
  // 29 February may be up to eight years ago.
  constexpr int kYears = 9;
  const std::time_t seconds = now.time_since_epoch() / kSecond;
  std::tm today{};
  ::gmtime_r(&seconds, &today);
  const int next = today.tm_year + 1901;
  for (int year = next; year > next - kYears; --year) {
    const auto time = moment_in(written, year);
    if (time && *time <= now + kAhead) return time;
  }
  return std::nullopt;
}

std::optional<WallTime> unix_time(std::string_view number) {
  double value = 0;
  const char* const end = number.data() + number.size();
  // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the end is passed too.
  const auto [rest, error] = std::from_chars(number.data(), end, value);
  if (error != std::errc{} || rest != end) return std::nullopt;
  // Each unit has the years from 1973 to 5138, so that no number has two meanings.
  constexpr double kLeast = 1e8;
  for (const double per_second : {1.0, 1e3, 1e6, 1e9}) {
    const double seconds = value / per_second;
    if (seconds >= kLeast && seconds < kLeast * 1000) {
      return wall_time(std::llround(value * (1e6 / per_second)));
    }
  }
  return std::nullopt;
}

std::optional<WallTime> read_time(std::string_view text, WallTime now) {
  text = strip(text);
  if (const auto time = unix_time(text)) return time;
  const auto written = leading_time(text);
  if (!written || written->length != text.size() || !written->has_time_of_day) return std::nullopt;
  return to_timestamp(*written, now);
}

}  // namespace lignum::storage
