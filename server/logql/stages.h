#pragma once

// Parses the stages of a LogQL pipeline for the log query parser (log_query.h). A stage is one step
// after a '|' that extracts labels from a line, or changes the line or its labels:
//
//   | json                | json user="request.user.id", first="hosts[0]"
//   | logfmt              | logfmt status, code="status"
//   | pattern "<ip> - <_> \"<method> <path>\""
//   | regexp "(?P<status>\\d+) ms"
//   | unpack
//   | line_format "{{.status}} {{.path}}"
//   | label_format code=status, where="{{.method}} {{.path}}"
//   | drop a, b="x"       | keep a, b           | decolorize

#include <cstddef>
#include <functional>
#include <string>

#include "raft/base/error.h"
#include "server/logql/labels.h"
#include "server/logql/lexer.h"

namespace lignum::server::logql {

// A log line and its labels on their way through the pipeline.
struct LokiRow {
  std::string line;
  LokiLabels labels;
  // The total size of all template output for this row. It is limited because each stage could
  // multiply it.
  std::size_t formatted_bytes = 0;
  // Set by `| unwrap`.
  double number = 0;
};

// One parsed stage.
struct LokiStage {
  // Applies the stage to a row. Returns false if the line does not belong to the result. Null in an
  // empty stage; see read_stage().
  std::function<bool(LokiRow&)> run = nullptr;
  // True if the stage may rewrite LokiRow::line, so later line filters cannot use the stored
  // record.
  bool changes_line = false;
  // True for `drop __error__`, which has no effect unless an earlier stage can fail.
  bool only_drops_errors = false;
};

// Parses a stage after its '|'. Returns an empty stage if a label filter comes next. Fails with
// kInvalidArgument on invalid or unsupported syntax.
[[nodiscard]] Result<LokiStage> read_stage(LogqlLexer& in);

}  // namespace lignum::server::logql
