#pragma once

// Rewrites the syntax tree of a LogQL metric query into an equivalent one that is cheaper to
// compute, so that the cost of a question depends less on how it is spelled. The parser only
// translates syntax. See docs/design/0025-logql.md.

#include "net/logql/metric_expr.h"

namespace lignum::logql {

// Moves the grouping of a `sum`, `max` or `min` into the range aggregation below it where that
// gives the same series, and adds the stages for the derived labels (derived_labels.h) by which the
// query groups or matches series. Call it once, on the result of the parser.
void plan_metric(MetricExpression& expression);

}  // namespace lignum::logql
