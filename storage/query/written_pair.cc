#include "storage/query/written_pair.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string_view>

#include "storage/query/logfmt.h"
#include "storage/text/encoding.h"

namespace lignum::query {

namespace {

// What may follow a value in a sentence or a list without being part of it.
constexpr std::string_view kAfterValue = " \t\r\n,;)]}";

bool is_any_quote(char c) { return c == '"' || c == '\'' || c == '`'; }

// Returns the name at the end of `text`, with its quotes or brackets.
std::string_view name_before(std::string_view text) {
  text.remove_prefix(text.size() - std::min(text.size(), kPairNameBytesMax));
  if (text.size() > 1 && (is_any_quote(text.back()) || text.back() == ']')) {
    const std::size_t open = text.rfind(text.back() == ']' ? '[' : text.back(), text.size() - 2);
    if (open != std::string_view::npos) return text.substr(open);
    text.remove_suffix(1);
  }
  std::size_t begin = text.size();
  while (begin > 0 && is_in_logfmt_names(text[begin - 1])) --begin;
  return text.substr(begin);
}

// Returns the size of the separator at the start of `text`, or 0.
std::size_t separator_bytes(std::string_view text) {
  if (text.starts_with("::") || text.starts_with("://")) return 0;
  for (const std::string_view each : {"=>", "==", ":=", "=", ":", "：", "＝"}) {
    if (text.starts_with(each)) return each.size();
  }
  return 0;
}

// A password may begin with a space or a semicolon too, so an earlier quote must be open.
bool is_closing_quote(std::string_view text, std::size_t at) {
  if (at + 1 < text.size() && !kAfterValue.contains(text[at + 1])) return false;
  const std::size_t previous = text.substr(0, at).rfind(text[at]);
  if (previous == std::string_view::npos) return false;
  return previous == 0 || std::string_view(" \t\n=:,([{\\").contains(text[previous - 1]);
}

// Skips the type that Python and Rust write before the opening quote of a string.
std::size_t after_string_type(std::string_view text, std::size_t at) {
  for (const std::string_view type : {"b", "u", "Some(", "String("}) {
    const std::size_t quote = at + type.size();
    if (quote + 1 < text.size() && is_any_quote(text[quote]) && text.substr(at).starts_with(type) &&
        !is_closing_quote(text, quote))
      return quote;
  }
  return at;
}

// A pretty-printed object may arrive line by line, without its brackets.
bool ends_with_indentation(std::string_view text) {
  const std::string_view above = strip_right(text, " \t");
  return above.size() < text.size() && (above.empty() || above.back() == '\n');
}

// A list has the same delimiter after a pair as before it.
char delimiter_after(char before) {
  if (before == '?') return '&';
  if (before == '(' || before == '{' || before == '[') return ',';
  return before == '&' || before == ',' || before == ';' ? before : ' ';
}

}  // namespace

std::optional<WrittenPair> pair_at(std::string_view text, std::size_t separator) {
  const std::size_t bytes = separator_bytes(text.substr(separator));
  if (bytes == 0) return std::nullopt;
  const std::string_view left = strip_right(text.substr(0, separator));
  const std::string_view written = name_before(left);
  // The dashes are those of an option, as in --password=x.
  const std::string_view name = strip_left(strip(written, "\"'`[]"), "-");
  const std::string_view rest = strip_left(text.substr(separator + bytes), " \t");
  // The colons of a timestamp follow no name. Escaped quotes are read once they are decoded.
  if (name.find_first_not_of("0123456789-T") == std::string_view::npos || rest.empty() ||
      name.ends_with('\\') || rest.starts_with("\\\""))
    return std::nullopt;
  const std::string_view prefix(text.begin(), written.begin());
  const char before = prefix.empty() ? ' ' : prefix.back();
  const bool is_quoted = !is_in_logfmt_names(written.back());
  const bool has_space = rest.data() > text.data() + separator + bytes;
  const bool is_assigned = text[separator] == '=' && (!has_space || left.size() < separator);
  if (!is_quoted && is_any_quote(rest.front())) {
    // This quote ends the text around the name, as in "GET /?pin=" 200 or msg="enter pin:" a=1.
    const bool closes = is_closing_quote(text, text.size() - rest.size());
    if (closes && (!is_assigned || before == '?' || before == '&')) return std::nullopt;
  } else if (text[separator] == '=' && !is_assigned) {
    // In logfmt, the value in `pin= a=1` is empty.
    const auto* const end = std::ranges::find_if_not(rest, is_in_logfmt_names);
    if (end != rest.end() && *end == '=') return std::nullopt;
  }
  return WrittenPair{.name = name,
                     .value_begin = after_string_type(text, text.size() - rest.size()),
                     .delimiter = is_quoted ? ',' : delimiter_after(before),
                     .is_prose = !is_quoted && !is_assigned && !ends_with_indentation(prefix)};
}

bool begins_tuple(std::string_view text) {
  if (!text.starts_with('(')) return false;
  while (true) {
    const std::string_view item = strip_left(text, "( \t\r\n");
    const auto* const end = std::ranges::find_if_not(item, is_in_logfmt_names);
    const std::string_view word(item.begin(), end);
    text = {end, item.end()};
    if (text.starts_with('\'') || text.starts_with('"'))
      return word.empty() || word == "b" || word == "r" || word == "u";
    if (word.empty() || !text.starts_with(',')) return false;
    text.remove_prefix(1);
  }
}

std::string_view WrittenPair::value_in(std::string_view rest) const {
  std::size_t begin = 0;
  if (is_any_quote(rest.front()) || rest.front() == '{' || rest.front() == '[' ||
      begins_tuple(rest)) {
    begin = enclosed_value(rest).size();
    // Otherwise the value continues, as in {noop}secret or 'it''s'.
    if (begin == rest.size() || kAfterValue.contains(rest[begin]) || rest[begin] == '\\' ||
        rest[begin] == '"')
      return rest.substr(0, begin);
  }
  const auto* const end = std::find_if(rest.begin() + begin, rest.end(), [this](char c) {
    return c == delimiter || c == ' ' || c == '\t' || c == '\r' || c == '\n';
  });
  return strip_right({rest.begin(), end}, "\"',;)]}");
}

std::string_view enclosed_value(std::string_view text) {
  // Parentheses count only in a tuple, because the text inside other brackets may not pair them.
  const std::string_view opening = text.starts_with('(') ? "(" : "{[";
  const std::string_view closing = text.starts_with('(') ? ")" : "}]";
  std::size_t depth = 0;
  char quote = 0;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const char c = text[at];
    if (c == '\\') {
      ++at;
    } else if (quote != 0) {
      if (c == quote) quote = 0;
    } else if (is_any_quote(c)) {
      quote = c;
    } else if (opening.contains(c)) {
      ++depth;
    } else if (closing.contains(c)) {
      --depth;
    }
    if (depth == 0 && quote == 0) return text.substr(0, at + 1);
  }
  return text;
}

std::string_view json_scalar_at(std::string_view text, std::string_view followers) {
  std::string_view scalar = text.starts_with('"')
                                ? enclosed_value(text)
                                : text.substr(0, text.find_first_not_of("0123456789+-.eE"));
  for (const std::string_view keyword : {"true", "false", "null"}) {
    if (scalar.empty() && text.starts_with(keyword)) scalar = text.substr(0, keyword.size());
  }
  const std::string_view rest = strip_left(text.substr(scalar.size()));
  return !rest.empty() && followers.contains(rest.front()) ? scalar : std::string_view();
}

std::string_view without_quotes(std::string_view value) {
  if (value.empty() || !is_any_quote(value.front())) return value;
  const bool is_closed = value.size() > 1 && value.back() == value.front();
  return value.substr(1, value.size() - (is_closed ? 2 : 1));
}

}  // namespace lignum::query
