#include "storage/query/pipeline/mapped_rows.h"
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/parse/json_record.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/row_operator.h"

namespace lignum::query {

const FieldView* message_among(std::span<const FieldView> fields) {
  for (const std::string_view name : {"message", "msg"}) {
    const auto found = std::ranges::find(fields, name, &FieldView::name);
    if (found != fields.end()) return &*found;
  }
  return nullptr;
}

Result<std::string_view> line_with_message(const ReadRecord& record, std::string_view message,
                                           Arena& arena) {
  constexpr std::size_t kEscapeBytesMax = 6;
  if (!message_of(record).starts_with('{')) return message;
  TRY(check_work(record.value.size() + message.size()));
  TRY(arena.reserve(matching_bytes(record) + kEscapeBytesMax * message.size()));
  return arena.copy(storage::with_message(message_of(record), message));
}

Result<SelectedRows> RecordMap::apply(RowBlock& block, Selection rows) {
  const auto* const lazy = dynamic_cast<MappedRows*>(&block);
  if (lazy != nullptr && lazy->wraps_records()) return apply_on_demand(block, rows, 0);
  if (dynamic_cast<RecordRows*>(&block) == nullptr) {
    TRY_ASSIGN(mapped, wrap(block, rows));
    mapped_ = std::move(mapped);
    return SelectedRows{.block = mapped_.get(), .rows = rows};
  }
  // These records are decoded already, so no shortcut is faster than changing them. But the fields
  // of nested JSON can be a thousand times as large as its text.
  constexpr std::size_t kArenaBytesMax = std::size_t{32} << 20;
  RecordRows& output = new_output(block.arena());
  for (std::size_t i = 0; i < rows.size(); ++i) {
    if (block.arena().bytes() > kArenaBytesMax && rows.size() > 1 && stage().input.empty())
      return apply_on_demand(block, rows, i);
    TRY_ASSIGN(record, block.record(rows[i]));
    TRY(change(rows[i], record, block.arena()));
    TRY(output.adopt(record));
  }
  return SelectedRows{.block = &output, .rows = output.rows()};
}

Result<SelectedRows> RecordMap::apply_on_demand(RowBlock& block, Selection rows, std::size_t seen) {
  mapped_ = std::make_unique<MappedRows>(block, *this);
  // The report covers every row, even if no later stage asks for it.
  for (const Row row : rows.subspan(seen)) TRY(mapped_->record(row));
  return SelectedRows{.block = mapped_.get(), .rows = rows};
}

Result<std::unique_ptr<RowBlock>> RecordMap::wrap(RowBlock& block, Selection /*rows*/) {
  return std::make_unique<MappedRows>(block, *this);
}

Result<void> RecordMap::assign(std::span<const FieldView> found, ReadRecord& record, Arena& arena) {
  if (found.empty()) return {};
  sorted_names_.clear();
  if (!record.fields.empty()) {
    std::ranges::transform(found, std::back_inserter(sorted_names_), &FieldView::name);
    std::ranges::sort(sorted_names_);
  }
  TRY_ASSIGN(fields, arena.allocate<FieldView>(record.fields.size() + found.size()));
  const auto stays = [this](const FieldView& field) {
    return !std::ranges::binary_search(sorted_names_, field.name);
  };
  auto end = std::ranges::copy_if(record.fields, fields.begin(), stays).out;
  const bool is_record = stage().input.empty();
  const FieldView* const message = message_among(found);
  for (const FieldView& field : found) {
    // In a query these names refer to the record itself first, which would hide a mere field.
    if (is_record && &field == message) {
      record.value = std::as_bytes(std::span(field.value));
      record.null_value = false;
      continue;
    }
    if (field.name == "key") record.key.reset();
    if (field.name == kLevelName) {
      // Only the input knew the scale of a number such as pino's 50, so its result stays.
      const std::optional<Level> level = level_from_name(field.value);
      if (level || !is_record) record.level = level;
      if (level && is_record) continue;
    }
    *end++ = field;
  }
  record.fields = {fields.begin(), end};
  return check_work(fields.size_bytes());
}

const RecordMap::Probes& RecordMap::probes_of(const Node& node) {
  CHECK(node.written.has_value());
  const auto [probes, is_new] = probes_.try_emplace(&node);
  if (is_new) {
    probes->second = {
        .has_field = {.kind = Node::Kind::kField, .name = node.name},
        .has_pair = {.kind = Node::Kind::kText, .condition = Condition::contains(*node.written)}};
  }
  return probes->second;
}

bool MappedRows::wraps_records() const {
  if (const auto* const lazy = dynamic_cast<MappedRows*>(&input_)) return lazy->wraps_records();
  return dynamic_cast<RecordRows*>(&input_) != nullptr;
}

Result<ReadRecord> MappedRows::record(Row row) {
  TRY_ASSIGN(result, input_.record(row));
  record_memory_.reset();
  TRY(map_.change(row, result, record_memory_));
  return result;
}

Result<RowSet> MappedRows::changed(std::string_view name, Selection rows) {
  return map_.affects(name) ? RowSet(rows.begin(), rows.end()) : RowSet();
}

Result<Vector> MappedRows::changed_text(std::string_view name, Selection rows) {
  return values_in_records(rows, [name](const ReadRecord& row) { return value_of(name, row); });
}

Result<Vector> MappedRows::text(std::string_view field, Selection rows) {
  TRY_ASSIGN(different, changed(field, rows));
  if (different.empty()) return input_.text(field, rows);
  if (different.size() == rows.size()) return changed_text(field, rows);
  VectorUnion all(rows);
  TRY(all.add(different, [&](Selection part) { return changed_text(field, part); }));
  TRY(all.add(rows_except(rows, different),
              [&](Selection part) { return input_.text(field, part); }));
  return all.finish(arena());
}

Result<NumberVector> MappedRows::numbers(std::string_view field, Selection rows) {
  TRY_ASSIGN(different, changed(field, rows));
  return different.empty() ? input_.numbers(field, rows) : RowBlock::numbers(field, rows);
}

Result<Vector> MappedRows::pattern_samples(std::string_view field, Selection rows) {
  TRY_ASSIGN(different, changed(field, rows));
  return different.empty() ? input_.pattern_samples(field, rows) : text(field, rows);
}

Result<Vector> MappedRows::cells(std::string_view name, Selection rows) {
  if (!map_.affects(name)) return input_.cells(name, rows);
  return values_in_records(rows, [name](const ReadRecord& row) {
    return std::optional<std::string>(cell_of(name, row));
  });
}

template <class T, class Get>
Result<std::span<const T>> MappedRows::attributes(Selection rows, Get get) {
  TRY_ASSIGN(result, arena().allocate<T>(rows.size()));
  for (std::size_t i = 0; i < rows.size(); ++i) {
    TRY_ASSIGN(row, record(rows[i]));
    result[i] = get(row);
  }
  return result;
}

Result<std::span<const TimeMs>> MappedRows::times(Selection rows) {
  if (!map_.sets_time()) return input_.times(rows);
  return attributes<TimeMs>(rows, [](const ReadRecord& row) { return row.event_time; });
}

Result<std::span<const std::uint32_t>> MappedRows::nanos(Selection rows) {
  if (!map_.sets_time()) return input_.nanos(rows);
  return attributes<std::uint32_t>(
      rows, [](const ReadRecord& row) { return row.event_nanos.value_or(0); });
}

Result<std::span<const std::optional<Level>>> MappedRows::levels(Selection rows) {
  if (!map_.affects(kLevelName)) return input_.levels(rows);
  return attributes<std::optional<Level>>(rows, [](const ReadRecord& row) { return row.level; });
}

Result<std::span<const RowLayout>> MappedRows::layouts(Selection rows) {
  return copy_to<RowLayout>(arena(), {{.rows = rows, .is_known = false}});
}

Result<Vector> MappedRows::slot_text(std::size_t /*slot*/, Selection /*rows*/) {
  return fail(Errc::kInternal, "the rows of a stage have no slots");
}

Result<Selection> MappedRows::filter(const Node& node, Selection rows) {
  TRY_ASSIGN(found, filter_tree(node, rows));
  TRY(check_work(rows.size()));
  return copy_to(arena(), found);
}

Result<RowSet> MappedRows::filter_tree(const Node& node, Selection rows) {
  using enum Node::Kind;
  if (rows.empty()) return {};
  if (node.kind == kField || node.kind == kText) return filter_term(node, rows);
  RowSet found;
  if (node.kind == kTime) {
    TRY(map_.sets_time() ? find_in_records(node, rows, found) : find_in_input(node, rows, found));
    return found;
  }
  if (node.kind == kLevels) {
    TRY_ASSIGN(of_rows, levels(rows));
    for (std::size_t i = 0; i < rows.size(); ++i) {
      if ((level_bit(of_rows[i]) & node.levels) != 0) found.push_back(rows[i]);
    }
    return found;
  }
  // Each child sees only the rows that the earlier ones have not decided.
  RowSet open(rows.begin(), rows.end());
  for (const Node& child : node.children) {
    TRY_ASSIGN(matching, filter_tree(child, open));
    open = node.kind == kAll ? std::move(matching) : rows_except(open, matching);
  }
  return node.kind == kAny ? rows_except(rows, open) : open;
}

Result<RowSet> MappedRows::filter_term(const Node& node, Selection rows) {
  RowSet same;
  if (node.kind == Node::Kind::kField && !map_.affects(node.name)) {
    if (!node.written || names_message(node.name)) {
      same.assign(rows.begin(), rows.end());
    } else {
      // Without the field, the condition looks for name=value in all the others.
      TRY(find_in_input(map_.probes_of(node).has_field, rows, same));
    }
  }
  RowSet found;
  TRY(find_in_input(node, same, found));
  TRY(find_in_records(node, rows_except(rows, same), found));
  return found;
}

Result<void> MappedRows::find_in_input(const Node& node, Selection rows, RowSet& found) {
  if (rows.empty()) return {};
  TRY_ASSIGN(matching, input_.filter(node, rows));
  insert_rows(matching, found);
  return {};
}

Result<void> MappedRows::find_in_records(const Node& node, Selection rows, RowSet& found) {
  RowSet matching;
  for (const Row row : rows) {
    TRY_ASSIGN(whole, record(row));
    TRY(arena().reserve(record_memory_.bytes() + matching_bytes(whole)));
    if (matches(node, whole)) matching.push_back(row);
  }
  insert_rows(matching, found);
  return {};
}

}  // namespace lignum::query
