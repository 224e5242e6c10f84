#pragma once

// Builds search index entries from record batches, and evaluates queries against the search index.
// Both must tokenize records identically. Otherwise a search would skip batches that contain
// matches.
//
// A search index summarizes a range of the log. It holds the tokens (words) of the records and, for
// each field with few distinct values, a column: one small integer code per record that stands for
// the record's value. Its summary describes all batches of one shard that it covers.

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/entry.h"
#include "server/search/field_columns.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/query/condition.h"
#include "storage/query/query.h"
#include "storage/query/tokenizer.h"
#include "storage/search/search_index.h"
#include "storage/search/search_index_writer.h"

namespace lignum::server {

// A record of a batch as queries see it. `fields` receives its fields; the result is valid as long
// as `record` and `fields` are.
[[nodiscard]] ReadRecord view_of(const RecordView& record, std::vector<FieldView>& fields);

// Adds a batch to the search index that `writer` builds: the tokens of every searchable text, a
// column for every queryable name, and the level and names columns below. Returns false if the
// batch cannot be decoded. Has the signature storage::DescribeBatch. Thread-safe.
[[nodiscard]] bool describe_batch(const Entry& batch, storage::SearchIndexWriter& writer);

// The column with the level of each record. Null if unknown.
[[nodiscard]] const storage::SearchIndexColumn* level_column(storage::SearchIndex& search_index);
// Returns the level that `code` stands for in the level column. Empty for records without a level.
[[nodiscard]] std::optional<Level> level_of_code(const storage::SearchIndexColumn& levels,
                                                 std::uint16_t code);

// The column with the names of each record's fields, and the names in one of its values.
[[nodiscard]] const storage::SearchIndexColumn* names_column(storage::SearchIndex& search_index);
[[nodiscard]] std::vector<std::string_view> names_in(std::string_view value);

// Evaluates a query against one search index. Each result is kNone (no record matches), kAll (every
// record matches) or kUnknown; for kUnknown the caller must read the records. Not thread-safe; the
// query and the search index must outlive it.
class IndexFilter final : private query::TokenFilter {
 public:
  // The search index must have a summary.
  IndexFilter(const query::Query& query, storage::SearchIndex& search_index)
      : query_(query), search_index_(search_index), fields_(search_index) {}

  // False if no indexed record matches. Reads only the Bloom filter pages of the query's tokens.
  [[nodiscard]] bool may_match();
  // Evaluates the query against the tokens and times of the batch as a whole. `levels` is the mask
  // of the log levels that occur in the batch.
  [[nodiscard]] query::MatchExtent match_extent_of(const storage::SearchIndexBatch& batch,
                                                   std::uint32_t levels);
  // Returns a result for each record, also using the columns. Valid until the next call.
  [[nodiscard]] std::span<const query::MatchExtent> extents_of(
      const storage::SearchIndexBatch& batch, std::uint32_t levels);

 private:
  using Shares = std::span<query::MatchExtent>;
  // A query node that a column decides, and its result for each code.
  struct Leaf {
    const storage::SearchIndexColumn* column = nullptr;
    std::vector<query::MatchExtent> by_code;
  };

  [[nodiscard]] bool may_contain(query::TokenHash word) const override {
    return search_index_.may_contain(batch_.block, word);
  }
  [[nodiscard]] query::BatchTraits traits() const;
  void evaluate(const query::Node& node, Shares out);
  void evaluate_children(const query::Node& node, Shares out);
  void evaluate_times(const query::Node& node, Shares out);
  void evaluate_column(const query::Node& node, Shares out);
  [[nodiscard]] Leaf make_leaf(const query::Node& node);

  const query::Query& query_;
  storage::SearchIndex& search_index_;
  FieldColumns fields_;
  // The batch being evaluated.
  storage::SearchIndexBatch batch_;
  std::uint32_t levels_ = 0;
  std::map<const query::Node*, Leaf> leaves_;
  std::vector<query::MatchExtent> shares_;
};

}  // namespace lignum::server
