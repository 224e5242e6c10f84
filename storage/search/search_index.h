#pragma once

// The search index: a summary of a range of log entries that lets a search avoid reading them.
//
// Each log entry holds a batch of records of one shard (Kafka's partition), and a block is a run of
// consecutive batches. The index holds the tokens (hashed words) of each block, and the event times
// (producer timestamps) of each batch and record. Per shard, the search index also has a column for
// every field name with few distinct values, which gives each record's value. The index is
// independent of the query language: tokens are hashes, and names and values are bytes
// (server/search/index_filter.h interprets them).
//
// A search index is derived data. It consists of parts, byte ranges that are read separately. Each
// part has a checksum, and a lookup in a corrupt part answers "unknown" or "may contain", so that
// the search reads the records instead. See docs/log_format.md for the format and
// docs/design/0020-search.md for the design.

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record_codec.h"
#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr std::uint32_t kSearchIndexMagic = 0x444E464C;  // "LFND"
// The size of the header, which consists of: magic u32, search_index_version() u32, key 16 bytes,
// size of the directory (the table of contents) u32.
inline constexpr std::size_t kSearchIndexHeadBytes = 28;

// Tokens are stored as one Bloom filter per block, bit-sliced so that a search reads one page per
// token: a page has kSearchIndexPageRows rows, and a row has one bit for each block.
inline constexpr std::size_t kSearchIndexPageRows = 512;
// The Bloom filter bits of a token: a block may contain the token if the block's bit is set in all
// of these rows of the page.
struct TokenPosition {
  std::uint64_t page = 0;
  std::array<std::uint16_t, 7> rows{};
};
// Returns the Bloom filter bits of `token` in a search index with `pages` pages, which must not be
// 0.
[[nodiscard]] TokenPosition position_of_token(std::uint64_t token, std::uint64_t pages);

// The checksum of a part. It also covers the part's byte position and the search index's key, a
// hash that identifies the indexed log entries.
[[nodiscard]] std::uint32_t search_index_checksum(const Hash128& key, std::uint64_t position,
                                                  Bytes part);

// The values of one field in the records of a shard, dictionary-encoded: `values` lists distinct
// values, and each record has a code.
struct SearchIndexColumn {
  // The record does not have the field.
  static constexpr std::uint16_t kMissing = 0;
  // The record has a value that is not in `values`, or several values.
  static constexpr std::uint16_t kUnlisted = 1;
  // The code of values[0].
  static constexpr std::uint16_t kFirst = 2;

  std::vector<std::string> values;
  // One for each record: kMissing, kUnlisted, or kFirst plus a position in `values`. See
  // SearchIndexBatch::first_record.
  std::vector<std::uint16_t> codes;
};

// An indexed batch: `count` records from offset `base`.
struct SearchIndexBatch {
  Offset base;
  std::uint32_t count = 0;
  // The subscript of the batch's first record in SearchIndexColumn::codes and SearchIndex::times().
  std::uint32_t first_record = 0;
  // The block whose Bloom filter holds the batch's tokens.
  std::uint32_t block = 0;
  // The lowest and highest event time in the batch.
  TimeMs earliest = 0;
  TimeMs latest = 0;
};

// Summary of all batches of one shard in a search index.
struct SearchIndexSummary {
  Offset first;
  Offset end;
  // Every record with an offset in [first, end) is indexed, if this is true.
  bool whole = true;
  // When the leader accepted the last batch.
  WallTime last_append{};
  // The range of event times, and one bit for each log level that occurs.
  TimeMs earliest = 0;
  TimeMs latest = 0;
  std::uint32_t levels = 0;
};

// Reads what a search index holds about one shard, loading each part on first use. Results stay
// valid as long as this object. Not thread-safe.
class SearchIndex {
 public:
  // The encoded search index, in memory or in a file.
  using Source = std::variant<Payload, std::unique_ptr<File>>;
  // `key` identifies the log entries to be searched, and must equal the key in the header.
  SearchIndex(Source source, const Hash128& key, ShardKey shard);

  // Returns nullopt if the search index does not cover the shard, is corrupt, or describes other
  // entries. In that case the lookup methods must not be called.
  [[nodiscard]] const std::optional<SearchIndexSummary>& summary() const { return summary_; }
  // The number of blocks, which are numbered from 0.
  [[nodiscard]] std::uint32_t blocks() const { return blocks_; }
  // False if no record of the block has the token; false positives are rare. Pass blocks() as
  // `block` to test all blocks.
  [[nodiscard]] bool may_contain(std::uint32_t block, std::uint64_t token);
  // Returns the shard's indexed batches in offset order. Batches that are not listed are not
  // indexed.
  [[nodiscard]] std::span<const SearchIndexBatch> batches();
  // Returns the column of a field name, or null if its values are unknown. Call batches() first.
  [[nodiscard]] const SearchIndexColumn* column(std::string_view name);
  // Returns the event time of each record, or an empty span if the times are unknown. Call
  // batches() first.
  [[nodiscard]] std::span<const TimeMs> times();

  // True if a part has failed its checksum or could not be read.
  [[nodiscard]] bool corrupt() const { return corrupt_; }
  // Bytes read and decompressed so far.
  [[nodiscard]] std::size_t work() const { return work_; }

 private:
  struct Part {
    std::uint64_t position = 0;
    std::uint64_t stored_bytes = 0;
    std::uint64_t bytes = 0;
  };
  [[nodiscard]] static Part part_at(RecordCursor& in);

  void read_directory(ShardKey shard);
  // Returns fewer bytes at the end of the search index, and none after an error.
  [[nodiscard]] Payload read(std::uint64_t position, std::size_t bytes);
  // Both return nullopt if the part is corrupt.
  [[nodiscard]] std::optional<Payload> checked(std::uint64_t position, std::size_t bytes);
  [[nodiscard]] std::optional<std::vector<std::byte>> decompressed(const Part& part);
  [[nodiscard]] std::optional<SearchIndexColumn> read_column(const Part& part);

  const Source source_;
  const Hash128 key_;
  bool corrupt_ = false;
  std::size_t work_ = 0;
  // Positions of pages and parts count from here.
  std::uint64_t body_ = 0;
  std::uint32_t blocks_ = 0;
  std::uint64_t pages_ = 0;
  std::optional<SearchIndexSummary> summary_;
  Part shard_part_;
  // For each token, one bit per block.
  std::map<std::uint64_t, std::vector<std::byte>> tokens_;

  std::optional<std::vector<SearchIndexBatch>> batches_;
  std::uint32_t records_ = 0;
  // No record has a name that is not in column_parts_.
  bool all_names_ = false;
  std::map<std::string, Part, std::less<>> column_parts_;
  std::map<std::string, std::optional<SearchIndexColumn>, std::less<>> columns_;
  std::optional<Part> times_part_;
  std::vector<TimeMs> times_;
};

}  // namespace lignum::storage
