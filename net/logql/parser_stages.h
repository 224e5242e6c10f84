#pragma once

// LogQL parser stages, which extract labels from a line. If a label is extracted twice, the first
// value wins, unless the query names the label, as in `| json code="status"`.
//
// A stage is one step of a query's pipeline, such as `| json`. read_stage() in stages.h calls these
// functions to build the stages.

#include <optional>
#include <string>
#include <string_view>

#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/text/measure.h"

namespace lignum::logql {

// Extracts all members, or only the wanted ones. Nested members are named a_b; arrays are skipped.
// A line that is not a JSON object gets the label __error__, and keeps the labels extracted before
// the error.
[[nodiscard]] Result<LokiStage> json_stage(const Wanted& wanted);

struct LogfmtRules {
  // Stop at the first malformed pair and set __error__, instead of skipping it.
  bool strict = false;
  // Also extract keys whose value is empty.
  bool keep_empty = false;
};
// Extracts all key=value pairs of a line, or only the wanted ones.
[[nodiscard]] LokiStage logfmt_stage(Wanted wanted, LogfmtRules rules);

// Builds `| pattern`, which sets a label for each named capture. Fails with kInvalidArgument if
// query::CapturePattern::parse() does.
[[nodiscard]] Result<LokiStage> pattern_stage(std::string_view pattern);
// Builds `| regexp`, which sets a label for each named group. Fails with kInvalidArgument if the
// expression is invalid, has no named group or repeats a name.
[[nodiscard]] Result<LokiStage> regexp_stage(std::string_view expression, net::MemoryMeter& memory);
// Extracts the labels and the line from the JSON object made by Promtail's `pack` stage.
[[nodiscard]] LokiStage unpack_stage();

// Decodes the text between the quotes of a JSON string. Returns nothing for an invalid escape.
[[nodiscard]] std::optional<std::string> unescaped(std::string_view text);

// Returns the text of __error_details__ for a label whose value is not a number in `unit`.
[[nodiscard]] std::string not_measurable(const LokiLabel& label, MeasureUnit unit);

// Returns the value that `| logfmt` finds for a label. It points into `line` or `buffer`.
[[nodiscard]] std::optional<std::string_view> logfmt_value(std::string_view line,
                                                           std::string_view label,
                                                           std::string& buffer);
// A query::PairSelector for that function. An empty `label` stands for the labels that can affect
// others: those of errors, and those with kExtractedSuffix.
[[nodiscard]] std::string_view logfmt_pairs(std::string_view text, std::string_view label);

}  // namespace lignum::logql
