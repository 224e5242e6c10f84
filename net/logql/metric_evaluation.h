#pragma once

// Evaluates a metric query of LogQL, the query language of Grafana Loki, for the Loki-compatible
// HTTP API and for alerts. It applies aggregations, binary operators and label_replace to the
// results of range aggregations such as rate(...[5m]) (range_aggregation.h). Does no I/O.

#include <vector>

#include "net/client/client.h"
#include "net/logql/metric_expr.h"
#include "net/logql/range_aggregation.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::logql {

// One value of a metric series. The time is in milliseconds since 1970.
struct LokiPoint {
  TimeMs time = 0;
  double value = 0;
};
struct LokiSeries {
  std::vector<Field> labels;
  std::vector<LokiPoint> points;
};

// Reads the log lines that a range aggregation selects, and adds them to the samples. Called once
// for each range aggregation in the query.
using SampleSource = CopyableFunction<Result<void>(const RangeAggregation&, RangeSamples&)>;

// Evaluates `expression` at each time in `steps`. Returns the series that have at least one point,
// sorted by their labels. If `steps` has only one time, `sort` and `sort_desc` decide the order
// instead. A scalar is one series without labels.
//
// Fails like `source`. kInvalidArgument if a limit is exceeded, if the two sides of an operator do
// not match as its modifiers require, or if two series of the result have the same labels.
[[nodiscard]] Result<std::vector<LokiSeries>> evaluate_metric(const MetricExpression& expression,
                                                              const MetricSteps& steps,
                                                              const SampleSource& source,
                                                              const MetricLimits& limits = {});

}  // namespace lignum::logql
