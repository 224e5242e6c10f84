#pragma once

// The write path of a replica's log, which batches many writes into one sync. The Raft algorithm
// (raft::Core) requests disk writes as persist operations: entries, hard state (term and vote),
// truncations and snapshots. A Replica passes them to its LogWriter.
//
// To stage an operation is to add it to the log in memory. A flush writes and syncs all staged
// operations on a worker thread. To restore is to install a snapshot from the leader, which
// replaces the log. An entry's append time is when the leader accepted it.

#include <atomic>
#include <cstddef>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "storage/log/log_space.h"
#include "storage/log/raft_log.h"

namespace lignum::server {

// Writes the persist operations of one replica to disk, in order. raft/output.h specifies what must
// be durable before the replica may act on it.
//
//     stage ── log ── launch ── flush thread: hard state, then the log's job ── on_persisted
//        │                                                          │
//        └─ held: a truncation and all operations after it, until ──┘
//           no flush is running
//
// At most RaftLog::kFlushesInFlightMax flushes run at a time, and they complete in order.
// Operations staged meanwhile share the next flush.
//
// The installation of a snapshot (PersistOp.restore) is a flush of its own; no other flush runs at
// the same time. When it is done, the new log replaces the old one, and the entries of the
// operation are appended. If the disk has no space for the snapshot, the replica must open the log
// again (Events::on_unreadable).
//
// If a write fails, the process stops. If a flush lacks disk space or file descriptors, it is
// retried every second; later flushes wait for it, and nothing is acknowledged meanwhile.
//
// Owned by a replica; called on its reactor.
class LogWriter {
 public:
  // The work that installs a snapshot. A flush thread runs `before`, `job` and `after` in this
  // order, and stops at the first error.
  struct Restore {
    Work before;
    // Makes the snapshot's log durable in place of the old log. From take_restore().
    std::unique_ptr<storage::FlushJob> job;
    Work after;
  };
  // Receives the progress of the operations, on the reactor.
  class Events {
   public:
    virtual ~Events() = default;
    // The entry is in the log, in memory. `chain` is the hash chain's value after the entry.
    virtual void on_staged(const Entry& entry, const Hash128& chain) = 0;
    // The log was truncated and now ends with `last_kept`.
    virtual void on_truncated(Index last_kept) = 0;
    // `operation` and all earlier ones are durable. Its entries have been moved to the log.
    virtual void on_persisted(raft::PersistOp operation) = 0;
    // True if nothing else uses the log, so a snapshot can be installed. After returning false, the
    // replica must call retry() once the log is unused.
    [[nodiscard]] virtual bool may_restore() const = 0;
    // Returns the work that installs the snapshot. Called after may_restore() returned true.
    [[nodiscard]] virtual Restore begin_restore() = 0;
    // The snapshot is durable, and its log has replaced the old one.
    virtual void on_restored() = 0;
    // A flush has completed. on_persisted was called for all its operations.
    virtual void on_flushed() = 0;
    // An entry from the leader does not continue this log. Nothing more is staged.
    virtual void on_divergence(std::string what) = 0;
    // A truncation failed because the log is corrupt or the disk has no space, or there is no space
    // to install a snapshot. The log must be opened again. Nothing more is staged.
    virtual void on_unreadable(const Error& error) = 0;
    // A write or sync of live data failed (after Env::disk_failed).
    virtual void on_disk_failed() = 0;
    // Asks the replica to call on_timer() no later than `monotonic`.
    virtual void wake_by(MonotonicTime monotonic) = 0;
  };

  struct Deps {
    GroupId group;
    storage::RaftLog& log;
    storage::LogSpace& space;
    Env& env;
    // Makes a hard state durable. Called from a flush thread, one call at a time.
    CopyableFunction<Result<void>(const raft::HardState&)> save_hard_state;
  };

  // References must outlive this object.
  LogWriter(Deps deps, Events& events);

  // Adds the next operation. `own` is the newest term in which this replica led. Entries of that
  // term were created here, so the writer stores the preceding hash chain value in them. All other
  // entries came from a leader; they must continue the log's chain and have rising append times.
  void stage(raft::PersistOp operation, std::optional<Term> own);
  // Stages and flushes the operations that were held back because Events::may_restore returned
  // false.
  void retry();
  // Starts a flush of the staged operations, unless the log prefers to wait for more.
  void launch();

  // Returns the duration of the first flush since the last call, if it has completed.
  [[nodiscard]] std::optional<Duration> take_flush_time() { return std::exchange(flush_time_, {}); }
  // True if a flush is running.
  [[nodiscard]] bool flushing() const { return !flushes_.empty(); }
  // True if the running flush installs a snapshot. Its duration depends on the size of the
  // snapshot.
  [[nodiscard]] bool restoring() const {
    return !flushes_.empty() && flushes_.front().restored.has_value();
  }
  // Stages a sync marker, which records on disk how far an idle log is durable, and starts its
  // flush. Returns false if none is needed.
  bool write_sync_marker();

  // Does what is due: retries a flush, writes a sync marker, or deletes the preallocated next
  // segment of an idle log. Returns when to call on_timer() again, or nullopt if nothing is
  // scheduled.
  std::optional<MonotonicTime> on_timer(const Now& now);

 private:
  struct Held {
    raft::PersistOp operation;
    std::optional<Term> own;
  };
  // A running flush with its operations. Without a job it writes only a hard state.
  struct PendingFlush {
    std::unique_ptr<storage::FlushJob> job;
    std::vector<raft::PersistOp> operations;
    // If the flush installs a snapshot: the rest of that operation.
    std::optional<Held> restored = std::nullopt;
    // The flush truncates the log. No other flush runs at the same time.
    bool truncates = false;
    // Made durable before the job runs.
    std::optional<raft::HardState> hard_state = std::nullopt;
  };

  void cannot_truncate(const Error& error);
  [[nodiscard]] bool may_put(const raft::PersistOp& operation) const;
  void put(Held held);
  void put_restore(Held held);
  // The running flush found no space for `what`, so the log must be opened again.
  void require_reopen(const Error& error, std::string_view what);
  bool put_entry(Entry& entry, std::optional<Term> own);
  void put_held();
  // Runs a pending flush on the flush pool.
  void flush(const PendingFlush& pending);
  // A flush lacked disk space or descriptors, or follows one that did. Schedules the next attempt.
  void wait_for_resources(const Error& shortage);
  void flush_again();
  void flushed(const Result<void>& outcome);

  const GroupId group_;
  storage::RaftLog& log_;
  storage::LogSpace& space_;
  Env& env_;
  CopyableFunction<Result<void>(const raft::HardState&)> save_hard_state_;
  Events& events_;
  // Operations that wait until no flush is running. Bounded by the number of operations that the
  // core allows to wait for a flush.
  std::deque<Held> held_;
  // Operations for the next flush.
  std::vector<raft::PersistOp> staged_;
  // Running flushes, in order; at most RaftLog::kFlushesInFlightMax.
  std::deque<PendingFlush> flushes_;
  // The number of flushes that wait for another attempt, and the time of that attempt.
  std::size_t waiting_ = 0;
  std::optional<MonotonicTime> retry_at_;
  // Set by the worker whose flush must wait, so that later flushes do not start.
  std::shared_ptr<std::atomic<bool>> blocked_ = std::make_shared<std::atomic<bool>>(false);
  std::optional<MonotonicTime> sync_marker_at_;
  std::optional<MonotonicTime> idle_at_;
  std::optional<Duration> flush_time_;
  // Set after a divergence or a failed write.
  bool broken_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
