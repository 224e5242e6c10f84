#pragma once

// Reads a Raft log that has holes, returning the retained entries and the holes between them. A
// hole is a range of entries that the cleaner, a background task, removed because their records
// were deleted. On disk, a marker called a skip frame stands for the hole. SegmentedLog uses these
// functions, on any thread, to send its log to another replica and to clean segments.
//
// A log position (LogPosition) is an entry's term, index and append time, with the running hash of
// the log up to that entry. A Location is the byte range of an entry in its segment file.

#include <cstddef>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/log/segment.h"

namespace lignum::storage {

// Returns the log position just before the entry of `header`, which is stored in `source`. `index`
// lists the locations of the entries of `source`. The position is read from the preceding entry or
// skip frame. Fails with kCorrupt or kIo.
[[nodiscard]] Result<LogPosition> position_before(const Segment& source, const SegmentIndex& index,
                                                  const EntryHeader& header);

// The segments of a log, captured on the log's reactor for a read on another thread: the sealed
// (finished) segments, and the requested entries of the active one, which is still being appended
// to.
struct RetainedSource {
  std::vector<SegmentPtr> sealed;  // in log order; at least those that the read can reach
  SegmentPtr active;
  // The log position before the first entry of the active segment.
  LogPosition active_before;
  // For read_retained_items(): the locations of the consecutive entries to read from the active
  // segment. They start after active_before or the `after` argument, whichever is later.
  std::vector<Location> found;
  // For find_known_position(): log positions that may match an entry of the active segment, each
  // with the location of that entry.
  std::vector<std::pair<LogPosition, Location>> candidates;
  // Caches the footers of sealed segments. A footer lists the locations of a segment's entries.
  std::shared_ptr<FooterCache> footers;
};

// Returns the entries and holes with Raft indexes in (after, to], in order: about `bytes_max`
// bytes, but at least one item. Implements TransferableLog::read_retained().
[[nodiscard]] Result<std::vector<RetainedItem>> read_retained_items(const RetainedSource& source,
                                                                    Index after, Index to,
                                                                    std::size_t bytes_max);
// `known` lists positions of another replica's log, newest first. Returns the first one that is
// also a position of this log, or nullopt. Implements TransferableLog::find_position().
[[nodiscard]] Result<std::optional<LogPosition>> find_known_position(
    const RetainedSource& source, const std::vector<LogPosition>& known);

}  // namespace lignum::storage
