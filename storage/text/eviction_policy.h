#pragma once

// The text form of a stream's eviction policy, which says when a node that is above its disk limit
// may delete the stream's oldest records: "after:6h" or "never". As a value, the policy is that
// minimum age, and negative for never.

#include <chrono>
#include <string>
#include <string_view>

#include "raft/base/error.h"

namespace lignum {

inline constexpr std::chrono::milliseconds kNeverEvict{-1};

// Fails with kInvalidArgument.
[[nodiscard]] Result<std::chrono::milliseconds> parse_eviction_policy(std::string_view text);
// The result parses to the same value.
[[nodiscard]] std::string eviction_policy_text(std::chrono::milliseconds policy);

}  // namespace lignum
