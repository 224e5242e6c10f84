#include "net/query/json_text.h"

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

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

}  // namespace

bool may_have_long_number(std::string_view json) {
  std::size_t run = 0;
  for (const char c : json) {
    run = is_decimal_digit(c) || c == '.' ? run + 1 : 0;
    if (run > kDoubleDigits) return true;
  }
  return false;
}

std::string with_excess_quoted(std::string_view json) {
  std::string out;
  std::size_t depth = 0;
  while (!json.empty()) {
    const std::string_view token = first_token(json);
    json.remove_prefix(token.size());
    if (token == "{" || token == "[") {
      if (depth == kJsonDepthMax) out += '"';
      ++depth;
    }
    if (depth > kJsonDepthMax) {
      append_escaped(token, out);
    } else if (is_long_number(token)) {
      out.append("\"").append(token) += '"';
    } else {
      out += token;
    }
    if ((token == "}" || token == "]") && depth > 0) {
      --depth;
      if (depth == kJsonDepthMax) out += '"';
    }
  }
  return out;
}

}  // namespace lignum::query
