#pragma once

// The request and the result of a count: how records are grouped, and the totals of each group.
// Installed with the client library.

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "raft/base/time.h"
#include "storage/format/level.h"

namespace lignum {

// The grouping of a count. Records that agree in everything set here are counted together.
struct CountBy {
  // Event times in the same interval of this length. 0: all times.
  Duration interval{};
  bool level = false;
  // The value of a field, named as in a query (docs/query.md). Empty: all values.
  std::string field;
  std::string second_field = {};
  // Also aggregate the numbers in this field (Counts::numbers). Empty: only count.
  std::string of = {};
  // One of the intervals begins at this time.
  WallTime origin{};
};

// The key of a group of records. Only the members that CountBy selects are set.
struct RecordGroup {
  WallTime time{};  // the start of the interval
  // Records without a level, or without the field, have a group of their own.
  std::optional<Level> level;
  std::optional<std::string> value;
  std::optional<std::string> second_value = {};
  friend auto operator<=>(const RecordGroup&, const RecordGroup&) = default;
};

// The numbers that the records of a group have in the field CountBy::of.
struct Numbers {
  std::uint64_t count = 0;
  double sum = 0;
  double least = 0;
  double most = 0;
  // How often each one occurs, rounded to three digits.
  std::map<double, std::uint64_t> rounded;
};

struct Counts {
  // The stream that all these records belong to. Set by Tail::next and counts_in.
  std::string stream = {};
  std::map<RecordGroup, std::uint64_t> records;
  // Only for groups in which a record has a number.
  std::map<RecordGroup, Numbers> numbers;
  // Names of fields in records without CountBy::field. Only the first ones.
  std::set<std::string, std::less<>> other_fields;
};

}  // namespace lignum
