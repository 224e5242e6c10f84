#pragma once

// Groups rows by their keys, counts them, and aggregates their values, like SQL's GROUP BY. See
// docs/design/0020-search.md.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/count_types.h"
#include "storage/query/decimal_sum.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/distinct_sketch.h"
#include "storage/query/exec/edge_values.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

// Groups are numbered like the keys of a KeyTable, so a caller can keep further accumulators in
// arrays of its own. Used by one thread at a time.
class Aggregator {
 public:
  using Group = std::uint32_t;
  using Key = KeyTable::Key;

  // What is kept about one field in each group, besides the number of its values.
  struct Measure {
    bool numbers = false;    // their count, minimum and maximum
    bool sum = false;        // their decimal sum; requires `numbers`
    bool histogram = false;  // Numbers::rounded; requires `numbers`
    bool distinct = false;
    std::optional<Edge> edge = std::nullopt;  // the text of that row
  };
  // The input of a measure. It needs `numbers`, which must be finite, for Measure::numbers. It
  // needs `text` otherwise, and for Measure::distinct. Measure::edge needs `text` and `orders`.
  struct Values {
    Vector text = {};
    NumberVector numbers = {};
    std::span<const RowOrder> orders = {};
  };
  struct Rows {
    KeyTable::Rows keys;
    // One for each measure.
    std::span<const Values> values = {};
    // As RowBlock::weights() returns them.
    std::span<const std::uint64_t> weights = {};
  };
  struct Distinct {
    std::uint64_t count = 0;
    bool is_estimate = false;
  };

  // Each key has this many `cells`. bytes() includes `extra_bytes` for each group, which the caller
  // may use for its arrays.
  explicit Aggregator(std::size_t cells, std::span<const Measure> measures = {},
                      std::size_t extra_bytes = 0);

  // Adds all rows or none, like Sink::add(). Returns the group of each row, or KeyTable::kNone.
  [[nodiscard]] Result<std::span<const Group>> add(Arena& arena, const Rows& rows,
                                                   std::size_t bytes_max);
  // Adds `count` rows without values, and returns their group.
  Group add(Key key, std::uint64_t count);
  void add_numbers(Group group, std::size_t measure, const Numbers& numbers);

  // The state must be exact. Its encoding is no larger than bytes(), apart from a few lengths.
  void write_state(StateWriter& out) const;
  // Adds the state of an aggregator with the same cells and measures, and returns the group here
  // for each of its groups. `retag` translates each tag, which may be any number, and may return
  // kSkip. After an error of StateReader::check(), this object must not be used again.
  [[nodiscard]] Result<std::vector<Group>> merge_state(
      StateReader& in, const CopyableFunction<std::int64_t(std::int64_t)>& retag);

  // Keeps the groups that are their own target, in their order. The rows and numbers of any other
  // group move to its target, which must be kept, or are dropped if that is KeyTable::kNone.
  void regroup(std::span<const Group> targets);
  // Reduces bytes() to `bytes_max`, or until one group remains, at the cost of exactness. Returns
  // the targets that it has passed to regroup().
  std::vector<Group> shrink_to(std::size_t bytes_max);
  // Removes all groups and frees their memory. error_max() remains.
  void clear();

  [[nodiscard]] std::size_t size() const { return keys_.size(); }
  [[nodiscard]] Key key(Group group) const { return keys_[group]; }
  [[nodiscard]] std::uint64_t count(Group group) const { return counts_[group].rows; }
  [[nodiscard]] std::uint64_t values(Group group, std::size_t measure) const;
  [[nodiscard]] Numbers numbers(Group group, std::size_t measure) const;
  [[nodiscard]] Distinct distinct(Group group, std::size_t measure) const;
  [[nodiscard]] std::optional<std::string_view> edge(Group group, std::size_t measure) const {
    return measures_[measure].edges.value(group);
  }
  // The rows that were ever added, and the numbers of a measure in all groups.
  [[nodiscard]] std::uint64_t total() const { return total_; }
  [[nodiscard]] std::uint64_t total_numbers(std::size_t measure) const;
  // The most rows that shrink_to() may have dropped for any one key.
  [[nodiscard]] std::uint64_t error_max() const { return error_max_; }
  // Estimates of the memory of all groups, and of one.
  [[nodiscard]] std::size_t bytes() const;
  [[nodiscard]] std::size_t bytes(Group group) const;

 private:
  struct Count {
    std::uint64_t rows = 0;
    // error_max_ when the group was inserted.
    std::uint64_t error_max = 0;
  };
  struct Summary {
    std::uint64_t values = 0;
    std::uint64_t numbers = 0;
    DecimalSum sum;
    double least = std::numeric_limits<double>::infinity();
    double most = -std::numeric_limits<double>::infinity();
  };
  // The distinct values, or the histogram buckets, of all groups. The upper half of a tag is the
  // group. Unlike a container for each group, one table needs no allocation for a new group.
  struct Details {
    KeyTable keys;
    // The keys of each group form a linked list. `first` is indexed by group, and `next` by key.
    std::vector<std::uint32_t> first;
    std::vector<std::uint32_t> next;

    // Adds the new keys to their lists.
    void link();
    // Moves the keys of each group to another one, or drops them. Returns the tags for that.
    std::vector<std::int64_t> renumber(std::span<const Group> groups);
    template <class Visit>
    void for_each(Group group, const Visit& visit) const;
    [[nodiscard]] std::size_t bytes(Group group) const;
  };
  struct Accumulators {
    Measure measure;
    std::vector<Summary> summaries = {};
    Details buckets = {};
    std::vector<std::uint64_t> bucket_counts = {};
    Details distinct = {};
    // The values of such a group are those in its sketch and those in `distinct`.
    std::map<Group, DistinctSketch> sketches = {};
    EdgeValues edges{measure.edge.value_or(Edge::kFirst)};
    // The bucket of each row, during Aggregator::add().
    std::span<const std::uint32_t> row_buckets = {};

    [[nodiscard]] Result<void> insert_keys(Arena& arena, std::span<const Group> groups,
                                           const Values& values, const KeyTable::Admit& admit);
    void update(std::span<const Group> groups, const Values& values,
                std::span<const std::uint64_t> weights);
    void add_numbers(Group group, const Numbers& numbers);
    void add_to_bucket(Group group, std::int32_t bucket, std::uint64_t times);
    void write_state(StateWriter& out) const;
    void merge_state(StateReader& in, std::span<const Group> groups);
    void add_distinct_to(DistinctSketch& sketch, Group group) const;
    void sketch_sets_above(std::size_t bytes);
    void renumber_details(std::span<const Group> groups);
  };

  [[nodiscard]] Result<std::span<const Group>> insert_keys(Arena& arena, const Rows& rows,
                                                           std::size_t bytes_max);
  // Extends the arrays to the keys that were inserted, which can then no longer be undone.
  void commit_keys();
  void add_rows(std::span<const Group> groups, std::span<const std::uint64_t> weights);

  std::size_t cells_;
  // The memory of a group in all arrays.
  std::size_t group_bytes_;
  KeyTable keys_;
  std::vector<Count> counts_;
  std::vector<Accumulators> measures_;
  std::uint64_t total_ = 0;
  std::uint64_t error_max_ = 0;
};

// Removes the elements of an array by group, as Aggregator::regroup() removes the groups.
template <class T>
void keep_groups(std::vector<T>& array, std::span<const Aggregator::Group> targets) {
  std::size_t kept = 0;
  for (std::size_t group = 0; group < array.size(); ++group) {
    if (targets[group] == group) array[kept++] = array[group];
  }
  array.resize(kept);
}

}  // namespace lignum::query
