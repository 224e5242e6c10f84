#pragma once

// The client's side of a count: merges the groups that the nodes send, and prints the result.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/time_buckets.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"

namespace lignum {

// Adds up counts of records by time, level and the values of fields, and prints them.
//
// Counts are exact while the groups with values fit into `bytes_max`. Beyond that the rarest values
// are evicted into a row of "others", and error_max() bounds the error: a Misra-Gries summary that
// keeps each value's own error, as in lossy counting (Manku and Motwani, VLDB 2002).
//
// Used by one thread.
class CountTable {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{64} << 20;
  // Rows of time without records are shown, unless there would be more rows than this.
  static constexpr std::size_t kRowsMax = 1'000;

  // A list with commas of "level", a duration such as 1m, and up to two names of fields
  // (docs/query.md). kInvalidArgument says what is wrong with it.
  [[nodiscard]] static Result<CountBy> parse_by(std::string_view text);

  // If nothing is set in `by`, only the total is counted. Intervals follow the clock of `zone`;
  // `by.origin` is 0.
  CountTable(CountBy by, TimeZone zone, std::size_t bytes_max = kBytesMax);

  // What to ask of the nodes. Its interval may be shorter than that of `by`.
  [[nodiscard]] const CountBy& request() const { return request_; }
  // Returns the start of the row that a time belongs to.
  [[nodiscard]] TimeUs start_of(TimeUs time) const { return buckets_.start_of(time); }
  // Adds counts by request(). kTooLarge if the rows without values, which cannot be evicted, take
  // more than twice `bytes_max`.
  [[nodiscard]] Result<void> add(const Counts& counts);
  // The most records of any one value that eviction has moved to the others. 0: counts are exact.
  [[nodiscard]] std::uint64_t error_max() const { return error_max_; }
  // Keeps the `count` most frequent values, and counts the others together.
  void keep_most_frequent(std::size_t count);
  // Estimates of the memory of the tally, and of what rows() and json() need in addition.
  [[nodiscard]] std::size_t bytes() const { return value_bytes_ + without_.bytes + others_.bytes; }
  [[nodiscard]] std::size_t output_bytes() const;
  [[nodiscard]] std::uint64_t total() const { return total_; }
  // Those of them with a number in CountBy::of.
  [[nodiscard]] std::uint64_t with_numbers() const { return with_numbers_; }

  // A field by which is counted, if records were counted and none of them has it.
  [[nodiscard]] std::optional<std::string> missing_field() const;
  // Names of some fields that records without the first field have.
  [[nodiscard]] const std::set<std::string, std::less<>>& other_fields() const { return names_; }

  struct Row {
    RecordGroup group;
    // Stands for all values that are not kept.
    bool others = false;
    std::uint64_t records = 0;
    // The most records that `records` may lack. For others: error_max().
    std::uint64_t error_max = 0;
    Numbers numbers = {};
  };
  // By time; then the most severe level first, and the most frequent value.
  [[nodiscard]] std::vector<Row> rows() const;
  // A table, or only the total. Its rows have bars unless they have numbers. Last lines say
  // what is approximate.
  [[nodiscard]] std::string chart(Zone zone) const;
  // One JSON object per line (docs/cli.md).
  [[nodiscard]] std::string json() const;

 private:
  using Values = std::pair<std::optional<std::string>, std::optional<std::string>>;

  struct Cell {
    std::uint64_t records = 0;
    Numbers numbers = {};
  };
  using CellKey = std::pair<TimeUs, std::optional<Level>>;
  // The rows of one value, by interval and level.
  struct Series {
    std::map<CellKey, Cell> cells = {};
    std::uint64_t records = 0;
    // error_max_ when the value was inserted.
    std::uint64_t error_max = 0;
    // An estimate of the memory that it takes.
    std::size_t bytes = 0;

    // `numbers` may be null.
    void add(const CellKey& key, std::uint64_t more, const Numbers* numbers);
  };
  using SeriesMap = std::map<Values, Series>;

  // Evicts the rarest values until a quarter of the memory is free.
  void evict();
  void move_to_others(SeriesMap::iterator value);
  // rows(), and the intervals between them if only time is counted by.
  [[nodiscard]] std::vector<Row> printed_rows() const;
  // What is counted by: the names, and what a row has. Without a zone, times are for programs.
  [[nodiscard]] std::vector<std::string> key_names() const;
  [[nodiscard]] std::vector<std::optional<std::string>> keys_of(const Row& row,
                                                                std::optional<Zone> zone) const;

  const CountBy by_;
  const TimeBuckets buckets_;
  CountBy request_;
  const std::size_t bytes_max_;
  std::uint64_t total_ = 0;
  std::uint64_t with_numbers_ = 0;
  SeriesMap values_;
  std::size_t value_bytes_ = 0;
  std::uint64_t error_max_ = 0;
  // Records without the fields, and those of values that are not kept.
  Series without_;
  Series others_;
  // A record has had the first field; the second one.
  bool has_field_ = false;
  bool has_second_field_ = false;
  std::set<std::string, std::less<>> names_;
};

// A value as JSON can hold it: bytes that are no UTF-8 are made visible.
[[nodiscard]] std::string value_for_json(const std::string& value);

}  // namespace lignum
