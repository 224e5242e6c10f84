#pragma once

// Evaluates a LogQL metric query: aggregations, binary operators and label_replace, over the range
// aggregations of range_aggregation.h. Does no I/O.

#include <functional>
#include <vector>

#include "raft/base/error.h"
#include "server/http/loki/logql/metric_expr.h"
#include "server/http/loki/logql/range_aggregation.h"
#include "server/http/loki/replies.h"

namespace lignum::server::http {

// Adds the lines of one range aggregation to its samples. Called once for each in the query.
using SampleSource = std::function<Result<void>(const RangeAggregation&, RangeSamples&)>;

// Returns the series that have at least one point, sorted by their labels. With a single point,
// `sort` and `sort_desc` decide the order instead. A scalar is one series without labels.
//
// Fails like `source`. kInvalidArgument if a limit is exceeded, if the two sides of an operator do
// not match as its modifiers require, or if two series of the result have the same labels.
[[nodiscard]] Result<std::vector<LokiSeries>> evaluate_metric(const MetricExpression& expression,
                                                              const MetricSteps& steps,
                                                              const SampleSource& source,
                                                              const MetricLimits& limits = {});

}  // namespace lignum::server::http
