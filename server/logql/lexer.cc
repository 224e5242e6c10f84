#include "server/logql/lexer.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "raft/base/error.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::server::logql {

namespace {

bool is_digit(char c) { return c >= '0' && c <= '9'; }
bool is_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_'; }
bool in_name(char c) { return is_letter(c) || is_digit(c) || c == '.' || c == '-' || c == ':'; }
std::optional<double> float_of(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  double number = 0;
  const auto [rest, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (rest != text.data() + text.size() || text.contains('(')) return std::nullopt;
  const bool underflows =
      error == std::errc::result_out_of_range && (text.contains("e-") || text.contains("E-"));
  return error == std::errc{} || underflows ? std::optional(number) : std::nullopt;
}

// Removes the leading characters of `text` that are among `characters`, and returns them.
std::string_view take_span(std::string_view& text, std::string_view characters) {
  const std::string_view span = text.substr(0, text.find_first_not_of(characters));
  text.remove_prefix(span.size());
  return span;
}

// Its name, and its nanoseconds. Longer names come first.
using Unit = std::pair<std::string_view, double>;
constexpr std::array<Unit, 11> kDurations = {{{"ms", 1e6},
                                              {"ns", 1},
                                              {"us", 1e3},
                                              {"\u00b5s", 1e3},
                                              {"\u03bcs", 1e3},
                                              {"s", 1e9},
                                              {"m", 60e9},
                                              {"h", 3600e9},
                                              {"d", 86400e9},
                                              {"w", 604800e9},
                                              {"y", 31536000e9}}};
constexpr std::size_t kUnitsUpToHours = 8;

std::optional<double> seconds_of(std::string_view text, std::span<const Unit> units) {
  const bool negative = text.starts_with('-');
  if (negative || text.starts_with('+')) text.remove_prefix(1);
  if (text == "0") return 0;
  if (text.empty()) return std::nullopt;
  // Whole nanoseconds, so that 0.3s and 300ms are the same number.
  double nanoseconds = 0;
  while (!text.empty()) {
    const auto number = float_of(take_span(text, "0123456789."));
    const auto unit = std::ranges::find_if(
        units, [&](const Unit& known) { return text.starts_with(known.first); });
    if (!number || unit == units.end()) return std::nullopt;
    nanoseconds += std::round(*number * unit->second);
    text.remove_prefix(unit->first.size());
  }
  if (nanoseconds > 0x1p63) return std::nullopt;
  return (negative ? -nanoseconds : nanoseconds) / 1e9;
}

std::optional<double> bytes_of(std::string_view text) {
  std::string digits(take_span(text, "0123456789.,"));
  digits.erase(std::ranges::remove(digits, ',').begin(), digits.end());
  const auto number = float_of(digits);
  if (!number) return std::nullopt;
  take_span(text, " \t");
  std::string unit = ascii_lowercase(strip_right(text, " \t"));
  if (unit.ends_with('b')) unit.pop_back();
  double bytes = *number;
  if (!unit.empty()) {
    const std::size_t power = std::string_view("kmgtpe").find(unit.front());
    const std::string_view rest = std::string_view(unit).substr(1);
    if (power == std::string_view::npos || (!rest.empty() && rest != "i")) return std::nullopt;
    bytes *= std::pow(rest.empty() ? 1000.0 : 1024.0, static_cast<double>(power + 1));
  }
  return bytes < 0x1p64 ? std::optional(std::floor(bytes)) : std::nullopt;
}

}  // namespace

std::optional<double> measure(std::string_view text, LogqlUnit unit) {
  if (unit == LogqlUnit::kSeconds) {
    return seconds_of(text, std::span(kDurations).first(kUnitsUpToHours));
  }
  return unit == LogqlUnit::kBytes ? bytes_of(text) : float_of(text);
}

std::optional<double> duration_literal(std::string_view text) {
  return seconds_of(text, kDurations);
}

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
  if (rest.size() > 1 && rest.front() == '-' && !is_letter(rest[1])) rest = {};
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
  if (at_end() || !is_letter(text_[at_])) return std::nullopt;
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
    if (!is_digit(c) && !is_letter(c) && c != '.' && is_ascii && !signs_exponent) break;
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

}  // namespace lignum::server::logql
