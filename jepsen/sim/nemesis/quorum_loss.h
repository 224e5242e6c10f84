#pragma once

// Recovers a simulated cluster that has permanently lost a majority, as an operator would
// (docs/operating/lost-quorum.md). The simulator's fault injector (sim_nemesis.h) calls it after
// removing nodes. Each surviving node writes a report on its replicas; from all reports, each
// survivor computes the same recovery plan and executes its own part, starting with the seed node,
// whose copy the recovered group is based on.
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
