#include "storage/text/stream_settings_text.h"

#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "storage/text/units.h"

namespace lignum {

Result<std::uint32_t> parse_shard_count(std::string_view text) {
  TRY_ASSIGN(shards, parse_whole_number(text, UINT32_MAX));
  if (shards > 0) return static_cast<std::uint32_t>(shards);
  return fail(Errc::kInvalidArgument,
              "0 is not a valid shard count; a stream has at least 1 shard");
}

Result<std::int64_t> parse_retention(std::string_view text) {
  if (text == "forever") return -1;
  TRY_ASSIGN(retention, parse_retention_period(text));
  if (retention.count() > 0) return retention.count();
  return fail(
      Errc::kInvalidArgument,
      fmt::format("'{}' would keep nothing; write a duration such as 7d, or 'forever'", text));
}

Result<std::int64_t> parse_local_retention(std::string_view text) {
  if (text == "forever") return -1;
  if (text == "off") return kTierOff;
  TRY_ASSIGN(age, parse_retention_period(text));
  return age.count();
}

std::string age_limit_text(std::int64_t retention_ms) {
  if (retention_ms == kTierOff) return "off";
  return retention_ms < 0 ? "forever"
                          : exact_retention_period(std::chrono::milliseconds(retention_ms));
}

Result<std::int64_t> parse_retention_bytes(std::string_view text) {
  if (text == "unlimited") return -1;
  TRY_ASSIGN(bytes, parse_size_limit(text));
  if (bytes > 0) return static_cast<std::int64_t>(bytes);
  return fail(Errc::kInvalidArgument,
              "0 would keep nothing; write how much to keep, like 10GiB, or 'unlimited'");
}

std::string size_limit_text(std::int64_t bytes) {
  return bytes < 0 ? "unlimited" : exact_size(static_cast<std::uint64_t>(bytes));
}

Result<std::chrono::milliseconds> parse_eviction_policy(std::string_view text) {
  constexpr std::string_view kAfter = "after:";
  if (text == "never") return kNeverEvict;
  if (text.starts_with(kAfter)) return parse_retention_period(text.substr(kAfter.size()));
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not an eviction policy; write a minimum age, such as after:6h, "
                          "or never",
                          text));
}

std::string eviction_policy_text(std::chrono::milliseconds policy) {
  if (policy.count() < 0) return "never";
  return policy.count() == 0 ? "after:0s" : "after:" + exact_retention_period(policy);
}

Result<std::int64_t> parse_divert(std::string_view text) {
  if (text == "pushes" || text == "never") return text == "pushes" ? 1 : 0;
  return fail(Errc::kInvalidArgument, fmt::format("'{}' is invalid; write pushes or never", text));
}

std::string divert_text(std::int64_t divert_pushes) {
  return divert_pushes != 0 ? "pushes" : "never";
}

}  // namespace lignum
