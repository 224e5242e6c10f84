#pragma once

// Spelling suggestions ("did you mean") for error messages about unknown commands, options and
// fields.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lignum {

// Returns the closest of `known` by number of edits (insert, delete, replace, swap neighbours).
// Returns nothing if even the closest differs in more than a third of the letters.
[[nodiscard]] std::optional<std::string> closest_match(std::string_view word,
                                                       const std::vector<std::string>& known);

}  // namespace lignum
