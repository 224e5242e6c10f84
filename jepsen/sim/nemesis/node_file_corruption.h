#pragma once

// Damages the files that a node has besides its logs: its identity, its terms and votes, and the
// lists of its segments.
//
// All of them have two copies. One bad copy does no harm, because the next start or change writes
// it again. Normally no copy is damaged while the other one is bad, and terms and votes only if no
// write to them is in progress, because a torn write may damage two copies by itself
// (storage/node/hard_state_file.h). corrupt_beyond_tolerance() ignores these limits, and also makes
// the mistakes of an operator: removed, truncated or swapped files.
//
// Deterministic.

#include <string_view>

#include "jepsen/sim/env/sim_node.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// Damages one of the files of `node` once. The node may be up or down. Returns the kind of damage.
// Empty: no suitable file was found.
std::string_view corrupt_node_file(SimNode& node, Random& random);
// The same, only for files with two copies.
std::string_view corrupt_mirrored_file(SimNode& node, Random& random);
// Damage beyond what the cluster promises to survive. `other` is another node. Returns as
// corrupt_node_file().
std::string_view corrupt_beyond_tolerance(SimNode& node, const SimNode& other, Random& random);

}  // namespace lignum::jepsen
