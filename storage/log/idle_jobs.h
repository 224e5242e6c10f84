#pragma once

// Low-priority background work of a log: building search indexes, which let a search skip entries,
// and compressing segments. The active segment is the file that is being appended to; all earlier
// ones are sealed. In order of priority:
//
//   1. Compress sealed segments, newest first, in turn with the cleaner's copies. A compressed
//      segment is its own search index.
//   2. Build a separate search index for each segment that does not compress, and renew outdated
//      ones.
//   3. Build in-memory search indexes for the active segment, each covering the latest entries.
//
// A job writes to a temporary name, and publish() renames the file. Search indexes are optional,
// and compression does not change a segment's logical bytes. A job therefore needs no coordination
// with the cleaner, which deletes and rewrites segments, or with snapshots: if its segment was
// removed meanwhile, its file is deleted.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/log/log.h"
#include "storage/log/log_read_path.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

// True if the segment is sealed and plain, should be compressed, and has not been found
// incompressible. Its size then says nothing about the space that its records need.
[[nodiscard]] bool is_backlog(const Segment& segment, const SegmentedLogOptions& options);
// True if a job is going to try to compress the segment. That excludes segments of the backlog
// whose job has failed.
[[nodiscard]] bool awaits_compression(const Segment& segment, const SegmentedLogOptions& options);
// Returns the free disk space with which a plain segment of `bytes` can be compressed, whatever its
// content.
[[nodiscard]] std::uint64_t space_to_compress(std::uint64_t bytes,
                                              const SegmentedLogOptions& options);

// Schedules the idle jobs of a log and applies their results.
//
// Part of SegmentedLog; used only on the log's reactor (event loop) thread. The constructor's
// arguments must outlive this object.
class IdleJobs {
 public:
  IdleJobs(const LogFiles& files, LogContents& contents) : files_(files), contents_(contents) {}

  // Returns the next job for entries up to `applied`, or null if there is nothing to do now. The
  // caller runs it on another thread. At most one job is outstanding.
  [[nodiscard]] std::unique_ptr<IdleJob> take_idle(Index applied);
  // Records the outcome of a job. Returns the job's error if the log gives up on the segment; after
  // resource exhaustion the job is retried.
  [[nodiscard]] Result<void> complete_idle(IdleJob& job, const Result<void>& outcome);
  // Fills in the search index and compression fields of `usage`.
  void add_to(Log::Usage& usage) const;

 private:
  [[nodiscard]] bool wants_search_index(const Segment& segment) const;
  [[nodiscard]] bool wants_compression(const Segment& segment) const;
  // Returns null if no segment up to `applied` awaits compression.
  [[nodiscard]] const Segment* next_to_compress(Index applied) const;
  [[nodiscard]] std::unique_ptr<IdleJob> take_in_memory_index_job(Index applied);

  const LogFiles& files_;
  LogContents& contents_;
  // True if the last segment that was picked for compression was a copy by the cleaner.
  bool picked_copy_ = false;
  // The active segment, and the end of its applied entries, at the last call of
  // take_in_memory_index_job().
  SegmentId seen_segment_;
  std::uint64_t seen_end_ = 0;
};

}  // namespace lignum::storage
