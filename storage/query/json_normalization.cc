#include "storage/query/json_normalization.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "storage/parse/line_parser.h"
#include "storage/query/unicode.h"

namespace lignum::query {

namespace {

constexpr std::size_t kDoubleDigits = 15;
constexpr std::size_t kIntegerDigits = 18;

bool is_decimal_digit(char c) { return c >= '0' && c <= '9'; }

// Returns the string, the number or else the single byte that `json` begins with.
std::string_view first_token(std::string_view json) {
  if (json.front() == '-' || is_decimal_digit(json.front())) {
    return json.substr(0, json.find_first_not_of("0123456789+-.eE"));
  }
  if (json.front() != '"') return json.substr(0, 1);
  std::size_t end = 1;
  while (end < json.size() && json[end] != '"') end += json[end] == '\\' ? 2 : 1;
  return json.substr(0, end + 1);
}

bool is_long_number(std::string_view token) {
  if (token.starts_with('"')) return false;
  const auto digits = static_cast<std::size_t>(
      std::ranges::count_if(token.substr(0, token.find_first_of("eE")), is_decimal_digit));
  const bool is_integer = token.find_first_of(".eE") == std::string_view::npos;
  return digits > (is_integer ? kIntegerDigits : kDoubleDigits);
}

// Valid JSON has control characters only as white space.
void append_escaped(std::string_view token, std::string& out) {
  for (const char c : token) {
    if (c == '"' || c == '\\') out += '\\';
    out += static_cast<unsigned char>(c) < ' ' ? ' ' : c;
  }
}

// Takes \uXXXX from the front of `text`.
std::optional<std::uint16_t> take_code_unit(std::string_view& text) {
  constexpr std::size_t kBytes = 6;
  if (text.size() < kBytes || !text.starts_with("\\u")) return std::nullopt;
  std::uint16_t unit = 0;
  const char* const end = text.data() + kBytes;
  if (std::from_chars(text.data() + 2, end, unit, 16).ptr != end) return std::nullopt;
  text.remove_prefix(kBytes);
  return unit;
}

// Takes an escape of JSON from the front of `text`, and returns its code point.
std::optional<std::int32_t> take_escape(std::string_view& text) {
  constexpr std::string_view kLetters = "\"\\/bfnrt";
  constexpr std::string_view kMeanings = "\"\\/\b\f\n\r\t";
  if (text.size() > 1 && kLetters.contains(text[1])) {
    const char meaning = kMeanings[kLetters.find(text[1])];
    text.remove_prefix(2);
    return meaning;
  }
  std::string_view rest = text;
  const auto unit = take_code_unit(rest);
  if (!unit) return std::nullopt;
  std::int32_t code = *unit;
  if (code >= 0xD800 && code <= 0xDFFF) {
    const std::int32_t low = take_code_unit(rest).value_or(0);
    if (code > 0xDBFF || low < 0xDC00 || low > 0xDFFF) return std::nullopt;
    code = 0x10000 + (code - 0xD800) * 0x400 + (low - 0xDC00);
  }
  text = rest;
  return code;
}

// Sets `out` to `text`, with the escapes at and after `from` decoded.
void decode_escapes(std::string_view text, std::size_t from, std::string& out) {
  out.clear();
  out.reserve(text.size());
  for (std::size_t at = text.find('\\', from); at != std::string_view::npos; at = text.find('\\')) {
    out += text.substr(0, at);
    text.remove_prefix(at);
    if (const auto code = take_escape(text)) {
      append_character(*code, out);
    } else {
      out += '\\';
      text.remove_prefix(1);
    }
  }
  out += text;
}

}  // namespace

std::string_view unescaped(std::string_view text, std::string& buffer) {
  if (!text.contains('\\')) return text;
  decode_escapes(text, 0, buffer);
  return buffer;
}

std::size_t escape_bytes(std::string_view text) {
  std::string_view rest = text;
  return text.starts_with('\\') && (take_escape(rest) || take_code_unit(rest))
             ? text.size() - rest.size()
             : 0;
}

std::optional<std::string> with_strings_unescaped(std::string_view text) {
  if (!text.contains('\\')) return std::nullopt;
  // Quotes are not paired, because a stray one in prose would then hide the strings after it.
  const std::size_t quote = text.find('"');
  if (text.find('\\', quote) == std::string_view::npos) return std::nullopt;
  std::string decoded;
  decode_escapes(text, quote, decoded);
  return decoded;
}

std::string with_excess_quoted(std::string_view json, std::size_t depth_max) {
  std::string out;
  std::size_t depth = 0;
  while (!json.empty()) {
    const std::string_view token = first_token(json);
    json.remove_prefix(token.size());
    if (token == "{" || token == "[") {
      if (depth == depth_max) out += '"';
      ++depth;
    }
    if (depth > depth_max) {
      append_escaped(token, out);
    } else if (is_long_number(token)) {
      out.append("\"").append(token) += '"';
    } else {
      out += token;
    }
    if ((token == "}" || token == "]") && depth > 0) {
      --depth;
      if (depth == depth_max) out += '"';
    }
  }
  return out;
}

bool contains_in_any_form(std::string_view value, std::string_view text) {
  const auto contains = [text](std::string_view form) {
    return form.contains(text) ||
           (storage::may_have_colors(form) && storage::without_colors(form).contains(text));
  };
  if (contains(value)) return true;
  if (!value.contains('\\')) return false;
  // JSON inside a JSON string is escaped twice.
  std::array<std::string, 2> buffers;
  const std::string_view once = unescaped(value, buffers[0]);
  return contains(once) || contains(unescaped(once, buffers[1]));
}

}  // namespace lignum::query
