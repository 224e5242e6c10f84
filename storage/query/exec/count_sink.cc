#include "storage/query/exec/count_sink.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

namespace {

constexpr Aggregator::Measure kCountMeasure{.numbers = true, .sum = true, .histogram = true};

// Unlike stage_text(), a count does not fall back to a field named `level`.
Result<Vector> counted_level_names(RowBlock& block, Selection rows) {
  TRY_ASSIGN(levels, block.levels(rows));
  TRY_ASSIGN(codes, block.arena().allocate<std::uint32_t>(rows.size()));
  TRY_ASSIGN(names, block.arena().allocate<std::string_view>(
                        static_cast<std::size_t>(Level::kFatal4) + 1));
  for (std::size_t i = 1; i < names.size(); ++i) names[i] = level_name(static_cast<Level>(i));
  std::ranges::transform(levels, codes.begin(), [](std::optional<Level> level) {
    return level ? static_cast<std::uint32_t>(*level) : Vector::kAbsent;
  });
  return Vector{.codes = codes, .entries = names};
}

// Returns the cells in the order of CountKey.
Result<std::array<Vector, CountKey::kCells>> count_cells(const CountBy& by, RowBlock& block,
                                                         Selection rows) {
  TRY_ASSIGN(level, by.level ? counted_level_names(block, rows) : Vector());
  TRY_ASSIGN(stream, by.stream ? block.streams(rows) : Vector());
  const auto keys_of = [&](std::string_view name) -> Result<Vector> {
    TRY_ASSIGN(values, name.empty() ? Vector() : block.text(name, rows));
    return group_keys(block.arena(), name, values);
  };
  TRY_ASSIGN(value, keys_of(by.field));
  TRY_ASSIGN(second, keys_of(by.second_field));
  return std::array{level, stream, value, second};
}

// True if a count by `by` can produce the key.
bool fits_count(const CountKey& key, const CountBy& by) {
  return key.level.and_then(level_from_name).transform(level_name) == key.level &&
         (by.level || !key.level) && key.stream.has_value() == by.stream &&
         (!by.field.empty() || !key.value) && (!by.second_field.empty() || !key.second_value);
}

}  // namespace

Result<std::span<std::int64_t>> interval_tags(const CountBy& by, RowBlock& block, Selection rows) {
  if (by.interval <= Duration::zero()) return {};
  TRY_ASSIGN(times, block.times(rows));
  TRY_ASSIGN(tags, block.arena().allocate<std::int64_t>(rows.size()));
  // Most rows are in the interval of the previous one, and need no division.
  const Duration length = std::min(by.interval, kCountedTimeMax);
  WallTime start = interval_start(0, by);
  for (std::size_t i = 0; i < times.size(); ++i) {
    const WallTime time = clamped_time(times[i]);
    if (time < start || time - start >= length) start = interval_start(times[i], by);
    tags[i] = to_micros(start);
  }
  return tags;
}

CountKey CountKey::decode(Aggregator::Key key) {
  StateReader cells(key.cells);
  return {.time = wall_time(key.tag),
          .level = cells.text(),
          .stream = cells.text(),
          .value = cells.text(),
          .second_value = cells.text()};
}

Aggregator::Key CountKey::encode(StateWriter& buffer) const {
  buffer.clear();
  for (const auto& cell : {level, stream, value, second_value}) buffer.text(cell);
  return {.tag = to_micros(time), .cells = buffer.result()};
}

RecordGroup CountKey::to_group() const {
  return {.time = time,
          .level = level.and_then(level_from_name),
          .value = std::optional<std::string>(value),
          .second_value = std::optional<std::string>(second_value),
          .stream = std::string(stream.value_or(""))};
}

CountSink::CountSink(CountBy by)
    : by_(std::move(by)), groups_(CountKey::kCells, {&kCountMeasure, by_.of.empty() ? 0U : 1U}) {}

Result<void> CountSink::add(RowBlock& block, Selection rows, std::size_t bytes_max) {
  if (rows.empty()) return {};
  TRY_ASSIGN(tags, interval_tags(by_, block, rows));
  TRY_ASSIGN(cells, count_cells(by_, block, rows));
  TRY_ASSIGN(numbers, by_.of.empty() ? NumberVector() : block.numbers(by_.of, rows));
  TRY_ASSIGN(weights, block.weights(rows));
  // The names are a set, so it does no harm that they stay if the rows have to be added again.
  TRY(note_other_fields(block, rows, cells[2]));
  const Aggregator::Values values{.numbers = numbers};
  TRY(groups_.add(block.arena(),
                  {.keys = {.count = rows.size(), .tags = tags, .cells = cells},
                   .values = {&values, by_.of.empty() ? 0U : 1U},
                   .weights = weights},
                  bytes_max - std::min(bytes_max, name_bytes_)));
  return {};
}

Result<void> CountSink::note_other_fields(RowBlock& block, Selection rows, const Vector& values) {
  const auto count = static_cast<std::size_t>(std::ranges::count(values.codes, Vector::kAbsent));
  if (count == 0 || other_fields().size() >= kOtherFieldsMax) return {};
  TRY_ASSIGN(absent, block.arena().allocate<Row>(count));
  for (std::size_t i = 0, found = 0; found < count; ++i) {
    if (values.codes[i] == Vector::kAbsent) absent[found++] = rows[i];
  }
  const auto is_new_field = [this](const RowLayout::Slot& slot) {
    return slot.kind <= RowLayout::Slot::Kind::kNullField && !other_fields().contains(slot.name);
  };
  StateWriter key;
  key.text("other fields");
  for (const std::string& name : other_fields()) key.text(name);
  TRY_ASSIGN(layouts, block.partial_layouts(absent, key.result(), is_new_field));
  for (const RowLayout& layout : layouts) TRY(note_names(block, layout));
  return {};
}

Result<void> CountSink::note_names(RowBlock& block, const RowLayout& layout) {
  using Kind = RowLayout::Slot::Kind;
  for (const RowLayout::Slot& slot : layout.slots) {
    if (slot.kind == Kind::kField || slot.kind == Kind::kNullField) note_name(slot.name);
  }
  if (layout.is_known) return {};
  for (const Row row : layout.rows) {
    TRY_ASSIGN(record, block.record(row));
    for (const FieldView& field : record.fields) note_name(field.name);
  }
  return {};
}

void CountSink::note_name(std::string_view name) {
  const std::size_t before = other_fields().size();
  note_other_field(name, names_);
  if (other_fields().size() > before) name_bytes_ += KeyTable::kKeyBytes + name.size();
}

std::optional<CountedRows> CountSink::counted_rows(TimeMs earliest, TimeMs latest) const {
  const bool splits = by_.interval > Duration::zero() &&
                      interval_start(earliest, by_) != interval_start(latest, by_);
  if (splits || !by_.second_field.empty() || !by_.of.empty()) return std::nullopt;
  const bool reads_field = !by_.field.empty() && by_.field != kStreamName;
  return CountedRows{.level = by_.level,
                     .field = reads_field ? std::optional(by_.field) : std::nullopt};
}

Counts CountSink::state() const {
  if (groups_.size() == 0) return {};
  Counts counts = names_;
  if (by_.encoded) {
    StateWriter out;
    groups_.write_state(out);
    counts.state = out.result();
    return counts;
  }
  for (Aggregator::Group group = 0; group < groups_.size(); ++group) {
    RecordGroup key = CountKey::decode(groups_.key(group)).to_group();
    if (Numbers all = numbers(group); all.count > 0) counts.numbers.emplace(key, std::move(all));
    counts.records.emplace(std::move(key), groups_.count(group));
  }
  return counts;
}

Result<void> CountSink::merge(
    const Counts& counts, const CopyableFunction<std::optional<WallTime>(WallTime)>& interval_of) {
  const auto retag = [&](std::int64_t tag) {
    const auto start = interval_of(
        std::clamp(wall_time(tag), WallTime(-2 * kCountedTimeMax), WallTime(kCountedTimeMax)));
    return start ? to_micros(*start) : KeyTable::kSkip;
  };
  for (const std::string& name : counts.other_fields) note_name(name);
  StateWriter buffer;
  for (const auto& [group, records] : counts.records) {
    CountKey key{.time = wall_time(retag(to_micros(group.time))),
                 .level = group.level.transform(level_name),
                 .value = group.value,
                 .second_value = group.second_value};
    if (by_.stream) key.stream = group.stream;
    const Aggregator::Group added = groups_.add(key.encode(buffer), records);
    const auto found = counts.numbers.find(group);
    if (found != counts.numbers.end() && !by_.of.empty())
      groups_.add_numbers(added, 0, found->second);
  }
  if (counts.state.empty()) return {};
  StateReader in(counts.state);
  auto group = static_cast<Aggregator::Group>(groups_.size());
  TRY(groups_.merge_state(in, retag));
  for (; group < groups_.size(); ++group)
    in.require(fits_count(CountKey::decode(groups_.key(group)), by_));
  in.require(in.at_end());
  return in.check();
}

}  // namespace lignum::query
