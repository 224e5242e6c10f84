#pragma once

// The final check of a simulated run (jepsen/sim/run.h). It verifies the history, which is the
// record of all client operations and their results, against the logs on the nodes' disks.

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
#include "net/backup/repository.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_state.h"
#include "storage/node/snapshot_file.h"

namespace lignum::jepsen {

// Compares what clients and replicas saw with the logs on the simulated disks. Each replica's log
// is read separately.
//
// If all corruption was within the cluster's fault tolerance, every node must serve every group and
// the entire history must be correct. Otherwise groups may have halted (stopped serving)
// permanently. Their shards are checked only for contradictions (linearizability_checker.h); the
// shards of groups with a leader are checked in full.
//
// The audit cuts the power of every node, so that it reads only durable data. Deterministic.
class FinalCheck {
 public:
  // All arguments must outlive this object. `corrupt` means that files were corrupted at rest.
  // Corrupt snapshot files are tolerated only on nodes with snapshot_files_corrupted(). `tier` has
  // the offloaded records, if there are any.
  FinalCheck(World& world, Workload& workload, std::vector<SimNode*> nodes, bool corrupt,
             net::BackupRepository* tier = nullptr)
      : world_(world),
        workload_(workload),
        nodes_(std::move(nodes)),
        corrupt_(corrupt),
        tier_(tier) {}

  // Checks a cluster in which every node serves.
  void check_all();
  // Checks what remains after corruption beyond the fault tolerance. Counts the shards without a
  // leader.
  void check_remaining();

 private:
  // The records of a shard that one replica has.
  struct Copy {
    SimNode* node;
    ShardExtent extent;
  };
  // The records of one shard, by section number and node: the first offset, and the records from
  // there on.
  using Sections =
      std::map<std::uint32_t, std::map<HostNumber, std::pair<Offset, std::vector<Value>>>>;
  // Adds one log per node that holds part of the shard. Sections that a node lacks are filled in
  // from other nodes.
  void add_logs(ShardKey shard, const Sections& sections);
  [[nodiscard]] std::vector<ShardKey> shards() const;
  [[nodiscard]] ShardExtent extent_of(GroupId group, const server::ShardState& state,
                                      ShardKey key) const;
  // The copies in all groups that are not halted.
  [[nodiscard]] std::vector<Copy> copies() const;
  // For each group that accepts appends: the last entry that its leader has applied.
  [[nodiscard]] std::map<GroupId, Index> living() const;
  [[nodiscard]] static Index applied(SimNode& node, GroupId group);
  // All replicas have applied the same entries, so they must have the same state, including
  // producers.
  void compare_states();
  // Every snapshot file must be intact, or its verification must report the corruption.
  void check_snapshot_files() const;
  void validate_snapshot_file(const SimNode& node,
                              const Result<storage::SnapshotFileCheck>& check) const;
  void cut_power();

  World& world_;
  Workload& workload_;
  const std::vector<SimNode*> nodes_;
  const bool corrupt_;
  net::BackupRepository* const tier_;
};

}  // namespace lignum::jepsen
