#include "storage/columns/search/record_counts.h"

#include <algorithm>
#include <bit>
#include <boost/container_hash/hash.hpp>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/string_table.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/level.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/matching.h"

namespace lignum::columns {

namespace {

// A record's number in Dimension::numbers, and its group.
using GroupValue = std::pair<std::uint32_t, const CountedGroup*>;

// Adds the values that are numbers. Rounding a number is slow, so equal ones are added at once.
void add_values(std::span<const GroupValue> values, const StringTable& texts, Counts& counts) {
  boost::unordered_flat_map<GroupValue, std::uint64_t, boost::hash<GroupValue>> times;
  for (const GroupValue& value : values) ++times[value];
  // In the order of the records, so that sums do not depend on addresses.
  for (const GroupValue& value : values) {
    const std::uint64_t count = std::exchange(times[value], 0);
    const auto number =
        count == 0 ? std::nullopt : query::number_in(texts.texts()[value.first - 1]);
    if (number) query::add_number(counts.numbers[value.second->first], *number, count);
  }
}

void note_other_fields(const Shape& shape, Counts& counts) {
  for (const Slot& slot : shape.slots) {
    if (is_field(slot.kind)) query::note_other_field(field_name_of(slot), counts);
  }
}

Counts count_levels(const Dictionary& dictionary, const RunCounts& stored, RecordGroup group) {
  Counts counts;
  for (const CodeCount& shape : stored.shapes) {
    group.level = query::counted_level(dictionary.shapes[shape.code].level());
    counts.records[group] += shape.count;
  }
  return counts;
}

// The stored counts of a column are those of the field if every record has its first value there or
// has no value, and the column has no other values.
std::optional<Counts> count_values(const Dictionary& dictionary, const RunCounts& stored,
                                   std::string_view name, RecordGroup group) {
  Counts counts;
  const Slot* source = nullptr;
  std::uint64_t values = 0;
  for (const CodeCount& each : stored.shapes) {
    const Shape& shape = dictionary.shapes[each.code];
    const FieldSources sources = sources_of(name, shape);
    if (sources.absent()) {
      counts.records[group] += each.count;
      note_other_fields(shape, counts);
      continue;
    }
    if (!sources.starts_with_slot()) return std::nullopt;
    const Slot& slot = shape.slots[sources.slots.front()];
    if (source != nullptr && (source->column != slot.column || source->kind != slot.kind)) {
      return std::nullopt;
    }
    source = &slot;
    values += each.count;
  }
  if (source == nullptr) return counts;
  const auto column = std::ranges::find(stored.columns, source->column, &ColumnCounts::column);
  if (column == stored.columns.end()) return std::nullopt;
  std::string buffer;
  for (const CodeCount& each : column->values) {
    const Template& listed = dictionary.columns[source->column].templates[each.code];
    group.value = compared_text(source->kind, listed.text, buffer);
    if (!group.value || each.count > values) return std::nullopt;
    counts.records[group] += each.count;
    values -= each.count;
  }
  return counts;
}

}  // namespace

Result<std::optional<Counts>> count_from_directory(const ColumnReader& reader, const Run& run,
                                                   const CountBy& by) {
  if (!by.second_field.empty() || !by.of.empty()) return std::nullopt;
  RecordGroup group;
  if (by.interval > Duration::zero()) {
    group.time = query::interval_start(run.earliest, by);
    if (group.time != query::interval_start(run.latest, by)) return std::nullopt;
  }
  const bool levels_differ = by.level && !std::has_single_bit(run.levels);
  if (by.level && !levels_differ && run.levels != level_bit(std::nullopt)) {
    group.level = query::counted_level(static_cast<Level>(std::countr_zero(run.levels)));
  }
  if (!levels_differ && by.field.empty()) return Counts{.records = {{group, run.end - run.first}}};
  if ((levels_differ && !by.field.empty()) || reader.head().splitter_version != kSplitterVersion) {
    return std::nullopt;
  }
  TRY_ASSIGN(dictionary, reader.dictionary());
  TRY_ASSIGN(all_counts, reader.counts());
  const RunCounts& stored = all_counts[static_cast<std::size_t>(&run - reader.head().runs.data())];
  if (stored.shapes.empty()) return std::nullopt;
  if (levels_differ) return count_levels(*dictionary, stored, group);
  return count_values(*dictionary, stored, by.field, group);
}

// ---------------------------------------------------------------- counting rows

std::uint32_t BlockCounter::Dimension::number_of(std::string_view value) {
  if (const auto known = numbers.find(value)) return *known;
  const auto number = static_cast<std::uint32_t>(numbers.size() + 1);
  numbers.insert(value, number);
  return number;
}

std::optional<std::string> BlockCounter::Dimension::value_of(std::uint32_t number) const {
  return number == 0 ? std::nullopt : std::optional(numbers.texts()[number - 1]);
}

std::size_t BlockCounter::Dimension::bytes_of(std::uint32_t number) const {
  return number == 0 ? 0 : numbers.texts()[number - 1].size();
}

BlockCounter::BlockCounter(const ColumnReader& reader, BlockReader& block, CountBy by)
    : block_(block),
      by_(std::move(by)),
      shapes_usable_(reader.head().splitter_version == kSplitterVersion),
      first_{.name = by_.field},
      second_{.name = by_.second_field},
      aggregated_{.name = by_.of} {}

Result<Counts> BlockCounter::count(std::span<const std::uint32_t> rows) {
  // The memory for the values of a row, and for its rounded number.
  const std::size_t row_bytes = by_.of.empty() ? 16 : 128;
  if (!block_.budget().reserve(rows.size() * row_bytes)) return corrupt("size of a block");
  const bool by_time = by_.interval > Duration::zero();
  TRY_ASSIGN(shapes, block_.row_shapes());
  TRY_ASSIGN(times, by_time ? block_.row_times() : std::span<const TimeMs>());
  TRY_ASSIGN(first, values_of(first_, rows));
  TRY_ASSIGN(second, values_of(second_, rows));
  TRY_ASSIGN(aggregated, values_of(aggregated_, rows));
  // The interval, the shape, and the two values.
  using Key = std::tuple<std::int64_t, std::uint32_t, std::uint32_t, std::uint32_t>;
  boost::unordered_flat_map<Key, CountedGroup*, boost::hash<Key>> tallies;
  Counts counts;
  std::vector<GroupValue> numbers;
  Key previous;
  CountedGroup** tally = nullptr;
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const bool lacks_field = !by_.field.empty() && first[i] == 0;
    const WallTime time = by_time ? query::interval_start(times[rows[i]], by_) : WallTime();
    const std::uint32_t shape = shapes[rows[i]];
    const Key key(to_micros(time), by_.level || lacks_field ? shape : 0, first[i], second[i]);
    if (tally == nullptr || key != previous) tally = &tallies[key];
    previous = key;
    if (*tally == nullptr) {
      TRY_ASSIGN(group,
                 add_group({.time = time, .shape = shape, .first = first[i], .second = second[i]},
                           counts));
      *tally = group;
    }
    ++(*tally)->second;
    if (aggregated[i] != 0) numbers.emplace_back(aggregated[i], *tally);
  }
  add_values(numbers, aggregated_.numbers, counts);
  return counts;
}

Result<CountedGroup*> BlockCounter::add_group(const GroupCodes& codes, Counts& counts) {
  // The memory for a group without its values.
  constexpr std::size_t kGroupBytes = 384;
  const std::size_t values = first_.bytes_of(codes.first) + second_.bytes_of(codes.second);
  if (!block_.budget().reserve(kGroupBytes + 3 * values)) return corrupt("size of a block");
  const Shape& shape = block_.shape(codes.shape);
  if (!by_.field.empty() && codes.first == 0) note_other_fields(shape, counts);
  RecordGroup group{.time = codes.time,
                    .level = by_.level ? query::counted_level(shape.level()) : std::nullopt,
                    .value = first_.value_of(codes.first),
                    .second_value = second_.value_of(codes.second)};
  return &*counts.records.try_emplace(std::move(group)).first;
}

Result<std::vector<std::uint32_t>> BlockCounter::values_of(Dimension& dimension,
                                                           std::span<const std::uint32_t> rows) {
  std::vector<std::uint32_t> values(rows.size());
  if (dimension.name.empty() || rows.empty()) return values;
  if (!dimension.field) {
    TRY_ASSIGN(opened, BlockField::open(block_, dimension.name));
    dimension.listed.resize(opened.listed_values());
    dimension.field = std::move(opened);
  }
  for (std::size_t i = 0; i < rows.size(); ++i) {
    TRY_ASSIGN(value, value_of(dimension, *dimension.field, rows[i]));
    values[i] = value;
  }
  return values;
}

Result<std::uint32_t> BlockCounter::value_of(Dimension& dimension, BlockField& field,
                                             std::size_t row) {
  const BlockField::FirstValue first =
      shapes_usable_ ? field.first_value(row) : BlockField::FirstValue();
  if (first.is_known && !first.value) return 0;
  if (first.value) {
    const BlockField::Value& value = *first.value;
    if (value.listed && dimension.listed[*value.listed] != 0) {
      return dimension.listed[*value.listed];
    }
    TRY_ASSIGN(text, field.text(value));
    if (text) {
      const std::uint32_t number = dimension.number_of(*text);
      if (value.listed) dimension.listed[*value.listed] = number;
      return number;
    }
  }
  TRY_ASSIGN(record, block_.record(row));
  const auto text = query::value_of(dimension.name, as_read_record(*record, fields_));
  return text ? dimension.number_of(*text) : 0;
}

}  // namespace lignum::columns
