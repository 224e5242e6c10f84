#pragma once

// The client's side of a counting query, for `logctl count` and the HTTP API. Each node counts its
// records grouped by the keys in a CountBy, like SQL's GROUP BY; this file merges those partial
// counts and prints the result. A CountBy can group by time interval, by log level and by up to two
// record fields. CountBy::of optionally names a field whose numbers are aggregated (sum,
// percentiles). Below, a value is the content of the grouping fields.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/exec/key_table.h"
#include "storage/text/time_buckets.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"

namespace lignum {

// Adds up counts of records by time, level and the values of fields, and prints them.
//
// Counts are exact while the rows for distinct field values fit into `bytes_max`. Beyond that the
// rarest values are evicted into a row of "others", and error_max() bounds the error: a Misra-Gries
// summary that keeps each value's own error, as in lossy counting (Manku and Motwani, VLDB 2002).
//
// Used by one thread.
class CountTable {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{64} << 20;
  // Empty time intervals are shown unless the table would exceed this many rows.
  static constexpr std::size_t kRowsMax = 1'000;

  // Parses a comma-separated list of grouping keys, such as "1m,level,host". A key is the word
  // "level", a duration, or one of up to two field names (docs/query.md). Fails with
  // kInvalidArgument if the list is malformed.
  [[nodiscard]] static Result<CountBy> parse_by(std::string_view text);

  // If nothing is set in `by`, only the total is counted. Intervals are aligned to local time in
  // `zone`. `by.origin`, which would set another alignment, must be 0, and `by.stream` false.
  CountTable(CountBy by, TimeZone zone, std::size_t bytes_max = kBytesMax);

  // The grouping to request from the nodes. Its interval may be shorter than that of `by`.
  [[nodiscard]] const CountBy& request() const { return request_; }
  // Makes add() drop the counts of further intervals once there are `count`, after which
  // is_truncated() is true.
  void limit_intervals(std::size_t count) { intervals_max_ = count; }
  [[nodiscard]] bool is_truncated() const { return is_truncated_; }
  // Adds counts grouped by request(). Fails with kTooLarge if the rows that have no field value,
  // which cannot be evicted, exceed twice `bytes_max`, and with kProtocol if they are malformed.
  [[nodiscard]] Result<void> add(const Counts& counts);
  // An upper bound on the records of any one value that eviction has moved to "others". 0 if the
  // counts are exact.
  [[nodiscard]] std::uint64_t error_max() const { return error_max_; }
  // Keeps the `count` most frequent values, and counts the others together.
  void keep_most_frequent(std::size_t count);
  // bytes() estimates the table's memory usage, and output_bytes() the additional memory that
  // rows() and json() need.
  [[nodiscard]] std::size_t bytes() const;
  [[nodiscard]] std::size_t output_bytes() const;
  // The number of records counted.
  [[nodiscard]] std::uint64_t total() const { return counts_.groups().total(); }
  // The number of records with a numeric value in CountBy::of.
  [[nodiscard]] std::uint64_t with_numbers() const;

  // Returns the name of a grouping field that none of the counted records has. Returns nullopt if
  // there is no such field, or if no record was counted.
  [[nodiscard]] std::optional<std::string> missing_field() const;
  // Returns some field names seen in records that lack the first grouping field, to suggest to the
  // user.
  [[nodiscard]] const std::set<std::string, std::less<>>& other_fields() const {
    return counts_.other_fields();
  }

  struct Row {
    // The row's key: the start of its interval, its level and its value.
    RecordGroup group;
    // True if the row sums up the values that were evicted or not kept.
    bool others = false;
    std::uint64_t records = 0;
    // The maximum undercount of `records`. For the "others" row, this is error_max().
    std::uint64_t error_max = 0;
    // The aggregate of the numeric field CountBy::of.
    Numbers numbers = {};
  };
  // Returns the rows ordered by time, then by descending severity, then by descending frequency.
  [[nodiscard]] std::vector<Row> rows() const;
  // Renders the rows as a text table, or only the total if nothing is grouped. Each row has a
  // histogram bar unless it has numeric aggregates. `zone` selects local time or UTC. Footnotes
  // explain any approximation.
  [[nodiscard]] std::string chart(Zone zone) const;
  // Renders the rows as one JSON object per line (docs/reference/logctl.md).
  [[nodiscard]] std::string json() const;

 private:
  using Group = query::Aggregator::Group;

  // The groups of one value, which differ in interval and level.
  struct Series {
    std::uint32_t number = 0;
    std::uint64_t records = 0;
    std::size_t bytes = 0;
  };

  // In the key of an "others" row, only the stream is set instead of the values.
  [[nodiscard]] query::CountKey key_of(Group group) const {
    return query::CountKey::decode(counts_.groups().key(group));
  }
  // Assigns the new groups to their series.
  void index_groups();
  [[nodiscard]] std::uint32_t series_for(Group group, const query::CountKey& key);
  [[nodiscard]] std::vector<Series> all_series() const;
  // Evicts the rarest values until a quarter of the memory is free.
  void evict();
  void move_to_others(std::span<const Series> moved);
  // Returns rows(), plus the empty intervals between them when grouping only by time.
  [[nodiscard]] std::vector<Row> printed_rows() const;
  // Return the names of the grouping keys, and a row's values for them. Without a zone, times are
  // machine-readable.
  [[nodiscard]] std::vector<std::string> key_names() const;
  [[nodiscard]] std::vector<std::optional<std::string>> keys_of(const Row& row,
                                                                std::optional<Zone> zone) const;

  const CountBy by_;
  const TimeBuckets buckets_;
  CountBy request_;
  const std::size_t bytes_max_;
  std::optional<std::size_t> intervals_max_;
  std::set<WallTime> intervals_;
  bool is_truncated_ = false;
  query::CountSink counts_;
  // Numbers the series. series_of_ is indexed by group, and has kNone for a group without a value.
  query::KeyTable series_;
  std::vector<std::uint32_t> series_of_;
  // By series: its first group, and error_max_ when it was inserted.
  std::vector<Group> first_groups_;
  std::vector<std::uint64_t> series_errors_;
  std::uint64_t error_max_ = 0;
  // The memory that the groups without a value had when they were indexed.
  std::size_t fixed_bytes_ = 0;
  // Whether any record had the first and the second grouping field.
  bool has_field_ = false;
  bool has_second_field_ = false;
};

// Returns a JSON-safe form of a value, with invalid UTF-8 bytes escaped.
[[nodiscard]] std::string value_for_json(const std::string& value);

}  // namespace lignum
