#pragma once

// Parses LogQL, Loki's query language, as sent by Grafana and logcli. docs/logql.md lists the
// supported features; any other is rejected with an error that names it.
//
// A log query consists of a selector, filters (filter.h) and stages (stages.h). The selector, and
// each filter that sees the unmodified record, is translated into the native query language
// (docs/query.md) and pushed down to the nodes that store the records. A metric query is a tree
// (metric_expr.h) with log queries at its leaves.

#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"

namespace re2 {
class RE2;
}

namespace lignum::logql {

struct MetricExpression;

// One selector condition on the label `stream`, such as {stream=~"app.*"}. The label holds the name
// of a Lignum stream, which is a named log like a Kafka topic.
struct StreamCondition {
  std::shared_ptr<const re2::RE2> pattern;
  // True for != and !~: the streams that match `pattern` are left out.
  bool excludes = false;
  // True for shop|stderr, which Grafana makes of the values of the label.
  bool lists_output = false;

  // True if `pattern` matches the whole stream name, regardless of `excludes`.
  [[nodiscard]] bool names(std::string_view stream) const;
};

// A parsed query: which streams to read, what the nodes filter, and what the handler does next.
struct LokiQuery {
  // The streams to read, as names and fnmatch(3) patterns; empty means all streams. The list may
  // cover too many streams, so the caller also checks each one with selects().
  std::vector<std::string> streams;
  std::vector<StreamCondition> stream_conditions;
  // The filter that the nodes apply, in the language of docs/query.md; empty means all records. The
  // stages may reject more records.
  std::string query;
  // The pipeline stages to run on each matching line.
  std::vector<LokiStage> stages;
  // Set for a metric query. The members above are then empty.
  std::shared_ptr<const MetricExpression> metric;
  // The argument of read_logql().
  std::string text = {};
  // A part of the argument of fall_back_to_fields() that has the same effect as all of it.
  std::vector<std::string> named_streams = {};
  // Each X of a `stream="X"` in a selector, except stdout and stderr. A metric query has those of
  // all its selectors.
  std::vector<std::string> required_streams = {};

  // True if the stream satisfies all `stream_conditions`.
  [[nodiscard]] bool selects(std::string_view stream) const;
  // Kubernetes and Docker agents send their own `stream` label (stdout or stderr), which is stored
  // as a field. A condition that names no existing stream is therefore matched against that field
  // too. `existing` lists the names of the existing streams.
  void fall_back_to_fields(std::span<const std::string> existing);
  // Fails with kNotFound unless the sorted names in `readable` include all `required_streams`.
  // Otherwise a misspelled, deleted or forbidden stream would look like a quiet one. Rules, logctl
  // and the console call this; other clients of Loki's API expect an empty result. `reader` is a
  // subject for the message, such as "you".
  [[nodiscard]] Result<void> check_streams(std::span<const std::string> readable,
                                           std::string_view reader) const;
  // Returns false if the line does not belong to the result.
  [[nodiscard]] bool run_stages(LokiRow& row) const { return logql::run_stages(stages, row); }
};

// Ends an error about one of LokiQuery::required_streams, for a user who has meant a pushed label.
[[nodiscard]] std::string stream_label_advice(std::string_view name);

// Parses a query. Fails with kInvalidArgument, naming the position, on invalid or unsupported
// syntax. The query is charged to `memory` until the request ends; fails like MemoryMeter::add().
[[nodiscard]] Result<LokiQuery> read_logql(
    std::string_view text, net::MemoryMeter& memory = net::MemoryMeter::unlimited());

}  // namespace lignum::logql
