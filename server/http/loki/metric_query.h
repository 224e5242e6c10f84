#pragma once

// Executes LogQL metric queries, such as sum(rate({app="shop"}[5m])), against the cluster. The
// handler of Loki's query and query_range endpoints (query_api.cc) calls it.

#include <vector>

#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/loki/loki_reader.h"

namespace lignum::server::http {

// Returns the series of a metric query, with a point every `step` from range.start up to and
// including range.end. Blocks until the query completes. Fails with kUnavailable if the HTTP
// connection of `reader` closes first, and passes on the errors of reading records and of
// evaluate_metric(). Adds to the reader's warnings if records are unreadable.
[[nodiscard]] Result<std::vector<logql::LokiSeries>> loki_metric(LokiReader& reader,
                                                                 const logql::LokiQuery& query,
                                                                 const LokiRange& range,
                                                                 Duration step);

}  // namespace lignum::server::http
