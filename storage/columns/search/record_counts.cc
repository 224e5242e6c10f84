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
#include "storage/columns/run_counts.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/level.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/matching.h"

namespace lignum::columns {

namespace {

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

BlockCounter::BlockCounter(const ColumnReader& reader, BlockReader& block, CountBy by)
    : block_(block),
      by_(std::move(by)),
      shapes_usable_(reader.head().splitter_version == kSplitterVersion),
      first_{.name = by_.field},
      second_{.name = by_.second_field},
      aggregated_{.name = by_.of} {}

Result<Counts> BlockCounter::count(std::span<const std::uint32_t> rows) {
  const bool by_time = by_.interval > Duration::zero();
  TRY_ASSIGN(shapes, block_.row_shapes());
  TRY_ASSIGN(times, by_time ? block_.row_times() : std::span<const TimeMs>());
  TRY_ASSIGN(first, values_of(first_, rows));
  TRY_ASSIGN(second, values_of(second_, rows));
  TRY_ASSIGN(aggregated, values_of(aggregated_, rows));
  // The interval, the shape, and the three values.
  using Key = std::tuple<std::int64_t, std::uint32_t, std::uint32_t, std::uint32_t, std::uint32_t>;
  boost::unordered_flat_map<Key, std::size_t, boost::hash<Key>> positions;
  // In the order of their first rows, so that sums do not depend on the hash function.
  std::vector<std::pair<Key, std::uint64_t>> tallies;
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const bool needs_shape = by_.level || (!by_.field.empty() && first[i] == 0);
    const Key key(by_time ? to_micros(query::interval_start(times[rows[i]], by_)) : 0,
                  needs_shape ? shapes[rows[i]] : 0, first[i], second[i], aggregated[i]);
    const auto [position, is_new] = positions.try_emplace(key, tallies.size());
    if (is_new) tallies.emplace_back(key, 0);
    ++tallies[position->second].second;
  }
  Counts counts;
  for (const auto& [key, records] : tallies) {
    const auto [time, shape, value, second_value, number_text] = key;
    const RecordGroup group{
        .time = wall_time(time),
        .level = by_.level ? query::counted_level(block_.shape(shape).level()) : std::nullopt,
        .value = first_.value_of(value),
        .second_value = second_.value_of(second_value)};
    counts.records[group] += records;
    if (!by_.field.empty() && value == 0) note_other_fields(block_.shape(shape), counts);
    if (const auto number = query::number_in(aggregated_.value_of(number_text).value_or(""))) {
      query::add_number(counts.numbers[group], *number, records);
    }
  }
  return counts;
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
  TRY_ASSIGN(shapes, block_.row_shapes());
  for (std::size_t i = 0; i < rows.size(); ++i) {
    TRY_ASSIGN(value, value_of(dimension, *dimension.field, rows[i], shapes[rows[i]]));
    values[i] = value;
  }
  return values;
}

Result<std::uint32_t> BlockCounter::value_of(Dimension& dimension, BlockField& field,
                                             std::size_t row, std::size_t shape) {
  const FieldSources& sources = field.sources(shape);
  if (shapes_usable_ && sources.absent()) return 0;
  if (shapes_usable_ && sources.starts_with_slot()) {
    const BlockField::Value value = field.value(row, 0);
    if (value.listed && dimension.listed[*value.listed] != 0)
      return dimension.listed[*value.listed];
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
