#pragma once

// LogQL parser stages, which extract labels from a line. If a label is extracted twice, the first
// value wins, unless the query names the label, as in `| json code="status"`.

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/loki/logql/labels.h"
#include "server/http/loki/logql/lexer.h"
#include "server/http/loki/logql/stages.h"

namespace lignum::server::http {

// Pairs of a label and the path or name of its value in the line. A label is empty if the line has
// no such value.
using Wanted = std::vector<std::pair<std::string, std::string>>;

// Extracts all members, or only the wanted ones. Nested members are named a_b; arrays are skipped.
// A line that is not a JSON object gets the label __error__, and keeps the labels extracted before
// the error.
[[nodiscard]] Result<LokiStage> json_stage(const Wanted& wanted);

struct LogfmtRules {
  // Stop at the first malformed pair and set __error__, instead of skipping it.
  bool strict = false;
  bool keep_empty = false;
};
[[nodiscard]] LokiStage logfmt_stage(Wanted wanted, LogfmtRules rules);

// Literal text, and the name of the capture that follows it.
struct PatternPart {
  std::string text;
  std::string name;
  [[nodiscard]] bool finds_label() const { return !name.empty() && name != "_"; }
};
// Splits "<ip> - <_>" into its parts. The last part, and only that, has no name. kInvalidArgument
// if two captures have no text between them.
[[nodiscard]] Result<std::vector<PatternPart>> split_pattern(std::string_view pattern);

// kInvalidArgument as for split_pattern(), and if the pattern has no name, or one twice.
[[nodiscard]] Result<LokiStage> pattern_stage(std::string_view pattern);
// kInvalidArgument if it is not a regular expression, or has no group name, or one twice.
[[nodiscard]] Result<LokiStage> regexp_stage(std::string_view expression, net::MemoryMeter& memory);
// Extracts the labels and the line from the JSON object made by Promtail's `pack` stage.
[[nodiscard]] LokiStage unpack_stage();

// The text of __error_details__ for a label that measure() rejects.
[[nodiscard]] std::string not_measurable(const LokiLabel& label, LogqlUnit unit);

}  // namespace lignum::server::http
