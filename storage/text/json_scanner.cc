#include "storage/text/json_scanner.h"

#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "storage/text/encoding.h"

namespace lignum {

std::optional<std::string> with_lone_surrogates_escaped(std::string_view json) {
  constexpr std::size_t kEscapeBytes = 6;
  constexpr unsigned kHigh = 0xD800;
  constexpr unsigned kLow = 0xDC00;
  // Returns kHigh or kLow if the escape of such a surrogate begins at this position.
  const auto half_at = [json](std::size_t at) {
    const std::string_view escape = json.substr(at, kEscapeBytes);
    unsigned unit = 0;
    if (escape.starts_with("\\u")) std::from_chars(escape.begin() + 2, escape.end(), unit, 16);
    return unit & 0xFC00U;
  };
  std::string out;
  std::size_t copied = 0;
  for (std::size_t at = json.find('\\'); at != std::string_view::npos;
       at = json.find('\\', at + 2)) {
    const unsigned half = half_at(at);
    if (half == kHigh && half_at(at + kEscapeBytes) == kLow) {
      at += kEscapeBytes;
    } else if (half == kHigh || half == kLow) {
      out.append(json.substr(copied, at - copied)) += '\\';
      copied = at;
    }
  }
  if (out.empty()) return std::nullopt;
  out += json.substr(copied);
  return out;
}

bool JsonScanner::other(std::size_t depth) {
  switch (peek()) {
    case '{':
      return object(depth, [this, depth](std::string_view) { return value(depth + 1); });
    case '[':
      return array(depth, [this, depth] { return value(depth + 1); });
    case 't':
      return take("true");
    case 'f':
      return take("false");
    case 'n':
      return take("null");
    default:
      return number();
  }
}

bool JsonScanner::balanced() {
  for (std::size_t open = 0; at_ != end_;) {
    const char c = *at_++;
    if (c == '"' && !rest_of_string()) return false;
    if (c == '{' || c == '[') ++open;
    if ((c == '}' || c == ']') && --open == 0) return true;
  }
  return false;
}

bool JsonScanner::rest_of_string() {
  for (; at_ != end_; skip_characters()) {
    const char c = *at_++;
    if (c == '"') return true;
    if (static_cast<unsigned char>(c) < ' ' || (c == '\\' && !escape())) return false;
  }
  return false;
}

bool JsonScanner::escape() {
  ++escapes_;
  if (!take('u')) return std::string_view("\"\\/bfnrt").contains(peek()) && take(peek());
  const std::optional<std::uint16_t> first = code_unit();
  if (!first) return false;
  if (*first < 0xD800 || *first > 0xDFFF || grammar_ == Grammar::kFull) return true;
  // Boost.JSON rejects unpaired surrogates.
  if (*first > 0xDBFF || !take("\\u")) return false;
  const std::uint16_t second = code_unit().value_or(0);
  return second >= 0xDC00 && second <= 0xDFFF;
}

std::optional<std::uint16_t> JsonScanner::code_unit() {
  std::size_t unit = 0;
  for (int i = 0; i < 4; ++i, ++at_) {
    const std::size_t digit = std::string_view("0123456789abcdef").find(ascii_lower(peek()));
    if (digit == std::string_view::npos) return std::nullopt;
    unit = 16 * unit + digit;
  }
  return static_cast<std::uint16_t>(unit);
}

bool JsonScanner::number() {
  // Parsers disagree about numbers that overflow a double.
  constexpr std::size_t kExponentDigitsMax = 2;
  take('-');
  if (!take('0') && take_digits() == 0) return false;
  if (take('.') && take_digits() == 0) return false;
  if (!take('e') && !take('E')) return true;
  if (!take('+')) take('-');
  const std::size_t digits = take_digits();
  return digits != 0 && (digits <= kExponentDigitsMax || grammar_ == Grammar::kFull);
}

bool JsonScanner::take(std::string_view token) {
  if (!rest().starts_with(token)) return false;
  at_ += token.size();
  return true;
}

std::size_t JsonScanner::take_digits() {
  const char* const begin = at_;
  while (at_ != end_ && *at_ >= '0' && *at_ <= '9') ++at_;
  return static_cast<std::size_t>(at_ - begin);
}

}  // namespace lignum
