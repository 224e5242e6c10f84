#pragma once

// Searches in the log: shard reads that filter out unwanted batches, if possible without reading
// them. A shard is one ordered part of a stream, like a Kafka partition; each of its log entries
// holds one batch of records. A search index (storage/search) summarizes a range of batches, so
// that a search can rule them out unread. server/search implements BatchCollector for queries and
// counts.
//
// A search never fails. It stops before the first missing or unreadable batch. If it makes no
// progress, the caller falls back to Log::read_shard, which reports the error.

#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/log/log.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"
#include "storage/search/search_index.h"

namespace lignum::storage {

// Decides what a search does with each batch. Serves one read; used by one thread at a time.
//
// Every batch up to SearchResult::last is either skipped as Need::kNothing, or passed to exactly
// one of collect_from_index() and collect(). No later batch is passed, so a collector can count
// records exactly.
class BatchCollector {
 public:
  virtual ~BatchCollector() = default;

  // Announces that `search_index`, which has a summary, covers the next batches. Returns false if
  // none of the batches that it covers is needed.
  virtual bool begin(SearchIndex& search_index) = 0;
  // Called before the search index is destroyed.
  virtual void end() = 0;

  enum class Need : std::uint8_t {
    kNothing,
    kIndexOnly,  // the search index is sufficient
    kRecords,    // the batch must be read
  };
  // Decides how much of a batch is needed, without affecting the results. `batch` and `described`
  // are its entries in the segment's index and in the search index.
  [[nodiscard]] virtual Need need(const ShardEntry& batch, const SearchIndexBatch& described) = 0;
  // Processes the batch of the last need(), which returned kIndexOnly, from the search index alone.
  virtual void collect_from_index() {}

  struct Verdict {
    // True if the search should return the batch.
    bool wanted = true;
    // Number of bytes examined.
    std::size_t bytes = 0;
  };
  // Examines the records of a batch that was read.
  [[nodiscard]] virtual Verdict collect(const Entry& batch) = 0;
  // True if the search should stop.
  [[nodiscard]] virtual bool full() const { return false; }
};

// A search stops after it has read and examined this many bytes, even if it has found nothing. Once
// it has a match, ShardReadOptions::bytes_max is the limit. The budget is in bytes rather than
// time, so that simulations are deterministic.
inline constexpr std::size_t kSearchBytesMax = std::size_t{32} << 20;
// Maximum number of batches that a search returns.
inline constexpr std::size_t kSearchBatchesMax = 4096;

// A key ties a search index to the entries that it describes. In-memory indexes all use this one.
inline constexpr Hash128 kInMemoryIndexKey{};
// Returns the key of a sealed segment's search index, which changes if any of its entries does.
[[nodiscard]] Hash128 search_index_key(const Segment& segment);

// Searches batches that are in memory: all those of one shard from options.from on.
[[nodiscard]] SearchResult search_entries(std::vector<Entry> entries,
                                          const ShardReadOptions& options,
                                          BatchCollector& collector);

}  // namespace lignum::storage
