#pragma once

// The part of `logctl nodes ls` that `logctl status` also uses.

#include <string>
#include <vector>

#include "net/client/admin/cluster_view.h"
#include "net/client/admin/problems.h"

namespace lignum::cli {

// Returns a table with a row for each node. `problems` are those that find_problems() returns.
[[nodiscard]] std::string nodes_table(const std::vector<NodeView>& nodes,
                                      const std::vector<Problem>& problems);

}  // namespace lignum::cli
