#pragma once

// Searches in the log: shard reads that filter out unwanted batches, if possible without reading
// them. Each log entry of a shard holds one batch of records. A search index (storage/columns) has
// the records of a range of batches as columns, and lists them in runs of consecutive batches of
// one shard. server/search implements BatchCollector for queries and counts.
//
// A search visits each segment once for all its shards, and passes the runs that share a block to
// the collector together. Every shard still advances in the order of its offsets.
//
// A search never fails. A shard stops before its first missing or unreadable batch. If it has made
// no progress, the caller falls back to LogReader::read_shard, which reports the error.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/log/log_reader.h"
#include "storage/log/segment.h"

namespace lignum::columns {
class ColumnReader;
struct Run;
}  // namespace lignum::columns

namespace lignum::storage {

// Decides what a search does with each batch. Serves one search; used by one thread at a time.
//
// Every batch up to SearchResult::last is skipped for its levels or times, settled by
// select(), or accepted by collect(). No later batch is settled or accepted, so a collector can
// count records exactly.
class BatchCollector {
 public:
  virtual ~BatchCollector() = default;

  // Announces the search index of the next runs. Returns false if it is outdated; it is then not
  // used, and is rebuilt.
  [[nodiscard]] virtual bool begin(std::shared_ptr<const columns::ColumnReader> search_index) = 0;
  // Called after a successful begin(). Releases the search index, and returns false if it was found
  // to be corrupt.
  [[nodiscard]] virtual bool end() = 0;
  // Called after each segment that has records in the range of the search.
  virtual void end_segment() = 0;

  // The records [from, below) of a searchable run.
  struct RunRange {
    const SearchedShard* shard = nullptr;
    const columns::Run* run = nullptr;
    Offset from;
    Offset below;
    // The result of select(): the ascending offsets of the matches. The batches without one are
    // settled. A collector that has counted the matches sets an empty list. If there is no list,
    // all batches are passed to collect().
    std::optional<std::vector<Offset>> offsets = std::nullopt;
  };
  // Examines ranges of distinct shards in one block, which are in the order of their runs, and
  // returns the number of bytes decoded. `may_open_block` is false if they are such a small share
  // of the block that reading their batches costs less than decoding it.
  [[nodiscard]] virtual std::size_t select(std::span<RunRange> ranges, bool may_open_block) = 0;

  // Stands in for a batch in the result: a shorter batch that has all its matching records.
  struct Excerpt {
    Entry batch;
    // The end of the whole batch.
    Offset end;
  };
  // In a compressed segment, the search calls this instead of rebuilding a whole batch, with the
  // rest of RunRange::offsets from the batch's first one on. Without a result, it reads the batch.
  [[nodiscard]] virtual std::optional<Excerpt> excerpt(const columns::Run& run,
                                                       std::span<const Offset> offsets) = 0;

  struct Verdict {
    enum class Action : std::uint8_t {
      kSkip,
      kReturn,
      kStop,  // the batch is not accepted, and the search of its shard ends before it
    };
    Action action = Action::kSkip;
    // Number of bytes examined.
    std::size_t bytes = 0;
  };
  // Examines a batch that was read, and replaces its erased records by placeholders. `has_match` is
  // true if select() has found one in it.
  [[nodiscard]] virtual Verdict collect(const SearchedShard& shard, Entry& batch,
                                        bool has_match) = 0;
  // True if select() would need the block or the batches of this range. Settles nothing.
  [[nodiscard]] virtual bool needs_records(const RunRange& range) = 0;

  // Inclusive bounds for the event times, levels and append times of some records.
  struct Summary {
    TimeMs earliest = std::numeric_limits<TimeMs>::min();
    TimeMs latest = std::numeric_limits<TimeMs>::max();
    std::uint32_t levels = kLevelMaskAll;
    WallTime first_append = WallTime::min();
    WallTime last_append = WallTime::max();
  };
  // True if the collector ignores all such records.
  [[nodiscard]] virtual bool ignores(const Summary& records) const = 0;
  // True if the search should stop. Not called before the search has made progress.
  [[nodiscard]] virtual bool full() = 0;
};

// A search of one shard stops after it has read and examined this many bytes, even if it has found
// nothing. Once it has a match, SearchOptions::bytes_max is the limit. A search of several shards
// has up to eight times as much. The budget is in bytes rather than time, so that simulations are
// deterministic.
inline constexpr std::size_t kSearchBytesMax = std::size_t{32} << 20;

// The batches of a shard from SearchedShard::from on, whatever their levels.
struct ShardBatches {
  SearchedShard shard;
  std::vector<Entry> batches = {};
  // True if a gap between them is the work of compaction, and not a missing batch.
  bool compacted = false;
};
// Searches batches that are in memory.
[[nodiscard]] std::vector<SearchResult> search_entries(std::vector<ShardBatches> shards,
                                                       const SearchOptions& options,
                                                       BatchCollector& collector);

// True if a search of these shards needs more of a bundle (column_bundle.h) than its sidecar has.
[[nodiscard]] bool needs_records(const Segment& sidecar, std::span<const SearchedShard> shards,
                                 BatchCollector& collector);
// Searches a bundle or its sidecar. In a sidecar, a shard stops where it needs records.
[[nodiscard]] std::vector<SearchResult> search_bundle(const SegmentPtr& bundle,
                                                      std::span<const SearchedShard> shards,
                                                      const SearchOptions& options,
                                                      BatchCollector& collector);

}  // namespace lignum::storage
