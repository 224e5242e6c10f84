#pragma once

// The literal search terms of a query, which a Condition (condition.h) looks for in the text of log
// records. Both sides are Unicode-normalized first (unicode.h). Matching uses smart case: case is
// ignored unless the term has a capital letter.
//
// is_in() also searches the text with its JSON escapes decoded; find_all() does not.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "storage/query/unicode.h"

namespace lignum::query {

// Returns the texts before, between and after the stars. There is at least one.
[[nodiscard]] std::vector<std::string> split_at_stars(std::string_view text);

// A piece of text that every match of a search term contains.
struct Fragment {
  std::string text;
  // If false, no ASCII letter or digit precedes or follows the piece in a match, except for the T
  // between a date and a time.
  bool open_start = false;
  bool open_end = false;
  // The piece occurs in this normalized form of the text (unicode.h), or else in the text itself.
  std::optional<Case> form = std::nullopt;
};

// A word, a phrase or a substring, with smart case. Immutable; may be used by several threads.
class Phrase {
 public:
  enum class Kind : std::uint8_t {
    kWords,     // begins and ends at word boundaries
    kWildcard,  // the same, and a '*' stands for any text without white space
    kAnywhere,  // needs no boundaries
  };
  Phrase(std::string_view text, Kind kind);

  // True if the phrase consists only of wildcards and invisible characters.
  [[nodiscard]] bool empty() const { return parts_.empty(); }
  [[nodiscard]] bool is_in(std::string_view text) const;
  // Returns the matches in ascending order, as positions in `text`.
  [[nodiscard]] std::vector<Span> find_all(std::string_view text) const;
  // The longest plain run of the phrase in lower case (longest_literal()), with which prefilter.h
  // rejects records cheaply. May be empty.
  [[nodiscard]] std::string literal() const;
  // Returns the texts between the wildcards.
  [[nodiscard]] std::vector<Fragment> fragments() const;

 private:
  // `text` is normalized in both.
  [[nodiscard]] std::optional<Span> find(std::string_view text, std::size_t from) const;
  // Matches all parts but the first within `within`. Returns the end of the match.
  [[nodiscard]] std::optional<std::size_t> find_rest(std::string_view text, Span within) const;

  Case letters_;
  // Normalized and not empty. Consecutive parts are separated by a wildcard.
  std::vector<std::string> parts_;
  // No boundary is required there.
  bool open_start_ = false;
  bool open_end_ = false;
};

// A name with its value in a text, as loggers write them: id=7, id: "7" or "id":7.
//
// The name and the value begin and end where words do. Immutable; may be used by several threads.
class InlinePair {
 public:
  // Whether more of the value may follow: web1 is a word of web1.example.com, but not all of it.
  enum class Extent : std::uint8_t { kWords, kWhole };

  // `name` and `value` must not be empty. Matching is case-sensitive for kWhole, or if there is a
  // capital letter.
  InlinePair(std::string_view name, std::string_view value, Extent extent);

  [[nodiscard]] bool is_in(std::string_view text) const;
  // Returns the pairs in ascending order, as positions in `text`.
  [[nodiscard]] std::vector<Span> find_all(std::string_view text) const;
  // True if the extent is kWhole and `token` is the value followed by punctuation, such as `7,` or
  // `'7'` for the value 7.
  [[nodiscard]] bool is_punctuated_value(std::string_view token) const;
  // The longest_literal() of the value.
  [[nodiscard]] std::string literal() const { return longest_literal(value_); }
  // Returns the value and the name.
  [[nodiscard]] std::vector<Fragment> fragments() const {
    return {{.text = value_, .form = letters_}, {.text = name_, .form = letters_}};
  }

 private:
  // `text` is normalized in both.
  [[nodiscard]] std::optional<Span> find(std::string_view text, std::size_t from) const;
  // Returns the end of the value if it follows the name that ends at `at`.
  [[nodiscard]] std::optional<std::size_t> value_after(std::string_view text, std::size_t at) const;

  Extent extent_;
  Case letters_;
  // Both are normalized.
  std::string name_;
  std::string value_;
  std::string written_value_;
};

}  // namespace lignum::query
