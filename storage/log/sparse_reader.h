#pragma once

// Reads a log from which the cleaner has removed trimmed entries, returning the retained entries
// and the holes between them. On disk, a hole is a skip frame that stands for the removed entries.
// Used by SegmentedLog, to send its log to another replica, and by its cleaner. May run on any
// thread.

#include <cstddef>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/log/log.h"
#include "storage/log/log_position.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"

namespace lignum::storage {

// Returns the position in the log before the entry of `header`, which is stored in `source`. The
// position is read from the preceding entry or skip frame. Fails with kCorrupt or kIo.
[[nodiscard]] Result<LogPosition> position_before(const Segment& source, const SegmentIndex& index,
                                                  const EntryHeader& header);

// The segments of a log, captured on the log's event loop thread for a read on another thread: the
// sealed (finished) segments, and the requested entries of the active one, which is still being
// appended to.
struct RetainedSource {
  std::vector<SegmentPtr> sealed;  // in log order
  SegmentPtr active;
  // The log position before the first entry of the active segment.
  LogPosition active_before;
  std::vector<Location>
      found;  // for read_retained: consecutive entries after active_before or `after`
  // For find_position: log positions that may match an entry of the active segment, each with the
  // location of that entry.
  std::vector<std::pair<LogPosition, Location>> candidates;
  std::shared_ptr<FooterCache> footers;
};

// Returns the entries and holes of (after, to] in order: about `bytes_max` bytes, but at least one
// item. Implements Log::read_retained().
[[nodiscard]] Result<std::vector<RetainedItem>> read_retained_items(const RetainedSource& source,
                                                                    Index after, Index to,
                                                                    std::size_t bytes_max);
// Returns the first of `known` (newest first) that is also a position of this log, or nothing.
// Implements Log::find_position().
[[nodiscard]] Result<std::optional<LogPosition>> find_known_position(
    const RetainedSource& source, const std::vector<LogPosition>& known);

}  // namespace lignum::storage
