#pragma once

// Writes a search index: a column file that has the records of a segment, but not what else is
// needed to restore its bytes (docs/internals/column_format.md). It may lack batches; a search has
// to read those from the segment.

#include <cstddef>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/file_builder.h"
#include "storage/columns/file_head.h"
#include "storage/columns/key_extractor.h"

namespace lignum::columns {

// Methods fail as those of FileBuilder. Not thread-safe.
class IndexWriter {
 public:
  struct Options {
    // As in ColumnWriterOptions.
    Hash128 key;
    FileVersion version = FileVersion::k2;
    KeyExtractor extractor = {};
    CopyableFunction<Result<void>()> check_cancelled = {};
    // The approximate limit for the writer's memory, which includes the file. It also determines
    // the size of the blocks and of the dictionary.
    std::size_t memory_bytes_max = 0;
  };
  explicit IndexWriter(Options options);

  // Adds a batch. The caller passes them in the order of shards and offsets. A batch is left out if
  // it is out of order, cannot be decoded, does not fit into the memory, or is part of a block
  // that does not compress.
  [[nodiscard]] Result<void> add(const Entry& batch);
  // True if there is no memory for further batches.
  [[nodiscard]] bool full() const;
  // Returns the file. Called once.
  [[nodiscard]] Result<std::vector<std::byte>> finish();

 private:
  const std::size_t memory_bytes_max_;
  FileBuilder builder_;
  // The end of the last batch.
  std::pair<ShardKey, Offset> end_;
};

}  // namespace lignum::columns
