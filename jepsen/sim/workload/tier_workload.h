#pragma once

// Gives a simulated cluster a tier (docs/design/0057-tiering.md): an object store that all nodes
// share, the faults of that store, and an operator who changes local retentions. BackupWorkload
// runs the jobs that fill it, and the readers of the other workloads read from it.

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/checker/tier_checker.h"
#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Between begin() and end(), downloads hang, fail or return wrong bytes, objects vanish or are
// overwritten for a while, deletions take effect days late, the store's clock jumps, and old
// publications arrive again. Each of these faults is absent from half of the runs.
class TierWorkload {
 public:
  // Connects the nodes, which must be down, to the store. `record_bytes` is the typical size of a
  // record. No event may run after this object is destroyed.
  TierWorkload(World& world, std::vector<SimNode*> nodes, std::size_t record_bytes);

  // Starts the faults. With `tiers_streams`, all streams also get changing local retentions.
  void begin(bool tiers_streams);
  // Ends the faults, and puts back the objects that they have destroyed.
  void end();
  [[nodiscard]] bool is_faulty() const { return faulty_; }
  // True if a job may have found an object missing or corrupt.
  [[nodiscard]] bool was_damaged() const { return was_damaged_; }
  // Call after every event on a node.
  void observe(SimNode& node);

  [[nodiscard]] MemoryStore& store() { return store_; }
  [[nodiscard]] TierChecker& checker() { return checker_; }
  // All keys that may encrypt an object. Half of the runs have none.
  [[nodiscard]] const net::BackupKeys& keys() const { return keys_; }

  // Returns the options for the next job.
  [[nodiscard]] net::BackupOptions draw_options();
  // Chooses the fault for a call of a job.
  [[nodiscard]] MemoryStore::Fault draw_fault(MemoryStore::Call call, const std::string& name);
  // May destroy an object, put the destroyed ones back, or carry out the delayed deletions. Returns
  // true if a backup may have lost an object.
  bool disturb_objects();
  // Passes a job's publication to `send`, or holds it back and fails as if the job were killed.
  // Either way, it may be delivered again later.
  [[nodiscard]] net::CallResult publish(const wire::Request& request,
                                        const CopyableFunction<net::CallResult()>& send);

 private:
  class NodeStore;
  enum class Fault : std::uint8_t {
    kHang,
    kOutage,
    kCorruptReply,
    kFailedCall,
    kLostObject,
    kLateDeletion,
    kClockJump,
    kKilledJob,
    kReplay,
    kNewKey
  };

  // True in one of `one_in` calls, if the run has this fault. Counts it as `name`.
  [[nodiscard]] bool strikes(Fault fault, std::uint64_t one_in, const char* name);
  void step();
  void set_local_retention(SimNode& node);
  // Only the leader among the nodes carries the request out.
  void send_to_all(const wire::Request& request);
  void note_reply(const wire::Request& request, const net::CallResult& result);
  [[nodiscard]] Result<std::vector<std::byte>> download(const std::string& name);
  void put_back();
  void finish_deletions();

  World& world_;
  const std::vector<SimNode*> nodes_;
  const std::size_t record_bytes_;
  Random random_;
  // One bit for each Fault.
  const std::uint64_t faults_;
  net::BackupKeys keys_;
  MemoryStore store_;
  TierChecker checker_;
  bool faulty_ = false;
  bool tiers_streams_ = false;
  bool was_damaged_ = false;
  // Whether single calls of the current job fail. If all jobs had that fault, few would finish.
  bool calls_fail_ = false;
  MonotonicTime down_until_;
  std::set<std::string> destroyed_;
  std::vector<std::string> late_deletions_;
  std::vector<wire::Request> publications_;
  // The group and the tier version of each publication that has succeeded.
  std::set<std::pair<std::uint32_t, std::int64_t>> used_versions_;
  // The number of records that each group retains.
  std::map<GroupId, std::uint64_t> records_;
};

}  // namespace lignum::jepsen
