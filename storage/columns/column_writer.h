#pragma once

// Converts a plain segment, one file of a Raft group's log, into a column file. The column file is
// both a compressed copy of the segment (column_file.h) and its search index (search/). See
// docs/column_format.md for the format and docs/design/0037-columns.md for the design.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/key_extractor.h"
#include "storage/columns/part_codec.h"
#include "storage/io/file.h"

namespace lignum::columns {

// The segment to convert. The values are those of its storage::SegmentRecord.
struct SegmentLayout {
  GroupIncarnation group;
  SegmentId segment;
  // The frames that are part of the log. For a sealed segment they start at storage::kFramesStart.
  FileRange frames;
  // The position of the footer of a sealed segment. Without it, the file covers only `frames`, and
  // the segment appears to end with them and to have zeros before them. That is for the active
  // segment, whose other bytes may change meanwhile.
  std::optional<std::uint64_t> footer_position;
};

// Limit for ColumnWriterOptions::block_bytes.
inline constexpr std::size_t kBlockBytesMax = std::size_t{4} << 20;

struct ColumnWriterOptions {
  // Identifies the entries of the segment; see ColumnReader::key().
  Hash128 key;
  // Usually columns::key_extractor() of search/filter_keys.h.
  KeyExtractor extractor = {};
  // The uncompressed size of the batches in a block. A larger batch is a block by itself.
  std::size_t block_bytes = std::size_t{2} << 20;
  // A block of at least this size ends with its shard, so that a search of one shard decodes little
  // of the others.
  std::size_t shared_block_bytes = std::size_t{32} << 10;
  // Limit for the decompressed size of all compressed batches. Further ones are not searchable.
  std::size_t decompressed_bytes_max = std::size_t{512} << 20;
  DictionaryLimits dictionary = {};
  // Called after about every block. An error aborts the work, and is returned. May be empty.
  std::function<Result<void>()> check_cancelled = {};
};

// Returns the column file. Every frame and batch has been rebuilt from it and compared with the
// original. The result depends only on the arguments and on the version of zstd. Safe from any
// thread. Besides twice the result, it needs about 30 MiB for 64 MiB of typical logs.
//
//   kCorrupt    a frame in `layout.frames` is invalid, or the segment is shorter than the layout
//   kTooLarge   the segment exceeds kPlainSegmentBytesMax
//   kInternal   a record was not rebuilt correctly. The caller should keep the plain segment
//
// Also returns the errors of File::read_at().
[[nodiscard]] Result<std::vector<std::byte>> write_column_file(const storage::File& segment,
                                                               const SegmentLayout& layout,
                                                               const ColumnWriterOptions& options);

}  // namespace lignum::columns
