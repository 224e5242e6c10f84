#pragma once

// Parses the values of command line flags.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "storage/text/units.h"

namespace lignum::cli {

// Returns `value`. If it is an error, adds the name of the flag to its message.
template <class T>
[[nodiscard]] Result<T> flag_value(std::string_view flag, Result<T> value) {
  if (value) return value;
  return fail(value.error().code(), std::string(flag) + ": " + value.error().message());
}

// Returns bytes per second for "10MiB/s" or "10MiB", 0 for "unlimited", and nothing without `text`.
[[nodiscard]] inline Result<std::optional<std::uint64_t>> rate_flag(
    std::string_view flag, const std::optional<std::string>& text) {
  if (!text) return std::optional<std::uint64_t>();
  if (*text == "unlimited") return std::optional<std::uint64_t>(0);
  TRY_ASSIGN(bytes, flag_value(flag, parse_rate(*text)));
  if (bytes > 0) return std::optional<std::uint64_t>(bytes);
  return fail(Errc::kInvalidArgument,
              std::string(flag) + ": 0 would allow nothing; 'unlimited' removes the limit");
}

}  // namespace lignum::cli
