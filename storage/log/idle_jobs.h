#pragma once

// What a log does when nothing else needs the processor: it builds finders, and packs segments.
//
//   1. Sealed segments get a finder on the disk, the newest first.
//   2. The active segment gets finders in memory, each for the entries since the last one.
//   3. Sealed segments are packed, the oldest first.
//
// A job writes its file under another name, and publish() renames it. Nothing depends on a finder,
// and a segment has the same bytes packed and unpacked. So a job needs no agreement with the
// cleaner or with a snapshot: if its segment has gone meanwhile, its file is removed.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/log/log.h"
#include "storage/log/log_reads.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

// Chooses the idle jobs of a log, and takes their results.
//
// A part of SegmentedLog; used only on its lane. Each method is the one of Log with the same name.
// The references must outlive it.
class IdleJobs {
 public:
  IdleJobs(const LogFiles& files, LogContents& contents) : files_(files), contents_(contents) {}

  [[nodiscard]] std::unique_ptr<IdleJob> take_idle(Index applied);
  [[nodiscard]] Result<void> complete_idle(IdleJob& job, const Result<void>& outcome);
  // Fills in what Log::Usage says about finders and packing.
  void add_to(Log::Usage& usage) const;

 private:
  [[nodiscard]] bool wants_search_index(const Segment& segment) const;
  [[nodiscard]] bool wants_compression(const Segment& segment) const;
  [[nodiscard]] std::unique_ptr<IdleJob> take_in_memory_index_job(Index applied);

  const LogFiles& files_;
  LogContents& contents_;
  // The active segment when take_in_memory_index_job() last looked at it, and where its applied
  // entries ended.
  SegmentId seen_segment_;
  std::uint64_t seen_end_ = 0;
};

}  // namespace lignum::storage
