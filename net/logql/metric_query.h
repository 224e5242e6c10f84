#pragma once

// Executes LogQL metric queries, such as sum(rate({app="shop"}[5m])), against the cluster.

#include <vector>

#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/query_runner.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::logql {

// Returns the series of a metric query, with a point every `step` from range.start up to and
// including range.end. Blocks until the query completes. Passes on the errors of `runner` and of
// evaluate_metric().
[[nodiscard]] Result<std::vector<LokiSeries>> loki_metric(QueryRunner& runner,
                                                          const LokiQuery& query,
                                                          const LokiRange& range, Duration step);

// Returns Loki's default step for a range of this length, which gives about 250 points.
[[nodiscard]] Duration default_step(Duration length);

}  // namespace lignum::logql
