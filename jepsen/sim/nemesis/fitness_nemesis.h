#pragma once

// Gives simulated nodes arbitrary verdicts on their own fitness and that of their peers, and
// cordons them. The verdicts are only advice, so every safety check must still pass.

#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Owned by a Run. The world and the nodes must outlive it.
class FitnessNemesis {
 public:
  FitnessNemesis(World& world, std::vector<SimNode*> nodes)
      : world_(world), nodes_(std::move(nodes)), random_(world.stream("verdicts")) {}

  // `every` is the mean time between two injections; with 0 there are none.
  void begin(Duration every);
  // Lets the nodes judge for themselves again. Cordons stay, because they must not prevent
  // recovery.
  void end();

 private:
  void inject(SimNode& node);
  void cordon(NodeId node);

  World& world_;
  const std::vector<SimNode*> nodes_;
  Random random_;
  bool ended_ = false;
};

}  // namespace lignum::jepsen
