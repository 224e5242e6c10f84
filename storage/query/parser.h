#pragma once

// The parser of the query language (docs/query.md). It turns text such as `level:>=warn host:web1`
// into a tree of conditions. Other code calls it through Query::parse() (query.h).

#include <string_view>

#include "raft/base/error.h"
#include "storage/query/condition.h"

namespace lignum::query {

// Parses a query within the limits of Query. An empty query matches everything. kInvalidArgument
// gives the position of the error and suggests a correction.
[[nodiscard]] Result<Node> parse(std::string_view text);

}  // namespace lignum::query
