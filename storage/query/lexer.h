#pragma once

// The lexer of the query language (docs/query.md). parser.cc uses it to split a query such as
// `level:>=warn host:web1 "timed out"` into terms.

#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"

namespace lignum::query {

// The operator between a field name and a value. In order, they are written : = != =~ !~ > >= < <=
// (lexer.cc lists alternative spellings).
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

// An operator as it occurs in a query.
struct Comparator {
  Operator meaning = Operator::kHas;
  // True if a space follows the operator, as in prose: "error: timeout".
  bool spaced = false;
};

// A token of the query: a bare word, or the contents of a quoted string.
struct Text {
  // The byte position in the query.
  std::size_t begin = 0;
  std::string characters = {};
  // True if the text was not quoted.
  bool bare = false;
};

// The stages of a pipeline (pipeline/pipeline.h). A word ends at a '|' that begins one, as in
// `timeout|top 5 host`, so that a pipeline is never mistaken for a plain query. Stages that were
// added after version 1.0 are not listed, because `get|set x` must keep its meaning.
inline constexpr auto kStageNames =
    std::to_array<std::string_view>({"extract", "regexp", "json", "logfmt", "where", "fields",
                                     "stats", "top", "uniq", "sort", "limit", "patterns"});

// Splits a query into words, strings and operators, from left to right. Positions are in bytes.
class QueryLexer {
 public:
  explicit QueryLexer(std::string_view text) : text_(text) {}

  [[nodiscard]] std::size_t position() const { return at_; }
  // Returns the text from `begin` to position().
  [[nodiscard]] std::string_view text_since(std::size_t begin) const {
    return text_.substr(begin, at_ - begin);
  }
  [[nodiscard]] bool at_end() const { return at_ == text_.size(); }
  // True if `c` is the next character.
  [[nodiscard]] bool next_is(char c) const { return !at_end() && text_[at_] == c; }
  // True if a space, or the end, is next.
  [[nodiscard]] bool next_is_space() const;
  void skip_space();
  // Consumes `c` if it is next, and returns whether it was.
  bool take(char c);

  using Words = std::initializer_list<std::string_view>;
  // Both skip space and return true if one of `words` is next. take_word() also consumes the word.
  [[nodiscard]] bool next_is_word(Words words);
  bool take_word(Words words);

  // Inside of braces, a ',' or '}' ends a word.
  void set_in_braces(bool in_braces) { in_braces_ = in_braces; }

  // Takes an operator that has a value after it, and the space around it.
  [[nodiscard]] std::optional<Comparator> take_comparator();
  // Consumes the start of a term: a word, a quoted phrase, or the field name before an operator.
  [[nodiscard]] Result<Text> left_side();
  // Consumes the value after an operator. `begin` is the start of the comparison, for errors.
  [[nodiscard]] Result<Text> right_side(std::size_t begin);
  // Skips space, and consumes a quoted string or the text up to a space, a quote or one of ,()|.
  // That text may be empty. It also ends at any of `more_ends`.
  [[nodiscard]] Result<Text> stage_argument(std::string_view more_ends = {});

  // Returns a kInvalidArgument error for the text at `position`, such as: character 7 ('wran'):
  // <why>
  [[nodiscard]] std::unexpected<Error> refuse(std::size_t position, std::string_view why) const;

 private:
  struct Found {
    Comparator comparator;
    // Where the value begins.
    std::size_t value = 0;
  };
  [[nodiscard]] std::optional<Found> comparator_at(std::size_t at) const;
  [[nodiscard]] bool is_pipe_at(std::size_t at) const;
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
