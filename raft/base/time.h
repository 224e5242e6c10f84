#pragma once

// Time types. Durations, monotonic times and wall-clock times do not convert into each other.
//
// Only adapters read clocks; all other code is passed the time. Plain integers remain in encoded
// data (protobuf fields, files, Kafka timestamps), where the name gives the unit.

#include <chrono>
#include <cstdint>

namespace lignum {

// Signed, with a resolution of 1 µs.
using Duration = std::chrono::microseconds;

inline constexpr Duration kMillisecond = std::chrono::milliseconds(1);
inline constexpr Duration kSecond = std::chrono::seconds(1);
inline constexpr Duration kMinute = std::chrono::minutes(1);
inline constexpr Duration kHour = std::chrono::hours(1);
inline constexpr Duration kDay = std::chrono::days(1);

// A clock that never moves backwards: the steady clock in production, and the event queue's clock
// in a simulation. It has no now(), so that deterministic code cannot read it.
struct MonotonicClock {
  using duration = Duration;
};

// For deadlines and timeouts. The epoch is arbitrary, so times are comparable only within a
// process.
using MonotonicTime = std::chrono::time_point<MonotonicClock>;

// Time since the Unix epoch, for append times, retention and anything shown to users. A node's wall
// clock may jump in either direction.
using WallTime = std::chrono::sys_time<Duration>;

// Conversions for encoding and decoding. Times are counted from their clock's epoch.
[[nodiscard]] constexpr std::int64_t to_micros(Duration duration) { return duration.count(); }
[[nodiscard]] constexpr std::int64_t to_micros(WallTime time) {
  return time.time_since_epoch().count();
}
[[nodiscard]] constexpr std::int64_t to_micros(MonotonicTime time) {
  return time.time_since_epoch().count();
}
[[nodiscard]] constexpr WallTime wall_time(std::int64_t micros) {
  return WallTime(Duration(micros));
}
[[nodiscard]] constexpr MonotonicTime monotonic_time(std::int64_t micros) {
  return MonotonicTime(Duration(micros));
}

// Both truncate toward zero.
[[nodiscard]] constexpr std::int64_t to_millis(Duration duration) {
  return duration / kMillisecond;
}
[[nodiscard]] constexpr std::int64_t to_millis(WallTime time) {
  return time.time_since_epoch() / kMillisecond;
}

[[nodiscard]] constexpr double to_seconds(Duration duration) {
  return static_cast<double>(duration.count()) / 1e6;
}

}  // namespace lignum
