#pragma once

// Searches in the log: shard reads that filter out unwanted batches, if possible without reading
// them. A shard is one ordered part of a stream, like a Kafka partition; each of its log entries
// holds one batch of records. A search index (storage/columns) has the records of a range of
// batches as columns, and lists them in runs of consecutive batches of one shard. server/search
// implements BatchCollector for queries and counts.
//
// A search never fails. It stops before the first missing or unreadable batch. If it makes no
// progress, the caller falls back to Log::read_shard, which reports the error.

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/log/log.h"
#include "storage/log/segment.h"

namespace lignum::columns {
class ColumnReader;
struct Run;
}  // namespace lignum::columns

namespace lignum::storage {

// Decides what a search does with each batch. Serves one read; used by one thread at a time.
//
// Every batch up to SearchResult::last is skipped for its levels or event times, settled by
// select(), or passed to collect(). No later batch is settled or passed, so a collector can count
// records exactly.
class BatchCollector {
 public:
  virtual ~BatchCollector() = default;

  // Announces the search index of the next runs. Returns false if it is outdated; it is then not
  // used, and is rebuilt.
  [[nodiscard]] virtual bool begin(std::shared_ptr<const columns::ColumnReader> search_index) = 0;
  // Called after a successful begin(). Releases the search index, and returns false if it was found
  // to be corrupt.
  [[nodiscard]] virtual bool end() = 0;

  // The records [from, below) of a searchable run.
  struct RunRange {
    const columns::Run& run;
    Offset from;
    Offset below;
    // True if reading the run's batches means rebuilding them from the same columns.
    bool compressed = false;
    // False if the run is such a small share of its block that reading its batches costs less than
    // decoding the block.
    bool may_open_block = true;
  };
  // Stands in for a batch in the result: a shorter batch that has all its matching records.
  struct Excerpt {
    Entry batch;
    // The end of the whole batch.
    Offset end;
  };
  struct Selection {
    // The batches that have these ascending offsets must be read; all batches if this is not set.
    // The others are settled. A collector that counts may do so only if the list is empty.
    std::optional<std::vector<Offset>> offsets = std::nullopt;
    // Number of bytes decoded.
    std::size_t bytes = 0;
    // If set, the search calls this instead of reading a batch, with the rest of `offsets` from the
    // batch's first one on. If it returns nothing, the batches are read. Valid until the next call
    // of the collector.
    std::function<std::optional<Excerpt>(std::span<const Offset>)> excerpt = nullptr;
  };
  [[nodiscard]] virtual Selection select(const RunRange& range) = 0;

  struct Verdict {
    // True if the search should return the batch.
    bool wanted = true;
    // Number of bytes examined.
    std::size_t bytes = 0;
  };
  // Examines the records of a batch that was read.
  [[nodiscard]] virtual Verdict collect(const Entry& batch) = 0;
  // True if the collector ignores every record whose event time is `latest` or earlier.
  [[nodiscard]] virtual bool ignores_until(TimeMs /*latest*/) const { return false; }
  // True if the search should stop.
  [[nodiscard]] virtual bool full() const { return false; }
};

// The search indexes that one thread keeps open while it searches several shards. With many small
// shards, opening an index for each of them would take longer than searching it. Not thread-safe.
class OpenSearchIndexes {
 public:
  // Limits for what is kept. Each of the searches covers at most kIndexesMax segments, so that the
  // next shard finds the same ones.
  static constexpr std::size_t kIndexesMax = 16;
  static constexpr std::size_t kBytesMax = std::size_t{8} << 20;

  // The key of an index on disk, or the address of one in memory, which its reader keeps alive.
  using Id = std::variant<Hash128, const std::byte*>;

  // Returns null if the index is not kept.
  [[nodiscard]] std::shared_ptr<const columns::ColumnReader> find(const Id& id) const;
  // Keeps the index, unless a limit is reached.
  void add(const Id& id, std::shared_ptr<const columns::ColumnReader> reader);

 private:
  std::vector<std::pair<Id, std::shared_ptr<const columns::ColumnReader>>> readers_;
};

// A search stops after it has read and examined this many bytes, even if it has found nothing. Once
// it has a match, ShardReadOptions::bytes_max is the limit. The budget is in bytes rather than
// time, so that simulations are deterministic.
inline constexpr std::size_t kSearchBytesMax = std::size_t{32} << 20;
// Maximum number of batches that a search returns.
inline constexpr std::size_t kSearchBatchesMax = 4096;

// Returns the key of a sealed segment's search index, which changes if any of its entries does.
[[nodiscard]] Hash128 search_index_key(const Segment& segment);

// Searches batches that are in memory: all those of one shard from options.from on.
[[nodiscard]] SearchResult search_entries(std::vector<Entry> entries,
                                          const ShardReadOptions& options,
                                          BatchCollector& collector);

}  // namespace lignum::storage
