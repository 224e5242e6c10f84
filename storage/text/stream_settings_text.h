#pragma once

// The text forms of a stream's settings, for `logctl`, the HTTP API and the audit log. As a value,
// an age is in milliseconds, and a limit that does not apply is -1. The parsers fail with
// kInvalidArgument.

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/error.h"

namespace lignum {

// A whole number above 0. The cluster enforces the maximum.
[[nodiscard]] Result<std::uint32_t> parse_shard_count(std::string_view text);

// "7d" or "forever". A retention of 0 is refused, because it is usually meant as no limit.
[[nodiscard]] Result<std::int64_t> parse_retention(std::string_view text);
// The same, but 0 is valid: records then leave the disks as soon as they are backed up. So is
// "off", which makes a tiered stream an ordinary one. Only requests have that value.
inline constexpr std::int64_t kTierOff = -2;
[[nodiscard]] Result<std::int64_t> parse_local_retention(std::string_view text);
[[nodiscard]] std::string age_limit_text(std::int64_t retention_ms);

// "100GiB" or "unlimited". As above, 0 is refused.
[[nodiscard]] Result<std::int64_t> parse_retention_bytes(std::string_view text);
[[nodiscard]] std::string size_limit_text(std::int64_t bytes);

inline constexpr std::chrono::milliseconds kNeverEvict{-1};

// "after:6h" or "never": the minimum age of the records that a node above its disk limit may
// delete.
[[nodiscard]] Result<std::chrono::milliseconds> parse_eviction_policy(std::string_view text);
// The result parses to the same value.
[[nodiscard]] std::string eviction_policy_text(std::chrono::milliseconds policy);

// "pushes" (1) or "never" (0): whether pushes may avoid a dead shard.
[[nodiscard]] Result<std::int64_t> parse_divert(std::string_view text);
[[nodiscard]] std::string divert_text(std::int64_t divert_pushes);

}  // namespace lignum
