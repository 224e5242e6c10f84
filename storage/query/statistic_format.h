#pragma once

// Formats the sums, averages and percentiles of counts and pipelines. The functions are pure.

#include <string>

#include "storage/query/count_types.h"

namespace lignum::query {

// Returns a JSON number with all digits of `statistic`, or "null" if it is not finite.
[[nodiscard]] std::string statistic_json(double statistic);

// Returns the human-readable form. With `may_round`, it keeps only
// the integer digits, and at least three significant digits.
[[nodiscard]] std::string statistic_text(double statistic, bool may_round);

// Return the values to print. An average is rounded to 15 digits. If the sum is not exact, both are
// rounded to 12, because the rest depend on the summation order. `numbers` must not be empty.
[[nodiscard]] double printed_sum(const Numbers& numbers);
[[nodiscard]] double printed_average(const Numbers& numbers);

// Rounds the result of a few operations to 15 digits, so that 0.1 + 0.2 is 0.3.
[[nodiscard]] double printed_result(double result);

// True if digits may have been lost, in a number or in a partial sum.
[[nodiscard]] bool is_rounded(const Numbers& numbers);

}  // namespace lignum::query
