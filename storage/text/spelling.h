#pragma once

// Spelling suggestions for error messages.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lignum {

// Returns the closest of `known` by number of edits (insert, delete, replace, swap neighbours).
// Empty if more than a third of its letters differ.
[[nodiscard]] std::optional<std::string> closest_match(std::string_view word,
                                                       const std::vector<std::string>& known);

}  // namespace lignum
