#pragma once

// A read-only view of the plain segment in a column file: the same bytes at the same positions.
// Code that reads, verifies or repairs a log needs no knowledge of columns.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/plain_chunk.h"
#include "storage/columns/read_only_file.h"
#include "storage/io/file.h"

namespace lignum::columns {

// What a corrupt part holds reads as zeros. The affected frames then fail their own checksums, so
// column files need no separate repair path. Frames keep their headers if only a block is corrupt.
//
// Decoding a block takes milliseconds, and a read in the order of the log alternates between the
// blocks of all shards. So a read also rebuilds the batches of the block that lie within a window
// of the log after it, and puts them into the reader's cache. The memory for reading a segment in
// order is then about one window, and each block is decoded once for each window.
//
// Thread-safe, but reads do not run in parallel.
class ColumnFile final : public ReadOnlyFile {
 public:
  // The reader's cache, if it has one, may reduce the window. The object keeps up to twice the
  // window in rebuilt batches, and one decoded block.
  explicit ColumnFile(std::shared_ptr<const ColumnReader> reader,
                      std::size_t window_bytes_max = std::size_t{32} << 20)
      : reader_(std::move(reader)), window_bytes_(window_bytes_max) {}

  // Fails only with the errors of reading the column file, never with kCorrupt.
  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override
      EXCLUDES(mutex_);
  Result<std::uint64_t> size() const override { return reader_->head().segment_bytes; }

  [[nodiscard]] const std::shared_ptr<const ColumnReader>& reader() const { return reader_; }

 private:
  // The range of the segment that a read asks for.
  struct Request {
    std::uint64_t position = 0;
    std::span<std::byte> out;

    [[nodiscard]] std::uint64_t end() const { return position + out.size(); }
    // Copies the part of `extent` that lies in the range.
    void fill(const Extent& extent) const;
  };
  // These are empty if the part is corrupt.
  struct CachedPage {
    std::optional<std::size_t> number;
    FramePagePtr frames;
  };
  struct CachedChunk {
    std::optional<std::size_t> number;
    std::vector<std::byte> bytes;
    std::vector<Extent> extents;
  };

  [[nodiscard]] Result<FramePagePtr> load_page(std::size_t page) const;
  [[nodiscard]] Result<void> read_frames(const Request& request) const REQUIRES(mutex_);
  [[nodiscard]] Result<void> read_frame(const StoredFrame& stored, const Request& request) const
      REQUIRES(mutex_);
  // Returns no bytes if the payload is corrupt. The result is valid until the next call.
  [[nodiscard]] Result<Bytes> payload_of(const StoredFrame& stored) const REQUIRES(mutex_);
  // Rebuilds the batch, and reads ahead. Returns null if the block does not have the batch.
  [[nodiscard]] Result<std::shared_ptr<const RebuiltBatches>> rebuild(
      const BatchKey& wanted, const StoredFrame& stored) const REQUIRES(mutex_);
  // Estimates the bytes of the frame's shard in the window that begins with it.
  [[nodiscard]] std::size_t shard_bytes_ahead(const StoredFrame& stored) const REQUIRES(mutex_);
  [[nodiscard]] Result<void> read_plain_chunks(const Request& request) const REQUIRES(mutex_);
  [[nodiscard]] Result<void> read_footer(const Request& request) const REQUIRES(mutex_);

  const std::shared_ptr<const ColumnReader> reader_;
  mutable Mutex mutex_;
  mutable std::size_t window_bytes_ GUARDED_BY(mutex_);
  // What this object has rebuilt or used, which other readers cannot evict. Null until the first
  // read of a batch.
  mutable std::unique_ptr<ColumnCache> recent_ GUARDED_BY(mutex_);
  // The batches that payload_of() returned one of.
  mutable std::shared_ptr<const RebuiltBatches> current_ GUARDED_BY(mutex_);
  // The block that was decoded last.
  mutable std::unique_ptr<BlockReader> block_ GUARDED_BY(mutex_);
  mutable std::uint32_t block_number_ GUARDED_BY(mutex_) = 0;
  mutable CachedPage page_ GUARDED_BY(mutex_);
  mutable CachedChunk chunk_ GUARDED_BY(mutex_);
  mutable std::optional<std::vector<std::byte>> footer_ GUARDED_BY(mutex_);
};

// Compares a column file with the segment, byte for byte. The caller must do that with the file as
// it is on the disk, before the file replaces the segment. `check_cancelled` is called for each
// MiB; its error aborts the comparison. Fails with kCorrupt if the two differ or if any copy of a
// part is corrupt, and with the errors of reading either.
[[nodiscard]] Result<void> verify_column_file(
    const ColumnFile& file, const storage::File& segment,
    const CopyableFunction<Result<void>()>& check_cancelled);

}  // namespace lignum::columns
