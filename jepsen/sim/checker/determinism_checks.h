#pragma once

// Checks during a simulated run that the replicated state machines are deterministic.

#include <cstdint>
#include <map>
#include <optional>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

// Checks that replicas that have applied the same entries have the same shards, producer state,
// cluster metadata and closed time (the leader-assigned timestamp of the last applied entry),
// whether they applied every entry, started from a checkpoint (state saved in the node's local
// store) or installed a snapshot.
//
// After each change, compares a replica with the first one that applied the same entry. Part of
// SafetyChecks.
class DeterminismChecks {
 public:
  explicit DeterminismChecks(World& world) : world_(world) {}

  // Called when a replica has applied an entry, and for each new replica.
  void observe(SimNode& node, const server::Replica& replica);

 private:
  // The state of the first replica that had applied an entry.
  struct Known {
    HostNumber node = 0;
    Term term;
    WallTime closed;
    // A hash of the state.
    std::uint64_t state = 0;
    // Hash of the producer state. Expensive, so computed only for some entries.
    std::optional<std::uint64_t> sessions{};
  };
  [[nodiscard]] static std::optional<Known> capture(SimNode& node, const server::Replica& replica);
  void compare(GroupId group, Index index, const Known& now, const Known& known);

  World& world_;
  std::map<GroupId, std::map<Index, Known>> known_;
};

}  // namespace lignum::jepsen
