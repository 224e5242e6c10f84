#pragma once

// Monotonic time for the deterministic code in clients and servers. That code never reads a clock;
// its caller passes the time in.

#include <cstdint>

namespace lignum::net {

// Microseconds of a monotonic clock. Only differences are meaningful.
using Moment = std::int64_t;

inline constexpr Moment kMomentMax = INT64_MAX;

inline constexpr Moment kMillisecond = 1000;
inline constexpr Moment kSecond = 1000 * kMillisecond;

}  // namespace lignum::net
