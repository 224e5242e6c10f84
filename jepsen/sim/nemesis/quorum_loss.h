#pragma once

// Recovers a simulated cluster from a lost quorum, as an operator would
// (docs/operating/lost-quorum.md): collects the facts of each survivor as text, gives them to all
// survivors, lets each of them make its plan, and runs each node's part, that of the seed first.
//
// The power fails in between, and interrupted steps are repeated. This needs no simulated time,
// because no node serves meanwhile.

#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// Recovers every group on `survivors`, which are down and stay down. There must be so many that
// every majority contained one of them. So nothing acknowledged may be lost, and a plan that loses
// something, or a refused step, is a breach. Returns false and changes nothing if a survivor never
// had a data directory.
bool recover_from_lost_quorum(World& world, const std::vector<SimNode*>& survivors, Random& random);

}  // namespace lignum::jepsen
