#include "storage/query/exec/row_block.h"
#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/matching.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

Result<Vector> level_cells(RowBlock& block, Selection rows) {
  TRY_ASSIGN(levels, block.levels(rows));
  std::array<std::uint32_t, std::numeric_limits<std::uint8_t>::max() + 1> code_of_level{};
  std::vector<std::string_view> entries(1);
  std::vector<std::uint32_t> codes(rows.size());
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const std::optional<Level> level = levels[i];
    if (!level) continue;
    std::uint32_t& code = code_of_level.at(static_cast<std::uint8_t>(*level));
    if (code == Vector::kAbsent) {
      code = static_cast<std::uint32_t>(entries.size());
      entries.push_back(level_name(*level));
    }
    codes[i] = code;
  }
  VectorUnion all(rows);
  all.insert(rows, {.codes = codes, .entries = entries});
  // A stage may have extracted a text that is not the name of a level.
  TRY(all.add(all.absent(), [&](Selection part) { return block.cells(kLevelName, part); }));
  return all.finish(block.arena());
}

}  // namespace

std::string time_cell(TimeMs time) {
  return has_rfc3339(time) ? rfc3339(WallTime(time * kMillisecond), Zone::kUtc)
                           : std::to_string(time);
}

std::optional<std::string_view> cell_of(std::string_view name, const ReadRecord& row) {
  const auto field = std::ranges::find(row.fields, name, &FieldView::name);
  return field == row.fields.end() ? std::nullopt : std::optional(field->value);
}

void RowPosition::write(StateWriter& out) const {
  out.integer(to_micros(append_time));
  out.count(stream_id.value());
  out.count(shard.value());
  out.count(offset.value());
}

RowPosition RowPosition::read(StateReader& in) {
  return {.append_time = wall_time(in.integer()),
          .stream_id = StreamId(in.count()),
          .shard = ShardNumber(static_cast<std::uint32_t>(in.count())),
          .offset = Offset(in.count())};
}

void VectorUnion::insert(Selection part, const Vector& values) {
  if (values.entries.size() <= 1) return;
  const auto shift = static_cast<std::uint32_t>(entries_.size() - 1);
  entries_.insert(entries_.end(), values.entries.begin() + 1, values.entries.end());
  auto at = rows_.begin();
  for (std::size_t i = 0; i < part.size(); ++i, ++at) {
    // Rows ascend, so the position is at most as far away as the number.
    const auto reach = std::min<std::ptrdiff_t>(part[i] - *at, rows_.end() - at - 1);
    at = at[reach] == part[i] ? at + reach : std::lower_bound(at, at + reach, part[i]);
    if (values.codes[i] == Vector::kAbsent) continue;
    codes_[static_cast<std::size_t>(at - rows_.begin())] = values.codes[i] + shift;
  }
}

RowSet VectorUnion::absent() const {
  RowSet rows;
  for (std::size_t i = 0; i < codes_.size(); ++i) {
    if (codes_[i] == Vector::kAbsent) rows.push_back(rows_[i]);
  }
  return rows;
}

Result<Vector> VectorUnion::finish(Arena& arena) const {
  TRY_ASSIGN(codes, copy_to(arena, codes_));
  TRY_ASSIGN(entries, copy_to(arena, entries_));
  return Vector{.codes = codes, .entries = entries};
}

Result<NumberVector> RowBlock::numbers(std::string_view field, Selection rows) {
  TRY_ASSIGN(texts, text(field, rows));
  return numbers_in_entries(arena(), texts, number_in);
}

Result<std::span<const std::uint32_t>> RowBlock::message_sizes(Selection rows) {
  TRY_ASSIGN(texts, messages(rows));
  TRY_ASSIGN(sizes, arena().allocate<std::uint32_t>(rows.size()));
  std::ranges::transform(texts.codes, sizes.begin(), [&](std::uint32_t code) {
    return static_cast<std::uint32_t>(texts.entries[code].size());
  });
  return sizes;
}

Result<Vector> RowBlock::cells(std::string_view name, Selection rows) {
  using Slot = RowLayout::Slot;
  VectorUnion all(rows);
  // A stored field of this name is called level_.
  if (name == kLevelName) return all.finish(arena());
  const auto is_cell = [name](const Slot& slot) { return slot.name == name; };
  TRY_ASSIGN(groups, partial_layouts(rows, "cells " + std::string(name), is_cell));
  for (const RowLayout& layout : groups) {
    if (!layout.is_known) {
      return values_in_records(rows, [&](const ReadRecord& row) {
        return std::optional<std::string>(cell_of(name, row));
      });
    }
    const auto slot = std::ranges::find(layout.slots, name, &Slot::name);
    if (slot == layout.slots.end() || slot->kind > Slot::Kind::kNullField) continue;
    TRY_ASSIGN(values, slot_text(slot->id, layout.rows));
    all.insert(layout.rows, values);
  }
  return all.finish(arena());
}

Result<Vector> RowBlock::values_in_records(Selection rows, const RecordFunction& get) {
  return make_vector(arena(), rows.size(), [&](std::size_t i) -> Result<RowText> {
    TRY_ASSIGN(row, record(rows[i]));
    TRY(check_work(row.value.size()));
    TRY(arena().reserve(matching_bytes(row)));
    const std::optional<std::string> value = get(row);
    if (!value) return std::nullopt;
    return arena().copy(*value);
  });
}

Result<Vector> group_keys(Arena& arena, std::string_view name, const Vector& values) {
  const auto may_be_array = [](std::string_view value) { return value.starts_with('['); };
  if (std::ranges::none_of(values.entries, may_be_array)) return values;
  TRY_ASSIGN(keys, map_entries(arena, values, [&](std::string_view value) -> Result<RowText> {
               if (!may_be_array(value)) return value;
               TRY(arena.reserve(matching_bytes({.value = std::as_bytes(std::span(value))})));
               const std::optional<std::string> element = grouped_element(name, value);
               if (!element) return value;
               return arena.copy(*element);
             }));
  // A parser that was cancelled has found no element.
  TRY(check_work(0));
  return keys;
}

Result<Vector> stage_text(RowBlock& block, std::string_view name, Selection rows) {
  if (name == kStreamName) return block.streams(rows);
  if (name == kLevelName) return level_cells(block, rows);
  if (name != kTimeName) return block.text(name, rows);
  TRY_ASSIGN(times, block.times(rows));
  return make_vector(block.arena(), rows.size(),
                     [&](std::size_t i) { return block.arena().copy(time_cell(times[i])); });
}

Result<NumberVector> stage_numbers(RowBlock& block, std::string_view name, Selection rows) {
  if (name == kStreamName || name == kLevelName) {
    TRY_ASSIGN(texts, stage_text(block, name, rows));
    return numbers_in_entries(block.arena(), texts, number_in);
  }
  if (name != kTimeName) return block.numbers(name, rows);
  TRY_ASSIGN(times, block.times(rows));
  TRY_ASSIGN(kinds, block.arena().allocate<NumberVector::Kind>(rows.size()));
  TRY_ASSIGN(values, block.arena().allocate<double>(rows.size()));
  std::ranges::fill(kinds, NumberVector::Kind::kNumber);
  std::ranges::transform(times, values.begin(), [](TimeMs time) {
    return static_cast<double>(to_millis(clamped_time(time)));
  });
  return NumberVector{.kinds = kinds, .values = values};
}

}  // namespace lignum::query
