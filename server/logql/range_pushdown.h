#pragma once

// Lets the nodes compute a range aggregation of LogQL (range_aggregation.h) on their own records.
//
// The aggregation, with its parsers and filters, runs as the only stage of a pipeline
// (storage/query/pipeline). It travels in CountBy::stages and returns in Counts::state, as
// docs/wire_protocol.md describes. A node returns the batches that it does not summarize. That
// includes a batch with a line that fails the query, so the handler reports the error.

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/logql/metric_expr.h"
#include "server/logql/range_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/pipeline.h"

namespace lignum::server::logql {

// Returns the request for the nodes. `existing` is the argument of
// LokiQuery::fall_back_to_fields().
[[nodiscard]] CountBy range_request(const RangeAggregation& aggregation, const MetricSteps& steps,
                                    std::span<const std::string> existing);
// Adds a node's answer to that request. Fails like RangeSamples::merge_state().
[[nodiscard]] Result<void> add_range_state(const Counts& counts, RangeSamples& samples);

// True if CountBy::stages is from range_request().
[[nodiscard]] bool is_range_request(std::string_view stages);
// Returns the pipeline that a node runs on the records of `stream`. Returns nothing if the request
// is malformed, or if `memory` refuses a charge. The meter must outlive the pipeline.
[[nodiscard]] std::optional<query::Pipeline> range_pipeline(std::string_view stages,
                                                            std::string stream,
                                                            net::MemoryMeter& memory);

}  // namespace lignum::server::logql
