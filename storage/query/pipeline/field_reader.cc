#include "storage/query/pipeline/field_reader.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

bool is_record_attribute(std::string_view name) {
  return name == kTimeName || name == kStreamName || name == kLevelName;
}

std::optional<std::string> record_attribute(std::string_view name, const ReadRecord& record) {
  if (name == kTimeName) return time_cell(record.event_time);
  if (name == kStreamName) return std::string(record.stream);
  if (record.level) return std::string(level_name(*record.level));
  // A stage has extracted a text that is not the name of a level.
  return std::optional<std::string>(cell_of(kLevelName, record));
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

FieldReader::FieldReader(std::vector<std::string> names, const Columns& input)
    : names_(std::move(names)), is_table_(!input.empty()), seen_(names_.size()) {
  for (const std::string& name : names_) {
    if (!is_table_ && !is_record_attribute(name)) ordinary_names_.push_back(name);
  }
}

Cells FieldReader::read(const ReadRecord& row) {
  Cells cells = values_of(ordinary_names_, row);
  for (std::size_t i = 0; i < names_.size(); ++i) {
    if (is_table_) {
      cells.emplace_back(cell_of(names_[i], row));
    } else if (is_record_attribute(names_[i])) {
      cells.insert(cells.begin() + static_cast<std::ptrdiff_t>(i),
                   record_attribute(names_[i], row));
    }
  }
  note(view(cells));
  return cells;
}

CellViews FieldReader::view(const Cells& cells) {
  views_.assign(cells.begin(), cells.end());
  return views_;
}

CellViews FieldReader::read(const ReadRecord& attributes, CellViews values) {
  CHECK(!is_table_ && values.size() == ordinary_names_.size());
  if (values.size() < names_.size()) {
    if (std::ranges::count(names_, kTimeName) > 0) time_cell_ = time_cell(attributes.event_time);
    views_.clear();
    auto value = values.begin();
    for (const std::string& name : names_) {
      if (name == kTimeName) {
        views_.emplace_back(time_cell_);
      } else if (name == kStreamName) {
        views_.emplace_back(attributes.stream);
      } else if (name == kLevelName) {
        views_.emplace_back(attributes.level.transform(level_name));
      } else {
        views_.push_back(*value++);
      }
    }
    values = views_;
  }
  note(values);
  return values;
}

void FieldReader::note(CellViews cells) {
  CHECK(cells.size() == seen_.size());
  has_read_ = true;
  for (std::size_t i = 0; i < cells.size(); ++i) {
    if (cells[i]) seen_[i] = true;
  }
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

std::vector<std::string> FieldReader::missing() const {
  std::vector<std::string> names;
  for (std::size_t i = 0; has_read_ && !is_table_ && i < names_.size(); ++i) {
    if (!seen_[i] && !is_record_attribute(names_[i])) names.push_back(names_[i]);
  }
  return names;
}

void FieldReader::merge(const FieldReader& other) {
  CHECK(names_ == other.names_);
  has_read_ = has_read_ || other.has_read_;
  for (std::size_t i = 0; i < seen_.size(); ++i) seen_[i] = seen_[i] || other.seen_[i];
}

ReadRecord TableRowBuilder::build(Cells cells, const ReadRecord& origin) {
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
  row.stream = origin.stream;
  row.stream_id = origin.stream_id;
  row.shard = origin.shard;
  row.offset = origin.offset;
  row.append_time = origin.append_time;
  row.event_time = origin.event_time;
  return row;
}

ReadRecord TableRowBuilder::build(Cells cells, TimeMs event_time) {
  ReadRecord origin;
  origin.offset = Offset(rows_++);
  origin.event_time = event_time;
  return build(std::move(cells), origin);
}

}  // namespace lignum::query
