#include "storage/columns/value_splitter.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <string_view>

#include "storage/text/encoding.h"

namespace lignum::columns {

namespace {

constexpr std::size_t kHexDigitsMin = 8;

// A variable at the start of a text.
struct Recognized {
  VariableKind kind = VariableKind::kWord;
  std::size_t bytes = 0;
};

// A table avoids branches, which the digits and letters of a random ID would mispredict.
template <auto kPredicate>
std::size_t skip_while(std::string_view text, std::size_t at) {
  static constexpr auto kHolds = [] {
    std::array<bool, 256> table{};
    for (std::size_t c = 0; c < table.size(); ++c) table[c] = kPredicate(static_cast<char>(c));
    return table;
  }();
  while (at < text.size() && kHolds[static_cast<unsigned char>(text[at])]) ++at;
  return at;
}

constexpr bool is_template_text(char c) { return !is_digit(c) && !is_placeholder(c); }

bool is_word_end(std::string_view text, std::size_t at) {
  return at == text.size() || !is_alphanumeric(text[at]);
}

bool starts_with_uuid(std::string_view text) {
  if (text.size() < kUuidBytes || text[8] != '-' || !is_word_end(text, kUuidBytes)) return false;
  std::size_t at = 0;
  for (const std::size_t dash : {8U, 13U, 18U, 23U}) {
    if (skip_while<is_hex_digit>(text, at) != dash || text[dash] != '-') return false;
    at = dash + 1;
  }
  return skip_while<is_hex_digit>(text, at) == kUuidBytes;
}

// True if `next` continues a number whose last separator is `previous`, or '\0' if it has none. The
// rules keep unrelated numbers apart: an address and its port, or the elements of a list.
bool continues_number(char previous, char next) {
  if (next == '.') return true;
  if (next == ',') return previous == ':';
  if (next == 'T') return previous == '-';
  return (next == ':' || next == '-' || next == '/') && previous != '.' && previous != ',';
}

// Returns the longest numeric variable that `text` starts with.
std::optional<Recognized> leading_number(std::string_view text) {
  std::optional<Recognized> longest;
  VariableKind kind = VariableKind::kInteger;
  char separator = '\0';
  for (std::size_t at = 0; at < text.size() && is_digit(text[at]); ++at) {
    const std::size_t begin = at;
    at = skip_while<is_digit>(text, at);
    const std::size_t end = skip_while<is_letter>(text, at);
    if (at - begin > kIntegerDigitsMax || end > kNumberBytesMax) break;
    if (end - at <= kUnitLettersMax && is_word_end(text, end)) {
      longest = {.kind = kind, .bytes = end};
    }
    if (at == text.size() || !continues_number(separator, text[at])) break;
    separator = text[at];
    kind = std::max(kind, separator == '.' ? VariableKind::kDotted : VariableKind::kClock);
  }
  return longest;
}

// `text` starts with a word of `word_bytes` that has a digit.
Recognized leading_variable(std::string_view text, std::size_t word_bytes) {
  if (word_bytes >= kHexDigitsMin) {
    if (starts_with_uuid(text)) return {.kind = VariableKind::kUuid, .bytes = kUuidBytes};
    const bool is_integer =
        word_bytes <= kIntegerDigitsMax && skip_while<is_digit>(text, 0) == word_bytes;
    if (!is_integer && skip_while<is_hex_digit>(text, 0) == word_bytes) {
      return {.kind = VariableKind::kHex, .bytes = word_bytes};
    }
  }
  return leading_number(text).value_or(Recognized{.bytes = word_bytes});
}

}  // namespace

bool ValueSplitter::split(std::string_view value) {
  template_.clear();
  variables_.clear();
  // The template has all of the value before this position.
  std::size_t copied = 0;
  while (true) {
    const std::size_t at = skip_while<is_template_text>(value, copied);
    if (at == value.size()) break;
    if (is_placeholder(value[at]) || variables_.size() == kTemplateVariablesMax) return false;
    std::size_t begin = at;
    while (begin > copied && is_letter(value[begin - 1])) --begin;
    const Recognized variable =
        leading_variable(value.substr(begin), skip_while<is_alphanumeric>(value, at) - begin);
    if (begin != copied) template_ += value.substr(copied, begin - copied);
    template_ += static_cast<char>(variable.kind);
    variables_.push_back(value.substr(begin, variable.bytes));
    copied = begin + variable.bytes;
  }
  if (template_.size() + (value.size() - copied) > kTemplateBytesMax) return false;
  if (copied != value.size()) template_ += value.substr(copied);
  return true;
}

}  // namespace lignum::columns
