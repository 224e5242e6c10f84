#include "storage/query/count_aggregation.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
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

// A bucket is (decimal exponent + kBucketExponentMax) * kBucketsPerExponent + three digits, with
// the sign of the number. Smaller numbers count as 0, and larger ones as 1e300.
constexpr int kBucketExponentMax = 300;
constexpr int kBucketsPerExponent = 1024;

// Only positive powers of ten are exact, so a negative exponent divides.
double times_power_of_ten(double number, int exponent) {
  static const auto kPowers = [] {
    std::array<double, kBucketExponentMax + 4> powers{};
    for (std::size_t i = 0; i < powers.size(); ++i) powers.at(i) = std::pow(10.0, i);
    return powers;
  }();
  const double power = kPowers.at(static_cast<std::size_t>(std::abs(exponent)));
  return exponent >= 0 ? number * power : number / power;
}

}  // namespace

std::int32_t bucket_of(double number) {
  const double size = std::min(std::abs(number), 2e300);
  if (!(size >= 1e-300)) return 0;
  // 78,913 / 2^18 is log10(2). The result is the decimal exponent, or one less.
  const int binary_exponent = static_cast<int>(std::bit_cast<std::uint64_t>(size) >> 52U) - 1023;
  int exponent = std::max((binary_exponent * 78'913) >> 18, -kBucketExponentMax);
  // The margin covers the error of an inexact power of ten. A branch would often be mispredicted.
  exponent += times_power_of_ten(size, 2 - exponent) >= 999.999'999'999'999 ? 1 : 0;
  const double digits = times_power_of_ten(size, 2 - exponent);
  const int rounded = (static_cast<int>(2 * digits) + 1) / 2;
  const int bucket = (exponent + kBucketExponentMax) * kBucketsPerExponent + rounded;
  return number < 0 ? -bucket : bucket;
}

double bucket_value(std::int32_t bucket) {
  const int exponent = std::abs(bucket) / kBucketsPerExponent - kBucketExponentMax;
  return std::clamp(times_power_of_ten(bucket % kBucketsPerExponent, exponent - 2), -1e300, 1e300);
}

WallTime interval_start(TimeMs time, const CountBy& by) {
  const Duration length = std::clamp(by.interval, Duration(1), kCountedTimeMax);
  const WallTime moment = clamped_time(time);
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
  const auto key_of = [&record](const std::string& name) {
    std::optional<std::string> value = name.empty() ? std::nullopt : value_of(name, record);
    std::optional<std::string> element = value ? grouped_element(name, *value) : std::nullopt;
    return element ? std::move(element) : std::move(value);
  };
  group.value = key_of(by.field);
  group.second_value = key_of(by.second_field);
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
  numbers.rounded[bucket_value(bucket_of(number))] += times;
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
