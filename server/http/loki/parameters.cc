#include "server/http/loki/parameters.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "net/logql/metric_query.h"
#include "net/logql/query_runner.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/api/read_records.h"
#include "server/http/http_server.h"
#include "server/http/loki/replies.h"
#include "server/http/request.h"
#include "storage/text/encoding.h"
#include "storage/text/measure.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

constexpr logql::TimeNs kNanosPerSecond = 1'000'000'000;

logql::TimeNs timestamp_of(std::int64_t seconds, logql::TimeNs nanos) {
  return std::clamp(seconds, -logql::kTimestampSecondsMax, logql::kTimestampSecondsMax) *
             kNanosPerSecond +
         nanos;
}

// 2026-11-23T10:00:00.123456789+01:00
std::optional<logql::TimeNs> rfc3339_timestamp(std::string text) {
  constexpr std::size_t kSecondsEnd = 19;
  if (text.size() <= kSecondsEnd || text[10] != 'T') return std::nullopt;
  logql::TimeNs nanos = 0;
  if (text[kSecondsEnd] == '.') {
    const std::size_t end =
        std::min(text.find_first_not_of("0123456789", kSecondsEnd + 1), text.size());
    logql::TimeNs unit = kNanosPerSecond;
    for (std::size_t i = kSecondsEnd + 1; i < end; ++i) {
      unit /= 10;
      nanos += (text[i] - '0') * unit;
    }
    text.erase(kSecondsEnd, end - kSecondsEnd);
  }
  const std::string zone = text.substr(kSecondsEnd);
  if (zone != "Z" && !zone.starts_with('+') && !zone.starts_with('-')) return std::nullopt;
  const auto time = parse_calendar_time(text);
  if (!time) return std::nullopt;
  return timestamp_of(time->time_since_epoch() / kSecond, nanos);
}

std::optional<logql::TimeNs> parse_timestamp(const std::string& text) {
  constexpr std::size_t kSecondsDigitsMax = 10;
  std::int64_t number = 0;
  const char* const last = text.data() + text.size();
  const auto [end, error] = std::from_chars(text.data(), last, number);
  if (error == std::errc{} && end == last) {
    if (text.size() <= kSecondsDigitsMax) return timestamp_of(number, 0);
    return timestamp_of(number / kNanosPerSecond, number % kNanosPerSecond);
  }
  const auto seconds =
      text.contains('.') ? lignum::measure(text, MeasureUnit::kNone) : std::nullopt;
  if (!seconds) return rfc3339_timestamp(text);
  if (std::abs(*seconds) > static_cast<double>(logql::kTimestampSecondsMax)) return std::nullopt;
  // Loki rounds to milliseconds, too.
  return std::llround(*seconds * 1e3) * 1'000'000;
}

Result<void> take_form(Request& request, net::MemoryMeter& memory) {
  if (request.method != "POST" || request.body.empty()) return {};
  const std::string type = request.media_type();
  if (!type.empty() && type != "application/x-www-form-urlencoded") {
    return fail(Errc::kUnsupportedMedia,
                fmt::format("Content-Type '{}' is not supported here; send "
                            "application/x-www-form-urlencoded",
                            type));
  }
  Content content(memory);
  TRY_ASSIGN(body, content.decode(request, HttpServer::kHeaderBytesMax));
  // Each parameter is a pair of strings in two vectors.
  TRY(memory.add(4 * body.size() + 256 * static_cast<std::size_t>(std::ranges::count(body, '&'))));
  Request form;
  TRY(set_target(form, "/?" + std::string(body)));
  request.parameters.insert(request.parameters.begin(), form.parameters.begin(),
                            form.parameters.end());
  return {};
}

}  // namespace

Result<void> take_loki_parameters(Request& request, net::MemoryMeter& memory,
                                  std::initializer_list<std::string_view> known) {
  if (request.header("accept").contains("parquet")) {
    return fail(Errc::kUnsupportedMedia, "Accept: Parquet is not supported; use application/json");
  }
  TRY(take_form(request, memory));
  std::erase_if(request.parameters, [](const auto& parameter) { return parameter.second.empty(); });
  // Request::parameter returns the last value.
  std::ranges::reverse(request.parameters);
  return request.check_parameters(known);
}

Result<logql::TimeNs> loki_time(const Request& request, std::string_view name) {
  const auto text = request.parameter(name);
  if (!text) return to_micros(read_wall_clock()) * 1000;
  if (const auto time = parse_timestamp(*text)) return *time;
  return fail(Errc::kInvalidArgument,
              fmt::format("{}: '{}' is not a time; use nanoseconds or seconds since 1970, or "
                          "RFC 3339 as in 2026-11-23T10:00:00Z",
                          name, *text));
}

Result<logql::TimestampRange> loki_bounds(const Request& request,
                                          std::chrono::nanoseconds lookback) {
  TRY_ASSIGN(since, loki_duration(request, "since"));
  TRY_ASSIGN(end, loki_time(request, "end"));
  if (!request.parameter("start")) {
    const logql::TimeNs start =
        std::min(end, to_micros(read_wall_clock()) * 1000) - since.value_or(lookback).count();
    return logql::TimestampRange{
        .start = std::max(start, timestamp_of(-logql::kTimestampSecondsMax, 0)), .end = end};
  }
  TRY_ASSIGN(start, loki_time(request, "start"));
  if (start > end) return fail(Errc::kInvalidArgument, "start is after end");
  return logql::TimestampRange{.start = start, .end = end};
}

Result<std::optional<std::chrono::nanoseconds>> loki_duration(const Request& request,
                                                              std::string_view name) {
  const auto text = request.parameter(name);
  if (!text) return std::nullopt;
  auto seconds = lignum::measure(*text, MeasureUnit::kNone);
  if (!seconds) seconds = lignum::duration_literal(*text);
  if (seconds && *seconds >= 0 && *seconds <= static_cast<double>(logql::kTimestampSecondsMax)) {
    return std::chrono::nanoseconds(std::llround(*seconds * 1e9));
  }
  return fail(
      Errc::kInvalidArgument,
      fmt::format("{}: '{}' is not a duration; use seconds, or a unit as in 5m", name, *text));
}

Result<Duration> loki_step(const Request& request, const logql::TimestampRange& range) {
  TRY_ASSIGN(step, loki_duration(request, "step"));
  if (!step) return logql::default_step(Duration((range.end - range.start) / 1000));
  if (*step < std::chrono::milliseconds(1)) {
    return fail(Errc::kInvalidArgument, "step must be at least 1ms");
  }
  return std::chrono::round<Duration>(*step);
}

Result<std::optional<std::uint64_t>> loki_count(const Request& request, std::string_view name) {
  TRY_ASSIGN(count, request.number(name));
  if (count == 0) return fail(Errc::kInvalidArgument, fmt::format("{} must be positive", name));
  return count;
}

Result<std::uint64_t> loki_line_limit(const Request& request, std::string_view name) {
  // Loki's defaults for the parameter, and for max_entries_limit_per_query.
  constexpr std::uint64_t kLines = 100;
  constexpr std::uint64_t kLinesMax = 5'000;
  TRY_ASSIGN(count, loki_count(request, name));
  const std::uint64_t lines = count.value_or(kLines);
  if (lines <= kLinesMax) return lines;
  return fail(Errc::kInvalidArgument,
              fmt::format("{}: {} is above the maximum of {} lines; read the range in pages", name,
                          lines, kLinesMax));
}

Result<bool> loki_is_backward(const Request& request) {
  const std::string text = request.parameter("direction").value_or("backward");
  const std::string direction = ascii_lowercase(text);
  if (direction == "backward" || direction == "forward") return direction == "backward";
  return fail(Errc::kInvalidArgument,
              fmt::format("direction: '{}' must be forward or backward", text));
}

LabelStyle label_style(const Request& request) {
  std::string flags(request.header("x-loki-response-encoding-flags"));
  std::erase(flags, ' ');
  const bool categorized = std::ranges::any_of(std::views::split(flags, ','), [](const auto flag) {
    return std::string_view(flag.begin(), flag.end()) == "categorize-labels";
  });
  return categorized ? LabelStyle::kCategorized : LabelStyle::kMerged;
}

}  // namespace lignum::server::http
