#pragma once

// The words by which searches of column files rule out templates and blocks. A word is a maximal
// run of ASCII letters and digits, as in value_splitter.h, except that the T of 2026-12-22T07:23
// separates two words. Every word boundary of a query (docs/query.md) is a boundary here too.

#include <array>
#include <cstddef>
#include <string_view>

#include "storage/columns/value_splitter.h"
#include "storage/query/phrase.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::columns {

// `at` is less than text.size().
[[nodiscard]] inline bool is_in_word(std::string_view text, std::size_t at) {
  if ((text[at] | 0x20) != 't') return is_alphanumeric(text[at]);
  return at == 0 || at + 1 == text.size() || !is_digit(text[at - 1]) || !is_digit(text[at + 1]);
}

// Returns the word that begins at `at`.
[[nodiscard]] inline query::Span word_at(std::string_view text, std::size_t at) {
  // A table avoids branches, which the digits and letters of a random ID would mispredict.
  static constexpr auto kAlwaysInWord = [] {
    std::array<bool, 256> table{};
    for (char c = 0; c < 'z' + 1; ++c) {
      table[static_cast<unsigned char>(c)] = is_alphanumeric(c) && (c | 0x20) != 't';
    }
    return table;
  }();
  std::size_t end = at + 1;
  while (end < text.size() &&
         (kAlwaysInWord[static_cast<unsigned char>(text[end])] || is_in_word(text, end))) {
    ++end;
  }
  return {.begin = at, .end = end};
}

[[nodiscard]] inline bool is_ascii_byte(char c) { return static_cast<unsigned char>(c) < 0x80; }

// These are true if a word of the fragment may begin earlier, or end later, in a stored text that
// matches. Normalization composes a letter and an accent, so a neighbor outside of ASCII may stand
// for a letter.
[[nodiscard]] inline bool has_open_start(const query::Fragment& fragment, query::Span word) {
  return word.begin == 0 ? fragment.open_start : !is_ascii_byte(fragment.text[word.begin - 1]);
}
[[nodiscard]] inline bool has_open_end(const query::Fragment& fragment, query::Span word) {
  return word.end == fragment.text.size() ? fragment.open_end
                                          : !is_ascii_byte(fragment.text[word.end]);
}

}  // namespace lignum::columns
