#pragma once

// The selectors, line filters and label filters of LogQL, the query language of Grafana Loki:
// parsing, evaluation on one line, and translation into Lignum's native query language
// (docs/query.md). A filter is one stage of a query's pipeline. Its translation, the pushdown, lets
// the nodes that store the records discard most non-matching ones.

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/text/address_range.h"
#include "storage/text/measure.h"

namespace re2 {
class RE2;
}

namespace lignum::logql {

// Compiles an RE2 expression. The error names the position of `in`.
[[nodiscard]] Result<std::shared_ptr<const re2::RE2>> compile_regex(LogqlLexer& in,
                                                                    const std::string& expression);
// The same without a position. Charges `memory` until the request ends, for the program and for the
// states that it caches while it runs.
[[nodiscard]] Result<std::shared_ptr<const re2::RE2>> compile_regex(const std::string& expression,
                                                                    net::MemoryMeter& memory);

// A native condition that matches no record.
inline constexpr std::string_view kNoRecord = "(_time:<@0 AND _time:>=@0)";

// The part of a filter that the nodes can apply.
struct Pushdown {
  // Matches every record that passes the filter. It can be joined with others by AND or OR without
  // further parentheses. Empty matches all records.
  std::string condition;
  // True if the condition matches no other record, so the filter need not run again.
  bool exact = false;
};

// A filter on the text of a line, such as |= "a" or "b", !~ "c", |> "<_> d", != ip("10.0.0.0/8").
// Sees the line, never the labels.
class LineFilter {
 public:
  // Parses the operands of `symbol`, which is one of |= != |~ !~ |> !>. Fails with kInvalidArgument
  // on a syntax error.
  [[nodiscard]] static Result<LineFilter> read(LogqlLexer& in, std::string_view symbol);

  [[nodiscard]] bool passes(std::string_view line) const;
  // Returns the filter as a native condition. Valid only if no earlier stage has changed the line.
  [[nodiscard]] Pushdown pushdown() const;

 private:
  // A substring, unless one of the other members is set.
  struct Alternative {
    std::string text = {};
    std::shared_ptr<const re2::RE2> regex = nullptr;
    std::optional<AddressRange> addresses = std::nullopt;
    // The literal text around each <_>. Only the first and the last may be empty.
    std::vector<std::string> literals = {};
  };
  [[nodiscard]] static Result<Alternative> read_alternative(LogqlLexer& in, char kind);

  std::vector<Alternative> alternatives_;
  bool excludes_ = false;
};

// A filter on the labels of a line, such as: status >= 500 and (host="web1" or duration > 10s)
struct LabelFilter {
  // kText, kPattern, kNumber and kAddress compare a label with `text`, `pattern`, `number` or
  // `addresses`. kAll and kAny are the AND and the OR of `parts`.
  enum class Kind : std::uint8_t { kText, kPattern, kNumber, kAddress, kAll, kAny };
  Kind kind = Kind::kAll;

  // These members describe a single comparison.
  std::string label = {};
  // One of = == != =~ !~ > >= < <=
  std::string_view comparison = {};
  std::string text = {};
  std::shared_ptr<const re2::RE2> pattern = nullptr;
  double number = 0;
  MeasureUnit unit = MeasureUnit::kNone;
  std::optional<AddressRange> addresses = std::nullopt;

  // The operands of kAll and kAny; at least two.
  std::vector<LabelFilter> parts = {};

  [[nodiscard]] bool excludes() const { return comparison.starts_with('!'); }
  [[nodiscard]] bool is_matcher() const { return kind == Kind::kText || kind == Kind::kPattern; }
  // True if any comparison references the label.
  [[nodiscard]] bool asks_for(std::string_view name) const;

  // A missing label is an empty text, and fails every other comparison. A value that is not a
  // number of the right unit passes a numeric comparison, which then sets __error__.
  [[nodiscard]] bool passes(LokiLabels& labels) const;
  // For kNumber, given the value of the label.
  [[nodiscard]] bool passes_number(double value) const;
  // Appends the labels that the filter reads, for LokiStage::labels.
  void add_labels(std::vector<std::string>& labels) const;
  // Implements LokiStage::decide, and removes the values of those labels from `values`.
  [[nodiscard]] std::optional<bool> decide(std::span<const std::string_view>& values) const;
  // Returns the filter as a native condition. Valid only if no earlier stage has changed the
  // labels.
  [[nodiscard]] Pushdown pushdown() const;
  // Returns an inexact condition that is also valid after `json` and `logfmt`: a record whose label
  // is an ID has that ID in its text. The nodes then find it in their Bloom filters.
  [[nodiscard]] Pushdown pushdown_before_parser() const;
};

// Reads one comparison with a string, as in a selector. kInvalidArgument for anything else.
[[nodiscard]] Result<LabelFilter> read_matcher(LogqlLexer& in);
// Parses comparisons combined with `and`, `or`, commas, spaces and parentheses. Fails with
// kInvalidArgument on a syntax error.
[[nodiscard]] Result<LabelFilter> read_label_filter(LogqlLexer& in);

// The native name of the value that replaces the stream's name in the label `stream`.
inline constexpr std::string_view kPushedStreamField = "_label.stream";

// Returns the native field name that corresponds exactly to this label. Returns nothing for the
// stream, the level, and labels whose value only the pipeline knows.
[[nodiscard]] std::optional<std::string> field_of_label(std::string_view label);

}  // namespace lignum::logql
