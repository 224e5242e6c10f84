#pragma once

// Reads LogQL, the query language of Loki. Grafana and logcli send it. docs/logql.md lists what is
// understood; the rest is refused by name.
//
// A log query is a selector, filters (filter.h) and stages (stages.h). The selector,
// and each filter that sees the record as it is stored, is translated into the query language of
// the nodes (docs/query.md), so that the nodes that have the records select them. A metric query is
// a tree (metric_expr.h) with log queries at its leaves.

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/loki/logql/stages.h"

namespace re2 {
class RE2;
}

namespace lignum::server::http {

struct MetricExpression;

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
  // In the language of docs/query.md. Empty: all records. The stages may reject more.
  std::string query;
  // What remains to be done for each line that matches.
  std::vector<std::function<bool(LokiRow&)>> stages;
  // Set if the query asks for numbers, not for lines. The other members are then empty.
  std::shared_ptr<const MetricExpression> metric;

  [[nodiscard]] bool selects(std::string_view stream) const;
  // Agents of Kubernetes and Docker send a label `stream`, too: stdout or stderr. It is stored as a
  // field. So a condition that names no existing stream also looks at this field.
  void fall_back_to_fields(std::span<const std::string> existing);
  // Returns false if the line does not belong to the result.
  [[nodiscard]] bool run_stages(LokiRow& row) const;
};

// kInvalidArgument if any part is not understood; the message names the place. The query is
// charged to `memory` until the request ends; fails as MemoryMeter::add().
[[nodiscard]] Result<LokiQuery> read_logql(
    std::string_view text, net::MemoryMeter& memory = net::MemoryMeter::unlimited());

}  // namespace lignum::server::http
