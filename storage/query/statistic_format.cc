#include "storage/query/statistic_format.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <string>
#include <string_view>

#include "storage/query/count_types.h"
#include "storage/text/units.h"

namespace lignum::query {

std::string statistic_text(double statistic) {
  constexpr double kExactMax = 1e15;
  const double size = std::abs(statistic);
  if (size < 100 || !(size < kExactMax)) return fmt::format("{:.3g}", statistic);
  return (statistic < 0 ? "-" : "") + grouped(static_cast<std::uint64_t>(std::llround(size)));
}

std::string statistic_json(std::string_view name, double statistic) {
  constexpr double kTwelveDigits = 1e11;
  if (!std::isfinite(statistic)) return "null";
  const double size = std::abs(statistic);
  const bool is_sum = name == "sum" || name == "avg";
  if (size < kWholeMax &&
      (statistic == std::floor(statistic) || (is_sum && size >= kTwelveDigits))) {
    return fmt::format("{:.0f}", statistic);
  }
  return is_sum ? fmt::format("{:.12g}", statistic) : fmt::format("{}", statistic);
}

bool is_rounded(const Numbers& numbers) {
  const double size = std::max(std::abs(numbers.least), std::abs(numbers.most));
  const bool may_cancel = numbers.least < 0 && numbers.most > 0;
  const double sum = may_cancel ? size * static_cast<double>(numbers.count) : std::abs(numbers.sum);
  return !(sum < kWholeMax);
}

}  // namespace lignum::query
