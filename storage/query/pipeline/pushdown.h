#pragma once

// Decides which part of a pipeline (pipeline.h) the nodes run, so that they send groups instead of
// records. See docs/design/0020-search.md.

#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/format/compression.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/text/time_zone.h"

namespace lignum::query {

// True if the first stage, which must exist, only counts records over time.
[[nodiscard]] bool is_ordinary_count(const Pipeline& pipeline);

// Returns the request whose results PipelineExecutor::add_counts() accepts: an ordinary count if
// the pipeline only counts records over time, or else one with CountBy::stages. Returns
// nothing if the stages need the records. `zone` is that of the executor.
[[nodiscard]] std::optional<CountBy> pushdown_request(const Pipeline& pipeline,
                                                      const TimeZone& zone);

// Parses CountBy::stages on a node. Returns nothing if the node cannot or should not run them; the
// client then does. `charge` is asked for their memory before they are compiled.
[[nodiscard]] std::optional<Pipeline> parse_pushed_stages(std::string_view stages,
                                                          const MemoryCheck& charge = {});

// Returns a request to omit the records that the first `where` after a parser rejects. It is empty
// if there is no such stage.
[[nodiscard]] std::string stage_filter_request(const Pipeline& pipeline);

// Returns a function that selects the rows of a block which the client needs, or null if `request`
// is not one of stage_filter_request(). It fails like the block, and must outlive the search.
// `charge` receives the size of the parsed stages once. If it refuses, the result is null too.
[[nodiscard]] CopyableFunction<Result<Selection>(RowBlock&, Selection)> make_stage_filter(
    std::string_view request, const MemoryCheck& charge = {});

}  // namespace lignum::query
