#pragma once

// Counts records from the columns of a search index, without reading the records. RecordCounter
// (filter_and_count.h) uses it for count queries.
//
// A search index summarizes a range of the log. It holds the tokens (words) of the records and, for
// each field with few distinct values, a column: one small integer code per record that stands for
// the record's value. A group here is a group of records with equal values, as in SQL's GROUP BY,
// not a Raft group.

#include <array>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/time.h"
#include "server/search/field_columns.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"
#include "storage/search/search_index.h"

namespace lignum::server {

// The column codes of a record are concatenated into one integer key. Keys are counted batch by
// batch, and decoded into values only at the end. Not thread-safe; the search index and `by` must
// outlive it.
class ColumnCounter {
 public:
  // `by` specifies the grouping. Only records whose log level is in `level_mask` are counted.
  ColumnCounter(storage::SearchIndex& search_index, const CountBy& by, std::uint32_t level_mask)
      : search_index_(search_index), fields_(search_index), by_(by), level_mask_(level_mask) {}

  // Prepares to count the matching records of the batch, starting at record number `from`. `shares`
  // holds the query's result for each record; kAll means that the record matches. Returns false if
  // the search index lacks information about one of them. Counts nothing yet.
  [[nodiscard]] bool prepare(const storage::SearchIndexBatch& batch, std::size_t from,
                             std::span<const query::MatchExtent> shares);
  // An upper bound for the groups that count() would add.
  [[nodiscard]] std::size_t new_groups_max() const;
  // Counts the records that a successful prepare() has selected. The totals stay in this object
  // until take(); only Counts::other_fields is added to `counts`.
  void count(Counts& counts);

  // The number of groups so far, and the maximum size of one group's values.
  [[nodiscard]] std::size_t groups() const { return counted_.size() + dense_keys_.size(); }
  [[nodiscard]] std::size_t value_bytes_max() const { return value_bytes_max_; }

  // The number of records of one group that share the value `number` of the aggregated numeric
  // field.
  struct Counted {
    RecordGroup group;
    std::optional<double> number;
    std::uint64_t records = 0;
  };
  // Returns all counts. A group may appear more than once. Called once.
  [[nodiscard]] std::vector<Counted> take();

 private:
  // Keys of up to this many bits are counted in an array.
  static constexpr unsigned kDenseBitsMax = 16;
  // A grouping column and the position of its code in a key. The column is null if not requested.
  struct Part {
    const storage::SearchIndexColumn* column = nullptr;
    unsigned shift = 0;
    unsigned bits = 0;
  };
  enum PartOf : std::uint8_t { kFirstField, kSecondField, kNumber, kLevel };

  void load_columns();
  [[nodiscard]] std::span<const std::uint16_t> codes_of(
      const storage::SearchIndexColumn& column) const;
  // Both return false if a chosen record has a value or names that the search index does not list.
  [[nodiscard]] bool check_codes(PartOf part);
  [[nodiscard]] bool note_names(std::size_t record);
  void empty_dense();
  void note_names(Counts& counts);

  storage::SearchIndex& search_index_;
  FieldColumns fields_;
  const CountBy& by_;
  const std::uint32_t level_mask_;

  // Set by load_columns(), which the first batch calls.
  bool loaded_ = false;
  bool complete_ = true;
  std::array<Part, 4> parts_{};
  unsigned key_bits_ = 0;
  std::size_t value_bytes_max_ = 0;
  const storage::SearchIndexColumn* levels_ = nullptr;
  // For each code of levels_, whether level_mask_ includes it.
  std::vector<std::uint8_t> wanted_levels_;
  // The column of names, once it is needed; and for each code whether it was noted.
  const storage::SearchIndexColumn* names_ = nullptr;
  std::vector<bool> noted_;

  // From prepare() to count(). For each record from first_record_ on: 1 if it counts, and its key.
  std::size_t first_record_ = 0;
  std::vector<std::uint8_t> chosen_;
  std::vector<std::uint64_t> keys_;
  // The records' interval, if they all share one.
  std::optional<WallTime> interval_;
  std::vector<std::uint16_t> names_to_note_;

  // By interval and key. The interval is in microseconds, because Boost cannot hash a WallTime.
  boost::unordered_flat_map<std::pair<std::int64_t, std::uint64_t>, std::uint64_t> counted_;
  // Additional counts for one interval, indexed by key, and the keys with a nonzero count.
  WallTime dense_interval_;
  std::vector<std::uint32_t> dense_;
  std::vector<std::uint16_t> dense_keys_;
};

}  // namespace lignum::server
