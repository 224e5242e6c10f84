#pragma once

// Writes every segment that is not appended to: the cleaner's copies, and the segments of
// snapshots, repairs and restores. Such a segment enters the log in its final form. Its plain form
// is often ten times as large, so a job that published plain segments could need ten times the
// disk.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

// Called regularly during long work. An error ends the work, and is returned.
using CancellationCheck = CopyableFunction<Result<void>()>;

// A sealed segment, its search_index_key(), and its plain bytes.
struct PlainSegment {
  const SegmentRecord& record;
  Hash128 key;
  const File& file;
};

// Writes `source` as a column file with the name
// unfinished_file_name(). The file is synced, read back and compared with the source. Returns its
// size, or nullopt if it would save less than 20%. In that case and after an error, no file
// remains. Takes about a second for 50 MB, on any thread. Fails like columns::write_column_file().
[[nodiscard]] Result<std::optional<std::uint64_t>> compress_segment(
    Directory& directory, const SegmentedLogOptions& options, const PlainSegment& source,
    const CancellationCheck& check_cancelled);

// Moves `record.after` past an entry or a hole, and sets `record.holes` if necessary. Fails with
// kCorrupt unless the item continues the hash chain, the terms and the append times. Ignores the
// payload.
[[nodiscard]] Result<void> advance_segment(SegmentRecord& record, GroupIncarnation group,
                                           const RetainedItem& item);

// Builds one sealed segment: add() ... finish(), publish(). The frames first go to a plain scratch
// file, because compression reads its input twice. Until publish(), all files have temporary names,
// which every version removes when it opens the log.
//
// All methods may do I/O and run on any thread, one at a time.
class SegmentBuilder {
 public:
  // The segment continues the log at `before`. `directory` must outlive the builder.
  SegmentBuilder(Directory& directory, const SegmentedLogOptions& options, SegmentId id,
                 const LogPosition& before, SpaceUse use);

  // Describes what was added so far.
  [[nodiscard]] const SegmentRecord& record() const { return record_; }
  [[nodiscard]] bool empty() const { return record_.frames_end == kFramesStart; }
  [[nodiscard]] bool finished() const { return finished_; }
  // True if a failure has left the files in an unknown state. Otherwise a call that has failed for
  // lack of space may be repeated.
  [[nodiscard]] bool broken() const { return broken_; }

  // Reserves space for later add() calls, so that a copy that cannot fit fails before it begins.
  [[nodiscard]] Result<void> reserve(std::uint64_t bytes) {
    return space_.ensure(directory_, bytes);
  }
  // Writes entries and holes. Each must continue the hash chain and match its checksum, and terms
  // and append times must not decrease; otherwise this fails with kCorrupt. Other errors are
  // kNoSpace, kTooManyFiles and kIo.
  [[nodiscard]] Result<void> add(std::span<const RetainedItem> items);
  // Gives the segment its final form, and syncs the file. It must not be empty().
  [[nodiscard]] Result<void> finish(bool compress, const CancellationCheck& check_cancelled);
  // Gives the file its final name. The caller must sync the directory before the manifest lists it.
  // Must not be started once the log is closed, because the next instance may reuse the id.
  [[nodiscard]] Result<SegmentPtr> publish();
  // Removes the temporary files. Unlike SegmentRemover, this is safe after the log was closed.
  void abandon();

 private:
  [[nodiscard]] Result<void> create_scratch_file();
  [[nodiscard]] Result<void> encode(const RetainedItem& item, std::vector<std::byte>& frames);
  [[nodiscard]] Result<void> write_footer();

  Directory& directory_;
  const SegmentedLogOptions options_;
  Reservation space_;
  SegmentRecord record_;
  SegmentIndex index_;
  std::unique_ptr<File> scratch_;
  // Set once the footer is written.
  SegmentPtr segment_;
  bool finished_ = false;
  bool broken_ = false;
};

}  // namespace lignum::storage
