#pragma once

// The part of a log (log.h) that maintenance uses: it declares which records are dead, and hands
// out the background jobs that remove them, compress segments and build search indexes.

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_accounting.h"
#include "storage/log/raft_log.h"

namespace lignum::storage {

// Low-priority work on one segment: compresses it, builds its search index (idle_jobs.h), or
// rewrites it without deleted records (log_cleaner.h). Accesses no reactor state, and may outlive
// the log but not its directory. Failures are harmless.
class IdleJob {
 public:
  virtual ~IdleJob() = default;
  // Does the work, which may take seconds. No other operation waits for it.
  virtual Result<void> run() = 0;
  // Installs the result after a successful run(). Runs on a thread that other work may wait for.
  // Must not be started once the log is closed.
  virtual Result<void> publish() = 0;
  // Makes run() end soon. May be called from any thread.
  void cancel() { cancelled_ = true; }
  [[nodiscard]] Result<void> check_cancelled() const {
    if (!cancelled_) return {};
    return fail(Errc::kShuttingDown, "the log is being closed");
  }

 private:
  std::atomic<bool> cancelled_ = false;
};

// What the requests for a purge are waiting for.
struct PurgeBacklog {
  // The segments that have not been checked or rewritten yet, the active one included, and those
  // whose files could not be removed.
  std::uint64_t segments = 0;
  // True if the active segment is one of them. It must be sealed first: see Log::request_roll().
  bool in_active = false;
  // The argument with which take_clean() can purge all the sealed ones; 0 if there are none.
  Index snapshot_file{};
};

using SummaryJob = MoveOnlyFunction<Result<void>()>;

class LogCleaning : public LogAccounting {
 public:
  // Declares the records of `shard` below `start` as no longer needed. (An entry that contains
  // `start` is retained in full.) `at` is the index of the entry that made this change, and must
  // never decrease. For a dropped shard, `start` is the highest offset.
  virtual void set_shard_start(ShardKey shard, Offset start, Index at) = 0;
  // Keeps take_clean() away from the segments with entries above `index`, which a follower needs
  // after its snapshot. Trims above it still free older segments. With nullopt, there is no limit.
  virtual void pin_above(std::optional<Index> /*index*/) {}
  // Declares that the start offset of `shard` rises because a compaction has copied its records.
  // Such a rise above the index of pin_above() frees nothing, since the snapshot lacks the copy.
  virtual void set_compacted(ShardKey /*shard*/) {}
  // Lets the cleaner use the start offsets of the committed state at index `at`, which this replica
  // has not reached yet. They hold until its own snapshot files reach `at`, or until
  // take_restore(). The log then lacks records that the replica's state still lists.
  virtual void set_future_starts(const std::map<ShardKey, Offset>& /*starts*/, Index /*at*/) {}
  // Declares the entries of `shard` from the offset `from` on as a copy that will replace other
  // entries, or with nullopt, no longer. It affects only SpaceAccounts, and is not stored.
  virtual void set_temporary(ShardKey /*shard*/, std::optional<Offset> /*from*/) {}

  // Returns a short job that deletes the sealed segments without live data, or that installs a
  // finished rewrite. Returns null if there is nothing to do. The job may run on any thread. The
  // segments that are less than half live or must be purged are noted for take_idle() to rewrite.
  // One job may leave work for the next, so the caller must repeat the call after a success.
  //
  // `durable_snapshot_file` is the index of a snapshot file, a copy of the state machine on disk.
  // Only segments at or below that index are cleaned. Data is dead only if the state in that
  // snapshot file does not need it: a replica that starts from the file must find in the log every
  // record that the state exposes to readers.
  [[nodiscard]] virtual std::unique_ptr<FlushJob> take_clean(Index durable_snapshot_file) = 0;
  // Called on the reactor thread after `job` ran. If it failed, the log is unchanged.
  virtual void complete_clean(std::unique_ptr<FlushJob> job, bool ok) = 0;
  // True if an IdleJob has rewritten a segment, and take_clean() has yet to install the copy.
  [[nodiscard]] virtual bool has_rewrite_to_install() const { return false; }

  // ---- Purging: making the cleaner rewrite segments, however much of them is live, so that erased
  // or dead records leave the disk. Requests are not stored; repeat them after opening the log.

  // Requests that the records of `shard` with these offsets are replaced by placeholders
  // (storage/format/record_erasure.h). `erased` must be committed, and include the earlier sets.
  virtual void set_erased(ShardKey /*shard*/, const OffsetSet& /*erased*/) {}
  // Requests that the entries that are dead by now are removed.
  virtual void purge_dead() {}
  [[nodiscard]] virtual PurgeBacklog purge_backlog() const { return {}; }
  // If the files of a former segment could not be removed, tries again in the background and
  // returns the last error. Call it periodically.
  virtual std::optional<Error> retry_removals() { return std::nullopt; }

  // ---- Other background work.

  // Returns a job that replaces the summary file (summary_file.h), or null if too little has
  // changed. The job may run on any thread, but only one at a time. It may outlive the log but not
  // its directory. After a failure, the next call returns another job.
  [[nodiscard]] virtual SummaryJob take_summary_job() { return nullptr; }
  // Returns the next IdleJob for a segment with entries up to the index `applied`, or null if there
  // is nothing to do now. At most one job is outstanding.
  [[nodiscard]] virtual std::unique_ptr<IdleJob> take_idle(Index /*applied*/,
                                                           MonotonicTime /*now*/) {
    return nullptr;
  }
  // Called on the reactor thread with the outcome of the job. A job that has failed is repeated
  // later. Returns its error if the operator should know of it, which excludes a brief shortage.
  [[nodiscard]] virtual Result<void> complete_idle(IdleJob& /*job*/,
                                                   const Result<void>& /*outcome*/,
                                                   MonotonicTime /*now*/) {
    return {};
  }
};

}  // namespace lignum::storage
