#pragma once

// Low-priority background work of a log, one segment at a time. Old data and new data take turns,
// so that a long purge does not leave new records plain, and heavy appends do not stop a purge. The
// jobs for old data are the cleaner's rewrites (log_cleaner.h). Those for new data, called
// conversions, are in order of priority:
//
//   1. Compress sealed segments, newest first. A compressed segment is its own search index.
//   2. Build a separate search index for each segment that does not compress, and renew outdated
//      ones.
//   3. Build in-memory search indexes for the active segment, each covering the latest entries.
//      Compression repeats that work, so it is done only while the log is being searched.
//
// A conversion writes to a temporary name, and publish() renames the file. Search indexes are
// optional, and compression does not change a segment's logical bytes. It therefore needs no
// coordination with the cleaner, which deletes and rewrites segments, or with snapshots: if its
// segment was removed meanwhile, its file is deleted.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/log/log_cleaner.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_contents.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

// Schedules the idle jobs of a log and applies their results.
//
// Part of SegmentedLog; used only on the log's reactor thread. The constructor's arguments must
// outlive this object.
class IdleJobs {
 public:
  IdleJobs(const LogFiles& files, LogContents& contents, LogCleaner& cleaner)
      : files_(files), contents_(contents), cleaner_(cleaner) {}

  // LogCleaning and LogAccounting have the contracts of these three.
  [[nodiscard]] std::unique_ptr<IdleJob> take_idle(Index applied, MonotonicTime now);
  [[nodiscard]] Result<void> complete_idle(IdleJob& job, const Result<void>& outcome,
                                           MonotonicTime now);
  [[nodiscard]] std::uint64_t compressible_bytes(Index applied) const;
  // True if the outstanding job compresses a segment of the backlog.
  [[nodiscard]] bool compresses_backlog() const { return compresses_backlog_; }
  // Enables the in-memory search indexes for the next ten minutes.
  void on_search() { searched_ = true; }

 private:
  [[nodiscard]] std::unique_ptr<IdleJob> take_conversion(Index applied, MonotonicTime now);
  [[nodiscard]] std::unique_ptr<IdleJob> take_in_memory_index_job(Index applied, MonotonicTime now);
  // Returns the job's segment, or null if that has left the log.
  [[nodiscard]] Segment* complete_conversion(IdleJob& job, bool ok);

  // A kind of job pauses briefly after a failure, or a full disk would keep the thread spinning.
  struct Pause {
    MonotonicTime until{};
    // The number of failures since the last success.
    std::uint32_t failures = 0;
  };

  const LogFiles& files_;
  LogContents& contents_;
  LogCleaner& cleaner_;
  // True if the outstanding job, or else the last one, is a rewrite.
  bool rewriting_ = false;
  bool compresses_backlog_ = false;
  Pause conversions_;
  Pause rewrites_;
  // The active segment, and the end of its applied entries, at the last call of
  // take_in_memory_index_job().
  SegmentId seen_segment_;
  std::uint64_t seen_end_ = 0;
  MonotonicTime fills_fast_until_;
  // Searches have no clock, so the next take_idle() converts the flag into a time.
  bool searched_ = false;
  MonotonicTime indexes_until_;
};

}  // namespace lignum::storage
