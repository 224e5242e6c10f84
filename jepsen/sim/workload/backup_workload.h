#pragma once

// The backup and restore workload of the simulator. A Run (one simulation of a cluster) uses the
// workload to check that backups taken during faults restore correctly.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/compaction_workload.h"
#include "jepsen/sim/workload/tier_workload.h"
#include "jepsen/sim/workload/workload.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Takes backups of the cluster during faults, expires old ones, and restores each new one.
//
// The object store fails, loses replies, replays old writes, lists objects late and loses objects.
// Days pass on its clock between backups. The power fails during a restore, which is then repeated.
// In a run with a tier, TierWorkload has the store and its faults. A job then also pauses for days
// inside a call to the store, while other jobs run.
//
// A backup holds all records up to one point in time, so each restored shard is added to the
// history (the record of all client operations) as a linearizable read of the entire shard. The
// final check then finds missing, changed or duplicated records. Owned by a Run.
class BackupWorkload {
 public:
  // All arguments must outlive this object. `workload` is the simulation's client workload, which
  // owns the history. `moves` is true if the simulation moves shards between groups.
  // `compaction` is null unless the run has a compacted stream, and `tier` unless it has a tier.
  BackupWorkload(World& world, std::vector<SimNode*> nodes, Workload& workload, bool moves,
                 CompactionWorkload* compaction, TierWorkload* tier);

  // Checks the disk to which a complete backup was restored, given the sections that it holds.
  using RestoreCheck = CopyableFunction<Result<void>(SimDisk&, const std::vector<ShardExtent>&)>;
  // For a scenario without a history, which checks the restored records itself.
  BackupWorkload(World& world, std::vector<SimNode*> nodes, RestoreCheck check, TierWorkload* tier);

  // Takes and verifies one backup. The call itself runs the simulation's events meanwhile.
  void make_one();

  // Takes backups back to back until the simulated time `end`, or until an invariant is violated.
  // The call itself runs the simulation's events meanwhile.
  void make_until(MonotonicTime end);

  // Call after the faults of a run with a tier. Takes backups until one is complete, and all
  // earlier ones have expired without leaving garbage. Returns false after a violation.
  bool settle_tier();

  // Sends a request of a job. Simulated nodes have no token, so `signer` stands in for their keys.
  [[nodiscard]] net::CallResult call(const wire::Request& request, const net::ClusterKeys& signer);
  // Runs events until `at`. Returns false after a violation.
  bool wait_until(MonotonicTime at);

 private:
  // Takes a backup, and expires the old ones.
  [[nodiscard]] Result<net::BackupResult> run_job();
  [[nodiscard]] MemoryStore::Fault draw_tier_fault(MemoryStore::Call call, const std::string& name);
  [[nodiscard]] net::BackupKeys keys() const {
    return tier_ == nullptr ? net::BackupKeys() : tier_->keys();
  }
  // Sends a request as a client would, retrying on other nodes.
  [[nodiscard]] net::CallResult send_request(const wire::Request& request);
  [[nodiscard]] net::CallResult ask_node(SimNode& node, const wire::Request& request);
  [[nodiscard]] MemoryStore::Fault draw_fault(MemoryStore::Call call, const std::string& name);
  void lose_object();
  void verify(const net::BackupResult& outcome, MonotonicTime invoked);
  // Verifies the store. Describes the first corruption in a backup that must be intact, or the
  // error that stopped the verification.
  [[nodiscard]] std::optional<std::string> find_corruption();
  // Returns a disk with the restored backup, after a power failure.
  [[nodiscard]] Result<std::unique_ptr<SimDisk>> restore(net::BackupRepository& repository,
                                                         const schema::BackupRecord& backup);
  // The number of groups with which a node starts from this disk.
  [[nodiscard]] Result<std::size_t> groups_on(const SimDisk& disk) const;
  // The offsets that a backup holds, by shard and section number.
  using Extents = std::map<ShardKey, std::map<std::uint32_t, ShardExtent>>;
  [[nodiscard]] Result<void> add_extents(net::BackupRepository& repository,
                                         const net::BackupResult& outcome,
                                         const schema::GroupBackup& group, SimDisk& disk,
                                         Extents& extents);
  [[nodiscard]] Result<void> check_records(const Extents& extents, SimDisk& disk,
                                           MonotonicTime invoked);
  // Adds what the restored disk has of the shard to the history, as a read.
  [[nodiscard]] Result<void> read_shard(ShardKey shard,
                                        const std::map<std::uint32_t, ShardExtent>& sections,
                                        SimDisk& disk, MonotonicTime invoked);

  World& world_;
  const std::vector<SimNode*> nodes_;
  // Exactly one of these two is set.
  Workload* const workload_ = nullptr;
  const RestoreCheck check_;
  const bool moves_ = true;
  CompactionWorkload* const compaction_ = nullptr;
  // What the current backup must have of the compacted stream.
  std::vector<Offset> compacted_ends_;
  Random random_;
  TierWorkload* const tier_;
  MemoryStore own_store_;
  MemoryStore& store_ = tier_ == nullptr ? own_store_ : tier_->store();
  // The backup location of the cluster that was restored last.
  MemoryStore restored_store_;
  // Whether another job has run during the current one, and whether a fault has removed an object
  // since then.
  bool overtaken_ = false;
  bool lost_when_overtaken_ = false;
  // Faults per million store calls.
  std::uint32_t fault_rate_ = 0;
  // Counts writes by other parties, so that an object never gets the same timestamp twice.
  std::int64_t touches_ = 0;
  // The times of the backups that must be intact: those taken since the store last lost an object.
  std::set<std::string> intact_;
};

}  // namespace lignum::jepsen
