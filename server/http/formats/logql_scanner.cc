#include "server/http/formats/logql_scanner.h"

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
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "raft/base/error.h"

namespace lignum::server::http {

namespace {

// Its name, and its seconds.
using Unit = std::pair<std::string_view, double>;

// Longer names first.
constexpr std::array<Unit, 11> kDurations = {{{"ms", 1e-3},
                                              {"ns", 1e-9},
                                              {"us", 1e-6},
                                              {"\u00b5s", 1e-6},
                                              {"\u03bcs", 1e-6},
                                              {"s", 1},
                                              {"m", 60},
                                              {"h", 3600},
                                              {"d", 86400},
                                              {"w", 604800},
                                              {"y", 31536000}}};

std::optional<double> seconds_of(std::string_view text) {
  const bool negative = text.starts_with('-');
  if (negative) text.remove_prefix(1);
  if (text.empty()) return std::nullopt;
  double sum = 0;
  while (!text.empty()) {
    const auto number = leading_number(text);
    const auto unit = std::ranges::find_if(
        kDurations, [&](const Unit& known) { return text.starts_with(known.first); });
    if (!number || unit == kDurations.end()) return std::nullopt;
    sum += *number * unit->second;
    text.remove_prefix(unit->first.size());
  }
  return negative ? -sum : sum;
}

std::optional<double> bytes_of(std::string_view text) {
  const auto number = leading_number(text);
  if (!number) return std::nullopt;
  std::string unit;
  for (const char c : text) {
    if (c != ' ') unit += c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  if (unit.empty() || unit == "b") return number;
  constexpr std::string_view kPowers = "kmgtpe";
  const std::size_t power = kPowers.find(unit.front());
  const std::string_view rest = std::string_view(unit).substr(1);
  if (power == std::string_view::npos || (rest != "b" && rest != "ib")) return std::nullopt;
  return *number * std::pow(rest == "ib" ? 1024.0 : 1000.0, static_cast<double>(power + 1));
}

}  // namespace

std::optional<double> leading_number(std::string_view& text) {
  double number = 0;
  const auto [rest, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc{} || !std::isfinite(number)) return std::nullopt;
  text.remove_prefix(static_cast<std::size_t>(rest - text.data()));
  return number;
}

std::optional<double> measure(std::string_view text, LogqlUnit unit) {
  if (unit == LogqlUnit::kSeconds) return seconds_of(text);
  if (unit == LogqlUnit::kBytes) return bytes_of(text);
  const auto number = leading_number(text);
  return text.empty() ? number : std::nullopt;
}

namespace {

bool is_digit(char c) { return c >= '0' && c <= '9'; }
bool is_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_'; }
bool in_name(char c) { return is_letter(c) || is_digit(c) || c == '.' || c == '-' || c == ':'; }

void append_character(std::uint32_t code, std::string& out) {
  const auto continuation = [&](unsigned shift) {
    out += static_cast<char>(0x80U | (code >> shift & 0x3FU));
  };
  if (code < 0x80U) {
    out += static_cast<char>(code);
  } else if (code < 0x800U) {
    out += static_cast<char>(0xC0U | code >> 6U);
    continuation(0);
  } else if (code < 0x10000U) {
    out += static_cast<char>(0xE0U | code >> 12U);
    continuation(6);
    continuation(0);
  } else {
    out += static_cast<char>(0xF0U | (code >> 18U & 7U));
    continuation(12);
    continuation(6);
    continuation(0);
  }
}

}  // namespace

void LogqlScanner::skip_space() {
  while (at_ < text_.size()) {
    if (text_[at_] == '#') {
      at_ = std::min(text_.find('\n', at_), text_.size());
    } else if (std::string_view(" \t\r\n").contains(text_[at_])) {
      ++at_;
    } else {
      return;
    }
  }
}

bool LogqlScanner::at_end() {
  skip_space();
  return at_ == text_.size();
}

bool LogqlScanner::sees(std::string_view symbol) {
  skip_space();
  return text_.substr(at_).starts_with(symbol);
}

bool LogqlScanner::take(std::string_view symbol) {
  if (!sees(symbol)) return false;
  at_ += symbol.size();
  return true;
}

bool LogqlScanner::take_word(std::string_view word) {
  const std::size_t before = at_;
  if (take_name() == word) return true;
  at_ = before;
  return false;
}

std::string_view LogqlScanner::take_one(std::initializer_list<std::string_view> symbols) {
  for (const std::string_view symbol : symbols) {
    if (take(symbol)) return symbol;
  }
  return {};
}

std::optional<std::string_view> LogqlScanner::take_name() {
  if (at_end() || !is_letter(text_[at_])) return std::nullopt;
  const std::size_t begin = at_;
  while (at_ < text_.size() && in_name(text_[at_])) ++at_;
  return text_.substr(begin, at_ - begin);
}

std::optional<std::string> LogqlScanner::take_string() {
  if (!sees("\"") && !sees("`")) return std::nullopt;
  const char quote = text_[at_++];
  std::string out;
  while (at_ < text_.size() && text_[at_] != quote) {
    const char c = text_[at_++];
    if (c == '\\' && quote == '"') {
      take_escape(out);
    } else {
      out += c;
    }
  }
  if (at_ == text_.size()) return std::nullopt;
  ++at_;
  return out;
}

// What follows a backslash. https://go.dev/ref/spec#String_literals
void LogqlScanner::take_escape(std::string& out) {
  if (at_ == text_.size()) return;
  constexpr std::string_view kLetters = "abfnrtv";
  constexpr std::string_view kMeanings = "\a\b\f\n\r\t\v";
  const char c = text_[at_];
  if (const std::size_t letter = kLetters.find(c); letter != std::string_view::npos) {
    out += kMeanings[letter];
    ++at_;
  } else if (c >= '0' && c <= '7') {
    take_code(3, 8, out);
  } else if (c == 'x' || c == 'u' || c == 'U') {
    ++at_;
    take_code(c == 'x' ? 2 : c == 'u' ? 4 : 8, 16, out);
  } else {
    out += c;
    ++at_;
  }
}

void LogqlScanner::take_code(std::size_t digits, int base, std::string& out) {
  const std::string_view written = text_.substr(at_, digits);
  std::uint32_t code = 0;
  const auto [rest, error] =
      std::from_chars(written.data(), written.data() + written.size(), code, base);
  at_ += static_cast<std::size_t>(rest - written.data());
  if (error != std::errc{}) return;
  // \xE4 and \344 are bytes, \u00E4 is a character.
  if (digits < 4) {
    out += static_cast<char>(code);
  } else {
    append_character(code, out);
  }
}

std::string_view LogqlScanner::take_number() {
  if (at_end()) return {};
  const std::size_t begin = at_;
  if (text_[at_] == '-') ++at_;
  if (at_ == text_.size() || (!is_digit(text_[at_]) && text_[at_] != '.')) {
    at_ = begin;
    return {};
  }
  while (at_ < text_.size() &&
         (is_digit(text_[at_]) || is_letter(text_[at_]) || text_[at_] == '.' ||
          static_cast<unsigned char>(text_[at_]) >= 0x80U)) {
    ++at_;
  }
  return text_.substr(begin, at_ - begin);
}

std::unexpected<Error> LogqlScanner::refuse(std::string_view why) {
  if (at_end()) return fail(Errc::kInvalidArgument, fmt::format("LogQL, at the end: {}", why));
  constexpr std::size_t kShownMax = 30;
  const std::string_view rest = text_.substr(at_, kShownMax);
  return fail(Errc::kInvalidArgument, fmt::format("LogQL, character {} ('{}'): {}", at_ + 1,
                                                  rest.substr(0, rest.find('\n')), why));
}

}  // namespace lignum::server::http
