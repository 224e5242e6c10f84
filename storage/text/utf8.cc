#include "storage/text/utf8.h"

#include <fmt/format.h>

#include <cstddef>
#include <string>
#include <string_view>

namespace lignum {

namespace {

struct Sequence {
  std::size_t length = 0;
  // Bounds of the second byte: they rule out overlong forms, surrogates and what is beyond Unicode
  // (table 3-7 of the Unicode Standard).
  unsigned low = 0x80;
  unsigned high = 0xBF;
};

Sequence sequence_of(unsigned char lead) {
  if (lead < 0x80) return {.length = 1};
  if (lead >= 0xC2 && lead <= 0xDF) return {.length = 2};
  if (lead == 0xE0) return {.length = 3, .low = 0xA0};
  if (lead == 0xED) return {.length = 3, .high = 0x9F};
  if (lead >= 0xE1 && lead <= 0xEF) return {.length = 3};
  if (lead == 0xF0) return {.length = 4, .low = 0x90};
  if (lead == 0xF4) return {.length = 4, .high = 0x8F};
  if (lead >= 0xF1 && lead <= 0xF3) return {.length = 4};
  return {};
}

}  // namespace

std::size_t character_bytes(std::string_view text) {
  const auto byte = [&](std::size_t i) { return static_cast<unsigned char>(text[i]); };
  const Sequence sequence = sequence_of(byte(0));
  if (sequence.length <= 1) return sequence.length;
  if (text.size() < sequence.length) return 0;
  if (byte(1) < sequence.low || byte(1) > sequence.high) return 0;
  for (std::size_t i = 2; i < sequence.length; ++i) {
    if (byte(i) < 0x80 || byte(i) > 0xBF) return 0;
  }
  return sequence.length;
}

std::string visible(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  while (!text.empty()) {
    const std::size_t length = character_bytes(text);
    const auto lead = static_cast<unsigned char>(text[0]);
    // C0 and C1 control characters can manipulate a terminal.
    const bool control =
        (lead < 0x20 && lead != '\t') || lead == 0x7F ||
        (length == 2 && lead == 0xC2 && static_cast<unsigned char>(text[1]) < 0xA0);
    if (length == 0 || control) {
      const std::size_t count = length == 0 ? 1 : length;
      for (std::size_t i = 0; i < count; ++i) {
        out += fmt::format("\\x{:02x}", static_cast<unsigned char>(text[i]));
      }
      text.remove_prefix(count);
    } else {
      out += text.substr(0, length);
      text.remove_prefix(length);
    }
  }
  return out;
}

bool is_utf8(std::string_view text) {
  // Most text is ASCII. The compiler checks many bytes of it at a time.
  unsigned char bits = 0;
  for (const char c : text) bits |= static_cast<unsigned char>(c);
  if (bits < 0x80) return true;
  while (!text.empty()) {
    const std::size_t length = character_bytes(text);
    if (length == 0) return false;
    text.remove_prefix(length);
  }
  return true;
}

std::size_t escaped_size(std::string_view text) {
  // \u0001
  constexpr std::size_t kEscapeBytes = 6;
  if (!is_utf8(text)) return kEscapeBytes * text.size() + 2;
  std::size_t bytes = text.size() + 2;
  for (const char c : text) {
    if (c == '"' || c == '\\') ++bytes;
    if (static_cast<unsigned char>(c) < ' ' || c == '\x7F') bytes += kEscapeBytes - 1;
  }
  return bytes;
}

}  // namespace lignum
