#pragma once

// Lets the nodes run the stages of a LogQL query on their own records.
//
// A range aggregation (range_aggregation.h) travels in CountBy::stages and returns in
// Counts::state, as docs/wire_protocol.md describes. A node returns the records that it does not
// summarize. That includes a line that fails the query, so the handler reports the error.
//
// A log query travels in TailOptions::logql. The nodes use it only to omit records, and the handler
// runs the stages again on the others.

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/logql/logql.h"
#include "server/logql/metric_expr.h"
#include "server/logql/range_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/vector.h"

namespace lignum::server::logql {

// Returns the request for the nodes. `existing` is the argument of
// LokiQuery::fall_back_to_fields().
[[nodiscard]] CountBy range_request(const RangeAggregation& aggregation, const MetricSteps& steps,
                                    std::span<const std::string> existing);
// Adds a node's answer to that request. Fails like RangeSamples::merge_state().
[[nodiscard]] Result<void> add_range_state(const Counts& counts, RangeSamples& samples);

// True if CountBy::stages is from range_request().
[[nodiscard]] bool is_range_request(std::string_view stages);
// Returns the sink of a node, for records of any streams. Returns null if the request is malformed,
// or if `memory` refuses a charge. The meter must outlive the sink.
[[nodiscard]] std::unique_ptr<query::Sink> make_range_sink(std::string_view stages,
                                                           net::MemoryMeter& memory);

// Returns TailOptions::logql for a log query, which is empty if no stage can reject a line.
[[nodiscard]] std::string line_request(const LokiQuery& lines);
// Returns the rows that pass the stages. Fails like the methods of the block.
using RowFilter = std::function<Result<query::Selection>(query::RowBlock&, query::Selection)>;
// Like make_range_sink(), for the result of line_request().
[[nodiscard]] RowFilter make_line_filter(std::string_view request, net::MemoryMeter& memory);

}  // namespace lignum::server::logql
