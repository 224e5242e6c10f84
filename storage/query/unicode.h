#pragma once

// Unicode for searches: the forms in which text is compared, and word boundaries. The rules are in
// docs/query.md ("Words and case"); the character data comes from utf8proc.
//
// Text need not be valid UTF-8. All functions are pure and may be called from any thread. The
// search index stores words by these rules, so a change requires a new
// version of its keys (storage/columns/search/filter_keys.cc).

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::query {

// The byte positions [begin, end) of a text.
struct Span {
  std::size_t begin = 0;
  std::size_t end = 0;
  friend bool operator==(const Span&, const Span&) = default;
};

struct Character {
  static constexpr std::int32_t kInvalid = -1;
  // A code point, or kInvalid for one byte that is not part of a UTF-8 sequence.
  std::int32_t code = kInvalid;
  std::size_t bytes = 1;
};
// Decodes the character that begins at `at`, which is less than text.size().
[[nodiscard]] Character character_at(std::string_view text, std::size_t at);
void append_character(std::int32_t code, std::string& out);
// Unicode's simple case mappings, which map one character to one and depend on no locale.
[[nodiscard]] std::int32_t uppercase_of(std::int32_t code);
[[nodiscard]] std::int32_t lowercase_of(std::int32_t code);

// Returns the position of the first byte outside of ASCII at or after `from`, or text.size().
[[nodiscard]] std::size_t skip_ascii(std::string_view text, std::size_t from);
[[nodiscard]] inline bool is_ascii(std::string_view text) {
  return skip_ascii(text, 0) == text.size();
}
// Replaces each run of invalid bytes by U+FFFD. Returns `text` itself or a view of `buffer`.
[[nodiscard]] std::string_view with_valid_utf8(std::string_view text, std::string& buffer);
// Returns the length in bytes of the white space character that `text` begins with, or 0.
[[nodiscard]] std::size_t space_bytes(std::string_view text);

enum class Case : bool { kExact, kFolded };
// Smart case: kExact if the text of a query has a capital letter.
[[nodiscard]] Case case_of(std::string_view text);

// Returns the form in which text is compared: without invisible characters, Unicode-normalized and,
// for Case::kFolded, case-folded. The result is `text` itself or a view of `buffer`.
[[nodiscard]] std::string_view normalized(std::string_view text, Case letters, std::string& buffer);
[[nodiscard]] std::string normalized(std::string_view text, Case letters);
// Returns, for each byte of normalized(text, letters), the part of `text` that it comes from.
[[nodiscard]] std::vector<Span> sources_of(std::string_view text, Case letters);

// The role of a character in finding word boundaries. kMark is a combining mark.
enum class CharacterClass : std::uint8_t {
  kSeparator,
  kWord,
  // A letter of a script without spaces between words, such as Han or Thai. It is a word by itself.
  kUnspaced,
  kMark,
};
[[nodiscard]] CharacterClass class_of(std::int32_t code);
// The class of the last character before `at` that is not a mark; kSeparator if there is none.
[[nodiscard]] CharacterClass class_before(std::string_view text, std::size_t at);
// True if a word may begin or end at `at`, which is at most text.size().
[[nodiscard]] bool is_boundary(std::string_view text, std::size_t at);

// Returns the longest run of ASCII word characters and common Han characters in `text`, in lower
// case. May be empty.
[[nodiscard]] std::string longest_literal(std::string_view text);
// A literal is a run as longest_literal() returns it. False if every literal in the normalized
// forms of `text` also occurs in `text` itself, ignoring ASCII case. True, for example, if it has a
// full-width digit or an invisible character.
[[nodiscard]] bool may_hide_literals(std::string_view text);

}  // namespace lignum::query
