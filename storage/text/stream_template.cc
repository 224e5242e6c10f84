#include "storage/text/stream_template.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <initializer_list>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum {

namespace {

// The nodes' limit on the length of a stream name.
constexpr std::size_t kExpandedBytesMax = 249;

bool is_stream_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' ||
         c == '_' || c == '-';
}

}  // namespace

bool is_stream_template(std::string_view text) {
  return text.find_first_of("{}") != std::string_view::npos;
}

Result<void> check_stream_template(std::string_view text,
                                   std::initializer_list<std::string_view> placeholders) {
  bool known = true;
  const std::string longest = expand_stream_template(text, [&](std::string_view name) {
    known = known && !name.empty() && !is_stream_template(name) &&
            (placeholders.size() == 0 || std::ranges::count(placeholders, name) > 0);
    return std::string(kPlaceholderValueBytesMax, 'a');
  });
  const std::string shown = visible(text.substr(0, kExpandedBytesMax));
  if (!known || is_stream_template(longest)) {
    const std::string advice =
        placeholders.size() == 0
            ? "write each as {NAME}"
            : fmt::format("only {{{}}} {} supported", fmt::join(placeholders, "}, {"),
                          placeholders.size() == 1 ? "is" : "are");
    return fail(Errc::kInvalidArgument,
                fmt::format("the stream name '{}' has an unknown placeholder; {}", shown, advice));
  }
  if (longest.empty() || longest == "." || longest == ".." || longest.starts_with('-') ||
      !std::ranges::all_of(longest, is_stream_character)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("invalid stream name '{}': use letters, digits, '.', '_' and '-', and "
                            "do not begin with '-'",
                            shown));
  }
  if (longest.size() > kExpandedBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the stream name is too long: with {} characters for each placeholder, "
                            "it would exceed {}",
                            kPlaceholderValueBytesMax, kExpandedBytesMax));
  }
  return {};
}

std::string expand_stream_template(std::string_view text, const PlaceholderValues& value_of) {
  std::string expanded;
  while (true) {
    const std::size_t open = text.find('{');
    const std::size_t close = text.find('}', open);
    if (close == std::string_view::npos) return expanded.append(text);
    const std::string value = sanitize_stream_name(
        value_of(text.substr(open + 1, close - open - 1)), kPlaceholderValueBytesMax);
    const std::string_view usable = strip_left(value, "._-");
    expanded.append(text.substr(0, open));
    expanded.append(usable.empty() ? kUnknownPlaceholderValue : usable);
    text.remove_prefix(close + 1);
  }
}

std::string sanitize_stream_name(std::string_view text, std::size_t bytes_max) {
  std::string name;
  // No character has more than four bytes.
  for (const char c : text.substr(0, 4 * bytes_max)) {
    // One '-' for each character that is not ASCII, not for each of its bytes.
    const bool continues = (static_cast<unsigned char>(c) & 0xC0U) == 0x80U;
    if (continues) continue;
    name += is_stream_character(c) ? c : '-';
    if (name == "-") name.pop_back();
    if (name.size() == bytes_max) break;
  }
  return name;
}

}  // namespace lignum
