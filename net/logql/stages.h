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
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/capture_pattern.h"

namespace lignum::logql {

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

// Pairs of a label and the path or name of its value in the line. A label is empty if the line has
// no such value.
using Wanted = std::vector<std::pair<std::string, std::string>>;

// One parsed stage. `run` defines it, and the other members let block_stages.h avoid work.
struct LokiStage {
  enum class Kind : std::uint8_t {
    kOther,
    kFilter,  // may reject the line, and changes only the labels of errors
    kUnwrap,  // the same, and sets LokiRow::number
    kJson,    // extracts `paths`, or all members
    kLogfmt,  // extracts all pairs with a value, and cannot fail
    kKeep,    // leaves at most `labels`, and those of errors
  };

  // Applies the stage to a row. Returns false if the line does not belong to the result. Null in an
  // empty stage; see read_stage().
  CopyableFunction<bool(LokiRow&)> run = nullptr;
  Kind kind = Kind::kOther;
  // The labels that the stage reads. It may also read those of errors, and those that it sets.
  std::vector<std::string> labels = {};
  bool reads_line = false;
  // True if the stage may rewrite LokiRow::line, so later line filters cannot use the stored
  // record.
  bool changes_line = false;
  // True for `drop __error__`, which has no effect unless an earlier stage can fail.
  bool only_drops_errors = false;
  // True if the stage unwraps or compares one number without a unit. `decide` of a comparison then
  // also accepts it in `number`, without `values`.
  bool reads_number = false;
  // For kJson. A dot separates the names in a path, which have none themselves.
  Wanted paths = {};
  // For `json` and `logfmt`: the RecordOrigin::format of the records that are parsed already, and
  // the members that the parameters read.
  char format = 0;
  std::vector<std::string> members = {};
  // Set for `pattern`.
  std::shared_ptr<const query::CapturePattern> pattern = nullptr;
  // An optional shortcut for `run` of a filter, given a value for each of `labels`, none of which
  // is a level. Returns nothing if `run` is needed, for example to set an error.
  CopyableFunction<std::optional<bool>(std::span<const std::string_view> values, double& number)>
      decide = nullptr;

  [[nodiscard]] bool filters() const { return kind == Kind::kFilter || kind == Kind::kUnwrap; }
};

// Returns false if the line does not belong to the result.
[[nodiscard]] bool run_stages(std::span<const LokiStage> stages, LokiRow& row);

// Parses a stage after its '|'. Returns an empty stage if a label filter comes next. Fails with
// kInvalidArgument on invalid or unsupported syntax.
[[nodiscard]] Result<LokiStage> read_stage(LogqlLexer& in);

}  // namespace lignum::logql
