#pragma once

// Builds what all column files have: the blocks, the dictionary, the Bloom filter and the head.
// column_writer.h adds the rest of a segment to that, and index_writer.h nothing.

#include <cstddef>
#include <expected>
#include <optional>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/block_writer.h"
#include "storage/columns/bloom_filter.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/io/file.h"

namespace lignum::columns {

// Returns the kInternal error for a structure, such as "the head", that was not written correctly.
[[nodiscard]] std::unexpected<Error> differs_when_read_back(std::string_view what);

// Writes both copies of the header and of the metadata region. Fails like File::write_at().
[[nodiscard]] Result<void> write_around_body(const FileHeader& header, Bytes metadata,
                                             storage::File& out);

// Methods fail as BlockWriter::finish(), and with the error of
// ColumnWriterOptions::check_cancelled. Not thread-safe.
class FileBuilder {
 public:
  FileBuilder(ColumnWriterOptions options, FileContent content);

  // The caller may add parts of its own before the first batch, and spill the body at any time.
  [[nodiscard]] Head& head() { return head_; }
  [[nodiscard]] RegionWriter& metadata() { return metadata_; }
  [[nodiscard]] RegionWriter& body() { return body_; }

  // Returns the batch with its records decompressed, if they are to be stored in the columns.
  [[nodiscard]] InputBatch open_batch(Entry batch);
  // As BlockWriter::add(), but starts a new block when one is full.
  [[nodiscard]] Result<void> add(InputBatch batch);
  // An estimate of the memory in use, without that of the current block.
  [[nodiscard]] std::size_t memory_bytes() const;
  // Writes the last block and the metadata, and returns the header of the file. Called once.
  [[nodiscard]] Result<FileHeader> finish();

 private:
  [[nodiscard]] Result<void> finish_block();
  [[nodiscard]] Result<PartLocation> write_metadata();

  const ColumnWriterOptions options_;
  const FileContent content_;
  RegionWriter metadata_;
  RegionWriter body_;
  DictionaryBuilder dictionary_;
  BloomFilterWriter filter_;
  Head head_;
  std::vector<RunCounts> counts_;
  std::optional<BlockWriter> block_;
  // The shard of the last batch.
  ShardKey shard_;
  std::size_t decompressed_bytes_ = 0;
};

}  // namespace lignum::columns
