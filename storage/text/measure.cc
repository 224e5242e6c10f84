#include "storage/text/measure.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "storage/text/encoding.h"

namespace lignum {

namespace {

std::optional<double> float_of(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  double number = 0;
  const auto [rest, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (rest != text.data() + text.size() || text.contains('(')) return std::nullopt;
  const bool underflows =
      error == std::errc::result_out_of_range && (text.contains("e-") || text.contains("E-"));
  return error == std::errc{} || underflows ? std::optional(number) : std::nullopt;
}

// Removes the leading characters of `text` that are among `characters`, and returns them.
std::string_view take_span(std::string_view& text, std::string_view characters) {
  const std::string_view span = text.substr(0, text.find_first_not_of(characters));
  text.remove_prefix(span.size());
  return span;
}

// Its name, and its nanoseconds. Longer names come first.
using GoUnit = std::pair<std::string_view, double>;
constexpr std::array<GoUnit, 11> kGoDurations = {{{"ms", 1e6},
                                                  {"ns", 1},
                                                  {"us", 1e3},
                                                  {"\u00b5s", 1e3},
                                                  {"\u03bcs", 1e3},
                                                  {"s", 1e9},
                                                  {"m", 60e9},
                                                  {"h", 3600e9},
                                                  {"d", 86400e9},
                                                  {"w", 604800e9},
                                                  {"y", 31536000e9}}};
constexpr std::size_t kUnitsUpToHours = 8;

std::optional<double> measured_seconds(std::string_view text, std::span<const GoUnit> units) {
  const bool negative = text.starts_with('-');
  if (negative || text.starts_with('+')) text.remove_prefix(1);
  if (text == "0") return 0;
  if (text.empty()) return std::nullopt;
  // Whole nanoseconds, so that 0.3s and 300ms are the same number.
  double nanoseconds = 0;
  while (!text.empty()) {
    const auto number = float_of(take_span(text, "0123456789."));
    const auto unit = std::ranges::find_if(
        units, [&](const GoUnit& known) { return text.starts_with(known.first); });
    if (!number || unit == units.end()) return std::nullopt;
    nanoseconds += std::round(*number * unit->second);
    text.remove_prefix(unit->first.size());
  }
  if (nanoseconds > 0x1p63) return std::nullopt;
  return (negative ? -nanoseconds : nanoseconds) / 1e9;
}

std::optional<double> measured_bytes(std::string_view text) {
  std::string digits(take_span(text, "0123456789.,"));
  digits.erase(std::ranges::remove(digits, ',').begin(), digits.end());
  const auto number = float_of(digits);
  if (!number) return std::nullopt;
  take_span(text, " \t");
  std::string unit = ascii_lowercase(strip_right(text, " \t"));
  if (unit.ends_with('b')) unit.pop_back();
  double bytes = *number;
  if (!unit.empty()) {
    const std::size_t power = std::string_view("kmgtpe").find(unit.front());
    const std::string_view rest = std::string_view(unit).substr(1);
    if (power == std::string_view::npos || (!rest.empty() && rest != "i")) return std::nullopt;
    bytes *= std::pow(rest.empty() ? 1000.0 : 1024.0, static_cast<double>(power + 1));
  }
  return bytes < 0x1p64 ? std::optional(std::floor(bytes)) : std::nullopt;
}

}  // namespace

std::optional<double> measure(std::string_view text, MeasureUnit unit) {
  if (unit == MeasureUnit::kSeconds) {
    return measured_seconds(text, std::span(kGoDurations).first(kUnitsUpToHours));
  }
  return unit == MeasureUnit::kBytes ? measured_bytes(text) : float_of(text);
}

std::optional<double> duration_literal(std::string_view text) {
  return measured_seconds(text, kGoDurations);
}

std::optional<Quantity> quantity_in(std::string_view text) {
  if (text.empty() || text.back() < 'A') return std::nullopt;
  if (const auto seconds = duration_literal(text))
    return Quantity{.unit = MeasureUnit::kSeconds, .value = *seconds};
  if (const auto bytes = measured_bytes(text))
    return Quantity{.unit = MeasureUnit::kBytes, .value = *bytes};
  return std::nullopt;
}

}  // namespace lignum
