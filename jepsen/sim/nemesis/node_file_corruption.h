#pragma once

// Corrupts a simulated node's files other than its logs, for the simulator's fault injector
// (sim_nemesis.h): the identity (the cluster and node IDs), the hard state (terms and votes) and
// the manifests (the lists of each log's segments).
//
// Each of these has two copies. One bad copy is harmless, because the next start or update rewrites
// it. By default a copy is corrupted only while the other is intact, and hard state only while no
// write to it is in progress, because a torn write alone may corrupt two copies
// (storage/node/hard_state_file.h). corrupt_beyond_tolerance() ignores these limits and also
// simulates operator mistakes: removed, truncated or swapped files.
//
// Deterministic.

#include <string_view>

#include "jepsen/sim/env/sim_node.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// Corrupts one file of `node` once. The node may be up or down. Returns the kind of corruption, or
// empty if no suitable file was found.
std::string_view corrupt_node_file(SimNode& node, Random& random);
// Like corrupt_node_file(), but only for files with two copies.
std::string_view corrupt_mirrored_file(SimNode& node, Random& random);
// Injects corruption beyond the cluster's fault tolerance. `other` is any other node. Returns the
// kind of corruption, or empty if no suitable file was found.
std::string_view corrupt_beyond_tolerance(SimNode& node, const SimNode& other, Random& random);

}  // namespace lignum::jepsen
