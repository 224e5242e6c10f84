#pragma once

// Lets the nodes run the stages of a LogQL query on their own records.
//
// A range aggregation (range_aggregation.h) travels in CountBy::stages and returns in
// Counts::state, as docs/internals/wire_protocol.md describes. A node returns the records that it
// does not summarize. That includes a line that fails the query, so the handler reports the error.
//
// A log query travels in TailOptions::filter_stages. The nodes use it only to omit records, and the
// handler runs the stages again on the others.

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "net/logql/logql.h"
#include "net/logql/metric_expr.h"
#include "net/logql/range_aggregation.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/vector.h"

namespace lignum::logql {

// Returns the request for the nodes, whose answers RangeSamples::merge_state() accepts. `steps` are
// as for RangeSamples, and `named_streams` are those of the resolved LokiQuery.
[[nodiscard]] CountBy range_request(const RangeAggregation& aggregation,
                                    const std::optional<MetricSteps>& steps,
                                    std::span<const std::string> named_streams);

// True if CountBy::stages is from range_request().
[[nodiscard]] bool is_range_request(std::string_view stages);
// Returns a function that creates sinks for a node, or an empty one if the request is malformed or
// `memory` refuses a charge. The meter and the function must outlive the sinks.
[[nodiscard]] query::SinkFactory range_sinks(std::string_view stages, net::MemoryMeter& memory);

// Returns TailOptions::filter_stages for a log query, which is empty if no stage can reject a line.
[[nodiscard]] std::string line_request(const LokiQuery& lines);
// Returns the rows that pass the stages. Fails like the methods of the block.
using RowFilter = CopyableFunction<Result<query::Selection>(query::RowBlock&, query::Selection)>;
// Like range_sinks(), for the result of line_request().
[[nodiscard]] RowFilter make_line_filter(std::string_view request, net::MemoryMeter& memory);

}  // namespace lignum::logql
