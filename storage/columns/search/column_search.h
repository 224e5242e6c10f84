#pragma once

// Searches the records of a column file. The results equal those of applying the query to every
// record, but most records are decided from the directory, the Bloom filter and the templates,
// without being rebuilt (docs/design/0020-search.md).
//
// The unit of work is a block of about 2 MiB, with any number of its runs (file_head.h):
//
//     ColumnSearch search(reader, query);
//     TRY_ASSIGN(found, search.select(runs_of_one_block));
//     if (!found.rows.empty()) TRY(sink.add(*found.block, found.rows, bytes_max));

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/format/compression.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/vector.h"
#include "storage/query/query.h"

namespace lignum::columns {

class ColumnRows;

// Restricts a search to the records with these levels, offsets and append times. The upper bounds
// are exclusive. A column file also has trimmed records, so `from` must not be below the start of
// the shard.
struct SearchScope {
  std::uint32_t level_mask = kLevelMaskAll;
  Offset from = {};
  Offset below{std::numeric_limits<std::uint64_t>::max()};
  WallTime since = WallTime::min();
  WallTime until = WallTime::max();
};

// The part of a run that is searched.
struct ScopedRun {
  const Run* run = nullptr;
  SearchScope scope = {};
  // The name of the run's stream. It must stay valid as long as the selected rows are used.
  std::string_view stream = {};
  // The number that the rows report, if it is not the stored one, as for a shard that has moved.
  std::optional<ShardNumber> shard = std::nullopt;
};

// The work of a search so far. It does not depend on time, so it can serve as a budget.
struct SearchStats {
  std::size_t blocks_opened = 0;
  // The size of the parts of blocks that were read, after decompression.
  std::uint64_t decompressed_bytes = 0;
  // The memory that was filled from these parts, which is a measure of the work.
  std::uint64_t decoded_bytes = 0;
  // The rows of the opened blocks that were within the scope.
  std::uint64_t rows_examined = 0;
  // The records that were rebuilt from all their columns.
  std::uint64_t records_rebuilt = 0;
  // True if the search went on without a part that it could not read.
  bool skipped_corruption = false;
};

// True if the file was written by the rules of this build. Otherwise its Bloom filter is not used,
// or a search that needs a block fails with kUnsupported.
[[nodiscard]] bool has_current_rules(const ColumnReader& reader);

// One query on one file. It keeps the last block open, and what it has learned about the file's
// shapes and templates. Not thread-safe.
//
// Each run must be a searchable element of the reader's Head::runs (CHECKed). Methods fail as those
// of ColumnReader and query::RowBlock; after kCorrupt the caller should read the runs' batches from
// the log, which reports the corruption. If a query::MatchGuard fails, the caller must discard the
// object.
class ColumnSearch {
 public:
  // If set, `memory` is called with an estimate of the bytes in use, including the arena of the
  // rows, whenever that has grown by a quarter. Its error aborts the method and is returned.
  // kTooLarge means that the work on one block exceeds kBlockMemoryBytesMax.
  //
  // A slow pattern can take minutes for one block. If `is_overdue` is set, a filter that examines
  // much text polls it, and fails with kTimeout, so that the caller can go on batch by batch.
  ColumnSearch(std::shared_ptr<const ColumnReader> reader, query::Query query,
               MemoryCheck memory = {}, CopyableFunction<bool()> is_overdue = {});
  ColumnSearch(const ColumnSearch&) = delete;
  ColumnSearch& operator=(const ColumnSearch&) = delete;
  ~ColumnSearch();

  // Returns the result of the query and the scope for the run as a whole. Opens no block.
  [[nodiscard]] query::MatchExtent extent_of(const Run& run, const SearchScope& scope = {});

  // Adds the run to the sink as counted rows (sink.h), without opening its block. Returns false,
  // and adds nothing, unless all its records match and the directory or the precomputed counts have
  // what the sink reads. Fails only as Sink::add().
  [[nodiscard]] Result<bool> add_counted(const ScopedRun& part, query::Sink& sink,
                                         std::size_t bytes_max);
  // True if add_counted() would add the run.
  [[nodiscard]] bool has_counts(const ScopedRun& part, const query::Sink& sink);

  // Valid until the next call of add_counted(), has_counts(), select() or excerpt().
  struct Matches {
    // May be null if there are no rows.
    query::RowBlock* block = nullptr;
    query::Selection rows = {};
  };
  // Returns the matching records of distinct runs of one block, which are in the order of
  // Head::runs (CHECKed). Opens the block only if extent_of() leaves a match possible.
  [[nodiscard]] Result<Matches> select(std::span<const ScopedRun> parts);

  // Returns an excerpt of the batch that has offsets.front(): those of its records that have one of
  // the ascending `offsets`, with placeholders (storage/format/record_erasure.h) between them. Its
  // header has only what describes the batch, and no position in the log.
  struct Excerpt {
    Entry batch;
    // The end of the whole batch.
    Offset end;
  };
  [[nodiscard]] Result<Excerpt> excerpt(const Run& run, std::span<const Offset> offsets);

  [[nodiscard]] SearchStats stats() const;
  [[nodiscard]] const ColumnReader& reader() const { return *reader_; }

 private:
  // Fills `rows`, which must use the arena of rows_, with what add_counted() adds.
  [[nodiscard]] bool count(const ScopedRun& part, const query::Sink& sink, query::RecordRows& rows);

  const std::shared_ptr<const ColumnReader> reader_;
  const query::Query query_;
  const std::unique_ptr<ColumnRows> rows_;
  std::uint64_t rows_examined_ = 0;
};

}  // namespace lignum::columns
