#include "storage/text/time_zone.h"

#include <cctz/time_zone.h>
#include <fmt/format.h>
#include <time.h>  // NOLINT(modernize-deprecated-headers): localtime_r is not in <ctime>.

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>

#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum {

namespace {

std::chrono::seconds second_of(WallTime moment) {
  return std::chrono::floor<std::chrono::seconds>(moment.time_since_epoch());
}

// +05:30 or -08:00. In a URL, a '+' that is not escaped arrives as a space.
std::optional<Duration> offset_in(std::string_view text) {
  if (text.size() != 6 || !std::string_view("+- ").contains(text[0]) || text[3] != ':') {
    return std::nullopt;
  }
  const auto number = [text](std::size_t at) -> int {
    const bool has_digits = text.find_first_not_of("0123456789", at) >= at + 2;
    return has_digits ? (text[at] - '0') * 10 + (text[at + 1] - '0') : 100;
  };
  if (number(1) > 23 || number(4) > 59) return std::nullopt;
  return (text[0] == '-' ? -60 : 60) * (number(1) * 60 + number(4)) * kSecond;
}

std::filesystem::path zone_directory() {
  const char* const chosen = std::getenv("TZDIR");  // NOLINT(concurrency-mt-unsafe): never set.
  return chosen != nullptr && *chosen != '\0' ? chosen : "/usr/share/zoneinfo";
}

// cctz opens any path, and never frees a name that it has tried. So it only gets the names of files
// in the zone directory.
bool is_zone_file(std::string_view name) {
  const auto is_allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           std::string_view("/_+-").contains(c);
  };
  if (name.starts_with('/') || name.contains("//") || !std::ranges::all_of(name, is_allowed)) {
    return false;
  }
  std::error_code error;
  return std::filesystem::is_regular_file(zone_directory() / name, error);
}

}  // namespace

TimeZone TimeZone::fixed(Duration offset) {
  return TimeZone([offset](WallTime /*moment*/) { return offset; });
}

// Unlike cctz, the C library also understands rules in TZ, such as CET-1CEST,M3.5.0,M10.5.0/3.
TimeZone TimeZone::local() {
  return TimeZone([](WallTime moment) {
    const std::time_t seconds = second_of(moment).count();
    std::tm broken{};
    ::localtime_r(&seconds, &broken);
    return broken.tm_gmtoff * kSecond;
  });
}

Result<TimeZone> TimeZone::named(std::string_view name) {
  if (name == "UTC") return utc();
  if (const auto offset = offset_in(name)) return fixed(*offset);
  if (std::error_code error; !std::filesystem::is_directory(zone_directory(), error)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("unknown time zone '{}': this node has no time zone database in {}. "
                            "Install tzdata there, or use an offset such as +05:30",
                            name, zone_directory().string()));
  }
  cctz::time_zone zone;
  if (!is_zone_file(name) || !cctz::load_time_zone(std::string(name), &zone)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("unknown time zone '{}'; use a name from this node's tzdata, such as "
                            "Europe/Berlin, or an offset such as +05:30",
                            name));
  }
  return TimeZone([zone](WallTime moment) {
    return zone.lookup(cctz::time_point<cctz::seconds>(second_of(moment))).offset * kSecond;
  });
}

WallTime TimeZone::first_moment_of(WallTime clock) const {
  // The offsets before and after any transition near that time.
  const WallTime by_earlier = clock - offset_at(clock - kDay);
  const WallTime by_later = clock - offset_at(clock + kDay);
  if (by_earlier + offset_at(by_earlier) == clock) return by_earlier;
  if (by_later + offset_at(by_later) == clock) return by_later;
  return transition_between(by_later, by_earlier);
}

WallTime TimeZone::transition_between(WallTime before, WallTime after) const {
  const Duration offset = offset_at(after);
  while (after - before > Duration(1)) {
    const WallTime middle = before + (after - before) / 2;
    (offset_at(middle) == offset ? after : before) = middle;
  }
  return after;
}

}  // namespace lignum
