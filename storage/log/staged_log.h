#pragma once

// A staged log: segment files that are written alongside the live ones and later replace the end of
// the log. Used to receive a snapshot, to repair a log and to restore a backup. The manifest (the
// log's list of segments) does not list the files until the switch (TransferableLog::take_restore),
// so a restart before then deletes them.
//
//     the log      | kept up to after() | replaced at the switch ...  |
//     the stage                         | segment | segment | ... -> position()
//
// An item is an entry, or a hole where trimmed entries were removed. A SegmentBuilder validates the
// items, and compresses each segment before the next one begins, so the stage needs about as much
// disk space as the log that it copies. A whole segment may also arrive as a column file.
//
// Created by TransferableLog::begin_stage and extended on the log's reactor thread. add(),
// finish_segment(), finish() and discard() write to disk and may run on any thread, one at a time.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_builder.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_remover.h"
#include "storage/log/segment_transfer.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

class StagedLog {
 public:
  struct Deps {
    // Must outlive the stage.
    Directory& directory;
    std::shared_ptr<SegmentRemover> remover;
    SegmentedLogOptions options;
    // When a segment reaches this size, the next items go into a new one.
    std::size_t segment_bytes = 0;
    SpaceUse use = SpaceUse::kDeferrable;
    // A segment with entries above this index stays plain, because Raft may truncate them.
    Index committed{UINT64_MAX};
    // See LogCleaner::keep_boundaries().
    std::shared_ptr<const void> boundary_keeper{};
  };
  StagedLog(const Deps& deps, const LogPosition& after)
      : deps_(deps),
        after_(after),
        log_position_(after),
        space_(deps.options.reservation(deps.use)) {}

  // The position in the live log that the stage continues.
  [[nodiscard]] const LogPosition& after() const { return after_; }
  // Position after the last item added.
  [[nodiscard]] const LogPosition& position() const { return log_position_; }
  // True if the next add() starts a new segment and needs a number for it (assign_segment).
  [[nodiscard]] bool needs_segment() const { return !number_ && (!builder_ || full()); }
  // True if the current segment contains a hole.
  [[nodiscard]] bool has_hole() const { return builder_ && builder_->record().holes; }
  // Makes the next add() start a new segment.
  void close_segment() { closed_ = true; }
  void assign_segment(SegmentId number) { number_ = number; }
  // Lets the segments that begin from now on take the space that is otherwise left for appends.
  void use_append_space() { deps_.use = SpaceUse::kRecords; }

  // Writes items that follow position(). Errors: kCorrupt if they do not continue it, kNoSpace,
  // kIo. The call may be repeated, unless the stage is broken().
  [[nodiscard]] Result<void> add(std::span<const RetainedItem> items);
  // Describes the column files that may follow position().
  [[nodiscard]] ColumnFileRequest column_file_request() const;
  // True if `part` continues the file that is being received, or begins another one.
  [[nodiscard]] bool expects(const ColumnFilePart& part) const;
  // Writes an expected part of the segment that follows position(), after close_segment(). With the
  // last part, position() moves to the end of that segment. After an error the file is discarded.
  // If the error is kCorrupt or kUnsupported, it is also declined from then on.
  [[nodiscard]] Result<void> add(const ColumnFilePart& part);
  // True after a failed write or an invalid item. Only discard() may then be called.
  [[nodiscard]] bool broken() const { return builder_ && builder_->broken(); }
  // True if the next add() or finish() would first compress a segment, which takes seconds. The
  // caller may do that with finish_segment() instead, on a thread that nothing else waits for.
  [[nodiscard]] bool needs_compression() const {
    return full() && !builder_->finished() && compresses();
  }
  [[nodiscard]] Result<void> finish_segment();
  // Makes finish_segment() end soon, and remove its files. May be called from any thread.
  void cancel() { cancelled_ = true; }
  // Makes all segments durable. Nothing may be added afterwards.
  [[nodiscard]] Result<void> finish();
  // Removes the files. If that fails, they are removed as orphans at the next startup.
  void discard();
  // Removes all but the current segment. Unlike the other methods, it may run during
  // finish_segment().
  void discard_finished();

  // After finish(): the segments in log order.
  [[nodiscard]] const std::vector<SegmentPtr>& segments() const { return segments_; }
  [[nodiscard]] std::vector<SegmentRecord> records() const;

 private:
  [[nodiscard]] bool has_items() const { return builder_ && !builder_->empty(); }
  [[nodiscard]] bool full() const;
  [[nodiscard]] bool compresses() const;
  Result<void> end_segment();
  Result<void> import_part(const ColumnFilePart& part);
  void discard_import();

  Deps deps_;
  const LogPosition after_;
  LogPosition log_position_;
  // The finished segments, and their disk space.
  std::vector<SegmentPtr> segments_;
  Reservation space_;
  std::optional<SegmentId> number_;
  // The segment that is being written.
  std::unique_ptr<SegmentBuilder> builder_;
  // The column file that is being received. It never exists together with a builder.
  std::unique_ptr<SegmentImport> import_;
  Index declined_through_;
  bool closed_ = false;
  std::atomic<bool> cancelled_ = false;
};

}  // namespace lignum::storage
