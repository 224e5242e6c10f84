#include "storage/query/pipeline/field_reader.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

namespace {

bool is_record_attribute(std::string_view name) {
  return name == kTimeName || name == kStreamName || name == kLevelName;
}

}  // namespace

FieldReader::FieldReader(std::vector<std::string> names, const Columns& input)
    : names_(std::move(names)), is_table_(!input.empty()), seen_(names_.size()) {}

Result<Vector> FieldReader::text(RowBlock& block, std::size_t field, Selection rows) {
  if (is_table_) return block.text(names_[field], rows);
  TRY_ASSIGN(values, stage_text(block, names_[field], rows));
  note(field, rows, values.entries.size() > 1);
  return values;
}

Result<NumberVector> FieldReader::numbers(RowBlock& block, std::size_t field, Selection rows) {
  if (is_table_) return block.numbers(names_[field], rows);
  TRY_ASSIGN(values, stage_numbers(block, names_[field], rows));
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
