#pragma once

// A staged log: segment files that are written alongside the live ones and later replace the end of
// the log. Used to receive a snapshot, to repair a log and to restore a backup. The manifest (the
// log's list of segments) does not list the files until the switch (Log::take_restore), so a
// restart before then deletes them.
//
//     the log      | kept up to after() | replaced at the switch ...  |
//     the stage                         | segment | segment | ... -> position()
//
// An item is an entry, or a hole where trimmed entries were removed. Each item is validated before
// it is written: it must continue the group's hash chain (a running hash over its entries), the
// payload must match its checksum, and terms and append times must not decrease. Created by
// Log::begin_stage and extended on the log's reactor (event loop) thread. add(), finish() and
// discard() write to disk and may run on any thread, one at a time.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/log.h"
#include "storage/log/log_position.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_index.h"
#include "storage/log/segment_remover.h"

namespace lignum::storage {

class StagedLog {
 public:
  struct Deps {
    // Must outlive the stage.
    Directory& directory;
    std::shared_ptr<SegmentRemover> remover;
    GroupId group;
    // Written into the files: IDs that distinguish the group, and the data directory, from earlier
    // ones with the same number.
    GroupIncarnation incarnation;
    NodeIncarnation node;
    // When a segment reaches this size, the next items go into a new one.
    std::size_t segment_bytes = 0;
  };
  StagedLog(const Deps& deps, const LogPosition& after)
      : deps_(deps), after_(after), log_position_(after) {}

  // The position in the live log that the stage continues.
  [[nodiscard]] const LogPosition& after() const { return after_; }
  // Position after the last item added.
  [[nodiscard]] const LogPosition& position() const { return log_position_; }
  // True if the next add() starts a new segment and needs a number for it (assign_segment).
  [[nodiscard]] bool needs_segment() const { return !number_ && (!file_ || full()); }
  // True if the current segment contains a hole.
  [[nodiscard]] bool has_hole() const { return file_ && record_.holes; }
  // Makes the next add() start a new segment.
  void close_segment() { closed_ = true; }
  void assign_segment(SegmentId number) { number_ = number; }

  // Writes items that follow position(). Errors: kCorrupt if they do not continue it, kNoSpace,
  // kIo. After a failure only discard() may be called.
  [[nodiscard]] Result<void> add(std::span<const RetainedItem> items);
  // Makes all segments durable. Nothing may be added afterwards.
  [[nodiscard]] Result<void> finish();
  // Removes the files. If that fails, they are removed as orphans at the next startup.
  void discard();

  // After finish(): the segments in log order.
  [[nodiscard]] const std::vector<SegmentRecord>& records() const { return records_; }

 private:
  [[nodiscard]] bool full() const { return closed_ || file_offset_ >= deps_.segment_bytes; }
  Result<void> open_segment();
  Result<void> seal_segment();
  Result<void> put(const RetainedItem& item, std::vector<std::byte>& frames);
  [[nodiscard]] Envelope envelope(FrameKind kind, std::uint64_t position) const;

  const Deps deps_;
  const LogPosition after_;
  LogPosition log_position_;
  std::vector<SegmentRecord> records_;
  std::optional<SegmentId> number_;
  // The segment that is being written.
  std::unique_ptr<File> file_;
  SegmentRecord record_;
  SegmentIndex index_;
  std::uint64_t file_offset_ = 0;
  bool closed_ = false;
};

}  // namespace lignum::storage
