#pragma once

// Turns the selectors and filters of LogQL into conditions of our own query language.

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/loki_labels.h"

namespace re2 {
class RE2;
}

namespace lignum::server::http {

// Every condition is text without a meaning of its own to its neighbours: "NOT", parentheses or one
// comparison. These two hold for all records and for none.
inline constexpr std::string_view kAlways = "(level:* OR -level:*)";
inline constexpr std::string_view kNever = "(level:* AND -level:*)";

// The label detected_level of a record without a level.
inline constexpr std::string_view kUnknownLevel = "unknown";

// label="value". As in Loki, a missing label is the same as an empty one.
[[nodiscard]] std::string label_is(std::string_view label, std::string_view value);
// label=~"pattern": the pattern, a valid one, matches the whole value.
[[nodiscard]] std::string label_matches(std::string_view label, std::string_view pattern);
// label >= 5. `comparison` is one of = > >= < <=.
[[nodiscard]] std::string label_compares(std::string_view label, std::string_view comparison,
                                         double number);

// The line or a field has this text. In a query, a text is looked for in both.
[[nodiscard]] std::string line_has(std::string_view text);
// The pattern, a valid one, matches somewhere in the line or in a field.
[[nodiscard]] std::string line_matches(std::string_view pattern);
// The whole line is like `text`, in which <_> stands for any text.
[[nodiscard]] std::string line_is_like(std::string_view text);
// The same as a regular expression for the whole line.
[[nodiscard]] std::string like_pattern(std::string_view text);

[[nodiscard]] std::string negated(std::string_view condition);

// Filters for labels, such as: status >= 500 and (host="web1" or duration > 10s)

struct LabelFilter {
  enum class Kind : std::uint8_t { kText, kPattern, kNumber, kAll, kAny };
  Kind kind = Kind::kAll;

  // Of one comparison.
  std::string label = {};
  // One of = == != =~ !~ > >= < <=
  std::string_view comparison = {};
  std::string text = {};
  std::shared_ptr<const re2::RE2> pattern = nullptr;
  double number = 0;
  LogqlUnit unit = LogqlUnit::kNone;

  // kAll and kAny: at least two.
  std::vector<LabelFilter> parts = {};

  [[nodiscard]] bool excludes() const { return comparison.starts_with('!'); }
  // True if a comparison is about this label.
  [[nodiscard]] bool asks_for(std::string_view name) const;
};

// Reads one comparison, or several with `and`, `or`, commas and parentheses. kInvalidArgument if
// they are not understood.
[[nodiscard]] Result<LabelFilter> read_comparison(LogqlScanner& in);
[[nodiscard]] Result<LabelFilter> read_label_filter(LogqlScanner& in);

// Numbers: a line whose label is missing or no number does not match.
[[nodiscard]] bool matches(const LabelFilter& filter, const LokiLabels& labels);
// The same for the fields of a record, in the language of docs/query.md. Nothing if that language
// cannot say it.
[[nodiscard]] std::optional<std::string> query_of(const LabelFilter& filter);

}  // namespace lignum::server::http
