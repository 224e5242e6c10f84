#include "storage/query/tokenizer.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "storage/parse/line_parser.h"
#include "storage/query/json_normalization.h"
#include "storage/query/unicode.h"

namespace lignum::query {

namespace {

// Each costs a search one read for every segment.
constexpr std::size_t kNeedlesMax = 12;

// Maps each ASCII word character to lowercase, and other bytes to 0.
constexpr std::array<std::uint8_t, 256> kLowercase = [] {
  std::array<std::uint8_t, 256> lowercase{};
  for (const char c : std::string_view("abcdefghijklmnopqrstuvwxyz0123456789_")) {
    const auto byte = static_cast<std::uint8_t>(c);
    lowercase.at(byte) = byte;
    if (c >= 'a') lowercase.at(byte - 'a' + 'A') = byte;
  }
  return lowercase;
}();

std::uint8_t lowercase_of(char c) { return kLowercase[static_cast<std::uint8_t>(c)]; }
bool is_digit_byte(char c) { return c >= '0' && c <= '9'; }
bool is_high(char c) { return static_cast<std::uint8_t>(c) > 0x7F; }

// FNV-1a, which needs no lowercase copy, followed by the SplitMix64 finalizer, because the search
// index uses all bits.
class TokenHasher {
 public:
  explicit TokenHasher(std::vector<TokenHash>& tokens) : tokens_(tokens) {}

  void add(std::uint8_t byte) {
    hash_ = (hash_ ^ byte) * kPrime;
    in_word_ = true;
  }
  void end_word() {
    if (!in_word_) return;
    hash_ = (hash_ ^ (hash_ >> 30U)) * 0xBF58476D1CE4E5B9;
    hash_ = (hash_ ^ (hash_ >> 27U)) * 0x94D049BB133111EB;
    tokens_.push_back(hash_ ^ (hash_ >> 31U));
    hash_ = kBasis;
    in_word_ = false;
  }

 private:
  static constexpr std::uint64_t kBasis = 0xCBF29CE484222325;
  static constexpr std::uint64_t kPrime = 0x100000001B3;

  std::vector<TokenHash>& tokens_;
  std::uint64_t hash_ = kBasis;
  bool in_word_ = false;
};

bool is_between_digits(std::string_view text, std::size_t at) {
  return at > 0 && is_digit_byte(text[at - 1]) && at + 1 < text.size() &&
         is_digit_byte(text[at + 1]);
}

void tokenize_text(std::string_view text, std::vector<TokenHash>& tokens) {
  TokenHasher hasher(tokens);
  for (std::size_t at = 0; at < text.size(); ++at) {
    const std::uint8_t letter = lowercase_of(text[at]);
    if (letter != 0 && (letter != 't' || !is_between_digits(text, at))) {
      hasher.add(letter);
      continue;
    }
    if (!is_high(text[at])) {
      hasher.end_word();
      continue;
    }
    const Character next = character_at(text, at);
    const CharacterClass kind = class_of(next.code);
    if (kind != CharacterClass::kWord) hasher.end_word();
    if (kind == CharacterClass::kWord || kind == CharacterClass::kUnspaced) {
      for (const char c : text.substr(at, next.bytes)) hasher.add(static_cast<std::uint8_t>(c));
    }
    if (kind == CharacterClass::kUnspaced) hasher.end_word();
    at += next.bytes - 1;
  }
  hasher.end_word();
}

using FormVisitor = FunctionRef<void(std::string_view)>;

void visit_unicode_forms(std::string_view text, FormVisitor visit) {
  visit(text);
  if (is_ascii(text)) return;
  std::string buffer;
  for (const Case letters : {Case::kExact, Case::kFolded}) {
    const std::string_view form = normalized(text, letters, buffer);
    if (form != text) visit(form);
  }
}

void visit_escaped_forms(std::string_view text, FormVisitor visit) {
  visit_unicode_forms(text, visit);
  if (const auto decoded = with_strings_unescaped(text)) visit_unicode_forms(*decoded, visit);
}

}  // namespace

void each_form(std::string_view text, FormVisitor visit) {
  visit_escaped_forms(text, visit);
  // A color may begin in the middle of a word.
  if (text.contains('\x1b')) visit_escaped_forms(storage::without_colors(text), visit);
}

void add_tokens(std::string_view text, std::vector<TokenHash>& tokens) {
  each_form(text, [&tokens](std::string_view form) { tokenize_text(form, tokens); });
}

std::vector<TokenHash> needles_of(std::span<const std::string> parts) {
  const auto may_join = [](char c) { return lowercase_of(c) != 0 || is_high(c); };
  std::vector<TokenHash> needles;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    // Text adjacent to a wildcard may be only part of a word.
    std::string_view part = parts[i];
    while (i > 0 && !part.empty() && may_join(part.front())) part.remove_prefix(1);
    while (i + 1 < parts.size() && !part.empty() && may_join(part.back())) part.remove_suffix(1);
    tokenize_text(part, needles);
  }
  needles.resize(std::min(needles.size(), kNeedlesMax));
  return needles;
}

}  // namespace lignum::query
