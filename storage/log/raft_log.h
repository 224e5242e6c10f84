#pragma once

// The part of a log (log.h) that replication uses: it appends, truncates and reads entries by Raft
// index. A const RaftLog only reads. The hash chain is a running hash over all entries.
//
// Durability: append() and truncate_after() only stage changes, that is, buffer them in memory.
// take_flush() returns everything staged as one job, which is run once on another thread.
// complete_flush() is then called on the reactor thread and advances durable(). Changes staged
// while a job is running are written by the next job (group commit).

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/log/read_plan.h"

namespace lignum::storage {

// Writes and syncs staged changes. Owned by the thread that runs it; accesses no reactor state.
class FlushJob {
 public:
  virtual ~FlushJob() = default;
  // An error means that a write or sync of the log in use failed: the caller must stop the process.
  // After resource exhaustion (is_shortage()), such as a lack of file descriptors, a job from
  // take_flush() may be run again and resumes where it stopped.
  virtual Result<void> run() = 0;
};

// How long a log must be idle before a sync marker is written.
inline constexpr std::uint32_t kSyncMarkerDelayMs = 10;

class RaftLog {
 public:
  virtual ~RaftLog() = default;

  // The lowest index that can be read.
  [[nodiscard]] virtual Index first_index() const = 0;
  // The end of the log, staged entries included. Its index is 0 if the log is empty.
  [[nodiscard]] virtual LogPosition position() const = 0;
  [[nodiscard]] LogId last() const { return position().id; }
  // The last index that is flushed to disk.
  [[nodiscard]] virtual Index durable() const = 0;
  // Returns index and term of an entry. Returns nullopt below first_index() - 1 and above last().
  [[nodiscard]] virtual std::optional<LogId> id_at(Index index) const = 0;
  // Reads the entries [from, to]. Stops when `bytes_max` is exceeded, but returns at least one
  // entry.
  [[nodiscard]] virtual std::unique_ptr<ReadPlan> read(Index from, Index to,
                                                       std::size_t bytes_max) const = 0;

  // Stages entries. Their indexes must continue last(), and each header's previous_chain must equal
  // the current hash chain value (CHECKed). The caller must have called LogSpace::space().
  virtual void append(std::span<const Entry> entries) = 0;
  // Stages the removal of all entries above `last_kept`. `last_kept` must not be below the commit
  // index or first_index() - 1. Everything else must be flushed and no job running (CHECKed). Reads
  // the last kept entry from disk. If that read fails, returns kCorrupt, kIo or kTooManyFiles and
  // leaves the log unchanged.
  [[nodiscard]] virtual Result<void> truncate_after(Index last_kept) = 0;

  // The maximum number of jobs from take_flush() that are not completed yet.
  static constexpr std::size_t kFlushesInFlightMax = 2;
  // Returns a job that writes the staged changes. Returns null if nothing is staged, or if it is
  // better to batch more while earlier jobs run. The caller must run the jobs sequentially, in the
  // order in which they were taken, and none after a failed one.
  [[nodiscard]] virtual std::unique_ptr<FlushJob> take_flush() = 0;
  // Called on the reactor thread after `job` succeeded, in the order in which jobs were taken.
  virtual void complete_flush(std::unique_ptr<FlushJob> job) = 0;
  // Stages a sync marker, unless there already is one. The marker records that the log is flushed
  // up to durable(), so that recovery can tell corruption from an interrupted write. Called when
  // the log has been idle for kSyncMarkerDelayMs, and at shutdown. Returns true if there is
  // something to flush. After Log::request_roll(), it stages the roll instead. Also frees the write
  // buffers of an idle log.
  virtual bool stage_sync_marker() = 0;
};

}  // namespace lignum::storage
