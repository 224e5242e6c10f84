#include "server/base/stream_validation.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "raft/base/error.h"

namespace lignum::server {

namespace {

bool allowed(char character) {
  return (character >= 'a' && character <= 'z') || (character >= 'A' && character <= 'Z') ||
         (character >= '0' && character <= '9') || character == '.' || character == '_' ||
         character == '-';
}

}  // namespace

Result<void> check_name(std::string_view what, std::string_view name) {
  if (name.empty()) {
    return fail(Errc::kInvalidArgument, fmt::format("a {} name must not be empty", what));
  }
  if (name.size() > kStreamNameBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a {} name of {} characters is too long; at most {} are allowed", what,
                            name.size(), kStreamNameBytesMax));
  }
  if (name == "." || name == "..") {
    return fail(Errc::kInvalidArgument, fmt::format("'.' and '..' are not valid {} names", what));
  }
  const auto* const bad = std::find_if_not(name.begin(), name.end(), allowed);
  if (bad != name.end()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("byte 0x{:02x} at position {} of the {} name is not allowed; use "
                            "letters, digits, '.', '_' and '-'",
                            static_cast<unsigned char>(*bad), bad - name.begin(), what));
  }
  return {};
}

Result<void> check_new_name(std::string_view what, std::string_view name) {
  TRY(check_name(what, name));
  if (name.starts_with('-')) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("a {} name must not begin with '-', which command lines parse as a flag",
                    what));
  }
  return {};
}

Result<void> check_stream_name(std::string_view name) { return check_name("stream", name); }

bool is_internal_stream(std::string_view name) {
  return name == kConsumersStream || name == kAlertsStream || name == kAuditStream;
}

Result<void> check_new_stream_name(std::string_view name) {
  if (name.starts_with(kReservedStreamPrefix)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream names that begin with '{}' are reserved for Lignum itself; "
                            "choose another",
                            kReservedStreamPrefix));
  }
  if (!is_internal_stream(name)) return check_new_name("stream", name);
  return fail(
      Errc::kInvalidArgument,
      fmt::format("the stream name '{}' is reserved for Lignum itself; choose another", name));
}

Result<void> check_shard_count(std::uint32_t shards) {
  if (shards == 0 || shards > kShardsPerStreamMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("shards = {}; must be between 1 and {}", shards, kShardsPerStreamMax));
  }
  return {};
}

Result<void> check_retention(std::string_view field, std::int64_t value) {
  if (value < -1) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{} = {}; must be 0 or more, or -1 for no limit", field, value));
  }
  return {};
}

}  // namespace lignum::server
