#pragma once

// The parameters and headers of Loki's read endpoints, read by Loki's rules
// (https://grafana.com/docs/loki/latest/reference/loki-http-api/). Every function fails with
// kInvalidArgument, and names the parameter, if a value is not valid.

#include <chrono>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string_view>

#include "net/logql/query_runner.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/loki/replies.h"
#include "server/http/request.h"

namespace lignum::server::http {

// Prepares a request for the functions below and for Request::parameter: adds the parameters of a
// form in the body, and drops empty ones. Of a repeated parameter the first value counts. Refuses
// parameters that are not `known`; kUnsupportedMedia for a body or a reply in another format.
[[nodiscard]] Result<void> take_loki_parameters(Request& request, net::MemoryMeter& memory,
                                                std::initializer_list<std::string_view> known);

// Reads the parameter `name` as a time: nanoseconds since the epoch, seconds (up to ten digits, or
// with a fraction) or RFC 3339. The default is the current time.
[[nodiscard]] Result<logql::TimeNs> loki_time(const Request& request, std::string_view name);

// Reads the time range from the parameters `start`, `end` and `since`. `lookback` is the default of
// `since`, which is the length of the range if `start` is missing.
[[nodiscard]] Result<logql::TimestampRange> loki_bounds(
    const Request& request, std::chrono::nanoseconds lookback = std::chrono::hours(1));

// A duration such as 1m30s, or a number of seconds. Not negative.
[[nodiscard]] Result<std::optional<std::chrono::nanoseconds>> loki_duration(const Request& request,
                                                                            std::string_view name);

// The parameter step, at least a millisecond. The default gives about 250 points.
[[nodiscard]] Result<Duration> loki_step(const Request& request,
                                         const logql::TimestampRange& range);

// Returns the parameter as a positive integer, if it is present.
[[nodiscard]] Result<std::optional<std::uint64_t>> loki_count(const Request& request,
                                                              std::string_view name);

// A number of lines: 100 by default, and at most 5,000.
[[nodiscard]] Result<std::uint64_t> loki_line_limit(const Request& request, std::string_view name);

// True for direction=backward, which is the default.
[[nodiscard]] Result<bool> loki_is_backward(const Request& request);

// Returns where the client wants a line's metadata in the reply, according to the header
// X-Loki-Response-Encoding-Flags.
[[nodiscard]] LabelStyle label_style(const Request& request);

}  // namespace lignum::server::http
