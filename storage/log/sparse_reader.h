#pragma once

// Reads a log from which the cleaner has removed entries, returning the retained entries and the
// holes between them. May run on any thread. Used by SegmentedLog and its cleaner.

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

// Returns the position in the log before the entry of `header`, which is stored in `source`. Reads
// it from the frame before the entry: another entry, or a skip. kCorrupt or kIo.
[[nodiscard]] Result<LogPosition> position_before(const Segment& source, const SegmentIndex& index,
                                                  const EntryHeader& header);

// The segments of a log, captured on the reactor thread for a read on another thread: the sealed
// segments, and the requested frames of the active one.
struct RetainedSource {
  std::vector<SegmentPtr> sealed;  // in log order
  SegmentPtr active;
  LogPosition active_before;
  std::vector<Location>
      found;  // for read_retained: consecutive entries after active_before or `after`
  // For find_position: log positions that may match an entry of the active segment, each with the
  // location of that entry.
  std::vector<std::pair<LogPosition, Location>> candidates;
  std::shared_ptr<FooterCache> footers;
};

// Implement Log::read_retained and Log::find_position.
[[nodiscard]] Result<std::vector<RetainedItem>> read_retained_items(const RetainedSource& source,
                                                                    Index after, Index to,
                                                                    std::size_t bytes_max);
[[nodiscard]] Result<std::optional<LogPosition>> find_known_position(
    const RetainedSource& source, const std::vector<LogPosition>& known);

}  // namespace lignum::storage
