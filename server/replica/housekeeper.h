#pragma once

// Background maintenance of a Replica, one node's member of a Raft group: checkpoints and log
// cleaning.
//
// A snapshot file holds a group's whole state at one index, so that the state can be rebuilt if the
// store is lost. Cleaning frees the log segments that neither readers nor such a rebuild need any
// more. A snapshot is what a leader sends to a lagging follower: a snapshot file and the retained
// log. Invariants such as D1 are listed in docs/internals/invariants.md.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/feature_level.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/raft_log.h"

namespace lignum::server {

// The effect of a proposed log entry on disk usage: an append takes space, whereas a trim, which
// deletes old records, eventually frees some. Entries that free space are still accepted if the
// disk is full (storage::LogSpace::housekeeping_space).
enum class EntryUse : std::uint8_t { kTakesSpace, kFreesSpace };

// The assumed overhead of one entry in bytes. An entry counts as its payload size plus this.
inline constexpr std::size_t kLogEntryOverheadBytes = 192;

// Schedules the checkpoints of a replica's state and the cleaning of its log.
//
// Part of a replica; called on its reactor. A checkpoint starts once kCheckpointLogBytes of log
// have been applied since the last one. The log after the last durable checkpoint must be replayed
// at the next start and cannot be cleaned, and its state changes stay in memory. This backlog is
// therefore bounded (invariant D1): at kCheckpointBacklogMax, new entries must wait (backlogged()).
//
// A routine checkpoint includes a snapshot file in two cases. Either the log has segments to free,
// which requires two snapshot files that are newer than those segments (invariant D2), or
// kCheckpointsPerSnapshotFileMax checkpoints would otherwise pass without a snapshot file. The
// first case waits for Checkpoints::snapshot_file_pause_end().
class Housekeeper {
 public:
  static constexpr std::size_t kCheckpointLogBytes = std::size_t{32} << 20;
  static constexpr std::size_t kCheckpointBacklogMax = 2 * kCheckpointLogBytes;
  // Bounds the log that is replayed if the state store is lost: 1 GiB.
  static constexpr int kCheckpointsPerSnapshotFileMax = 32;
  // The pause before a failed checkpoint is retried.
  static constexpr Duration kCheckpointRetry = kSecond;
  // The pause between attempts to remove the files of a former segment.
  static constexpr Duration kRemovalRetry = kSecond;

  struct Deps {
    GroupId group;
    Env& env;
    storage::LogCleaning& log;
    StateMachine& machine;
    // The last entry applied to `machine`. Read at the start of each checkpoint.
    const AppliedPosition& applied;
    // Writes the checkpoints and snapshot files.
    std::unique_ptr<Checkpoints> checkpoints;
    // Returns the index above which entries must not be cleaned, because a follower that is
    // receiving a snapshot needs them next. Returns nullopt if there is no such follower.
    CopyableFunction<std::optional<Index>()> pinned;
    // Called on the reactor after each checkpoint or cleaning.
    CopyableFunction<void()> ended;
    // Returns the feature level that this node may write.
    CopyableFunction<FeatureLevel()> feature_level;
  };
  explicit Housekeeper(Deps deps);

  // Reports that another `bytes` of log were applied to the state machine.
  void applied(std::size_t bytes);
  // Starts a checkpoint if enough log was applied.
  void checkpoint_if_due();
  // Starts a checkpoint with a snapshot file, unless one is running or snapshot_file_current().
  void checkpoint();
  // True if the newest checkpoint and the newest snapshot file contain everything that is applied.
  [[nodiscard]] bool snapshot_file_current() const;
  // Like checkpoint(), even if nothing was applied since the last one, but at most once per
  // kCheckpointRetry. Used when there is no usable snapshot file.
  void make_snapshot_file();
  // Suspends new checkpoints and cleaning until restored(), because a snapshot is about to replace
  // log and state.
  void hold() { held_ = true; }
  // Ends hold() once the snapshot is installed. The state is then that of Deps::applied and already
  // has a snapshot file.
  void restored();
  // Starts cleaning the log, unless a cleaning is already running.
  void clean();
  // Cleans all that is applied, because a snapshot up to index `snapshot` does not fit on the disk.
  // A replica that receives no entries cannot write two new snapshot files, so until it has reached
  // that index, it gives up the ability to start from its older one.
  void make_room(Index snapshot);
  // Called when deletions have filled a segment on a full disk. Works toward freeing the earlier
  // such segments, whose space the next ones need. If the log `is_stuck`, it cannot even take the
  // entry that must precede a second snapshot file, so this acts like make_room().
  void free_command_segments(bool is_stuck);
  // Has the log retry the removals that have failed, and reports a new failure. Call it
  // periodically. Returns the time of the next attempt, or nullopt if no removal has failed.
  std::optional<MonotonicTime> retry_removals(MonotonicTime now);
  // Starts no further cleaning. Checkpoints are still made.
  void stop() { stopping_ = true; }
  // Starts no further checkpoint or cleaning, because the replica has stopped for good.
  void halt() { halted_ = true; }

  // True if so much log waits for a checkpoint that new entries of the kind `use` must not be
  // proposed yet.
  [[nodiscard]] bool backlogged(EntryUse use) const;
  // Starts a checkpoint, unless one is running or the last attempt was less than kCheckpointRetry
  // ago. Returns when to try again.
  MonotonicTime force_checkpoint();
  // If entries must wait (backlogged()) and the last checkpoint failed, returns its error: kNoSpace
  // or kUnavailable. Otherwise returns nullopt.
  [[nodiscard]] std::optional<Error> stall() const;
  // The last checkpoint failed. A stopping replica then does not wait for a final checkpoint.
  [[nodiscard]] bool failed() const { return error_.has_value(); }
  // A checkpoint or a cleaning is running.
  [[nodiscard]] bool busy() const { return checkpoints_->busy() || clean_job_ != nullptr; }

  [[nodiscard]] const Checkpoints& checkpoints() const { return *checkpoints_; }

 private:
  // Starts a checkpoint, with a snapshot file if that is useful.
  void begin_routine();
  void begin(Checkpoints::SnapshotFile snapshot_file);

  const GroupId group_;
  Env& env_;
  storage::LogCleaning& log_;
  StateMachine& machine_;
  const AppliedPosition& applied_;
  std::unique_ptr<Checkpoints> checkpoints_;
  CopyableFunction<std::optional<Index>()> pinned_;
  CopyableFunction<void()> ended_;
  CopyableFunction<FeatureLevel()> feature_level_;
  // Bytes of log applied since the start of the last checkpoint; since the last durable checkpoint;
  // and the part of the latter that the running checkpoint contains.
  std::size_t bytes_since_checkpoint_ = 0;
  std::size_t bytes_unsaved_ = 0;
  std::size_t bytes_being_saved_ = 0;
  int checkpoints_without_snapshot_file_ = 0;
  std::optional<Error> error_;
  MonotonicTime next_try_;
  // The argument of make_room().
  Index awaited_snapshot_;
  // Set while the files of a former segment cannot be removed.
  std::optional<MonotonicTime> next_removal_;
  // Set while a cleaning is running.
  std::unique_ptr<storage::FlushJob> clean_job_;
  bool stopping_ = false;
  bool halted_ = false;
  bool held_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
