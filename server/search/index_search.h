#pragma once

// Answers a query from a search index (storage/columns), where that is faster than reading the
// batches. A run is a sequence of batches of one shard in the index; a block is the unit in which
// the index is decoded. The collectors of filter_and_count.h use this class.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/types.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/log/log_search.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"

namespace lignum::server {

// Keeps the searches of one query between the shards that one thread searches, so that they examine
// the templates of an index only once. Not thread-safe.
class IdleSearches {
 public:
  // `memory` is called with the total that would be kept, and may refuse it.
  explicit IdleSearches(MemoryCheck memory) : memory_(std::move(memory)) {}

  // Removes and returns the search of this index, or null.
  [[nodiscard]] std::unique_ptr<columns::ColumnSearch> take(const columns::ColumnReader& index);
  // Keeps the search, within the limits of storage::OpenSearchIndexes.
  void put(std::unique_ptr<columns::ColumnSearch> search);

 private:
  const MemoryCheck memory_;
  std::vector<std::unique_ptr<columns::ColumnSearch>> searches_;
};

// It never fails: after corruption or a lack of memory, the caller has to read the remaining
// batches of the index. Not thread-safe, and must not be moved between begin() and end().
class IndexSearch {
 public:
  using RunRange = storage::BatchCollector::RunRange;

  // `idle` may be null, and must outlive this object.
  explicit IndexSearch(IdleSearches* idle) : idle_(idle) {}

  // As the methods of storage::BatchCollector. `memory` may be empty, and must outlive end().
  [[nodiscard]] bool begin(std::shared_ptr<const columns::ColumnReader> search_index,
                           const query::Query& query, const MemoryCheck& memory);
  [[nodiscard]] bool end();

  // These return the offsets or the counts of the matching records, or nothing if the caller has to
  // read the batches.
  [[nodiscard]] std::optional<std::vector<Offset>> find(const RunRange& range);
  [[nodiscard]] std::optional<Counts> count(const RunRange& range, const CountBy& by,
                                            const columns::SearchScope& scope);
  // Like count(), but only if that needs no block.
  [[nodiscard]] std::optional<Counts> count_from_directory(const RunRange& range, const CountBy& by,
                                                           const columns::SearchScope& scope);
  // Returns ColumnSearch::excerpt(), or nothing if the caller has to read the batch.
  [[nodiscard]] std::optional<storage::BatchCollector::Excerpt> excerpt(
      const columns::Run& run, std::span<const Offset> offsets);
  // Passes the matching records to `visit` until it returns false. Returns false if that failed,
  // possibly after some of them. `projection` is optional, and as in ColumnSearch::read().
  [[nodiscard]] bool read(const RunRange& range, const columns::SearchScope& scope,
                          const columns::ColumnSearch::Projection* projection,
                          FunctionRef<bool(const ReadRecord&)> visit);

  // Returns the bytes that were decoded since the last call.
  [[nodiscard]] std::size_t take_decoded_bytes();
  // The memory that the search of the current index may hold.
  [[nodiscard]] std::size_t memory_bytes() const { return memory_bytes_; }

 private:
  // True if the block leaves at most this fraction of the run's records to be rebuilt.
  [[nodiscard]] bool block_decides(const RunRange& range, std::uint64_t divisor);
  // Stops using the index if the result is an error.
  template <class T>
  [[nodiscard]] std::optional<T> checked(Result<T> result);
  void give_up(const Error& error);

  IdleSearches* idle_;
  std::shared_ptr<const columns::ColumnReader> search_index_;
  // Null after an error.
  std::unique_ptr<columns::ColumnSearch> search_;
  bool corrupt_ = false;
  std::size_t memory_bytes_ = 0;
  std::uint64_t reported_bytes_ = 0;
};

}  // namespace lignum::server
