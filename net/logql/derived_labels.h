#pragma once

// Provides the labels that Loki derives from an OpenTelemetry record: severity_text,
// severity_number, scope_name and scope_version. Lignum stores the same facts as the level and as
// otel.scope.*. The labels are derived only where a query names them, so other queries keep their
// series and their speed. A label that a line really has takes precedence.

#include <span>
#include <string>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/metric_expr.h"
#include "net/logql/stages.h"

namespace lignum::logql {

// Rewrites the string comparisons of `filter` so that they fall back to the stored labels, which
// keeps them fit for a pushdown. Appends the derived labels of its other comparisons to `needed`.
void rewrite_derived_labels(LabelFilter& filter, std::vector<std::string>& needed);

// Appends a stage for each derived label among `labels`. Returns true if there was one.
bool derive_labels(std::span<const std::string> labels, std::vector<LokiStage>& stages);

// Appends the derived labels that `grouping` names, unless `labels` has them.
void add_derived_labels(const LokiGrouping& grouping, std::vector<std::string>& labels);

}  // namespace lignum::logql
