#pragma once

// Builds and encodes a search index, which lets a search skip batches of records (search_index.h).
// The log runs the writer in the background (storage/log/idle_jobs.h).
//
// A token is a hashed word. A block is a run of consecutive batches whose tokens share one Bloom
// filter. A column holds each record's value of one field, within one shard (Kafka's partition).

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/search/search_index.h"

namespace lignum::storage {

class SearchIndexWriter;

// Passes each record of a batch to the writer. Returns false if the batch cannot be decoded.
using DescribeBatch = std::function<bool(const Entry& batch, SearchIndexWriter& writer)>;

// Accepts batches in log order. Not thread-safe.
//
// Memory is bounded: once `memory_max` bytes are in use, further batches are not indexed, and
// searches have to read them.
class SearchIndexWriter {
 public:
  // A block ends after the batch with which it reaches this many distinct tokens, or bytes.
  static constexpr std::size_t kBlockTokens = 8192;
  static constexpr std::size_t kBlockBytesMax = std::size_t{1} << 20;
  // A column lists no values if it has more than kValuesMax, or kNumbersMax if all are numeric.
  static constexpr std::size_t kValuesMax = 1'000;
  static constexpr std::size_t kNumbersMax = 10'000;
  // Longer values are not listed.
  static constexpr std::size_t kValueBytesMax = 1024;
  // Maximum number of columns per shard.
  static constexpr std::size_t kColumnsMax = 128;
  // A shard with fewer records gets no columns or times, because reading the records is as fast.
  static constexpr std::size_t kRecordsMin = 64;
  // Enough for a segment of ordinary records, also if their batches are compressed to a quarter.
  static constexpr std::size_t kMemoryBytes = std::size_t{64} << 20;

  explicit SearchIndexWriter(std::size_t memory_max = kMemoryBytes) : memory_max_(memory_max) {}

  // Indexes a batch. `describe` decodes it and calls begin_record(), add_tokens() and add_value().
  void add(const Entry& batch, const DescribeBatch& describe);
  // Returns the encoded search index. Called once. `key` identifies the indexed entries; a reader
  // must present the same key. kInternal if the compression library fails.
  [[nodiscard]] Result<std::vector<std::byte>> encode(const Hash128& key);

  // For DescribeBatch. The tokens and values that follow belong to this record.
  void begin_record(TimeMs event_time);
  // `tokens` are hashes.
  void add_tokens(std::span<const std::uint64_t> tokens);
  // Records the value of the field `name`, for its column.
  void add_value(std::string_view name, std::string_view value);

 private:
  struct TextHash {
    using is_transparent = void;  // NOLINT(readability-identifier-naming): the library asks for it.
    std::size_t operator()(std::string_view text) const {
      return std::hash<std::string_view>()(text);
    }
  };
  struct Column {
    std::unordered_map<std::string, std::uint16_t, TextHash, std::equal_to<>> code_of;
    // Records after the last code have no value.
    std::vector<std::uint16_t> codes;
    bool only_numbers = true;
    bool too_many = false;
  };
  using Columns = std::map<std::string, Column, std::less<>>;
  struct Shard {
    SearchIndexSummary summary;
    std::vector<SearchIndexBatch> batches;
    std::vector<TimeMs> times;
    Columns columns;
    bool all_names = true;
    // The columns of the previous record, in order. The next record usually has the same ones.
    std::vector<Columns::iterator> recent;
  };
  class PartBuilder;

  [[nodiscard]] Column* column_for(std::string_view name);
  [[nodiscard]] std::uint16_t code_for(Column& column, std::string_view value);
  void remember(std::uint64_t token);
  void end_block();
  [[nodiscard]] std::uint64_t write_pages(PartBuilder& parts) const;
  [[nodiscard]] static Result<std::vector<std::byte>> write_shard(const Shard& shard,
                                                                  PartBuilder& parts);

  const std::size_t memory_max_;
  std::map<ShardKey, Shard> shards_;
  // The shard of the batch being indexed, and the number of values in its current record.
  Shard* shard_ = nullptr;
  std::size_t values_ = 0;
  // The distinct tokens of each finished block, and of the current one.
  std::vector<std::vector<std::uint64_t>> blocks_;
  std::vector<std::uint64_t> tokens_;
  // tokens_ as an open-addressing hash table. 0 marks an empty slot.
  std::vector<std::uint64_t> table_ = std::vector<std::uint64_t>(4 * kBlockTokens);
  std::size_t block_bytes_ = 0;
  std::size_t memory_ = 0;
};

}  // namespace lignum::storage
