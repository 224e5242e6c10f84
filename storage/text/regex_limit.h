#pragma once

// The limit that a regular expression from a user must meet before a node compiles it.

#include <string_view>

#include "raft/base/error.h"

namespace lignum {

// Returns kInvalidArgument if the RE2 `pattern` has more than 4,000 optional repetitions, where x?
// has one and x{2,10} has eight. It does not validate the syntax. Takes linear time. Thread-safe.
[[nodiscard]] Result<void> check_regex_repetitions(std::string_view pattern);

}  // namespace lignum
