#pragma once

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
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

// Adds up counts of records by time, level and the values of fields, and prints them.
//
// Memory: at most kValuesMax different values or pairs of values, and kGroupsMax groups with
// values. Records with others are counted together.
class RecordTally {
 public:
  static constexpr std::size_t kValuesMax = 10'000;
  static constexpr std::size_t kGroupsMax = 500'000;
  // Rows of time without records are shown, unless there would be more rows than this.
  static constexpr std::size_t kRowsMax = 1'000;

  // A list with commas of "level", a duration such as 1m, and up to two names of fields
  // (docs/query.md). kInvalidArgument says what is wrong with it.
  [[nodiscard]] static Result<CountBy> parse_by(std::string_view text);

  // If nothing is set in `by`, only the total is counted.
  explicit RecordTally(CountBy by) : by_(std::move(by)) {}

  void add(const Counts& counts);
  // Keeps the `count` most frequent values, and counts the others together.
  void keep_most_frequent(std::size_t count);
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
    Numbers numbers = {};
  };
  // By time; then the most severe level first, and the most frequent value.
  [[nodiscard]] std::vector<Row> rows() const;
  // A table, or only the total. Its rows have bars unless they have numbers.
  [[nodiscard]] std::string chart(Zone zone) const;
  // One JSON object per line (docs/cli.md).
  [[nodiscard]] std::string json() const;

 private:
  using Values = std::pair<std::optional<std::string>, std::optional<std::string>>;

  [[nodiscard]] Row& row_for(RecordGroup group, bool others);
  // rows(), and the intervals between them if only time is counted by.
  [[nodiscard]] std::vector<Row> printed_rows() const;
  // What is counted by: the names, and what a row has. Without a zone, times are for programs.
  [[nodiscard]] std::vector<std::string> key_names() const;
  [[nodiscard]] std::vector<std::optional<std::string>> keys_of(const Row& row,
                                                                std::optional<Zone> zone) const;

  const CountBy by_;
  std::uint64_t total_ = 0;
  std::uint64_t with_numbers_ = 0;
  std::map<std::pair<RecordGroup, bool>, Row> rows_;
  // The records with each of the values that are kept.
  std::map<Values, std::uint64_t> values_;
  std::set<std::string, std::less<>> names_;
};

// A value as JSON can hold it: bytes that are no UTF-8 are made visible.
[[nodiscard]] std::string value_for_json(const std::string& value);

}  // namespace lignum
