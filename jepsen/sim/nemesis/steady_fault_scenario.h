#pragma once

// A simulator scenario that judges availability while one node or one link is half alive
// (check/availability_checker.h). It is separate from the main simulation, whose drawn timeouts and
// limits can make even a healthy cluster arbitrarily slow.

#include "jepsen/sim/env/world.h"

namespace lignum::jepsen {

// Runs a cluster of three to five nodes with the timeouts of logd, and injects two faults in
// sequence. Violations go to `world`, which must run no events afterwards.
void play_steady_faults(World& world);

}  // namespace lignum::jepsen
