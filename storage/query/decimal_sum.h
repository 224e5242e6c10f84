#pragma once

// Sums of decimal numbers in doubles, which are exact or can be recognized as rounded.
//
// A double identifies every decimal number with up to 15 digits. While the terms and the sum have
// no more, they are added as scaled integers, so no error accumulates and the order does not
// matter. Any other sum is given a value that is not such a number. Like the sticky bit of a
// floating-point unit, this mark survives later additions, and the partial sums of nodes need no
// flag for it.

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

}  // namespace lignum::query
