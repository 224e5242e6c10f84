#pragma once

// Counting records: the group that each one belongs to, and what is known of the numbers in a
// group. Nodes and clients count with the same functions.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/read_record.h"
#include "storage/query/counts.h"

namespace lignum::query {

// Limit for Counts::other_fields.
inline constexpr std::size_t kOtherFieldsMax = 100;

// Returns the start of the interval of `by` that the time is in. Times that do not fit become the
// nearest one that does.
[[nodiscard]] TimeUs interval_start(TimeMs time, const CountBy& by);
// All severity numbers with one name are counted together, under this one.
[[nodiscard]] std::optional<Level> counted_level(std::optional<Level> level);
[[nodiscard]] RecordGroup group_of(const CountBy& by, const ReadRecord& record);

// Returns the value as a number, if all of it is one.
[[nodiscard]] std::optional<double> number_in(std::string_view value);
// The number that `by` asks for, if the record has it.
[[nodiscard]] std::optional<double> number_of(const CountBy& by, const ReadRecord& record);
// Adds a number `times` times.
void add_number(Numbers& numbers, double number, std::uint64_t times);
void add_numbers(Numbers& numbers, const Numbers& more);
// Returns the smallest number that `percent` of all do not exceed, rounded to three digits. There
// has to be a number.
[[nodiscard]] double percentile(const Numbers& numbers, unsigned percent);

// For a record without the field that is counted by: it has a field with this name.
void note_other_field(std::string_view name, Counts& counts);

// Returns what one record adds to the counts.
[[nodiscard]] Counts count_record(const CountBy& by, const ReadRecord& record);

}  // namespace lignum::query
