#pragma once

// Recovers a simulated cluster from a lost quorum as an operator would
// (docs/operating/lost-quorum.md): collects each survivor's recovery report, distributes the
// reports to all survivors, has each compute the plan, and executes each node's part, starting with
// the seed node.
//
// Power failures interrupt the steps, which are then repeated. No simulated time passes, because no
// node is serving.

#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// Recovers every group on `survivors`, which are down and stay down. They must intersect every
// majority, so no acknowledged record may be lost: a plan that loses data, or a refused step, is a
// violation. Returns false and changes nothing if a survivor never had a data directory.
bool recover_from_lost_quorum(World& world, const std::vector<SimNode*>& survivors, Random& random);

}  // namespace lignum::jepsen
