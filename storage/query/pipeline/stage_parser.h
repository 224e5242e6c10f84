#pragma once

// Parses the stages of a pipeline (docs/pipelines.md), and checks that the columns they name exist.
// Other code calls it through Pipeline::parse() (pipeline.h).
//
// Errors are kInvalidArgument, with the position and an example.

#include <vector>

#include "raft/base/error.h"
#include "storage/query/lexer.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"

namespace lignum::query {

// Consumes a query up to the next pipe, or to the end.
[[nodiscard]] Result<Query> parse_filter(QueryLexer& in);

// Consumes the rest of the text, which is empty or begins with a '|'.
[[nodiscard]] Result<std::vector<StageSpec>> parse_stages(QueryLexer& in);

}  // namespace lignum::query
