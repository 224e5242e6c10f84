#pragma once

// The workload of the cluster simulator that upgrades nodes, rolls them back and finalizes the
// cluster (docs/design/0050-feature-levels.md). The next release is a node that supports one level
// more than the cluster was created with. Besides the real features of that level, if any, it has a
// command with a field that the previous release would silently ignore.

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum::jepsen {

// Changes the version of random nodes, requests finalization, and lets every leader use the new
// feature as soon as its node allows it. It checks invariant B5:
//
// - A node has the new command in a log only if it runs the next release, and its identity file
//   would have the new level after a power cut.
// - A node uses the new level only under the same conditions.
// - The cluster is finalized only if every member has run the next release.
//
// Owned by a Run. Needs a PlacementWorkload, which distributes the hellos of the nodes.
class UpgradeWorkload {
 public:
  // `restart` starts a node that is down, after a delay. The nodes must outlive this object, and
  // must not have started, because this installs the previous release on them.
  UpgradeWorkload(World& world, std::vector<SimNode*> nodes,
                  CopyableFunction<void(SimNode&)> restart);

  // Start and end the random actions.
  void begin();
  void end() { active_ = false; }
  // Checks the node. The simulator calls this after every step on it.
  void observe(SimNode& node);

  // Takes a step toward a finalized cluster, as an operator would after the faults. Returns what is
  // still missing, or an empty string.
  [[nodiscard]] std::string complete();

 private:
  void act();
  void change_version(SimNode& node, bool upgrade);
  void finalize();
  void on_finalized(SimNode& leader);
  void use_feature(SimNode& node);
  [[nodiscard]] bool runs_next_release(SimNode& node) const;
  // True if a log of the node has the new command.
  [[nodiscard]] bool holds_new_command(SimNode& node) const;

  World& world_;
  const std::vector<SimNode*> nodes_;
  const CopyableFunction<void(SimNode&)> restart_;
  const FeatureLevel previous_ = nodes_.front()->plan().feature_level;
  const FeatureLevel next_{previous_.value() + 1};
  Random random_;
  bool active_ = false;
  bool finalized_ = false;
  // The nodes that have run the next release.
  std::set<ReplicaId> upgraded_;
  // For each group, the index of the first new command of each term.
  std::map<GroupId, std::map<Term, Index>> commands_;
  // For each node, the last process (SimNode::lives()) that was found to have the level on disk.
  std::map<const SimNode*, std::uint64_t> verified_;
};

// After `delay`, requests kMaxFeatureLevel repeatedly until a node has it. No node restarts. Needs
// a PlacementWorkload; `nodes` must be valid for as long as the world runs events.
void finalize_later(World& world, const std::vector<SimNode*>& nodes, Duration delay);

}  // namespace lignum::jepsen
