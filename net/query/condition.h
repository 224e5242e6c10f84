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

#include "net/query/words.h"
#include "raft/base/error.h"

namespace re2 {
class RE2;
}

namespace lignum::query {

// A name with its value in a text, as loggers write them: id=7, id: "7" or "id":7.
//
// The name and the value begin and end where words do. Immutable; may be used by several threads.
class WrittenPair {
 public:
  // Whether more of the value may follow: web1 is a word of web1.example.com, but not all of it.
  enum class Extent : std::uint8_t { kWords, kWhole };

  // Neither text is empty. The case has to be the same for kWhole, or if there is a capital letter.
  WrittenPair(std::string_view name, std::string_view value, Extent extent);

  [[nodiscard]] bool is_in(std::string_view text) const;
  // An RE2 pattern for the pair, to highlight it.
  [[nodiscard]] std::string highlight() const;
  [[nodiscard]] const std::string& value() const { return value_; }
  // Words of every text that has the pair.
  [[nodiscard]] const std::vector<Word>& needles() const { return needles_; }

 private:
  [[nodiscard]] bool begins_value(std::string_view text) const;

  std::string name_;
  std::string value_;
  Extent extent_;
  // Both are in small letters then.
  bool ignores_case_;
  std::vector<Word> needles_;
};

// ASCII letters, digits and '_'.
[[nodiscard]] bool in_a_word(char c);
// True if there is an ASCII capital letter.
[[nodiscard]] bool has_capital(std::string_view text);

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
  [[nodiscard]] static Result<Condition> equals(std::string_view text);
  // Values that are no numbers are outside of every range.
  [[nodiscard]] static Condition within(NumberRange range);
  // A part of the value that begins and ends where words do. A wild star stands for the rest of
  // a word.
  [[nodiscard]] static Result<Condition> words(std::string_view text, Stars stars);
  // An RE2 pattern that matches somewhere. kInvalidArgument says what is wrong with it.
  [[nodiscard]] static Result<Condition> pattern(std::string_view pattern);
  // The pair is somewhere in the value.
  [[nodiscard]] static Condition contains(WrittenPair pair);

  [[nodiscard]] bool holds(std::string_view value) const;
  // False if the condition holds for no part of `text`. May be true without a reason.
  [[nodiscard]] bool may_hold_in(std::string_view text) const;
  // Words of every value for which it holds. May be empty.
  [[nodiscard]] const std::vector<Word>& needles() const { return needles_; }
  // A part of every such value, in lower case. Empty if none is known.
  [[nodiscard]] const std::string& piece() const { return piece_; }
  // True if every value is right.
  [[nodiscard]] bool is_anything() const { return std::holds_alternative<std::monostate>(what_); }
  // Null unless the condition is within().
  [[nodiscard]] const NumberRange* range() const { return std::get_if<NumberRange>(&what_); }
  [[nodiscard]] bool is_pattern() const { return std::holds_alternative<Pattern>(what_); }
  // An RE2 pattern for the text that matched, to highlight it. Empty if nothing is worth it.
  [[nodiscard]] const std::string& highlight() const { return highlight_; }

 private:
  using Pattern = std::shared_ptr<const re2::RE2>;
  [[nodiscard]] static Result<Condition> compiled(const std::string& pattern,
                                                  std::string highlight);

  std::variant<std::monostate, std::string, NumberRange, Pattern, WrittenPair> what_;
  // Must match, too. It is simpler, so it rules out most values sooner. May be null.
  Pattern simpler_;
  // Matches every text that has a value for which the condition holds. May be null.
  Pattern around_;
  // Shorter values never match.
  std::size_t bytes_min_ = 0;
  std::string highlight_;
  std::string piece_;
  std::vector<Word> needles_;
};

// Returns the pattern so that it ignores case, unless it has a capital letter. \S and the like do
// not count.
[[nodiscard]] std::string smart_case(std::string_view pattern);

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
  std::optional<WrittenPair> written = {};
  // Compares a whole value: several of one field mean either.
  bool equality = false;
};

}  // namespace lignum::query
