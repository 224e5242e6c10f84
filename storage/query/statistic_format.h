#pragma once

// Formats the sums, averages and percentiles of counts and pipelines. The functions are pure.

#include <string>
#include <string_view>

#include "storage/query/count_types.h"

namespace lignum::query {

// 2^53: a double holds all integers below it.
inline constexpr double kWholeMax = 9'007'199'254'740'992.0;

// Returns the human-readable form: all integer digits, and at least three significant digits.
[[nodiscard]] std::string statistic_text(double statistic);

// Returns a JSON number, or "null" if `statistic` is not finite. If `name` is "sum" or "avg", omits
// the last digits, which depend on the summation order.
[[nodiscard]] std::string statistic_json(std::string_view name, double statistic);

// True if digits before the decimal point may have been lost, in a number or in a partial sum.
[[nodiscard]] bool is_rounded(const Numbers& numbers);

}  // namespace lignum::query
