#pragma once

// The replies of Loki's HTTP interface, as Grafana and logcli expect them. All are JSON.
//
// The functions do no I/O and keep no state. The formats are described at
// https://grafana.com/docs/loki/latest/reference/loki-http-api/.
//
// A Lignum stream is a named log. A Loki stream is the set of lines that have the same labels. Each
// line has one indexed label, `stream`, whose value is the name of its Lignum stream. The level and
// the fields of a record are structured metadata (Loki's term for labels that are not indexed).

#include <cstddef>
#include <cstdint>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/query_runner.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::server::http {

// A label detected in a sample of lines, for Grafana's field lists.

struct DetectedField {
  std::string name;
  // The type common to all values: string, int, float, duration, bytes or boolean.
  std::string type;
  std::set<std::string> values;
  // The stage that finds the field in the line: json, logfmt, or empty for fields of records.
  std::string parser;
};

// Returns the labels of `rows`, and the labels that `| json` or `| logfmt` would extract from their
// lines. The result is charged to `memory` until the request ends; fails if that is refused.
[[nodiscard]] Result<std::vector<DetectedField>> detected_fields(
    std::span<const logql::LokiRow> rows, net::MemoryMeter& memory);

// Where a reply puts the metadata of a line. With kMerged, one Lignum stream can appear as several
// Loki streams. Grafana requests kCategorized with the header X-Loki-Response-Encoding-Flags:
// categorize-labels.
enum class LabelStyle : std::uint8_t {
  kMerged,       // among the labels: lines with different metadata are in different Loki streams
  kCategorized,  // with each line
};

// The reply to `query` and `query_range` for lines. Lines of one Loki stream keep their order.
[[nodiscard]] std::string loki_lines(std::span<const logql::LokiLine> lines, LabelStyle style);
// A message of `tail`, which has the new lines in the same form.
[[nodiscard]] std::string loki_live_lines(std::span<const logql::LokiLine> lines, LabelStyle style);
// A message of `tail` about a gap: records that were trimmed or lost and cannot be sent. Their
// timestamps are unknown, so the message carries `now`, in nanoseconds since 1970.
[[nodiscard]] std::string loki_live_gap(const Gap& gap, std::int64_t now);

// Each overload estimates how many bytes of memory its argument needs until the reply is built: the
// object itself, plus twice the size of its JSON text, because the reply buffer grows by doubling.
// Callers charge the estimate to the request's memory. `text` is a name, a value or a line's text.
[[nodiscard]] std::size_t reply_memory(std::string_view text);
[[nodiscard]] std::size_t reply_memory(const logql::LokiLine& line);
[[nodiscard]] std::size_t reply_memory(const logql::LokiSeries& series);

// The reply to a metric `query_range` and to `index/volume_range`.
[[nodiscard]] std::string loki_matrix(std::span<const logql::LokiSeries> series);
// The reply to `query` and `index/volume`: the last point of each series.
[[nodiscard]] std::string loki_vector(std::span<const logql::LokiSeries> series);
// The reply to `query` for an expression that is only a number.
[[nodiscard]] std::string loki_scalar(const logql::LokiPoint& point);

// The reply to `labels` and `label/NAME/values`.
[[nodiscard]] std::string loki_names(std::span<const std::string> names);
// The reply to `series`: the labels of each.
[[nodiscard]] std::string loki_series(std::span<const std::vector<Field>> series);

// The amount of data that a selector matches. `streams` counts Lignum streams. Lignum has no chunks
// (Loki's unit of storage), so `chunks` equals `streams`.
struct LokiStats {
  std::uint64_t streams = 0;
  std::uint64_t chunks = 0;
  std::uint64_t bytes = 0;
  std::uint64_t entries = 0;
};
// The reply to `index/stats`.
[[nodiscard]] std::string loki_stats(const LokiStats& stats);

// The reply to `detected_labels`.
[[nodiscard]] std::string loki_detected_labels(std::span<const DetectedField> labels);
// The reply to `detected_fields`.
[[nodiscard]] std::string loki_detected_fields(std::span<const DetectedField> fields);
// The reply to `detected_field/NAME/values`.
[[nodiscard]] std::string loki_detected_values(std::span<const std::string> values);

// The reply to `status/buildinfo`.
[[nodiscard]] std::string loki_build_info(std::string_view version);
// Adds warnings to any reply. Grafana shows them next to the query result.
[[nodiscard]] std::string loki_with_warnings(std::string reply,
                                             const std::set<std::string>& warnings);
// The body of any reply with an error. Grafana shows the message.
[[nodiscard]] std::string loki_error(std::string_view type, std::string_view message);

}  // namespace lignum::server::http
