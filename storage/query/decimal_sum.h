#pragma once

// Sums of decimal numbers in doubles, which are exact or can be recognized as rounded.
//
// A double identifies every decimal number with up to 15 digits. While the terms and the sum have
// no more, they are added as scaled integers, so no error accumulates and the order does not
// matter. Any other sum is given a value that is not such a number. Like the sticky bit of a
// floating-point unit, this mark survives later additions, and the partial sums of nodes need no
// flag for it.

#include <cmath>
#include <cstdint>

namespace lignum::query {

// 2^53: a double holds all integers below it.
inline constexpr double kWholeMax = 9'007'199'254'740'992.0;

// True for an integer below kWholeMax, and for a number with up to 15 digits and 22 decimal places.
[[nodiscard]] bool is_exact(double number);

// Returns sum + number * times. If digits were lost, now or before, is_exact() is false for the
// result, which may have an additional error of one unit in the last place for that purpose.
// Between 2^52 and 2^53 all doubles are integers, so a loss cannot be marked there.
[[nodiscard]] double decimal_add(double sum, double number, std::uint64_t times = 1);

// A running sum with the guarantees of decimal_add(). It remembers the number of decimal places, so
// most additions need not search for it.
class DecimalSum {
 public:
  void add(double number, std::uint64_t times = 1) {
    // Adding and subtracting this rounds a number below 2^51 to an integer.
    constexpr double kRounder = 0x1.8p52;
    const double whole = (number * scale_ + kRounder) - kRounder;
    const double term = whole * static_cast<double>(times);
    if (scale_ != 0 && whole / scale_ == number &&
        std::abs(scaled_) + std::abs(term) < kScaledMax) {
      scaled_ += term;
    } else {
      add_and_rescale(number, times);
    }
  }
  [[nodiscard]] double value() const;

 private:
  static constexpr double kScaledMax = 1e15;

  void add_and_rescale(double number, std::uint64_t times);

  // The sum is an integer divided by a power of ten. Once digits were lost, scale_ is 0, and
  // scaled_ is an ordinary floating-point sum.
  double scaled_ = 0;
  double scale_ = 1;
};

}  // namespace lignum::query
