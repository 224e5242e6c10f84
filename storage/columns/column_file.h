#pragma once

// A read-only view of the plain segment in a column file: the same bytes at the same positions.
// Code that reads, verifies or repairs a log needs no knowledge of columns.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/plain_chunk.h"
#include "storage/columns/read_only_file.h"
#include "storage/io/file.h"

namespace lignum::columns {

// What a corrupt part holds reads as zeros. The affected frames then fail their own checksums, so
// column files need no separate repair path. Frames keep their headers if only a block is corrupt.
//
// The first read from a block rebuilds all its batches, so a caller should keep the object for
// consecutive reads. Thread-safe, but reads do not run in parallel.
class ColumnFile final : public ReadOnlyFile {
 public:
  // A read in the order of the log alternates between the blocks of all shards. With this limit,
  // it rebuilds each block of a segment of the maximum size only once.
  static constexpr std::size_t kCacheBytesMax = std::size_t{72} << 20;

  // The cache of rebuilt blocks exceeds `cache_bytes_max` by at most one block. Blocks that a
  // forward read has passed are dropped, so a read of one shard keeps one or two.
  explicit ColumnFile(std::shared_ptr<const ColumnReader> reader,
                      std::size_t cache_bytes_max = kCacheBytesMax)
      : reader_(std::move(reader)), cache_bytes_max_(cache_bytes_max) {}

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
  struct CachedBlock {
    std::uint32_t number = 0;
    BlockHeader header = {};
    std::vector<std::vector<std::byte>> batches = {};
    std::size_t bytes = 0;
    // The latest append time of its batches.
    WallTime last_append{};
  };
  struct CachedPage {
    std::optional<std::size_t> number;
    std::vector<StoredFrame> frames;
  };
  struct CachedChunk {
    std::optional<std::size_t> number;
    std::vector<std::byte> bytes;
    std::vector<Extent> extents;
  };

  [[nodiscard]] Result<void> read_frames(const Request& request) const REQUIRES(mutex_);
  [[nodiscard]] Result<void> read_frame(const StoredFrame& stored, const Request& request) const
      REQUIRES(mutex_);
  // Returns no bytes if the payload is corrupt. The result is valid until the next call.
  [[nodiscard]] Result<Bytes> payload_of(const EntryHeader& entry) const REQUIRES(mutex_);
  [[nodiscard]] Result<CachedBlock> rebuild_block(std::uint32_t number) const;
  [[nodiscard]] Result<void> read_plain_chunks(const Request& request) const REQUIRES(mutex_);
  [[nodiscard]] Result<void> read_footer(const Request& request) const REQUIRES(mutex_);

  const std::shared_ptr<const ColumnReader> reader_;
  const std::size_t cache_bytes_max_;
  mutable Mutex mutex_;
  // The most recently used one is first.
  mutable std::list<CachedBlock> blocks_ GUARDED_BY(mutex_);
  mutable CachedPage page_ GUARDED_BY(mutex_);
  mutable CachedChunk chunk_ GUARDED_BY(mutex_);
  mutable std::optional<std::vector<std::byte>> footer_ GUARDED_BY(mutex_);
};

// Compares a column file with the segment, byte for byte. The caller must do that with the file as
// it is on the disk, before the file replaces the segment. `check_cancelled` is called for each
// MiB; its error aborts the comparison. Fails with kCorrupt if the two differ or if any copy of a
// part is corrupt, and with the errors of reading either.
[[nodiscard]] Result<void> verify_column_file(const ColumnFile& file, const storage::File& segment,
                                              const std::function<Result<void>()>& check_cancelled);

}  // namespace lignum::columns
