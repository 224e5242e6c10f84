#include "storage/query/logfmt.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "storage/parse/line_format.h"
#include "storage/parse/line_parser.h"
#include "storage/query/json_normalization.h"

namespace lignum::query {

namespace {

bool separates_tokens(char c) { return c == ' ' || c == '\t' || c == '\n' || c == '\r'; }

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

// Takes one token from the front of `text`. Returns nothing if it is not a pair.
std::optional<LogfmtPair> take_pair(std::string_view& text, std::string& buffer) {
  if (text.starts_with('"')) {
    if (const std::size_t end = closing_quote(text); end < text.size()) {
      text.remove_prefix(end + 1);
      return std::nullopt;
    }
  }
  const std::string_view name = take_while(text, is_in_logfmt_names);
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

template <class Accept>
bool any_plain_pair(std::string_view text, const Accept& accept) {
  if (!text.contains('=')) return false;
  std::string buffer;
  // A stack trace indents the source code that it quotes, such as f(x, status=200). Those lines are
  // still split into tokens, so that the other pairs stay those that existing Bloom filters cover.
  bool is_indented = false;
  while (true) {
    const std::string_view space = take_while(text, separates_tokens);
    if (text.empty()) return false;
    if (space != " " && space.contains('\n')) is_indented = !space.ends_with('\n');
    const auto pair = take_pair(text, buffer);
    if (pair && !is_indented && accept(*pair)) return true;
  }
}

std::string_view uncolored(std::string_view message, std::string& buffer) {
  if (!storage::may_have_colors(message)) return message;
  return buffer = storage::without_colors(message);
}

}  // namespace

bool any_logfmt_pair(std::string_view message,
                     const CopyableFunction<bool(const LogfmtPair&)>& accept) {
  if (message.starts_with('{') || !message.contains('=')) return false;
  std::string buffer;
  return any_plain_pair(uncolored(message, buffer), accept);
}

bool has_only_pairs(std::string_view line) {
  std::string buffer;
  while (true) {
    const bool has_line_break = take_while(line, separates_tokens).contains('\n');
    if (line.empty()) return true;
    if (has_line_break || !take_pair(line, buffer)) return false;
  }
}

bool any_message_field(std::string_view message, FunctionRef<bool(const LogfmtPair&)> accept) {
  if (message.starts_with('{')) return false;
  std::string buffer;
  message = uncolored(message, buffer);
  const auto line = storage::parse_line_format(message);
  if (!line) return any_plain_pair(message, accept);
  const bool found = line->any_field([&](std::string_view name, std::string_view value) {
    return accept({.name = name, .value = value, .quoted = true});
  });
  // The extension of CEF resembles logfmt, but its values may contain spaces.
  if (found || line->format == storage::LineFormat::kCef) return found;
  return any_plain_pair(message, [&](const LogfmtPair& pair) {
    const auto position = static_cast<std::size_t>(pair.name.data() - message.data());
    return !line->hides_pair(pair.name, position) && accept(pair);
  });
}

}  // namespace lignum::query
