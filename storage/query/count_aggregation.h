#pragma once

// Groups and counts log records, like SQL's GROUP BY, and aggregates numeric fields. count_types.h
// defines the request (CountBy) and the result (Counts). Shared by nodes and clients, so that both
// count in the same way.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/count_types.h"

namespace lignum::query {

// Limit for Counts::other_fields.
inline constexpr std::size_t kOtherFieldsMax = 100;

// Event times and intervals are limited to this, so that their sums cannot overflow.
inline constexpr Duration kCountedTimeMax = Duration::max() / 4;
[[nodiscard]] inline WallTime clamped_time(TimeMs time) {
  const TimeMs limit = to_millis(kCountedTimeMax);
  return WallTime(std::clamp(time, -limit, limit) * kMillisecond);
}

// Returns the start of the interval of `by` that contains the time. Out-of-range times are clamped.
[[nodiscard]] WallTime interval_start(TimeMs time, const CountBy& by);
// Returns the canonical level under which all severity numbers with the same name are counted.
[[nodiscard]] std::optional<Level> counted_level(std::optional<Level> level);
// Returns the key under which `record` is counted.
[[nodiscard]] RecordGroup group_of(const CountBy& by, const ReadRecord& record);

// Parses the entire value as a number.
[[nodiscard]] std::optional<double> number_in(std::string_view value);
// Returns the numeric field that `by` aggregates, if the record has it.
[[nodiscard]] std::optional<double> number_of(const CountBy& by, const ReadRecord& record);
// The bucket of a number identifies its value after rounding to three significant digits. That
// leaves 900 values per power of ten, with an error of at most 0.5%. bucket_value() requires a
// bucket from -kBucketMax to kBucketMax.
inline constexpr std::int32_t kBucketMax = 601 * 1024 - 1;
[[nodiscard]] std::int32_t bucket_of(double number);
[[nodiscard]] double bucket_value(std::int32_t bucket);
// Adds a number `times` times.
void add_number(Numbers& numbers, double number, std::uint64_t times);
// Merges `more` into `numbers`.
void add_numbers(Numbers& numbers, const Numbers& more);
// Returns the nearest-rank percentile, rounded to three significant digits. `numbers` must not be
// empty. `percent` is from 0 to 100, and has at most three decimals.
[[nodiscard]] double percentile(const Numbers& numbers, double percent);

// Adds `name` to Counts::other_fields, unless that set is full. Called for the fields of a record
// that lacks the grouping field.
void note_other_field(std::string_view name, Counts& counts);

// Returns what one record adds to the counts.
[[nodiscard]] Counts count_record(const CountBy& by, const ReadRecord& record);

}  // namespace lignum::query
