#include "storage/query/count_aggregation.h"

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/count_types.h"
#include "storage/query/decimal_sum.h"
#include "storage/query/matching.h"

namespace lignum::query {

namespace {

// Leaves 900 distinct values per power of ten, with an error of at most 0.5%.
double to_three_digits(double number) {
  constexpr double kTiny = 1e-300;
  constexpr double kHuge = 1e300;
  const double size = std::abs(number);
  if (size < kTiny) return 0;
  if (size < 1000 && number == std::floor(number)) return number;
  const double shift = 2 - std::floor(std::log10(size));
  // Only whole powers of ten are exact.
  const double scale = std::pow(10.0, std::abs(shift));
  if (shift >= 0) return std::round(number * scale) / scale;
  return std::clamp(std::round(number / scale) * scale, -kHuge, kHuge);
}

}  // namespace

WallTime interval_start(TimeMs time, const CountBy& by) {
  // Leaves a margin of two intervals below.
  constexpr Duration kMax = Duration::max() / 4;
  const Duration length = std::clamp(by.interval, Duration(1), kMax);
  const WallTime moment(std::clamp<TimeMs>(time, -to_millis(kMax), to_millis(kMax)) * kMillisecond);
  const Duration into =
      (moment.time_since_epoch() - by.origin.time_since_epoch() % length) % length;
  return moment - (into < Duration::zero() ? into + length : into);
}

std::optional<Level> counted_level(std::optional<Level> level) {
  return level ? level_from_name(level_name(*level)).value_or(*level) : level;
}

RecordGroup group_of(const CountBy& by, const ReadRecord& record) {
  RecordGroup group;
  if (by.interval > Duration::zero()) group.time = interval_start(record.event_time, by);
  if (by.level) group.level = counted_level(record.level);
  if (by.stream) group.stream = record.stream;
  if (!by.field.empty()) group.value = value_of(by.field, record);
  if (!by.second_field.empty()) group.second_value = value_of(by.second_field, record);
  return group;
}

std::optional<double> number_in(std::string_view value) {
  Number number;
  // Adding zero turns -0 into 0, so that a minimum does not depend on the order of the records.
  return read_number(value, number) ? std::optional(number.rounded + 0.0) : std::nullopt;
}

std::optional<double> number_of(const CountBy& by, const ReadRecord& record) {
  const auto value = by.of.empty() ? std::nullopt : value_of(by.of, record);
  return value ? number_in(*value) : std::nullopt;
}

void add_number(Numbers& numbers, double number, std::uint64_t times) {
  numbers.least = numbers.count == 0 ? number : std::min(numbers.least, number);
  numbers.most = numbers.count == 0 ? number : std::max(numbers.most, number);
  numbers.count += times;
  numbers.sum = decimal_add(numbers.sum, number, times);
  numbers.rounded[to_three_digits(number)] += times;
}

void add_numbers(Numbers& numbers, const Numbers& more) {
  if (more.count == 0) return;
  numbers.least = numbers.count == 0 ? more.least : std::min(numbers.least, more.least);
  numbers.most = numbers.count == 0 ? more.most : std::max(numbers.most, more.most);
  numbers.count += more.count;
  numbers.sum = decimal_add(numbers.sum, more.sum);
  for (const auto& [number, times] : more.rounded) numbers.rounded[number] += times;
}

double percentile(const Numbers& numbers, double percent) {
  // In floating point, 99.9% of 1,000 would be above 999.
  constexpr std::uint64_t kWhole = 100'000;
  const auto share = static_cast<std::uint64_t>(std::llround(percent * 1000));
  const std::uint64_t rank = (numbers.count * share + kWhole - 1) / kWhole;
  std::uint64_t below = 0;
  for (const auto& [number, times] : numbers.rounded) {
    below += times;
    if (below >= rank) return std::max(numbers.least, std::min(number, numbers.most));
  }
  return numbers.most;
}

void note_other_field(std::string_view name, Counts& counts) {
  // Longer names could fill a reply.
  constexpr std::size_t kNameBytesMax = 1024;
  if (counts.other_fields.size() >= kOtherFieldsMax || name.size() > kNameBytesMax) return;
  if (counts.other_fields.contains(name)) return;
  counts.other_fields.emplace(name);
}

Counts count_record(const CountBy& by, const ReadRecord& record) {
  Counts counts;
  counts.stream = record.stream;
  RecordGroup group = group_of(by, record);
  if (!by.field.empty() && !group.value) {
    for (const FieldView& other : record.fields) note_other_field(other.name, counts);
  }
  if (const auto number = number_of(by, record)) add_number(counts.numbers[group], *number, 1);
  counts.records.emplace(std::move(group), 1);
  return counts;
}

}  // namespace lignum::query
