#pragma once

// The lexer of the query language (docs/query.md).

#include <cstddef>
#include <cstdint>
#include <expected>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"

namespace lignum::query {

enum class Operator : std::uint8_t {
  kHas,  // host:web1
  kIs,
  kIsNot,
  kMatches,
  kMatchesNot,
  kAbove,
  kAtLeast,
  kBelow,
  kAtMost,
};

struct Comparator {
  Operator meaning = Operator::kHas;
  // There is space around it, as in prose: "error: timeout".
  bool spaced = false;
};

// A token of the query: a bare word, or the contents of a quoted string.
struct Text {
  std::size_t begin = 0;
  std::string characters = {};
  bool bare = false;
};

// Splits a query into words, strings and operators, from left to right. Positions are in bytes.
class QueryLexer {
 public:
  explicit QueryLexer(std::string_view text) : text_(text) {}

  [[nodiscard]] std::size_t position() const { return at_; }
  [[nodiscard]] bool at_end() const { return at_ == text_.size(); }
  // True if `c` is the next character.
  [[nodiscard]] bool next_is(char c) const { return !at_end() && text_[at_] == c; }
  // True if a space, or the end, is next.
  [[nodiscard]] bool next_is_space() const;
  void skip_space();
  bool take(char c);

  using Words = std::initializer_list<std::string_view>;
  // Both skip the space before the word.
  [[nodiscard]] bool next_is_word(Words words);
  bool take_word(Words words);

  // Inside of braces, a ',' or '}' ends a word.
  void set_in_braces(bool in_braces) { in_braces_ = in_braces; }

  // Takes an operator that has a value after it, and the space around it.
  [[nodiscard]] std::optional<Comparator> take_comparator();
  // A word, a phrase, or the name before an operator.
  [[nodiscard]] Result<Text> left_side();
  // What follows the operator of the comparison that began at `begin`.
  [[nodiscard]] Result<Text> right_side(std::size_t begin);

  // An error such as: character 7 ('wran'): <why>
  [[nodiscard]] std::unexpected<Error> refuse(std::size_t position, std::string_view why) const;

 private:
  struct Found {
    Comparator comparator;
    // Where the value begins.
    std::size_t value = 0;
  };
  [[nodiscard]] std::optional<Found> comparator_at(std::size_t at) const;
  [[nodiscard]] bool ends_word(std::size_t at) const;
  [[nodiscard]] std::size_t length_of(Words words, std::size_t at) const;
  [[nodiscard]] Result<Text> bare(std::size_t end);
  [[nodiscard]] Result<Text> in_quotes();

  const std::string_view text_;
  std::size_t at_ = 0;
  bool in_braces_ = false;
};

// True if a field with this name needs no quotes: it has letters, digits, '_', '@' and '$', does
// not begin with a digit, and may have '.', '-' and '/' in between.
[[nodiscard]] bool is_bare_name(std::string_view text);

}  // namespace lignum::query
