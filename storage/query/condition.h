#pragma once

// The parts of a parsed query: conditions on fields, the numbers in them, and the tree that joins
// them.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "storage/query/phrase.h"
#include "storage/query/tokenizer.h"
#include "storage/query/unicode.h"

namespace re2 {
class RE2;
}

namespace lignum::query {

// For the program and the states of one pattern. RE2 stays linear when it runs out of it.
inline constexpr std::size_t kPatternBytesMax = std::size_t{1} << 19;

// ASCII letters, digits and '_'.
[[nodiscard]] bool is_word_character(char c);

// A number and its digits as they are written. Numbers that round to the same double are compared
// by their digits. Without digits they are equal.
struct Number {
  double rounded = 0;
  std::string_view digits = {};
};

// Reads a decimal number that is the whole text. Returns false for other text. The digits of the
// number are a part of `text`.
[[nodiscard]] bool read_number(std::string_view text, Number& number);

// One end of a range.
struct NumberBound {
  double rounded = 0;
  std::string digits = {};
  // The number itself is outside of the range.
  bool excluded = false;
};

// All numbers from `low` to `high`.
struct NumberRange {
  NumberBound low = {.rounded = -std::numeric_limits<double>::infinity()};
  NumberBound high = {.rounded = std::numeric_limits<double>::infinity()};

  [[nodiscard]] bool contains(const Number& number) const;
};

// What one value must be: anything, a text, a number in a range, or a match of a pattern.

// Immutable; copies share the compiled pattern. May be used by several threads.
class Condition {
 public:
  // Every value is right.
  Condition() = default;
  // The whole value. A '*' stands for any text.
  [[nodiscard]] static Condition equals(std::string_view text);
  // Values that are no numbers are outside of every range.
  [[nodiscard]] static Condition within(NumberRange range);
  // The phrase is somewhere in the value.
  [[nodiscard]] static Condition contains(Phrase phrase);
  // An RE2 pattern that matches somewhere, with smart case; without metacharacters it is a Phrase.
  // kInvalidArgument says what is wrong with it.
  [[nodiscard]] static Result<Condition> pattern(std::string_view pattern);
  // The pair is somewhere in the value.
  [[nodiscard]] static Condition contains(InlinePair pair);

  [[nodiscard]] bool holds(std::string_view value) const;
  // False if the condition holds for no part of `text`. May be true without a reason.
  [[nodiscard]] bool may_hold_in(std::string_view text) const;
  // Words of every value for which it holds. May be empty.
  [[nodiscard]] const std::vector<TokenHash>& needles() const { return needles_; }
  // A part of every such value, in lower case, unless the value has a backslash or
  // may_hide_literals() is true for it. Empty if none is known.
  [[nodiscard]] const std::string& literal() const { return literal_; }
  // True if every value is right.
  [[nodiscard]] bool is_anything() const { return std::holds_alternative<std::monostate>(what_); }
  // Null unless the condition is within().
  [[nodiscard]] const NumberRange* range() const { return std::get_if<NumberRange>(&what_); }
  // True for phrases, patterns and values with a '*', which cost more than a comparison.
  [[nodiscard]] bool is_pattern() const;
  // True for phrases and pairs, which are also found in text with JSON escapes.
  [[nodiscard]] bool matches_escaped_text() const {
    return std::holds_alternative<Phrase>(what_) || std::holds_alternative<InlinePair>(what_);
  }
  // Returns the parts of `text` to highlight, in ascending order. None for whole values.
  [[nodiscard]] std::vector<Span> find_all(std::string_view text) const;

 private:
  using Pattern = std::shared_ptr<const re2::RE2>;
  // The texts around the stars; at least two.
  using Glob = std::vector<std::string>;

  std::variant<std::monostate, std::string, Glob, NumberRange, Pattern, Phrase, InlinePair> what_;
  // Matches every text that has a value for which the condition holds. May be null.
  Pattern around_;
  std::string literal_;
  std::vector<TokenHash> needles_;
};

// The tree of a query: `parse` builds it, `matches` evaluates it.

struct Node {
  enum class Kind : std::uint8_t {
    kAll,     // every child matches; true without children
    kAny,     // at least one child matches
    kNot,     // the only child does not match
    kLevels,  // the record has one of these levels
    kTime,    // the event time, in milliseconds since 1970, meets the condition
    kText,    // the message meets it, or the value of a field
    kField,   // a value with this name meets it
  };
  Kind kind = Kind::kAll;
  std::vector<Node> children = {};
  std::uint32_t levels = 0;  // level_bit() of each
  std::string name = {};
  // What is looked for, as it is written.
  std::string value = {};
  Condition condition = {};
  // Of a field: decides for a record that has no value with this name. Its text may have both, as
  // in "GET /cart?id=7".
  std::optional<InlinePair> written = {};
  // Compares a whole value: several of one field mean either.
  bool equality = false;
};

}  // namespace lignum::query
