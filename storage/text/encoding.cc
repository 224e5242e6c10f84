#include "storage/text/encoding.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "storage/text/utf8.h"

namespace lignum {

namespace {

constexpr std::string_view kHexDigits = "0123456789abcdef";

struct Base64Variant {
  std::string_view digits;
  bool padded = false;
};

constexpr Base64Variant kBase64 = {
    .digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", .padded = true};
constexpr Base64Variant kBase64Url = {
    .digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_", .padded = false};

std::string encode_variant(std::string_view bytes, const Base64Variant& variant) {
  std::string out;
  out.reserve((bytes.size() + 2) / 3 * 4);
  for (std::size_t i = 0; i < bytes.size(); i += 3) {
    const std::size_t count = std::min<std::size_t>(3, bytes.size() - i);
    std::uint32_t group = 0;
    for (std::size_t j = 0; j < 3; ++j) {
      group = group << 8U | (j < count ? static_cast<unsigned char>(bytes[i + j]) : 0U);
    }
    for (std::size_t j = 0; j <= count; ++j) out += variant.digits[group >> (18 - 6 * j) & 63U];
    if (variant.padded) out.append(3 - count, '=');
  }
  return out;
}

std::optional<std::string> decode_variant(std::string_view text, const Base64Variant& variant) {
  std::string out;
  std::uint32_t group = 0;
  unsigned bits = 0;
  for (const char c : strip_right(text, "=")) {
    const std::size_t digit = variant.digits.find(c);
    if (digit == std::string_view::npos) return std::nullopt;
    group = (group & 0xFFU) << 6U | static_cast<std::uint32_t>(digit);
    bits += 6;
    if (bits < 8) continue;
    bits -= 8;
    out += static_cast<char>(group >> bits & 0xFFU);
  }
  // Reject wrong padding and nonzero trailing bits.
  if (encode_variant(out, variant) != text) return std::nullopt;
  return out;
}

// True for the ASCII characters that need no escape in a JSON string.
bool is_json_literal(char c) { return c >= ' ' && c < '\x7F' && c != '"' && c != '\\'; }

}  // namespace

std::string encode_base64(std::string_view bytes) { return encode_variant(bytes, kBase64); }

std::string encode_base64url(std::string_view bytes) { return encode_variant(bytes, kBase64Url); }

std::optional<std::string> decode_base64(std::string_view text) {
  return decode_variant(text, kBase64);
}

std::optional<std::string> decode_base64url(std::string_view text) {
  return decode_variant(text, kBase64Url);
}

std::string encode_hex(std::string_view bytes) {
  std::string out;
  out.reserve(2 * bytes.size());
  for (const char c : bytes) {
    out += kHexDigits[static_cast<unsigned char>(c) >> 4U];
    out += kHexDigits[static_cast<unsigned char>(c) & 15U];
  }
  return out;
}

std::string percent_encode(std::string_view text) {
  constexpr std::string_view kDigits = "0123456789ABCDEF";
  std::string out;
  for (const char c : text) {
    const char lower = ascii_lower(c);
    const auto byte = static_cast<unsigned char>(c);
    if ((lower >= 'a' && lower <= 'z') || (c >= '0' && c <= '9') ||
        std::string_view("-._~").contains(c)) {
      out += c;
    } else {
      out += {'%', kDigits[byte >> 4U], kDigits[byte & 15U]};
    }
  }
  return out;
}

bool is_lowercase_hex(std::string_view text) {
  return text.find_first_not_of(kHexDigits) == std::string_view::npos;
}

void append_json_escape(char character, std::string& out, JsonStyle style) {
  out += '\\';
  if (character == '"' || character == '\\') {
    out += character;
  } else if (character == '\n') {
    out += 'n';
  } else if (character == '\t') {
    out += 't';
  } else if (character == '\r' && style == JsonStyle::kLogLine) {
    out += 'r';
  } else {
    out += "u00";
    out += encode_hex({&character, 1});
  }
}

void append_json(std::string_view text, std::string& out, JsonStyle style) {
  const std::string_view replacement = style == JsonStyle::kLogLine ? "\\ufffd" : "\xEF\xBF\xBD";
  out += '"';
  while (!text.empty()) {
    const auto plain =
        static_cast<std::size_t>(std::ranges::find_if_not(text, is_json_literal) - text.begin());
    out += text.substr(0, plain);
    text.remove_prefix(plain);
    if (text.empty()) break;
    const std::size_t bytes = character_bytes(text);
    if (bytes == 1) {
      append_json_escape(text.front(), out, style);
    } else {
      out += bytes == 0 ? replacement : text.substr(0, bytes);
    }
    text.remove_prefix(std::max<std::size_t>(bytes, 1));
  }
  out += '"';
}

std::string ascii_lowercase(std::string_view text) {
  std::string out(text);
  for (char& c : out) c = ascii_lower(c);
  return out;
}

bool equal_ignoring_case(std::string_view left, std::string_view right) {
  return std::ranges::equal(left, right, {}, ascii_lower, ascii_lower);
}

}  // namespace lignum
