#pragma once

// Converts a plain segment, one file of a Raft group's log, into a column file. The column file is
// both a compressed copy of the segment (column_file.h) and its search index (search/). See
// docs/internals/column_format.md for the format and docs/design/0020-search.md for the design.

#include <cstddef>
#include <cstdint>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/columns/bloom_filter.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/file_head.h"
#include "storage/columns/key_extractor.h"
#include "storage/format/record_batch.h"
#include "storage/io/file.h"

namespace lignum::columns {

// The sealed segment to convert. The values are those of its storage::SegmentRecord.
struct SegmentLayout {
  GroupIncarnation group;
  SegmentId segment;
  // The end of the frames that are part of the log.
  std::uint64_t frames_end = 0;
  std::uint64_t footer_position = 0;
};

// Limit for ColumnWriterOptions::block_bytes.
inline constexpr std::size_t kBlockBytesMax = std::size_t{4} << 20;

struct ColumnWriterOptions {
  // Identifies the entries of the segment; see ColumnReader::key().
  Hash128 key;
  FileVersion version = FileVersion::k2;
  // Usually columns::key_extractor() of search/filter_keys.h.
  KeyExtractor extractor = {};
  // The uncompressed size of the batches in a block. A larger batch is a block by itself.
  std::size_t block_bytes = std::size_t{2} << 20;
  // A block of at least this size ends with its shard, so that a search of one shard decodes little
  // of the others.
  std::size_t shared_block_bytes = std::size_t{32} << 10;
  // Limit for the decompressed size of all compressed batches. Further ones are not searchable.
  std::size_t decompressed_bytes_max = std::size_t{512} << 20;
  // A batch that decompresses to more than this many times its size is not searchable either. The
  // default excludes none.
  std::size_t expansion_max = kBatchBytesMax;
  // The records of a larger batch, after decompression, are not stored in the columns.
  std::size_t batch_bytes_max = kBatchBytesMax;
  // Further blocks are left out of the Bloom filter.
  std::size_t filter_keys_max = BloomFilterWriter::kKeysMax;
  DictionaryLimits dictionary = {};
  // Called after about every block. An error aborts the work, and is returned. May be empty.
  CopyableFunction<Result<void>()> check_cancelled = {};
  // If true, blocks of ordinary batches are not read back. The caller must then compare the file
  // with the segment (verify_column_file()), and write it again without this option if they differ.
  bool caller_verifies = false;
};

// Writing a block and reading it back takes about this many times the size of its batches.
inline constexpr std::size_t kBlockMemoryFactor = 8;

// Returns the limits with which a writer needs about `memory_bytes`.
[[nodiscard]] ColumnWriterOptions options_within(std::size_t memory_bytes);

// Writes the column file to the empty file `out`, without syncing it, and returns its size. Every
// frame and batch has been rebuilt from the columns and compared with the original, unless
// `caller_verifies` is set. The result depends only on the arguments and on the version of zstd.
// Safe from any thread.
//
//   kCorrupt    a frame is invalid, or the segment is shorter than the layout
//   kTooLarge   the segment exceeds kPlainSegmentBytesMax
//   kInternal   a record was not rebuilt correctly. The caller should keep the plain segment
//
// Also returns the errors of the two files.
[[nodiscard]] Result<std::uint64_t> write_column_file(const storage::File& segment,
                                                      const SegmentLayout& layout,
                                                      const ColumnWriterOptions& options,
                                                      storage::File& out);

}  // namespace lignum::columns
