#pragma once

// The parts of a parsed query: conditions on fields, the numbers in them, and the tree that joins
// them. parser.h builds the tree from the text of a query (docs/query.md), and matching.h evaluates
// it against log records.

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
#include "storage/query/unicode.h"
#include "storage/text/measure.h"

namespace re2 {
class RE2;
}

namespace lignum::query {

// Memory limit for one compiled pattern (regular expression) and its cached states. Matching still
// takes linear time when RE2 reaches this limit.
inline constexpr std::size_t kPatternBytesMax = std::size_t{1} << 19;

// In filters, counts and stages, this name refers to the name of a record's stream.
inline constexpr std::string_view kStreamName = "_stream";

// True for ASCII letters, digits and '_'.
[[nodiscard]] bool is_word_character(char c);

// A number as a double and as it was written. Two numbers that round to the same double are
// compared by their digits, or are equal if the digits are absent.
struct Number {
  double rounded = 0;
  std::string_view digits = {};
};

// Parses all of `text` as a decimal number. Returns false for other text. The digits of the result
// point into `text`.
[[nodiscard]] bool read_number(std::string_view text, Number& number);

// One end of a range.
struct NumberBound {
  double rounded = 0;
  std::string digits = {};
  // The bound is exclusive.
  bool excluded = false;
};

// All numbers from `low` to `high`.
struct NumberRange {
  NumberBound low = {.rounded = -std::numeric_limits<double>::infinity()};
  NumberBound high = {.rounded = std::numeric_limits<double>::infinity()};

  [[nodiscard]] bool contains(const Number& number) const;
};

// All durations or all sizes in a range of seconds or bytes.
struct QuantityRange {
  MeasureUnit unit = MeasureUnit::kSeconds;
  NumberRange range;
};

// A predicate on one value, which is a record's message or the text of one of its fields. The
// factory functions below list the kinds of conditions.
//
// Immutable; copies share the compiled pattern. May be used by several threads.
class Condition {
 public:
  // Matches every value.
  Condition() = default;
  // Matches if the whole value equals `text`, in which a '*' stands for any characters.
  [[nodiscard]] static Condition equals(std::string_view text);
  // Matches if the value is a number in `range`. Non-numeric values never match.
  [[nodiscard]] static Condition within(NumberRange range);
  // The same for a duration or a size. A number without a unit counts as bytes, but is no duration.
  [[nodiscard]] static Condition measuring(QuantityRange range);
  // Matches if the phrase (literal words, phrase.h) occurs anywhere in the value.
  [[nodiscard]] static Condition contains(Phrase phrase);
  // An unanchored RE2 pattern that ignores case unless it has a capital letter. A pattern without
  // metacharacters becomes a Phrase. Fails with kInvalidArgument and the reason if the pattern is
  // invalid.
  [[nodiscard]] static Result<Condition> pattern(std::string_view pattern);
  // The same for a valid pattern with its own options. It is not a substring search.
  [[nodiscard]] static Condition compiled(const std::shared_ptr<const re2::RE2>& pattern) {
    Condition condition;
    condition.what_ = pattern;
    return condition;
  }
  // Matches if the value contains the name-value pair `pair` in its text, such as id=7.
  [[nodiscard]] static Condition contains(InlinePair pair);

  // True if `value` meets the condition.
  [[nodiscard]] bool holds(std::string_view value) const;
  // A quick filter for a text that contains several values, such as a whole log line. If it returns
  // false, no value in `text` meets the condition. True is inconclusive.
  [[nodiscard]] bool may_hold_in(std::string_view text) const;
  // A lowercase substring of every matching value, unless the value has a backslash or characters
  // that Unicode normalization changes (may_hide_literals() in unicode.h). Used to reject records
  // without decoding them. Empty if none is known.
  [[nodiscard]] const std::string& literal() const { return literal_; }
  // Returns pieces that every matching value contains, as it is or with its escapes decoded. There
  // are none for ranges, and for regular expressions other than one literal.
  [[nodiscard]] std::vector<Fragment> fragments() const;
  // True for a substring search whose matches in a JSON text lie within one name or one value.
  [[nodiscard]] bool stays_in_json_token() const;
  // For a pattern that is a literal such as "status":50 or "level":"error", returns the name. A
  // match in a JSON text then touches only the value of a member whose name ends with it. Otherwise
  // empty.
  [[nodiscard]] std::string json_member() const;
  // Null unless the condition is a regular expression. Valid as long as the condition.
  [[nodiscard]] const re2::RE2* regex() const;
  // True if a text meets the condition whenever a part of it does that begins and ends at word
  // boundaries.
  [[nodiscard]] bool is_substring_search() const {
    return around_ != nullptr || std::holds_alternative<Phrase>(what_);
  }
  // True if every value matches.
  [[nodiscard]] bool is_anything() const { return std::holds_alternative<std::monostate>(what_); }
  // Null unless the condition is within().
  [[nodiscard]] const NumberRange* range() const { return std::get_if<NumberRange>(&what_); }
  // kNone unless the condition is measuring().
  [[nodiscard]] MeasureUnit unit() const {
    const auto* const quantities = std::get_if<QuantityRange>(&what_);
    return quantities == nullptr ? MeasureUnit::kNone : quantities->unit;
  }
  // True for phrases, patterns and values with a '*', which cost more than a comparison.
  [[nodiscard]] bool is_pattern() const;
  // True for phrases and pairs, which are also found in text with JSON escapes.
  [[nodiscard]] bool matches_escaped_text() const {
    return std::holds_alternative<Phrase>(what_) || std::holds_alternative<InlinePair>(what_);
  }
  // Returns the parts of `text` to highlight, in ascending order. The result is empty for
  // conditions on the whole value, such as equals() and within().
  [[nodiscard]] std::vector<Span> find_all(std::string_view text) const;

 private:
  using Pattern = std::shared_ptr<const re2::RE2>;
  // The texts around the stars; at least two.
  using Glob = std::vector<std::string>;

  std::variant<std::monostate, std::string, Glob, NumberRange, Pattern, Phrase, InlinePair,
               QuantityRange>
      what_;
  // Matches every text that has a value for which the condition holds. May be null.
  Pattern around_;
  std::string literal_;
  // Not empty if the pattern only lists ASCII texts, as (?i)error|timed out does.
  std::vector<std::string> alternatives_;
};

// A node in the tree of a query. parse() builds the tree, and matches() evaluates it for a record.
struct Node {
  enum class Kind : std::uint8_t {
    kAll,     // every child matches; true without children
    kAny,     // at least one child matches
    kNot,     // the only child does not match
    kLevels,  // the record has one of these levels
    kTime,    // the event time, in milliseconds since 1970, meets the condition
    kText,    // the message, or the value of any field, meets the condition
    kField,   // a value of the field `name` meets the condition
  };
  Kind kind = Kind::kAll;
  std::vector<Node> children = {};
  std::uint32_t levels = 0;  // for kLevels: the OR of level_bit() of the accepted log levels
  // For kField: the name of the field.
  std::string name = {};
  // The search term as written in the query.
  std::string value = {};
  Condition condition = {};
  // For kField: the name and value as a pair to find in the text of a record that has no such
  // field. For example, id=7 then matches the message "GET /cart?id=7".
  std::optional<InlinePair> written = {};
  // True if the node compares a whole value for equality. The parser combines several such
  // comparisons of one field with OR instead of AND.
  bool equality = false;
  // True if the node searches for the words of `value`, and these were written without quotes.
  bool bare = false;

  // True for a condition on kStreamName. Its value is not among the bytes of a record, so no search
  // for literals or keys can rule it out.
  [[nodiscard]] bool tests_stream() const { return kind == Kind::kField && name == kStreamName; }
};

}  // namespace lignum::query
