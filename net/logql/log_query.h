#pragma once

// Parses the part of LogQL that selects lines: {stream="app"} |= "text" | json | status >= 500
//
// read_logql() in logql.h uses it for a plain log query and for each leaf of a metric query.

#include <string>
#include <string_view>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/lexer.h"
#include "net/logql/metric_expr.h"
#include "raft/base/error.h"

namespace lignum::logql {

// Reads one log query, and decides where each filter runs. A filter that sees the unmodified record
// is pushed down: it is translated into Lignum's own query language, and the nodes that store the
// records apply it. Any other filter joins the pipeline, the stages that then run on each
// matching line (range_pushdown.h).
class LogQueryParser {
 public:
  // `in` and `found` must outlive this object.
  LogQueryParser(LogqlLexer& in, LogRange& found) : in_(in), found_(found) {}

  // Fills `found`, including a range and `unwrap` if the text has them. Call it once. Fails with
  // kInvalidArgument on invalid or unsupported syntax.
  [[nodiscard]] Result<void> read();

 private:
  [[nodiscard]] Result<void> read_selector();
  [[nodiscard]] Result<void> read_range();
  [[nodiscard]] Result<void> read_line_filter(std::string_view symbol);
  [[nodiscard]] Result<void> read_pipe();
  [[nodiscard]] Result<void> read_unwrap();
  [[nodiscard]] Result<void> add(LabelFilter filter);
  // Sets hint_ from a filter that follows a parser, if that is valid.
  void add_hint(const LabelFilter& filter);
  // Returns false if the pipeline still has to apply the filter.
  [[nodiscard]] bool push_down(Pushdown pushdown);

  LogqlLexer& in_;
  LogRange& found_;
  // The conditions that were pushed down, in the language of docs/query.md.
  std::vector<std::string> conditions_;
  // A further one that only saves work: the first LabelFilter::pushdown_before_parser().
  std::string hint_;
  // Whether an earlier stage has modified the record's labels or line.
  bool labels_changed_ = false;
  bool line_changed_ = false;
};

}  // namespace lignum::logql
