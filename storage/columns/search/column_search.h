#pragma once

// Searches and counts the records of a column file. The results equal those of applying the query
// to every record, but most records are decided from the directory, the Bloom filter and the
// templates, without being rebuilt (docs/design/0037-columns.md).
//
// The unit of work is a run (file_head.h), which is at most one block of about 2 MiB:
//
//     ColumnSearch search(reader, query);
//     for (const Run& run : reader->head().runs_of(shard, from)) {
//       if (!run.searchable) { /* read its batches from the log */ continue; }
//       TRY_ASSIGN(offsets, search.find(run, {.from = from}));
//       TRY(search.read(run, offsets, send));
//     }

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/block_filter.h"
#include "storage/columns/search/record_counts.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"

namespace lignum::columns {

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

// The work of a search so far. It does not depend on time, so it can serve as a budget.
struct SearchStats {
  std::size_t blocks_opened = 0;
  std::uint64_t decoded_bytes = 0;
  // The records that were rebuilt and passed to the query's matcher.
  std::uint64_t records_examined = 0;
  // True if the search went on without a part that it could not read.
  bool skipped_corruption = false;
};

// True if the file was written by the rules of this build. Otherwise searches are correct but slow.
[[nodiscard]] bool has_current_rules(const Head& head);

// One query on one file. It keeps the last block, so runs that share one should be consecutive.
// Not thread-safe; for a parallel search, give each thread its own object and its own runs.
//
// Each `run` must be a searchable element of the reader's Head::runs (CHECKed). Methods fail as
// ColumnReader does; after kCorrupt the caller should read the run's batches from the log, which
// reports the corruption. If a query::MatchGuard fails, the caller must discard the object.
class ColumnSearch {
 public:
  // If set, `memory` is called with an estimate of the bytes in use whenever that has grown by a
  // quarter. Its error aborts the method and is returned. kTooLarge means that the work on one
  // block exceeds kBlockMemoryBytesMax.
  ColumnSearch(std::shared_ptr<const ColumnReader> reader, query::Query query,
               MemoryCheck memory = {});
  ColumnSearch(const ColumnSearch&) = delete;
  ColumnSearch& operator=(const ColumnSearch&) = delete;

  // Returns the result of the query and the scope for the run as a whole. Opens no block.
  [[nodiscard]] query::MatchExtent extent_of(const Run& run, const SearchScope& scope = {});
  // Returns the number of records of the run that find() and count() may have to rebuild.
  [[nodiscard]] Result<std::size_t> undecided(const Run& run);

  // Returns the offsets of the matching records in ascending order.
  [[nodiscard]] Result<std::vector<Offset>> find(const Run& run, const SearchScope& scope = {});

  // Rebuilds the records at `offsets`, which lie in the run and ascend or descend, and passes each
  // to `visit` until it returns false. A record is valid during that call; its `stream` is not set.
  [[nodiscard]] Result<void> read(const Run& run, std::span<const Offset> offsets,
                                  FunctionRef<bool(const ReadRecord&)> visit);

  // Spares read() the rebuilding of records of which the caller needs only some fields.
  struct Projection {
    // As in a query.
    std::span<const std::string> names;
    // Receives a record with only its event time and level, and its first value of each name.
    // Returns false if it needs the whole record.
    FunctionRef<bool(const ReadRecord&, std::span<const std::optional<std::string_view>>)> accept;
    // If set, a record with the same level and values as an accepted one may be counted instead of
    // being passed to `accept`. This then receives these values again, and the count. Returns false
    // to end the read.
    using Repeat = FunctionRef<bool(
        const ReadRecord&, std::span<const std::optional<std::string_view>>, std::uint64_t)>;
    std::optional<Repeat> repeat = std::nullopt;
  };
  // Like read(), but first offers each record to `projection`, if its columns tell the values.
  [[nodiscard]] Result<void> read(const Run& run, std::span<const Offset> offsets,
                                  const Projection& projection,
                                  FunctionRef<bool(const ReadRecord&)> visit);

  // Returns an excerpt of the batch that has offsets.front(): those of its records that have one of
  // the ascending `offsets`, with placeholders (storage/format/record_erasure.h) between them. Its
  // header has only what describes the batch, and no position in the log.
  struct Excerpt {
    Entry batch;
    // The end of the whole batch.
    Offset end;
  };
  [[nodiscard]] Result<Excerpt> excerpt(const Run& run, std::span<const Offset> offsets);

  // Counts the matching records. The result has at most one group for each record of the run.
  [[nodiscard]] Result<Counts> count(const Run& run, const CountBy& by,
                                     const SearchScope& scope = {});

  [[nodiscard]] SearchStats stats() const;
  [[nodiscard]] const ColumnReader& reader() const { return *reader_; }

  // Frees the open block, resets stats() and replaces the memory check. What the search knows about
  // the templates and the Bloom filter remains, and speeds up the search of the next shard.
  void restart(MemoryCheck memory);
  // An estimate of the memory that remains after restart(), including the reader's.
  [[nodiscard]] std::size_t retained_bytes() const;

 private:
  // The batches of a run in the open block, and the row of the run's first record.
  struct RunRows {
    std::span<const BlockBatch> batches;
    std::size_t first_row = 0;
  };

  [[nodiscard]] Result<RunRows> open(const Run& run);
  void close_block();
  // The run is open. Rebuilds one of its records.
  [[nodiscard]] Result<ReadRecord> record_at(const Run& run, const RunRows& located, Offset offset);
  // Sets extents_ for the open block.
  [[nodiscard]] Result<void> evaluate();
  // The run is open.
  [[nodiscard]] Result<std::vector<std::uint32_t>> matching_rows(const Run& run,
                                                                 const RunRows& located,
                                                                 const SearchScope& scope);
  [[nodiscard]] Result<bool> matches(std::size_t row);
  [[nodiscard]] Result<void> check_memory(std::size_t bytes);
  // A block reports a refusal of its budget as corruption. This restores the actual error.
  template <class T>
  [[nodiscard]] Result<T> with_refusal(Result<T> result);

  const std::shared_ptr<const ColumnReader> reader_;
  const query::Query query_;
  MemoryCheck memory_;
  std::size_t memory_granted_ = 0;
  // The cache may evict the reader's metadata, so the search pays for it too.
  std::size_t metadata_bytes_ = 0;
  std::optional<Error> refusal_;
  BlockFilter filter_;
  // Without the open block's decoded bytes.
  SearchStats stats_;
  std::vector<FieldView> fields_;

  std::uint32_t block_number_ = 0;
  std::unique_ptr<BlockReader> block_;
  // The filter's result for each row of the open block; computed on first use.
  std::vector<query::MatchExtent> extents_;
  std::optional<BlockCounter> counter_;
};

}  // namespace lignum::columns
