#pragma once

// Prepares JSON text that the parser would round or reject, so that queries still see its members.
// Pure functions.

#include <cstddef>
#include <string>
#include <string_view>

namespace lignum::query {

// Queries see members within this many nested objects and arrays.
inline constexpr std::size_t kJsonDepthMax = 32;

// False if no number in `json` has more digits than a double holds. May be true without a reason.
[[nodiscard]] bool may_have_long_number(std::string_view json);

// Returns `json` with strings in place of numbers that the parser would round, and of objects and
// arrays beyond kJsonDepthMax. Each string has the text that it replaces.
[[nodiscard]] std::string with_excess_quoted(std::string_view json);

}  // namespace lignum::query
