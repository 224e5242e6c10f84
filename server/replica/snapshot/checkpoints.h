#pragma once

// Durable copies of a Raft group's state, from which a Replica restarts: checkpoints in the state
// store, and snapshot files.
//
// A state machine exposes its state as key-value pairs ("pairs" below). The state store is the
// LevelDB database that all groups of a node share. A snapshot, which a leader sends to a follower,
// is a snapshot file together with the retained log.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "storage/io/file.h"
#include "storage/log/log_evidence.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// The position of a state: the last applied entry, its append time, and the group's hash chain (a
// running hash over all entries) after it.
struct AppliedPosition {
  LogId id;
  WallTime append_time{};
  Hash128 chain;
  friend bool operator==(const AppliedPosition&, const AppliedPosition&) = default;
};

// Writes and restores a group's pairs in the state store and its two snapshot files.
//
// A checkpoint is one atomic batch with the pairs that changed since the last one, and the
// AppliedPosition. A snapshot file contains all pairs at one index, so a corrupt state store can be
// rebuilt from a snapshot file and the log. Two verified snapshot files are kept, with the log from
// the older file on (D1 to D3 in docs/internals/invariants.md). Records stay in the log, so neither
// a checkpoint nor a snapshot file is ever the only copy of a record.
//
// A snapshot file is written only on request. A background thread builds it by merging the state
// store with the changed pairs, so the reactor handles only what has changed. The exception is a
// state store that is out of date: after a failure, a snapshot installation or the loss of the
// store, the reactor copies all pairs once.
//
// A snapshot file alone is sufficient to restore the state at a restart. If the disk has no space
// for the batch, a snapshot file is written instead, and the next checkpoint writes every pair.
//
// Owned by a replica; called on its reactor. Writes run on the background thread pool, one at a
// time. A failed write is reported, and the next checkpoint writes every pair. Until then the log
// is kept.
class Checkpoints {
 public:
  // `incarnation` distinguishes the group from an earlier one that had the same id.
  // `snapshot_files` is the group's own directory. References must outlive this object.
  Checkpoints(GroupId group, GroupIncarnation incarnation, storage::StateStore& store,
              std::shared_ptr<storage::Directory> snapshot_files, Env& env);
  // Returns the prefix of a group's keys in the state store.
  [[nodiscard]] static std::string prefix_of(GroupId group);

  // Returns the highest entry that an intact checkpoint or snapshot file has applied. Only durable
  // entries are applied, so a log that ends below it has lost entries. Called before the log is
  // opened, because recovery must not cut the log below this entry. Fails with kIo. Blocks; only
  // called at startup.
  Result<storage::LogEvidence> evidence() const;
  // Returns the group's membership at the last checkpoint, without members if it is unknown.
  // Blocks; only called at startup.
  [[nodiscard]] raft::Membership membership() const;

  struct Restored {
    AppliedPosition position;
    // A message for the operator: what was corrupt, and what was used instead. An empty string if
    // nothing was corrupt.
    std::string warning;
    // True if the state store is corrupt. Its owner must delete it and call store_was_replaced()
    // for every group that shares it.
    bool store_corrupt = false;
  };
  // `log_floor` and `log_last` are the first and last index of the log. Restores `machine` to the
  // newest intact state at an index from log_floor - 1 to log_last, from the state store if
  // possible, otherwise from a snapshot file. If log_floor is 1, an empty machine at index 0 is
  // valid, too. A snapshot file that is newer than the store may have been installed from a leader,
  // together with a log that lacks records which the store's older state still lists as readable.
  //
  // Fails with kCorrupt if there is no such state, or if the checkpoint is above log_last, which
  // means that records are missing. Called once, before begin(). Blocks; only called at startup.
  Result<Restored> restore(StateMachine& machine, Index log_floor, Index log_last);
  // True if restore() failed because the log begins after every stored state.
  [[nodiscard]] bool log_starts_after_states() const { return log_starts_after_states_; }

  // Completes the installation of a snapshot that a crash interrupted after the new log had
  // replaced the old one. If the crash came earlier, removes the snapshot's temporary files.
  // `id_at` looks up entries of the log. Returns a message for the operator, or an empty text if
  // there was nothing to do. Called at startup, after the log is opened and before restore().
  Result<std::string> recover_snapshot_install(const storage::EntryLookup& id_at);

  // Reports that a leader's snapshot at `index` was installed and all older snapshot files are
  // gone. The next checkpoint writes every pair.
  void restored(Index index);
  // The directory of the snapshot files. Written to on the background pool.
  [[nodiscard]] storage::Directory& snapshot_files() const { return *snapshot_files_; }

  // Reports that the state store was deleted and is empty. The next checkpoint writes every pair.
  void store_was_replaced();

  // True while a checkpoint is being written.
  [[nodiscard]] bool busy() const { return busy_; }
  // Whether begin() also writes a snapshot file.
  enum class SnapshotFile : std::uint8_t { kNotNeeded, kNeeded };
  // Writes a checkpoint of `machine`, whose state is at `position`, and a snapshot file if
  // requested. Takes the changes out of `machine` immediately. Calls `done` on the reactor when
  // everything is durable or a write has failed. Precondition: !busy().
  void begin(const AppliedPosition& position, StateMachine& machine, SnapshotFile snapshot_file,
             WorkDone done);

  // The index of the newest durable snapshot file; 0 if there is none.
  [[nodiscard]] Index newest_snapshot_file() const {
    return retained_.empty() ? Index(0) : retained_.back();
  }
  // The index up to which deleted records may be removed from the log: the index of the older of
  // two durable snapshot files, or 0 if there are fewer.
  [[nodiscard]] Index durable_snapshot_file() const;
  // The time before which no snapshot file should be written unless something waits for it. All
  // groups share the thread that writes them, and a state with many content IDs takes 0.4 s. The
  // pause lasts a second for each MB of the last file.
  [[nodiscard]] MonotonicTime snapshot_file_pause_end() const { return snapshot_file_pause_end_; }
  // The index of the newest durable checkpoint.
  [[nodiscard]] Index durable_checkpoint() const { return checkpoint_; }

 private:
  // The data that one checkpoint writes. Collected on the reactor.
  struct Plan {
    storage::SnapshotFileInfo info;
    // Uses the keys of the store. The last write is the applied position.
    std::vector<storage::StateWrite> batch;
    // The batch has all pairs. Otherwise the store has the rest, as of entry `stored`.
    bool rewrite = false;
    Index stored;
    // write() also sets both flags if the state store has no space for the batch.
    bool snapshot_file = false;
    bool store_stale = false;
    // The size of the pairs that were written to the snapshot file.
    std::int64_t file_bytes = 0;
  };

  // Finds out which snapshot files are intact.
  Result<void> scan_snapshot_files(const std::vector<std::string>& names, std::string& warning);
  Result<std::optional<AppliedPosition>> restore_from_store(StateMachine& machine) const;
  Result<AppliedPosition> restore_from_snapshot_file(StateMachine& machine,
                                                     std::string_view name) const;
  [[nodiscard]] Result<void> write(Plan& plan) const;
  [[nodiscard]] Result<void> write_snapshot_file(Plan& plan) const;
  [[nodiscard]] Result<void> write_store(const Plan& plan) const;
  void completed(const Plan& plan, const Result<void>& outcome, WorkDone done);

  const GroupId group_;
  const GroupIncarnation incarnation_;
  // Prefix of this group's keys in the store.
  const std::string prefix_;
  storage::StateStore& store_;
  std::shared_ptr<storage::Directory> snapshot_files_;
  Env& env_;
  // Indexes of the intact snapshot files, ascending.
  std::vector<Index> retained_;
  Index checkpoint_;
  // The next checkpoint writes every pair, because the changes of a failed one are lost.
  bool rewrite_ = false;
  bool log_starts_after_states_ = false;
  MonotonicTime snapshot_file_pause_end_;
  bool busy_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
