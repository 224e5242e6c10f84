#pragma once

// The table of contents of a column file (docs/internals/column_format.md):
//
//     | header | metadata | zeros | body | metadata | header |
//
// The header has a fixed size and locates the rest. The metadata region is stored twice, and holds
// the head, the dictionary and the frame pages. A search index ends after the body. The head lists
// all other parts. Its directory consists of runs: a run is a sequence of batches of one shard in
// one block, without a gap in their offsets.

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/bloom_filter.h"
#include "storage/columns/part_codec.h"
#include "storage/format/feature_level.h"

namespace lignum::columns {

// The numbers are stored on disk.
// NOLINTNEXTLINE(performance-enum-size): a header may have any version.
enum class FileVersion : std::uint32_t {
  k1 = 1,
  // Since feature level 2. docs/internals/column_format.md lists what it adds.
  k2 = 2,
};
[[nodiscard]] constexpr FileVersion file_version_at(FeatureLevel level) {
  return level < kSplitFieldsLevel ? FileVersion::k1 : FileVersion::k2;
}
[[nodiscard]] constexpr bool is_supported(FileVersion version) {
  return version == FileVersion::k1 || version == FileVersion::k2;
}

inline constexpr std::size_t kFileHeaderBytes = 64;
// Limit for the size of the plain segment. It bounds the number of frames, runs and pages.
inline constexpr std::uint64_t kPlainSegmentBytesMax = std::uint64_t{256} << 20;

struct FileHeader {
  FileVersion version = FileVersion::k2;
  // Identifies the entries of the segment, as storage::search_index_key() does.
  Hash128 key;
  std::uint32_t metadata_bytes = 0;
  std::uint64_t body_bytes = 0;
  // In the metadata region.
  PartLocation head;
  // The checksums of the whole regions, for ColumnReader::check().
  std::uint32_t metadata_crc = 0;
  std::uint32_t body_crc = 0;

  // The ranges of the file. The first copies share no disk block with anything else.
  [[nodiscard]] FileRange first_metadata() const;
  [[nodiscard]] FileRange body() const;
  [[nodiscard]] FileRange second_metadata() const;
  [[nodiscard]] std::uint64_t file_bytes() const;
};

[[nodiscard]] std::array<std::byte, kFileHeaderBytes> encode_file_header(const FileHeader& header);
// Returns nothing if the size, the magic number or the checksum is wrong. Accepts any version.
[[nodiscard]] std::optional<FileHeader> decode_file_header(Bytes bytes);

struct Run {
  ShardKey shard;
  // It has the records [first, end).
  Offset first;
  Offset end;
  // An index into Head::blocks.
  std::uint32_t block = 0;
  // False if its records are not in the columns. A search has to read its batches instead.
  bool searchable = false;
  // Of its first and last batch.
  WallTime first_append{};
  WallTime last_append{};
  // If it is searchable: the range of the event times, and level_bit() of each level that occurs.
  TimeMs earliest = 0;
  TimeMs latest = 0;
  std::uint32_t levels = 0;
  friend bool operator==(const Run&, const Run&) = default;
};

struct BlockInfo {
  // In the body.
  PartLocation header;
  // False if the Bloom filter lacks this block's keys.
  bool has_keys = false;
  // RecordKeys::omitted of all its records.
  std::uint32_t omitted_keys = 0;
  // RecordKeys::id_bytes_max of all its records. Version 1 does not store it.
  std::optional<std::uint32_t> id_bytes_max = std::nullopt;
  friend bool operator==(const BlockInfo&, const BlockInfo&) = default;
};

// A part, and the range of the plain segment that it describes.
struct SegmentPart {
  FileRange range;
  PartLocation part;
  friend bool operator==(const SegmentPart&, const SegmentPart&) = default;
};

// The footer of the plain segment, if it can be computed from the frames.
struct FooterInfo {
  // Empty if it cannot.
  FileRange range;
  GroupIncarnation group;
  friend bool operator==(const FooterInfo&, const FooterInfo&) = default;
};

struct Head {
  // The versions of the rules by which records were split, and by which keys were extracted.
  std::uint32_t splitter_version = 0;
  std::uint32_t keys_version = 0;

  SegmentId segment;
  std::uint64_t segment_bytes = 0;
  // The first disk block of the segment, or nothing.
  std::vector<std::byte> segment_header;
  FooterInfo footer;
  // In the metadata region. The ranges of the pages ascend and do not overlap.
  PartLocation dictionary;
  std::vector<SegmentPart> frame_pages;

  // In the body. The ranges of the plain chunks ascend and do not overlap.
  std::vector<SegmentPart> plain_chunks;
  std::vector<BlockInfo> blocks;
  PartLocation counts;
  FilterPages filter;

  // The directory, in ascending order of shards and offsets. Runs do not overlap.
  std::vector<Run> runs;

  // Returns the runs of a shard that have records at or after `from`.
  [[nodiscard]] std::span<const Run> runs_of(ShardKey shard, Offset from = {}) const;
  friend bool operator==(const Head&, const Head&) = default;
};

[[nodiscard]] PartEncoder encode_head(const Head& head, FileVersion version);
// Fails with kCorrupt if a limit or an order above is violated.
[[nodiscard]] Result<Head> decode_head(Bytes bytes, FileVersion version);

}  // namespace lignum::columns
