#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/node/snapshot_file.h"

namespace lignum::jepsen {

// The final check of a run: compares what clients and replicas saw with the logs on the simulated
// disks. The log of each replica is read separately.
//
// If all damage was within what the cluster promises to survive, every node must serve every group,
// and the whole history must be correct. If there was more damage, groups may have halted for good.
// Their shards are checked only for contradictions (log_check.h); the shards of groups with a
// leader are checked in full.
//
// Cuts the power of every node. Deterministic.
class Audit {
 public:
  // All arguments must outlive this object. `damaged`: files at rest were damaged. For images only
  // the nodes with snapshot_files_corrupted() count.
  Audit(World& world, Workload& workload, std::vector<SimNode*> nodes, bool corrupt)
      : world_(world), workload_(workload), nodes_(std::move(nodes)), corrupt_(corrupt) {}

  // Checks a cluster in which every node serves.
  void check_all();
  // Checks what is left after too much damage. Counts the shards without a leader.
  void check_remaining();

 private:
  // The records of a shard that one replica has.
  struct Copy {
    SimNode* node;
    ShardExtent extent;
  };
  // By section and node: the first offset, and the records from there on.
  using Sections =
      std::map<std::uint32_t, std::map<HostNumber, std::pair<Offset, std::vector<Value>>>>;
  // One log for each node that has a part of the shard. Other nodes lend it the sections that it
  // lacks.
  void add_logs(ShardKey shard, const Sections& sections);
  [[nodiscard]] std::vector<ShardKey> shards() const;
  // The copies in all groups that are not halted.
  [[nodiscard]] std::vector<Copy> copies() const;
  // For each group that accepts appends: the last entry that its leader has applied.
  [[nodiscard]] std::map<GroupId, Index> living() const;
  [[nodiscard]] static Index applied(SimNode& node, GroupId group);
  // All replicas have applied the same entries, so they must have the same state, including
  // producers.
  void compare_states();
  // Every image on a node must be sound, or its check must report the damage.
  void check_snapshot_files() const;
  void validate_snapshot_file(const SimNode& node,
                              const Result<storage::SnapshotFileCheck>& check) const;
  void cut_power();

  World& world_;
  Workload& workload_;
  const std::vector<SimNode*> nodes_;
  const bool corrupt_;
};

}  // namespace lignum::jepsen
