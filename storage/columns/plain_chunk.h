#pragma once

// Plain chunks: the bytes of a segment that are neither frame headers nor record batches, such as
// the payloads of commands and what remains after a truncation. They are only compressed.

#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"

namespace lignum::columns {

inline constexpr std::size_t kPlainChunkBytesMax = std::size_t{128} << 10;

// Collects ranges of a segment into chunks. Not thread-safe.
class PlainChunkWriter {
 public:
  // `region` receives the chunks, and must outlive the writer.
  explicit PlainChunkWriter(RegionWriter& region) : region_(region) {}

  // Adds the bytes at `position` of the segment, which follow all that were added before. Both
  // methods fail as RegionWriter::append().
  [[nodiscard]] Result<void> add(std::uint64_t position, Bytes bytes);
  // Returns all chunks. Called once.
  [[nodiscard]] Result<std::vector<SegmentPart>> finish();

 private:
  [[nodiscard]] Result<void> flush();

  RegionWriter& region_;
  std::vector<SegmentPart> chunks_;
  // The current chunk.
  std::vector<FileRange> extents_;
  std::vector<std::byte> bytes_;
};

// Consecutive bytes of a segment.
struct Extent {
  std::uint64_t position = 0;
  Bytes bytes;

  [[nodiscard]] std::uint64_t end() const { return position + bytes.size(); }
};

// Returns the extents of a chunk in ascending order. They point into `bytes`. Fails with kCorrupt
// unless they lie within `range`. Pure.
[[nodiscard]] Result<std::vector<Extent>> decode_plain_chunk(Bytes bytes, FileRange range);

}  // namespace lignum::columns
