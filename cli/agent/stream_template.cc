#include "cli/agent/stream_template.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "storage/parse/container_log_parser.h"

namespace lignum::cli {

namespace {

constexpr std::string_view kNamespacePlaceholder = "{namespace}";
constexpr std::size_t kNamespaceBytesMax = 63;
// The nodes' limit on the length of a stream name.
constexpr std::size_t kExpandedBytesMax = 249;

bool is_namespace_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-';
}

bool is_stream_character(char c) {
  return is_namespace_character(c) || (c >= 'A' && c <= 'Z') || c == '.' || c == '_';
}

}  // namespace

bool is_stream_template(std::string_view stream) {
  return stream.find_first_of("{}") != std::string_view::npos;
}

Result<void> check_stream_template(std::string_view stream) {
  const std::string longest = expand_stream_template(stream, std::string(kNamespaceBytesMax, 'a'));
  if (is_stream_template(longest)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the stream name '{}' has an unknown placeholder; only {} is supported",
                            stream, kNamespacePlaceholder));
  }
  if (longest.starts_with('-') || !std::ranges::all_of(longest, is_stream_character)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("invalid stream name '{}': use letters, digits, '.', '_' and '-', and "
                            "do not begin with '-'",
                            stream));
  }
  if (longest.size() > kExpandedBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the stream name is too long: with a namespace of {} characters, it "
                            "would exceed {}",
                            kNamespaceBytesMax, kExpandedBytesMax));
  }
  return {};
}

std::string expand_stream_template(std::string_view stream, std::string_view name) {
  std::string expanded;
  for (std::size_t at = stream.find(kNamespacePlaceholder); at != std::string_view::npos;
       at = stream.find(kNamespacePlaceholder)) {
    expanded.append(stream.substr(0, at)).append(name);
    stream.remove_prefix(at + kNamespacePlaceholder.size());
  }
  return expanded.append(stream);
}

bool is_namespace_name(std::string_view name) {
  return !name.empty() && name.size() <= kNamespaceBytesMax && !name.starts_with('-') &&
         !name.ends_with('-') && std::ranges::all_of(name, is_namespace_character);
}

std::string namespace_of(std::string_view path) {
  const auto origin = storage::container_of(path);
  return std::string(origin && is_namespace_name(origin->space) ? origin->space
                                                                : kUnknownNamespace);
}

}  // namespace lignum::cli
