#pragma once

// The backup and restore workload of the simulator, and the in-memory object store that it uses. A
// Run (one simulation of a cluster) uses the workload to check that backups taken during faults
// restore correctly. A shard is Kafka's partition, and a group is a Raft group that stores shards.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/compaction_workload.h"
#include "jepsen/sim/workload/workload.h"
#include "net/backup/backup_job.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/object/object_store.h"

namespace lignum::jepsen {

// An in-memory object store whose objects, clock and faults a test controls.
class MemoryStore final : public storage::ObjectStore {
 public:
  // The contents of each object, by its full name. A repository is a top-level directory of names.
  std::map<std::string, std::vector<std::byte>> objects;
  // When each object was last written.
  std::map<std::string, WallTime> written;
  // The store's current time. It advances only when the test changes it.
  WallTime clock = wall_time(1);
  // If true, list() omits objects that were written at the current value of `clock`.
  bool lists_late = false;

  // The operation for which `fault` is asked. kRead stands for both get() and find().
  enum class Call : std::uint8_t { kList, kRead, kPut, kRemove };
  // With kFails a call has no effect and fails with kUnavailable. With kRefused it has no effect
  // and fails with kPermissionDenied. With kReplyIsLost the call takes effect and then fails with
  // kUnavailable.
  enum class Fault : std::uint8_t { kNone, kFails, kReplyIsLost, kRefused };
  // If set, chooses the fault for each call. It is called at the start of the call, with the name
  // of the object or directory, and may use the store.
  std::function<Fault(Call, const std::string&)> fault;

  [[nodiscard]] Result<storage::StoredObjects> list(std::string_view repository) override {
    const std::string start = std::string(repository) + "/";
    TRY(outcome_of(fault_of(Call::kList, start)));
    storage::StoredObjects found;
    for (const auto& [name, bytes] : objects) {
      if (!name.starts_with(start) || (lists_late && written[name] == clock)) continue;
      found[name.substr(start.size())] = {.bytes = bytes.size(), .written = written[name]};
    }
    return found;
  }
  [[nodiscard]] Result<std::vector<std::string>> directories() override {
    std::set<std::string> names;
    for (const auto& [name, bytes] : objects) names.insert(name.substr(0, name.find('/')));
    return std::vector<std::string>(names.begin(), names.end());
  }
  [[nodiscard]] Result<storage::StoredObject> find(const std::string& name) override {
    TRY_ASSIGN(bytes, get(name));
    return storage::StoredObject{.bytes = bytes.size(), .written = written[name]};
  }
  [[nodiscard]] Result<std::vector<std::byte>> get(const std::string& name) override {
    TRY(outcome_of(fault_of(Call::kRead, name)));
    const auto found = objects.find(name);
    if (found == objects.end()) return fail(Errc::kNotFound, name + " is missing");
    return found->second;
  }
  [[nodiscard]] Result<void> put(const std::string& name, Bytes bytes) override {
    const Fault injected = fault_of(Call::kPut, name);
    if (happens(injected)) {
      objects[name].assign(bytes.begin(), bytes.end());
      written[name] = clock;
    }
    return outcome_of(injected);
  }
  [[nodiscard]] Result<void> remove(const std::string& name) override {
    const Fault injected = fault_of(Call::kRemove, name);
    if (happens(injected)) objects.erase(name);
    return outcome_of(injected);
  }
  [[nodiscard]] Result<WallTime> now() override { return clock; }

 private:
  [[nodiscard]] Fault fault_of(Call call, const std::string& name) const {
    return fault ? fault(call, name) : Fault::kNone;
  }
  static bool happens(Fault injected) {
    return injected == Fault::kNone || injected == Fault::kReplyIsLost;
  }
  static Result<void> outcome_of(Fault injected) {
    if (injected == Fault::kNone) return {};
    if (injected == Fault::kRefused) return fail(Errc::kPermissionDenied, "the store refuses");
    return fail(Errc::kUnavailable, "the store failed");
  }
};

// Takes backups of the cluster during faults, expires old ones, and restores each new one.
//
// The object store fails, loses replies, replays old writes, lists objects late and loses objects.
// Days pass on its clock between backups. The power fails during a restore, which is then repeated.
//
// A backup holds all records up to one point in time, so each restored shard is added to the
// history (the record of all client operations) as a linearizable read of the entire shard. The
// final check then finds missing, changed or duplicated records. Owned by a Run.
class BackupWorkload {
 public:
  // All arguments must outlive this object. `workload` is the simulation's client workload, which
  // owns the history. `moves` is true if the simulation moves shards between groups.
  // `compaction` is null unless the run has a compacted stream.
  BackupWorkload(World& world, std::vector<SimNode*> nodes, Workload& workload, bool moves,
                 CompactionWorkload* compaction);

  // Checks the disk to which a complete backup was restored, given the sections that it holds.
  using RestoreCheck = std::function<Result<void>(SimDisk&, const std::vector<ShardExtent>&)>;
  // For a scenario without a history, which checks the restored records itself.
  BackupWorkload(World& world, std::vector<SimNode*> nodes, RestoreCheck check);

  // Takes and verifies one backup. The call itself runs the simulation's events meanwhile.
  void make_one();

  // Takes backups back to back until the simulated time `end`, or until an invariant is violated.
  // The call itself runs the simulation's events meanwhile.
  void make_until(MonotonicTime end);

 private:
  // Runs events until `at`. Returns false after a violation.
  bool wait_until(MonotonicTime at);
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
  // The offsets that a backup holds, by shard and section number. A section is the contiguous
  // offset range of a shard that one Raft group stores; moving the shard starts a new section.
  using Extents = std::map<ShardKey, std::map<std::uint32_t, ShardExtent>>;
  [[nodiscard]] Result<void> add_extents(net::BackupRepository& repository,
                                         const schema::GroupBackup& group, Extents& extents) const;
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
  MemoryStore store_;
  // Faults per million store calls.
  std::uint32_t fault_rate_ = 0;
  // Counts writes by other parties, so that an object never gets the same timestamp twice.
  std::int64_t touches_ = 0;
  // The times of the backups that must be intact: those taken since the store last lost an object.
  std::set<std::string> intact_;
};

}  // namespace lignum::jepsen
