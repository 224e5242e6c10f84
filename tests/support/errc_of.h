#pragma once

// Extracts the error code from a Result, for comparisons in tests.

#include <optional>

#include "raft/base/error.h"

namespace lignum {

// Returns nullopt on success, so that an unexpected success matches no code.
template <class T>
[[nodiscard]] std::optional<Errc> errc_of(const Result<T>& result) {
  return result ? std::nullopt : std::optional(result.error().code());
}

}  // namespace lignum
