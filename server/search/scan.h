#pragma once

// Applies a query to the shards of one job (docs/design/0020-search.md). The log
// (storage/log/log_search.h) presents their records as blocks of column files where it can, and
// otherwise as batches. A scan either selects the batches that have a match, or adds the matches to
// one query::Sink for all shards.
//
// A block that cannot be used, because it is corrupt or needs too much memory or time, is read
// again as batches. Such a batch is in turn returned unexamined, and the client filters or
// aggregates it, or reports its error. A sink adds all rows of a call or none, so no record is
// counted twice.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_search.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/vector.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"

namespace lignum::server {

// The work of a scan, as described by SearchStats in net/proto/client.proto.
struct ScanStats {
  std::uint64_t segments_read = 0;
  std::uint64_t segments_skipped = 0;
  std::uint64_t blocks_read = 0;
  std::uint64_t blocks_skipped = 0;
  std::uint64_t batches_read = 0;
  std::uint64_t bytes_decompressed = 0;
  std::uint64_t rows_examined = 0;
  std::uint64_t rows_scanned = 0;
  std::uint64_t rows_rebuilt = 0;
  std::string_view scan_reason;
};

struct ScanOptions {
  // Receives the matches. If it is null, the search returns their batches.
  query::Sink* sink = nullptr;
  // Without a sink: narrows the matches of a block further. Its errors are ignored.
  CopyableFunction<Result<query::Selection>(query::RowBlock&, query::Selection)> row_filter = {};
  // The levels and append times of the records. The offsets are those of each shard.
  columns::SearchScope scope = {};
  // The names must outlive the scan.
  CopyableFunction<std::string_view(StreamId)> stream_name = [](StreamId) { return ""; };
  // The limit for Sink::bytes(). The default leaves space in a message for the largest batch.
  std::size_t state_bytes_max = std::size_t{6} << 20;
  // Receives the total that the scan and its sink need, and may refuse it.
  MemoryCheck memory = {};
  // Polled during the work. Its error ends the scan.
  CopyableFunction<Result<void>()> check = [] { return Result<void>(); };
  // The scan ends with the first block or batch after its time slice, so that other jobs can run
  // and the client sees progress. The simulator's clock does not advance during a job.
  CopyableFunction<MonotonicTime()> now = [] { return MonotonicTime(); };
  Duration slice = 200 * kMillisecond;
};

// Runs once, on a thread without a query::MatchGuard.
class Scan final : private storage::BatchCollector {
 public:
  Scan(query::Query query, ScanOptions options);

  // Returns the results of the plan. Fails like query::MatchGuard::status(), and the caller must
  // then discard the sink.
  [[nodiscard]] Result<std::vector<storage::SearchResult>> run(storage::SearchPlan plan);
  [[nodiscard]] const ScanStats& stats() const { return stats_; }

 private:
  bool begin(std::shared_ptr<const columns::ColumnReader> search_index) override;
  bool end() override;
  void end_segment() override;
  std::size_t select(std::span<RunRange> ranges, bool may_open_block) override;
  std::optional<Excerpt> excerpt(const columns::Run& run, std::span<const Offset> offsets) override;
  Verdict collect(const storage::SearchedShard& shard, Entry& batch, bool has_match) override;
  bool needs_records(const RunRange& range) override;
  [[nodiscard]] bool ignores(const Summary& records) const override;
  bool full() override;

  [[nodiscard]] columns::ScopedRun part_of(const RunRange& range) const;
  [[nodiscard]] Result<void> select_runs(std::span<RunRange> ranges, bool may_open_block);
  [[nodiscard]] Result<void> select_rows(std::span<RunRange* const> ranges,
                                         std::span<const columns::ScopedRun> parts);
  // Leaves the rest of the search index to collect().
  void give_up(const Error& error);
  void close_index();

  // These return true if the batch must be returned. `bytes` receives its uncompressed size.
  [[nodiscard]] Result<bool> examine(const storage::SearchedShard& shard, const Entry& batch,
                                     std::size_t& bytes);
  [[nodiscard]] Result<bool> examine_records(const storage::SearchedShard& shard,
                                             const ReadRecord& place, BatchReader& reader,
                                             bool all_match);
  // True if one counted row can stand for a batch whose records all match the query.
  [[nodiscard]] bool is_uniform(const storage::SearchedShard& shard, const Entry& batch) const;

  [[nodiscard]] Result<void> add(query::RowBlock& block, query::Selection rows);
  void note_failure(const Error& error);
  void start_guard();
  // Returns a check that records one kind of memory in `held`, and requests the total.
  [[nodiscard]] MemoryCheck meter(std::size_t& held);

  const query::Query query_;
  const ScanOptions options_;
  ScanStats stats_;
  // The number of blocks and batches that were read before the current segment.
  std::uint64_t earlier_reads_ = 0;
  bool has_rows_ = false;
  bool is_state_full_ = false;

  std::unique_ptr<query::MatchGuard> guard_;
  // Set by the first full(), so that a job that starts slowly still makes progress.
  std::optional<MonotonicTime> slice_end_;
  MonotonicTime filter_deadline_;
  MonotonicTime stages_deadline_ = MonotonicTime::max();
  bool are_stages_overdue_ = false;
  bool has_stopped_stages_ = false;

  // The search of the current index. Null after an error.
  std::unique_ptr<columns::ColumnSearch> search_;
  bool is_corrupt_ = false;
  std::size_t index_bytes_ = 0;

  // The current batch.
  std::size_t batch_bytes_ = 0;
  std::size_t arena_bytes_ = 0;
  const MemoryCheck batch_memory_ = meter(batch_bytes_);
  query::Arena arena_{meter(arena_bytes_)};
  query::RecordRows records_{arena_};
  std::vector<FieldView> fields_;
};

}  // namespace lignum::server
