#include "storage/query/statistic_format.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <string>

#include "storage/query/count_types.h"
#include "storage/query/decimal_sum.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// Keeps all digits before the decimal point of a number below kWholeMax.
double with_digits(double number, int digits) {
  // A subnormal number is a zero that decimal_add() has marked.
  if (std::fpclassify(number) == FP_SUBNORMAL) return 0;
  const double size = std::abs(number);
  if (size >= std::pow(10.0, digits - 1) && size < kWholeMax) return std::rint(number);
  const std::string text = fmt::format("{:.{}g}", number, digits);
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

int reliable_digits(const Numbers& numbers) { return is_exact(numbers.sum) ? 15 : 12; }

}  // namespace

std::string statistic_json(double statistic) {
  return std::isfinite(statistic) ? fmt::format("{}", statistic) : "null";
}

std::string statistic_text(double statistic, bool may_round) {
  const double size = std::abs(statistic);
  if (size < 100 || !(size < kWholeMax)) {
    return may_round ? fmt::format("{:.3g}", statistic) : fmt::format("{}", statistic);
  }
  const double shown = may_round ? std::round(size) : size;
  const std::string digits = fmt::format("{}", shown);
  return (statistic < 0 ? "-" : "") + grouped(static_cast<std::uint64_t>(shown)) +
         digits.substr(std::min(digits.find('.'), digits.size()));
}

double printed_sum(const Numbers& numbers) {
  return with_digits(numbers.sum, reliable_digits(numbers));
}

double printed_average(const Numbers& numbers) {
  return with_digits(numbers.sum / static_cast<double>(numbers.count), reliable_digits(numbers));
}

// Adding zero turns -0 into 0.
double printed_result(double result) { return with_digits(result, 15) + 0.0; }

bool is_rounded(const Numbers& numbers) {
  if (!is_exact(numbers.sum) || !is_exact(numbers.least) || !is_exact(numbers.most)) return true;
  // A partial sum from 2^52 on cannot carry the mark of decimal_add().
  const double size = std::max(std::abs(numbers.least), std::abs(numbers.most));
  const bool may_cancel = numbers.least < 0 && numbers.most > 0;
  const double sum = may_cancel ? size * static_cast<double>(numbers.count) : std::abs(numbers.sum);
  const bool has_fraction =
      numbers.least != std::floor(numbers.least) || numbers.most != std::floor(numbers.most);
  return sum >= (has_fraction ? kWholeMax / 2 : kWholeMax);
}

}  // namespace lignum::query
