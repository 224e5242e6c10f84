#pragma once

// Base64, hexadecimal and JSON string encodings, integers, and helpers for ASCII characters.
// None of them depends on the locale.

#include <algorithm>
#include <charconv>
#include <concepts>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>

namespace lignum {

// Encodes with padding (RFC 4648, section 4).
[[nodiscard]] std::string encode_base64(std::string_view bytes);
// Encodes with the URL-safe alphabet and without padding (RFC 4648, section 5).
[[nodiscard]] std::string encode_base64url(std::string_view bytes);
// The decoders accept only the output of their encoder. They return nothing for white space, wrong
// padding and nonzero trailing bits.
[[nodiscard]] std::optional<std::string> decode_base64(std::string_view text);
[[nodiscard]] std::optional<std::string> decode_base64url(std::string_view text);

// Encodes each byte as two lowercase hexadecimal digits.
[[nodiscard]] std::string encode_hex(std::string_view bytes);
// True if `text` is empty or consists of lowercase hexadecimal digits.
[[nodiscard]] bool is_lowercase_hex(std::string_view text);

// Writes each byte as %XX, except for the unreserved characters (RFC 3986, section 2.3).
[[nodiscard]] std::string percent_encode(std::string_view text);

// Parses all of `text` as decimal digits, after a minus sign if T is signed. Returns nothing for
// any other character, including a plus sign and white space, and if T cannot hold the number.
template <std::integral T>
[[nodiscard]] std::optional<T> parse_integer(std::string_view text) {
  T number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return number;
}

// Selects between equivalent spellings in a JSON string.
enum class JsonStyle : std::uint8_t {
  kData,     // a carriage return is \u000d; U+FFFD is written as UTF-8
  kLogLine,  // a carriage return is \r; U+FFFD for an invalid byte is \ufffd
};

// Appends `text` to `out` as a JSON string, with its quotes (RFC 8259, section 7). Each byte that
// is not valid UTF-8 becomes U+FFFD.
void append_json(std::string_view text, std::string& out, JsonStyle style = JsonStyle::kData);
// Appends the JSON escape sequence for an ASCII character.
void append_json_escape(char character, std::string& out, JsonStyle style);

[[nodiscard]] constexpr bool is_digit(char c) { return c >= '0' && c <= '9'; }
[[nodiscard]] constexpr bool is_letter(char c) { return (c | 0x20) >= 'a' && (c | 0x20) <= 'z'; }

// These map A-Z to a-z and leave all other bytes unchanged.
[[nodiscard]] constexpr char ascii_lower(char c) {
  return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
}
[[nodiscard]] std::string ascii_lowercase(std::string_view text);
[[nodiscard]] bool equal_ignoring_case(std::string_view left, std::string_view right);

inline constexpr std::string_view kWhiteSpace = " \t\r\n";

// These remove `characters` from the start, the end, or both ends. The result points into `text`.
[[nodiscard]] constexpr std::string_view strip_left(std::string_view text,
                                                    std::string_view characters = kWhiteSpace) {
  return text.substr(std::min(text.find_first_not_of(characters), text.size()));
}
[[nodiscard]] constexpr std::string_view strip_right(std::string_view text,
                                                     std::string_view characters = kWhiteSpace) {
  return text.substr(0, text.find_last_not_of(characters) + 1);
}
[[nodiscard]] constexpr std::string_view strip(std::string_view text,
                                               std::string_view characters = kWhiteSpace) {
  return strip_right(strip_left(text, characters), characters);
}

}  // namespace lignum
