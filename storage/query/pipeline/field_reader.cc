#include "storage/query/pipeline/field_reader.h"

#include <fmt/format.h>
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exact_matching.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/measure.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::query {

namespace {

bool is_record_attribute(std::string_view name) {
  return name == kTimeName || name == kStreamName || name == kLevelName;
}

// Converts the cells of a table's time column to milliseconds since 1970.
Result<NumberVector> times_in_cells(RowBlock& block, Selection rows, std::string_view column) {
  TRY_ASSIGN(cells, block.text(column, rows));
  TRY_ASSIGN(times, block.times(rows));
  TRY_ASSIGN(kinds, block.arena().allocate<NumberVector::Kind>(rows.size()));
  TRY_ASSIGN(values, block.arena().allocate<double>(rows.size()));
  const auto millis = [](WallTime time) { return static_cast<double>(to_millis(time)); };
  const auto number_from = [&](std::string_view cell, TimeMs event_time) -> std::optional<double> {
    if (column == kTimeName) return millis(clamped_time(event_time));
    // A time cell is a number if RFC 3339 cannot express it.
    if (const std::optional<double> number = number_in(cell)) return number;
    const auto time = parse_calendar_time(cell);
    return time ? std::optional(millis(*time)) : std::nullopt;
  };
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const std::optional<std::string_view> cell = cells[i];
    if (!cell) continue;
    const std::optional<double> number = number_from(*cell, times[i]);
    kinds[i] = number ? NumberVector::Kind::kNumber : NumberVector::Kind::kText;
    values[i] = number.value_or(0);
  }
  return NumberVector{.kinds = kinds, .values = values};
}

constexpr std::string_view kIgnoredValues = "ignored the values of";

}  // namespace

std::vector<std::string> queried_names(const std::optional<Query>& query) {
  std::vector<std::string> names;
  if (!query) return names;
  std::ranges::transform(query->queried_fields(), std::back_inserter(names), &QueriedField::name);
  return names;
}

FieldReader::FieldReader(std::vector<std::string> names, const StageSpec& stage)
    : names_(std::move(names)),
      is_table_(!stage.input.empty()),
      is_in_rule_(stage.is_in_rule),
      seen_(names_.size()) {}

Result<std::string_view> FieldReader::name_in(RowBlock& block, std::size_t field,
                                              Selection rows) const {
  if (!is_in_rule_ || is_record_attribute(names_[field])) return names_[field];
  CHECK(rows.size() == 1);
  TRY_ASSIGN(record, block.record(rows.front()));
  return block.arena().copy(name_in_record(names_[field], record));
}

Result<Vector> FieldReader::text(RowBlock& block, std::size_t field, Selection rows) {
  if (is_table_) return block.text(names_[field], rows);
  TRY_ASSIGN(name, name_in(block, field, rows));
  TRY_ASSIGN(values, stage_text(block, name, rows));
  note(field, rows, values.entries.size() > 1);
  return values;
}

Result<NumberVector> FieldReader::numbers(RowBlock& block, std::size_t field, Selection rows) {
  if (is_table_) return block.numbers(names_[field], rows);
  TRY_ASSIGN(name, name_in(block, field, rows));
  TRY_ASSIGN(values, stage_numbers(block, name, rows));
  const auto is_present = [](NumberVector::Kind kind) {
    return kind != NumberVector::Kind::kAbsent;
  };
  note(field, rows, std::ranges::any_of(values.kinds, is_present));
  return values;
}

Result<Vector> FieldReader::pattern_samples(RowBlock& block, std::size_t field, Selection rows) {
  if (is_table_ || is_record_attribute(names_[field])) return text(block, field, rows);
  TRY_ASSIGN(values, block.pattern_samples(names_[field], rows));
  note(field, rows, values.entries.size() > 1);
  return values;
}

Result<NumberVector> FieldReader::numbers(RowBlock& block, std::size_t field, Selection rows,
                                          const Operand& operand) {
  if (is_table_ && operand.is_time) return times_in_cells(block, rows, operand.field);
  if (operand.unit == MeasureUnit::kNone) return numbers(block, field, rows);
  TRY_ASSIGN(texts, text(block, field, rows));
  return numbers_in_entries(block.arena(), texts, [&](std::string_view entry) {
    return operand.unit == MeasureUnit::kSeconds ? duration_literal(entry)
                                                 : measure(entry, operand.unit);
  });
}

Result<Selection> FieldReader::filter(RowBlock& block, const Query& query, Selection rows) {
  if (is_in_rule_) {
    CHECK(rows.size() == 1);
    TRY_ASSIGN(record, block.record(rows.front()));
    return matches_exactly(query.root(), record) ? rows : Selection();
  }
  TRY_ASSIGN(found, block.filter(query.root(), rows));
  TRY(check_work(rows.size()));
  for (std::size_t i = 0; i < names_.size(); ++i) {
    // A match needs no explanation. Otherwise one row usually shows that the field exists.
    note(i, rows, !found.empty() || is_table_);
    if (is_missing(i)) TRY(text(block, i, rows.first(1)));
    if (is_missing(i)) TRY(text(block, i, rows.subspan(1)));
  }
  return found;
}

// This need not be undone if the stage rejects the rows, because they are then added again.
void FieldReader::note(std::size_t field, Selection rows, bool occurs) {
  has_read_ = has_read_ || !rows.empty();
  if (occurs) seen_[field] = true;
}

void FieldReader::write_state(StateWriter& out) const {
  out.flag(has_read_);
  for (const bool seen : seen_) out.flag(seen);
}

void FieldReader::merge_state(StateReader& in) {
  if (in.flag()) has_read_ = true;
  for (std::size_t i = 0; i < seen_.size(); ++i) {
    if (in.flag()) seen_[i] = true;
  }
}

bool FieldReader::is_missing(std::size_t field) const {
  return has_read_ && !seen_[field] && !is_record_attribute(names_[field]);
}

std::vector<std::string> FieldReader::missing() const {
  std::vector<std::string> names;
  for (std::size_t i = 0; i < names_.size(); ++i) {
    if (is_missing(i)) names.push_back(names_[i]);
  }
  return names;
}

Result<IgnoredValues> IgnoredValues::find(FieldReader& reader, RowBlock& block, std::size_t field,
                                          Selection rows, const NumberVector& numbers) {
  IgnoredValues ignored;
  if (std::ranges::count(numbers.kinds, NumberVector::Kind::kText) == 0) return ignored;
  RowSet others;
  for (std::size_t i = 0; i < numbers.kinds.size(); ++i) {
    if (numbers.kinds[i] == NumberVector::Kind::kText) others.push_back(rows[i]);
  }
  TRY_ASSIGN(texts, reader.text(block, field, others));
  TRY_ASSIGN(weights, block.weights(others));
  for (std::size_t i = 0; i < others.size(); ++i)
    ignored.add(texts[i].value_or(""), weights.empty() ? 1 : weights[i]);
  return ignored;
}

bool IgnoredValues::is_hint(std::string_view text) { return text.starts_with(kIgnoredValues); }

void IgnoredValues::add(std::string_view text, std::uint64_t times) {
  // Access logs and JSON write these for a missing value, so they indicate no wrong format.
  if (text.empty() || text == "-" || text == "null") return;
  count_ += times;
  const MeasureUnit unit = quantity_in(text).value_or(Quantity()).unit;
  has_duration_ = has_duration_ || unit == MeasureUnit::kSeconds;
  has_size_ = has_size_ || unit == MeasureUnit::kBytes;
}

void IgnoredValues::merge(const IgnoredValues& other) {
  count_ += other.count_;
  has_duration_ = has_duration_ || other.has_duration_;
  has_size_ = has_size_ || other.has_size_;
}

void IgnoredValues::write_state(StateWriter& out) const {
  out.count(count_);
  out.flag(has_duration_);
  out.flag(has_size_);
}

void IgnoredValues::merge_state(StateReader& in) {
  count_ += in.count();
  if (in.flag()) has_duration_ = true;
  if (in.flag()) has_size_ = true;
}

std::optional<std::string> IgnoredValues::hint(const Operand& operand) const {
  if (count_ == 0) return std::nullopt;
  std::string_view wanted = "numbers";
  if (operand.unit == MeasureUnit::kSeconds) wanted = "durations with a unit";
  if (operand.unit == MeasureUnit::kBytes) wanted = "sizes";
  const std::string name = visible(operand.field);
  std::string text =
      fmt::format("{} '{}' that are not {} ({})", kIgnoredValues, name, wanted, grouped(count_));
  if (has_duration_) return fmt::format("{}; duration({}) converts them to seconds", text, name);
  if (has_size_) return fmt::format("{}; bytes({}) converts them to bytes", text, name);
  return text;
}

ReadRecord TableRowBuilder::build(Cells cells, TimeMs event_time) {
  CHECK(cells.size() == columns_.size());
  cells_ = std::move(cells);
  fields_.clear();
  ReadRecord row;
  for (std::size_t i = 0; i < cells_.size(); ++i) {
    const std::optional<std::string>& cell = cells_[i];
    if (!cell) continue;
    fields_.push_back({.name = columns_[i].name, .value = *cell});
    if (columns_[i].name == kLevelName) row.level = level_from_name(*cell);
  }
  row.fields = fields_;
  row.offset = Offset(rows_++);
  row.event_time = event_time;
  return row;
}

}  // namespace lignum::query
