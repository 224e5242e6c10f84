#pragma once

// Drives the background work on a data group's log: compression, search indexes, and the removal of
// deleted and erased records (docs/design/0016-disk-space.md).
//
// The log's cleaner touches only sealed segments that the older of the group's two snapshot files
// covers (invariant D2). A snapshot file is a copy of the group's state at one index, so each new
// one needs a new entry in the log.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/node_resources.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_cleaning.h"

namespace lignum::server {

// Runs the log's idle jobs (storage/log/idle_jobs.h) one at a time. They share the threads of
// Pool::kIdle with the jobs of all other groups, and take turns if there are too few. Also tells
// the log what to purge, and takes the steps that the cleaner waits for: it seals the active
// segment and writes snapshot files. Every replica does this for itself.
//
// Erased records are purged at once. Deleted ones are purged at most once per interval, because
// retention deletes some all the time. Nothing is stored, so both are also purged after a start.
//
// Owned by a DataGroup; called on its reactor.
class LogMaintenance {
 public:
  // How often the log is polled. With a full second, every other tick would arrive too early.
  static constexpr Duration kStep = 900 * kMillisecond;
  // The pause between the snapshot files that follow ordinary trims, and before a checkpoint or a
  // cleaning that has not helped is repeated.
  static constexpr Duration kCleanInterval = 5 * kSecond;
  // A job that keeps failing is reported at most this often, and so is the end of a purge.
  static constexpr Duration kReportInterval = kMinute;

  // Compression is behind once more than this many segments have been waiting for kBehindAfter
  // without a break. A group that keeps up has one or two, and a burst is worked off sooner.
  static constexpr std::uint64_t kBehindSegments = 4;
  static constexpr Duration kBehindAfter = 10 * kMinute;

  // The references must outlive this object.
  struct Deps {
    Replica& replica;
    Env& env;
    const Router& router;
    const NodeResources& resources;
    const ShardState& state;
    // The longest time from a deletion to the start of its purge. Nullopt: deleted records are not
    // purged, and stay until less than half of their segment is live.
    std::optional<Duration> interval;
  };
  explicit LogMaintenance(const Deps& deps) : deps_(deps) {}
  ~LogMaintenance() { stop(); }
  LogMaintenance(const LogMaintenance&) = delete;
  LogMaintenance& operator=(const LogMaintenance&) = delete;

  // Call at startup, and after a snapshot has replaced state and log.
  void on_restored();
  // Call after a command for this shard was applied.
  void on_command(ShardKey key);
  // Call after every applied entry, with its size.
  void on_applied(std::size_t bytes);
  // Call after LogCleaning::set_shard_start().
  void on_deleted();
  // Call once the log knows the start offsets of all shards.
  void on_starts_known();
  // Call at least once a second.
  void on_tick(const Now& now);
  // Takes a step toward cleaning with a snapshot file of at least this index, without the usual
  // pauses. Call it repeatedly while the node is above its disk limit.
  void hurry(Index snapshot_file, MonotonicTime now);
  // Starts the next idle job, unless one is running. Call after a cleaning, which may have found
  // one.
  void run_next();
  // Cancels the running job, but does not wait for it. The log is not accessed afterwards.
  void stop();

  // The error of the last job that has failed within the last hour; empty if there is none.
  [[nodiscard]] std::string_view last_error(MonotonicTime now) const;
  // True if compression is behind; see kBehindAfter.
  [[nodiscard]] bool is_behind() const { return active() && behind_; }

 private:
  [[nodiscard]] bool active() const { return !stopped_ && !deps_.replica.halted(); }
  void publish();
  void complete(const Result<void>& outcome);
  void watch_backlog(MonotonicTime now);
  void begin_purge();
  void continue_purge(MonotonicTime now);
  // Records in the audit log that the erased records have left this replica's log.
  void audit_purge(MonotonicTime now);
  void reclaim_space(MonotonicTime now);
  void save_summaries(MonotonicTime now);
  // Has the leader commit an entry without content.
  void request_entry();

  const Deps deps_;
  std::shared_ptr<storage::IdleJob> job_;
  // What was applied since the log was last asked for a job.
  std::size_t applied_bytes_ = 0;
  // The job has run, but the pool's queue was too full to publish it.
  bool unpublished_ = false;
  // False if the log had nothing to purge at the last step, and nothing was requested since.
  bool purging_ = false;
  bool starts_known_ = false;
  bool stopped_ = false;
  // The index of the last trim, until the cleaner has freed what it can.
  Index last_trim_;
  // When the deleted records are purged next; nullopt if none was deleted since the last time.
  std::optional<MonotonicTime> deletions_due_;
  MonotonicTime next_step_;
  MonotonicTime next_clean_;
  MonotonicTime next_snapshot_file_;
  // It is the highest time while the summary file is being written.
  MonotonicTime next_summary_file_;
  // The erased offsets of each shard at its last command, which tell an erasure from other
  // commands.
  std::map<ShardKey, OffsetSet> erased_;
  // The shards with an erasure whose purge has no audit event yet.
  std::set<ShardKey> unaudited_;
  MonotonicTime next_audit_;
  // Since when the backlog has been long, and whether that has lasted kBehindAfter.
  std::optional<MonotonicTime> backlog_since_;
  bool behind_ = false;
  MonotonicTime next_backlog_check_;
  std::string last_error_;
  MonotonicTime next_report_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
