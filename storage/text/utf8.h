#pragma once

// UTF-8 validation, truncation and escaping.

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

namespace lignum {

// Windows programs often write this at the start of text files.
inline constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";

// The largest number of bytes, at most `bytes_max`, after which `text` can be cut without splitting
// a character. Text that is not UTF-8 is cut at `bytes_max`.
[[nodiscard]] inline std::size_t utf8_boundary(std::string_view text, std::size_t bytes_max) {
  if (text.size() <= bytes_max) return text.size();
  constexpr std::size_t kContinuationsMax = 3;
  const std::size_t lowest = bytes_max - std::min(bytes_max, kContinuationsMax);
  // A byte 10xxxxxx continues a character.
  for (std::size_t at = bytes_max; at >= std::max<std::size_t>(lowest, 1); --at) {
    if ((static_cast<unsigned char>(text[at]) & 0xC0U) != 0x80U) return at;
  }
  return bytes_max;
}

// The length of the well-formed character at the front of `text`, which must not be empty. 0 if it
// begins with other bytes (RFC 3629).
[[nodiscard]] std::size_t character_bytes(std::string_view text);

// Replaces control characters, except for tabs, and bytes that are not UTF-8 by \xNN.
[[nodiscard]] std::string visible(std::string_view text);
// True for well-formed UTF-8.
[[nodiscard]] bool is_utf8(std::string_view text);
// An upper bound for the size of `text` as a JSON string, also after visible().
[[nodiscard]] std::size_t escaped_size(std::string_view text);

}  // namespace lignum
