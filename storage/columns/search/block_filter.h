#pragma once

// Evaluates queries on the blocks of one column file, with the results of query::matches().
//
// A condition reads only the columns in which it can match. There, its terms (block_terms.h)
// decide most values from their templates and variables. The other values are rebuilt, and the
// condition is applied once to each distinct one.

#include <cstddef>
#include <cstdint>
#include <map>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/block_terms.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/columns/search/run_values.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/vector.h"
#include "storage/query/query.h"

namespace lignum::columns {

// Work is cached by the addresses of the nodes, which must outlive the filter. Not thread-safe.
class BlockFilter {
 public:
  // Returns the names of the streams of rows in the open block, which the file does not store.
  using StreamNames = CopyableFunction<Result<query::Vector>(query::Selection, query::Arena&)>;

  // `reader` and `values` must outlive the filter. `is_overdue` is as for ColumnSearch.
  BlockFilter(const ColumnReader& reader, BlockValues& values, StreamNames streams,
              CopyableFunction<bool()> is_overdue)
      : values_(values),
        streams_(std::move(streams)),
        is_overdue_(std::move(is_overdue)),
        keys_(reader),
        run_values_(reader, values) {}

  [[nodiscard]] const KeyFilter& keys() const { return keys_; }

  [[nodiscard]] RunValues& run_values() { return run_values_; }

  // Returns the result for a searchable element of Head::runs as a whole, from the directory, the
  // Bloom filter and the precomputed counts.
  [[nodiscard]] query::MatchExtent extent_of(const query::Node& node, const Run& run);

  using Rows = std::vector<query::Row>;
  // Returns the matches among rows of the open block. `bounds` is a run with the number of that
  // block, whose times and levels cover the rows. Fails as BlockValues does.
  [[nodiscard]] Result<Rows> matches(const query::Node& node, const Run& bounds, Rows rows);
  // Returns at least the rows that have the terms of a kField node.
  [[nodiscard]] Result<Rows> candidates(const query::Node& leaf, Rows rows) {
    return match_leaf(leaf, std::move(rows), Depth::kTerms);
  }

 private:
  class Leaf;
  // The last step of a condition. What the terms leave undecided counts as a match with kTerms.
  enum class Depth : std::uint8_t { kTerms, kText };

  // Implements the public method. Without `use_counts`, the run need not be one of the head.
  [[nodiscard]] query::MatchExtent extent_of(const query::Node& node, const Run& run,
                                             bool use_counts);
  [[nodiscard]] query::MatchExtent extent_by_counts(const query::Node& leaf, const Run& run);
  [[nodiscard]] Result<Rows> match_children(const query::Node& node, const Run& bounds,
                                            const Rows& rows);
  [[nodiscard]] Result<Rows> match_levels(const query::Node& node, Rows rows);
  [[nodiscard]] Result<Rows> match_streams(const query::Node& node, const Rows& rows);
  [[nodiscard]] Result<Rows> match_times(const query::Node& node, Rows rows);
  [[nodiscard]] Result<Rows> match_leaf(const query::Node& node, Rows rows, Depth depth);
  // Call it before examining a text. Checks the time, the cancellation and the memory.
  [[nodiscard]] Result<void> admit(std::string_view text);

  BlockValues& values_;
  const StreamNames streams_;
  const CopyableFunction<bool()> is_overdue_;
  std::size_t unchecked_bytes_ = 0;
  KeyFilter keys_;
  RunValues run_values_;
  // The last result of extent_of(), which a scan needs several times.
  std::tuple<const query::Node*, const Run*, query::MatchExtent> last_extent_;
  std::map<const query::Node*, FileTerms> terms_;
  // The total of FileTerms::bytes.
  std::size_t terms_bytes_ = 0;
};

}  // namespace lignum::columns
