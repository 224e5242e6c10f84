#include "cli/agent/kubernetes_namespace.h"

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "storage/parse/container_log_parser.h"
#include "storage/text/stream_template.h"

namespace lignum::cli {

namespace {

constexpr std::size_t kNamespaceBytesMax = 63;

bool is_namespace_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-';
}

}  // namespace

std::string stream_of_namespace(std::string_view stream, std::string_view name) {
  return expand_stream_template(
      stream, [name](std::string_view /*placeholder*/) { return std::string(name); });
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
