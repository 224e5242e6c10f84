#pragma once

// Reads the durations and sizes that programs write into their logs, such as 1.5s and 10 MiB, for
// queries, pipelines and LogQL. units.h parses settings instead. All functions are pure.

#include <cstdint>
#include <optional>
#include <string_view>

namespace lignum {

enum class MeasureUnit : std::uint8_t {
  kNone,
  kSeconds,  // 5m, 1h30m, 1.5s or 300µs
  kBytes,    // 512, 10kB, 1.5 MiB
};

// Parses an entire value as a number, in seconds or in whole bytes. Like Loki, it accepts the
// syntax of Go's strconv.ParseFloat (decimal), time.ParseDuration and humanize.ParseBytes.
[[nodiscard]] std::optional<double> measure(std::string_view text, MeasureUnit unit);
// Returns the seconds of a duration that may also have the units d, w and y.
[[nodiscard]] std::optional<double> duration_literal(std::string_view text);

struct Quantity {
  MeasureUnit unit = MeasureUnit::kNone;
  double value = 0;
};

// Parses a text that states its unit: 5m is a duration, and 5M a size. Returns nothing for 5.
[[nodiscard]] std::optional<Quantity> quantity_in(std::string_view text);

}  // namespace lignum
