#include "storage/query/decimal_sum.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <limits>

namespace lignum::query {

namespace {

// Higher powers are not exact.
constexpr std::array kPowersOfTen = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                     1e8,  1e9,  1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
                                     1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};

// Returns the power of ten that gives `size` 15 digits before the decimal point, if there is one.
double decimal_scale(double size) {
  return *std::partition_point(kPowersOfTen.begin(), kPowersOfTen.end() - 1,
                               [size](double scale) { return size * scale < 1e14; });
}

bool is_whole_at(double number, double scale) {
  return std::rint(number * scale) / scale == number;
}

// Returns `sum`, or its neighbor if `sum` would pass for exact.
double marked_as_rounded(double sum, bool step_down) {
  if (!is_exact(sum) || std::abs(sum) >= kWholeMax / 2) return sum;
  constexpr double kUp = std::numeric_limits<double>::infinity();
  return std::nextafter(sum, step_down ? -kUp : kUp);
}

}  // namespace

bool is_exact(double number) {
  const double size = std::abs(number);
  return size < kWholeMax && is_whole_at(number, decimal_scale(size));
}

double decimal_add(double sum, double number, std::uint64_t times) {
  const auto factor = static_cast<double>(times);
  const double term = number * factor;
  const double total = sum + term;
  const double size = std::max({std::abs(sum), std::abs(term), std::abs(total)});
  if (size < kWholeMax) {
    if (is_whole_at(sum, 1) && is_whole_at(number, 1)) return total;
    const double scale = decimal_scale(size);
    if (is_whole_at(sum, scale) && is_whole_at(number, scale)) {
      return (std::rint(sum * scale) + std::rint(number * scale) * factor) / scale;
    }
  }
  // Always stepping in one direction would make a long sum drift.
  return marked_as_rounded(total, /*step_down=*/total - sum > term);
}

double DecimalSum::value() const {
  return scale_ == 0 ? marked_as_rounded(scaled_, /*step_down=*/false) : scaled_ / scale_;
}

void DecimalSum::add_and_rescale(double number, std::uint64_t times) {
  if (scale_ == 0) {
    scaled_ += number * static_cast<double>(times);
    return;
  }
  const double sum = decimal_add(value(), number, times);
  const auto fits = [sum](double scale) { return is_whole_at(sum, scale); };
  scale_ = is_exact(sum) ? *std::ranges::find_if(kPowersOfTen, fits) : 0;
  scaled_ = scale_ == 0 ? sum : std::rint(sum * scale_);
}

}  // namespace lignum::query
