#pragma once

// Reads LogQL, the query language of Loki. Grafana and logcli send it.
//
// Understood are:
//   {stream="app", host=~"web.*"}            a selector; `stream` is the name of the stream
//   |= "text"  != "text"  |~ "re"  !~ "re"   line filters, also with "a" or "b"
//   |> "<_> text"  !> "<_> text"             pattern filters
//   | status >= 500 and host != "web1"       label filters (logql_filter.h)
//   | json | logfmt | line_format "..."      stages (logql_stages.h)
//   | unwrap duration(took)                  the number that a function takes
//   count_over_time(... [5m]) and others     functions (LokiMetric::Function)
//   sum by (path) (...), topk(3, ...)        aggregations (LokiAggregation::Kind)
//   vector(1)+vector(1)                      Grafana's test of a data source
//
// The rest is refused. What can be said in the query language of Lignum (docs/query.md) is, so that
// the nodes that have the records select them: the selector, and the filters before the first stage
// that changes a line or its labels.
//
// Labels of Loki have no dots. So the label k8s_pod_name stands for a field with this name, and for
// k8s.pod_name and k8s.pod.name. `level` and `detected_level` are the level of the record. A record
// without one has no label `level`, and the detected_level "unknown".

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/logql_stages.h"

namespace re2 {
class RE2;
}

namespace lignum::server::http {

// The labels that series with equal values are put together by.
struct LokiGrouping {
  std::vector<std::string> labels;
  // All labels but these.
  bool without = false;
};

struct LokiAggregation {
  enum class Kind : std::uint8_t { kSum, kMin, kMax, kAverage, kCount, kTop, kBottom };
  Kind kind = Kind::kSum;
  LokiGrouping by;
  // kTop and kBottom.
  std::size_t series_max = 0;
};

struct LokiMetric {
  // What a point says of the lines in the range before it. The last five need `unwrap`.
  enum class Function : std::uint8_t {
    kCount,      // count_over_time
    kRate,       // rate: per second; with `unwrap` the sum of the numbers
    kBytes,      // bytes_over_time
    kBytesRate,  // bytes_rate
    kSum,        // sum_over_time
    kAverage,    // avg_over_time
    kMin,        // min_over_time
    kMax,        // max_over_time
    kLast,       // last_over_time
  };
  Function function = Function::kCount;
  std::chrono::milliseconds range{0};
  // The label with the number, and how it is written.
  std::string unwrap;
  LogqlUnit unit = LogqlUnit::kNone;
  // Empty: one series for each stream and the labels that were found in the lines.
  std::optional<LokiGrouping> by;
  // The innermost first.
  std::vector<LokiAggregation> aggregations;
};

// One condition for the label `stream`.
struct StreamCondition {
  std::shared_ptr<const re2::RE2> pattern;
  bool excludes = false;

  [[nodiscard]] bool names(std::string_view stream) const;
};

struct LokiQuery {
  // Names, and patterns for fnmatch(3). Empty: all streams. They may include streams that selects()
  // excludes.
  std::vector<std::string> streams;
  std::vector<StreamCondition> stream_conditions;
  // In the language of docs/query.md. Empty: all records.
  std::string query;
  // What remains to be done for each line that matches.
  std::vector<std::function<bool(LokiRow&)>> stages;
  // Set if the query asks for numbers, not for lines.
  std::optional<LokiMetric> metric;
  // Set if the query is only a sum of vector(...). Nothing is read.
  std::optional<double> constant;

  [[nodiscard]] bool selects(std::string_view stream) const;
  // Agents of Kubernetes and Docker send a label `stream`, too: stdout or stderr. It is stored as a
  // field. So a condition that names no existing stream also looks at this field.
  void look_into_fields(std::span<const std::string> existing);
  // Returns false if the line does not belong to the result.
  [[nodiscard]] bool run_stages(LokiRow& row) const;
};

// kInvalidArgument if any part is not understood; the message names the place.
[[nodiscard]] Result<LokiQuery> read_logql(std::string_view text);

}  // namespace lignum::server::http
