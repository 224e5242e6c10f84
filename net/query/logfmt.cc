#include "net/query/logfmt.h"

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "net/query/unicode.h"
#include "net/records/text_line.h"

namespace lignum::query {

namespace {

bool separates_tokens(char c) { return c == ' ' || c == '\t' || c == '\n' || c == '\r'; }

bool is_in_names(char c) {
  return (c >= 'a' && c <= 'z') || (c >= '@' && c <= 'Z') || (c >= '-' && c <= '9') || c == '_' ||
         c == '$' || static_cast<unsigned char>(c) >= 0x80;
}

// Removes the longest prefix whose bytes satisfy `belongs`, and returns it.
template <class Belongs>
std::string_view take_while(std::string_view& text, Belongs belongs) {
  const std::string_view taken(text.begin(), std::ranges::find_if_not(text, belongs));
  text.remove_prefix(taken.size());
  return taken;
}

std::string_view take_token(std::string_view& text) {
  return take_while(text, [](char c) { return !separates_tokens(c); });
}

// `text` begins with a quote. Returns the position of the closing one, or text.size().
std::size_t closing_quote(std::string_view text) {
  std::size_t at = 1;
  while (at < text.size() && text[at] != '"') at += text[at] == '\\' ? 2 : 1;
  return std::min(at, text.size());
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

// Returns `text` itself or a view of `buffer`.
std::string_view unescaped(std::string_view text, std::string& buffer) {
  if (!text.contains('\\')) return text;
  buffer.clear();
  while (true) {
    buffer += take_while(text, [](char c) { return c != '\\'; });
    if (text.empty()) return buffer;
    if (const auto code = take_escape(text)) {
      append_character(*code, buffer);
    } else {
      buffer += '\\';
      text.remove_prefix(1);
    }
  }
}

// Takes one token from the front of `text`. Returns nothing if it is not a pair.
std::optional<LogfmtPair> take_pair(std::string_view& text, std::string& buffer) {
  if (text.starts_with('"')) {
    if (const std::size_t end = closing_quote(text); end < text.size()) {
      text.remove_prefix(end + 1);
      return std::nullopt;
    }
  }
  const std::string_view name = take_while(text, is_in_names);
  if (name.empty() || !text.starts_with('=') || text.starts_with("==")) {
    take_token(text);
    return std::nullopt;
  }
  text.remove_prefix(1);
  if (!text.starts_with('"')) return LogfmtPair{.name = name, .value = take_token(text)};
  const std::size_t end = closing_quote(text);
  const std::string_view value = unescaped(text.substr(1, end - 1), buffer);
  text.remove_prefix(std::min(end + 1, text.size()));
  return LogfmtPair{.name = name, .value = value, .quoted = true};
}

}  // namespace

bool any_logfmt_pair(std::string_view message,
                     const std::function<bool(const LogfmtPair&)>& accept) {
  if (message.starts_with('{') || !message.contains('=')) return false;
  std::string plain;
  if (records::may_have_colors(message)) {
    plain = records::without_colors(message);
    message = plain;
  }
  std::string buffer;
  while (true) {
    take_while(message, separates_tokens);
    if (message.empty()) return false;
    const auto pair = take_pair(message, buffer);
    if (pair && accept(*pair)) return true;
  }
}

}  // namespace lignum::query
