#pragma once

// The numbers that a LogQL query asks for.

#include <set>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/backend.h"
#include "server/http/exchange.h"
#include "server/http/loki/logql/logql.h"
#include "server/http/loki/range_query.h"
#include "server/http/loki/replies.h"

namespace lignum::server::http {

// Returns the series of a query that has a metric, with points at range.start, one `step` later and
// so on, up to and including range.end. Blocks until all is counted, or `exchange` is closed.
// Fails like evaluate_metric() and like a tail; kUnavailable if `exchange` is closed.
// Adds a sentence to `warnings` for records that cannot be read.
[[nodiscard]] Result<std::vector<LokiSeries>> loki_metric(const Backend& backend,
                                                          Exchange& exchange,
                                                          const LokiQuery& query,
                                                          const LokiRange& range, TimeUs step,
                                                          std::set<std::string>& warnings);

}  // namespace lignum::server::http
