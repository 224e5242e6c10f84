#pragma once

#include <string_view>

#include "raft/base/error.h"
#include "storage/query/condition.h"

namespace lignum::query {

// Parses a query within the limits of Query. An empty one matches everything. kInvalidArgument
// names the place, and shows how to write what may be meant.
[[nodiscard]] Result<Node> parse(std::string_view text);

}  // namespace lignum::query
