#pragma once

// A search in the log: a read of a shard that leaves out the batches which nobody wants, if it can
// without reading them.
//
// A search has no errors. It ends before the first batch that is missing or cannot be read. If it
// gets nowhere, the caller reads as usual (Log::read_shard), which tells what is wrong.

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
// Every batch up to SearchResult::last is either left out because nothing was needed of it, or goes
// to exactly one of tally() and look(). No later batch does. So a judge may count.
class BatchCollector {
 public:
  virtual ~BatchCollector() = default;

  // The next batches are described by `finder`, which has a summary. Returns false if nothing is
  // needed of any batch that it has seen.
  virtual bool begin(SearchIndex& search_index) = 0;
  // The finder is about to be destroyed.
  virtual void end() = 0;

  enum class Need : std::uint8_t {
    kNothing,
    kIndexOnly,  // what the finder has is enough
    kRecords,    // it has to be read
  };
  // Changes no result.
  [[nodiscard]] virtual Need need(const ShardEntry& batch, const SearchIndexBatch& described) = 0;
  // For the batch of the last need(), which was kIndexOnly.
  virtual void collect_from_index() {}

  struct Verdict {
    // The batch is returned.
    bool wanted = true;
    // How many bytes had to be looked at.
    std::size_t bytes = 0;
  };
  [[nodiscard]] virtual Verdict collect(const Entry& batch) = 0;
  // The search should end here.
  [[nodiscard]] virtual bool full() const { return false; }
};

// A search ends when it has read and looked at so many bytes, even if it has found nothing. If it
// has found something, ShardReadOptions::bytes_max is the limit. Bytes are counted, not time, so
// that the simulator can repeat a run.
inline constexpr std::size_t kSearchBytesMax = std::size_t{32} << 20;
// It returns at most so many batches.
inline constexpr std::size_t kSearchBatchesMax = 4096;

// The key of the finders that are in memory only.
inline constexpr Hash128 kInMemoryIndexKey{};
// The key of a sealed segment's finder. It changes with any of its entries.
[[nodiscard]] Hash128 search_index_key(const Segment& segment);

// Searches batches that are in memory: all those of one shard from options.from on.
[[nodiscard]] SearchResult search_entries(std::vector<Entry> entries,
                                          const ShardReadOptions& options,
                                          BatchCollector& collector);

}  // namespace lignum::storage
