#pragma once

// Sends compressed segments to another replica as column files, from feature level 2 on. Expanding
// them into entries would send ten times the bytes, and the receiver could only take them as fast
// as it compresses. See docs/design/0004-snapshots.md.

#include <cstddef>
#include <cstdint>
#include <memory>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

// Reads up to `bytes_max` bytes of a compressed segment's file, but at least a disk block. It
// continues where `request` left off if that was in the same file, and starts at byte 0 otherwise.
// The receiver verifies the bytes. Fails like Segment::open(). Runs on any thread.
[[nodiscard]] Result<ColumnFilePart> read_column_file_part(const Segment& segment,
                                                           const ColumnFileRequest& request,
                                                           std::size_t bytes_max);

// Turns another replica's column file into a segment of this log: add() until complete(), and then
// finish(). After an error, the caller removes the files of id(). All methods may run on any
// thread, one at a time.
class SegmentImport {
 public:
  // `first` is the file's first part, which must still be passed to add(). `directory` must outlive
  // the object.
  SegmentImport(Directory& directory, const SegmentedLogOptions& options, SegmentId id,
                const ColumnFilePart& first, SpaceUse use);

  [[nodiscard]] SegmentId id() const { return id_; }
  [[nodiscard]] std::uint64_t fingerprint() const { return fingerprint_; }
  [[nodiscard]] std::uint64_t received() const { return received_; }
  [[nodiscard]] bool complete() const { return received_ >= file_bytes_; }

  // Writes the bytes that follow received(). Fails with kNoSpace, kTooManyFiles or kIo.
  [[nodiscard]] Result<void> add(Bytes bytes);
  // Verifies every byte of the file, and that its entries continue the hash chain from `before` up
  // to ColumnFilePart::last. Then writes the segment, syncs it, reads it back and gives it its
  // final name. Fails like add() and columns::copy_column_file().
  [[nodiscard]] Result<SegmentPtr> finish(const LogPosition& before);

 private:
  Directory& directory_;
  const SegmentedLogOptions options_;
  const SegmentId id_;
  const Index last_;
  const std::uint64_t fingerprint_;
  const std::uint64_t file_bytes_;
  Reservation space_;
  std::unique_ptr<File> scratch_;
  std::uint64_t received_ = 0;
};

}  // namespace lignum::storage
