#include "net/logql/lexer.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>

#include "raft/base/error.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::logql {

namespace {

bool is_name_start(char c) { return is_letter(c) || c == '_'; }
bool in_name(char c) { return is_name_start(c) || is_digit(c) || c == '.' || c == '-' || c == ':'; }

}  // namespace

void LogqlLexer::skip_space() {
  while (at_ < text_.size()) {
    const std::string_view rest = text_.substr(at_);
    if (rest.starts_with('#') || rest.starts_with("//")) {
      at_ = std::min(text_.find('\n', at_), text_.size());
    } else if (rest.starts_with("/*") && rest.substr(2).contains("*/")) {
      at_ = text_.find("*/", at_ + 2) + 2;
    } else if (std::string_view(" \t\r\n").contains(text_[at_])) {
      ++at_;
    } else {
      return;
    }
  }
}

bool LogqlLexer::at_end() {
  skip_space();
  return at_ == text_.size();
}

bool LogqlLexer::sees(std::string_view symbol) {
  skip_space();
  return text_.substr(at_).starts_with(symbol);
}

bool LogqlLexer::take(std::string_view symbol) {
  if (!sees(symbol)) return false;
  at_ += symbol.size();
  return true;
}

bool LogqlLexer::take_word(std::string_view word) {
  skip_space();
  if (!std::ranges::equal(text_.substr(at_, word.size()), word, {}, ascii_lower)) return false;
  std::string_view rest = text_.substr(at_ + word.size());
  // A hyphen continues a name in json-id, but not in offset-5m.
  if (rest.size() > 1 && rest.front() == '-' && !is_name_start(rest[1])) rest = {};
  if (!rest.empty() && in_name(rest.front())) return false;
  at_ += word.size();
  return true;
}

std::string_view LogqlLexer::take_one(std::initializer_list<std::string_view> symbols) {
  for (const std::string_view symbol : symbols) {
    if (take(symbol)) return symbol;
  }
  return {};
}

std::optional<std::string_view> LogqlLexer::take_name() {
  if (at_end() || !is_name_start(text_[at_])) return std::nullopt;
  const std::size_t begin = at_;
  while (at_ < text_.size() && in_name(text_[at_])) ++at_;
  return text_.substr(begin, at_ - begin);
}

std::optional<std::string> LogqlLexer::take_label() {
  const auto name = take_name();
  return name ? std::optional(query::label_name(*name)) : std::nullopt;
}

std::optional<std::string> LogqlLexer::take_string() {
  if (!sees("\"") && !sees("`")) return std::nullopt;
  const char quote = text_[at_++];
  std::string out;
  while (at_ < text_.size() && text_[at_] != quote) {
    const char c = text_[at_++];
    if (c == '\\' && quote == '"') {
      const std::size_t backslash = at_ - 1;
      if (!take_escape(out) && !invalid_escape_) invalid_escape_ = backslash;
    } else {
      out += c;
    }
  }
  if (at_ == text_.size()) return std::nullopt;
  ++at_;
  return out;
}

// What follows a backslash. https://go.dev/ref/spec#String_literals
bool LogqlLexer::take_escape(std::string& out) {
  if (at_ == text_.size()) return false;
  constexpr std::string_view kLetters = "abfnrtv\\\"";
  constexpr std::string_view kMeanings = "\a\b\f\n\r\t\v\\\"";
  const char c = text_[at_];
  if (c >= '0' && c <= '7') return take_code(3, 8, out);
  ++at_;
  if (c == 'x') return take_code(2, 16, out);
  if (c == 'u' || c == 'U') return take_code(c == 'u' ? 4 : 8, 16, out);
  const std::size_t letter = kLetters.find(c);
  out += letter == std::string_view::npos ? c : kMeanings[letter];
  return letter != std::string_view::npos;
}

bool LogqlLexer::take_code(std::size_t digits, int base, std::string& out) {
  const std::string_view written = text_.substr(at_, digits);
  std::uint32_t code = 0;
  const auto [rest, error] =
      std::from_chars(written.data(), written.data() + written.size(), code, base);
  const auto taken = static_cast<std::size_t>(rest - written.data());
  at_ += taken;
  if (error != std::errc{}) return false;
  // \xE4 and \344 are bytes, \u00E4 is a character.
  if (digits < 4) {
    out += static_cast<char>(code);
  } else if (code <= 0x10FFFFU) {
    query::append_character(static_cast<std::int32_t>(code), out);
  }
  return taken == digits && code <= (digits < 4 ? 0xFFU : 0x10FFFFU);
}

std::string_view LogqlLexer::take_number() {
  if (at_end()) return {};
  const std::size_t begin = at_;
  if (text_[at_] == '-' || text_[at_] == '+') ++at_;
  if (at_ == text_.size() || (!is_digit(text_[at_]) && text_[at_] != '.')) {
    at_ = begin;
    return {};
  }
  for (++at_; at_ < text_.size(); ++at_) {
    const char c = text_[at_];
    const bool signs_exponent = (c == '-' || c == '+') && ascii_lower(text_[at_ - 1]) == 'e';
    const bool is_ascii = static_cast<unsigned char>(c) < 0x80U;
    if (!is_digit(c) && !is_name_start(c) && c != '.' && is_ascii && !signs_exponent) break;
  }
  return text_.substr(begin, at_ - begin);
}

Result<void> LogqlLexer::check_escapes() {
  if (!invalid_escape_) return {};
  at_ = *invalid_escape_;
  return refuse("invalid escape in a string; double the backslash, or use `backticks`");
}

std::unexpected<Error> LogqlLexer::refuse(std::string_view why) {
  if (at_end()) return fail(Errc::kInvalidArgument, fmt::format("LogQL, at the end: {}", why));
  constexpr std::size_t kShownMax = 30;
  const std::string_view rest = text_.substr(at_, kShownMax);
  return fail(Errc::kInvalidArgument, fmt::format("LogQL, character {} ('{}'): {}", at_ + 1,
                                                  rest.substr(0, rest.find('\n')), why));
}

}  // namespace lignum::logql
