#include "storage/query/exec/record_rows.h"
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/matching.h"

namespace lignum::query {

namespace {

// The temporary memory for a row of up to this size is not reserved.
constexpr std::size_t kUnreservedRowBytes = 1024;

std::size_t content_bytes(const ReadRecord& record) {
  std::size_t bytes = record.stream.size() + record.origin.size() + record.value.size() +
                      record.key.value_or(Bytes()).size();
  for (const FieldView& field : record.fields) bytes += field.name.size() + field.value.size();
  return bytes;
}

RowLayout::Message message_kind(const ReadRecord& record) {
  return message_of(record).contains('{') ? RowLayout::Message::kUnknown
                                          : RowLayout::Message::kText;
}

// Orders records by what a RowLayout says about them.
struct LayoutOrder {
  bool operator()(const ReadRecord* left, const ReadRecord* right) const {
    if (left->origin != right->origin) return left->origin < right->origin;
    if (message_kind(*left) != message_kind(*right))
      return message_kind(*left) < message_kind(*right);
    const auto slot = [](const FieldView& field) {
      return std::pair(field.name, field.null_value);
    };
    return std::ranges::lexicographical_compare(left->fields, right->fields, {}, slot, slot);
  }
};

bool has_same_layout(const ReadRecord& left, const ReadRecord& right) {
  const auto slot = [](const FieldView& field) { return std::pair(field.name, field.null_value); };
  return message_kind(left) == message_kind(right) && left.origin == right.origin &&
         std::ranges::equal(left.fields, right.fields, {}, slot, slot);
}

}  // namespace

template <class Get>
auto RecordRows::array_of(Selection rows, Get get) {
  auto values = arena_.allocate<decltype(get(records_.front()))>(rows.size());
  for (std::size_t i = 0; values && i < rows.size(); ++i) (*values)[i] = get(records_[rows[i]]);
  return values;
}

template <class Get>
Result<Vector> RecordRows::vector_of(Selection rows, Get get) {
  return make_vector(arena_, rows.size(), [&](std::size_t i) { return get(records_[rows[i]]); });
}

Result<void> RecordRows::adopt(const ReadRecord& record, std::uint64_t weight) {
  TRY(arena_.reserve(2 * records_.size() * sizeof(Item)));
  rows_.push_back(static_cast<Row>(records_.size()));
  records_.push_back({.record = record, .weight = weight, .bytes = content_bytes(record)});
  bytes_ += records_.back().bytes + record.fields.size_bytes();
  has_weights_ = has_weights_ || weight != 1;
  return {};
}

Result<void> RecordRows::borrow(const ReadRecord& record, std::uint64_t weight) {
  TRY_ASSIGN(fields, arena_.allocate<FieldView>(record.fields.size()));
  std::ranges::copy(record.fields, fields.begin());
  TRY(adopt(record, weight));
  records_.back().record.fields = fields;
  return {};
}

Result<void> RecordRows::copy(const ReadRecord& record) {
  TRY_ASSIGN(fields, arena_.allocate<FieldView>(record.fields.size()));
  TRY_ASSIGN(space, arena_.allocate<char>(content_bytes(record)));
  const auto keep = [&space](std::string_view text) {
    const std::string_view kept(space.data(), text.copy(space.data(), text.size()));
    space = space.subspan(text.size());
    return kept;
  };
  const auto keep_bytes = [&](Bytes bytes) {
    const std::string_view kept = keep(as_text(bytes));
    return std::as_bytes(std::span(kept));
  };
  std::ranges::transform(record.fields, fields.begin(), [&](const FieldView& field) {
    return FieldView{
        .name = keep(field.name), .value = keep(field.value), .null_value = field.null_value};
  });
  ReadRecord kept = record;
  kept.stream = keep(record.stream);
  kept.origin = keep(record.origin);
  kept.key = record.key.transform(keep_bytes);
  kept.value = keep_bytes(record.value);
  kept.fields = fields;
  return adopt(kept);
}

void RecordRows::clear() {
  records_.clear();
  rows_.clear();
  bytes_ = 0;
  has_weights_ = false;
}

std::size_t RecordRows::expect(std::string_view name) {
  const auto index =
      static_cast<std::size_t>(std::ranges::find(parsed_names_, name) - parsed_names_.begin());
  if (index == parsed_names_.size() && name != kLineName) parsed_names_.emplace_back(name);
  return index;
}

Result<void> RecordRows::admit(const Item& item, std::size_t copies) {
  TRY(check_work(item.bytes * (copies + 1)));
  if (item.bytes <= kUnreservedRowBytes) return {};
  return arena_.reserve(item.bytes * copies + matching_bytes(item.record));
}

Result<Selection> RecordRows::filter(const Node& node, Selection rows) {
  TRY_ASSIGN(found, arena_.allocate<Row>(rows.size()));
  std::size_t count = 0;
  for (const Row row : rows) {
    TRY(admit(records_[row], 0));
    if (matches(node, records_[row].record)) found[count++] = row;
  }
  TRY(check_work(0));
  return found.first(count);
}

Result<RowText> RecordRows::parse(std::string_view name, Item& item) {
  const auto keep = [this](const std::optional<std::string>& value) -> Result<RowText> {
    if (!value) return std::nullopt;
    return arena_.copy(*value);
  };
  // Only parsed JSON can be shared among names.
  if (!message_of(item.record).starts_with('{') && !name.contains('.')) {
    TRY(admit(item, 1));
    return keep(value_of(name, item.record));
  }
  const std::size_t index = expect(name);
  if (index < item.parsed.size()) return item.parsed[index];
  const auto names = std::span(parsed_names_).subspan(item.parsed.size());
  TRY(admit(item, names.size()));
  TRY_ASSIGN(parsed, arena_.allocate<RowText>(parsed_names_.size()));
  auto next = std::ranges::copy(item.parsed, parsed.begin()).out;
  for (const std::optional<std::string>& value : values_of(names, item.record)) {
    TRY_ASSIGN(kept, keep(value));
    *next++ = kept;
  }
  item.parsed = parsed;
  return parsed[index];
}

Result<Vector> RecordRows::text(std::string_view field, Selection rows) {
  if (kind_ == Kind::kTable) return cells(field, rows);
  if (field == kLineName) return messages(rows);
  if (is_msg(field)) {
    return vector_of(rows, [&](Item& item) -> Result<RowText> {
      const std::string_view line = message_of(item.record);
      return line.starts_with('{') ? parse(field, item) : line;
    });
  }
  if (field == kStreamName) return streams(rows);
  const bool fields_come_first = field != "key" && !field.starts_with(kLabelPrefix);
  return vector_of(rows, [&](Item& item) -> Result<RowText> {
    const auto first = std::ranges::find_if(
        item.record.fields, [field](const FieldView& each) { return is_inside(field, each.name); });
    if (fields_come_first && first != item.record.fields.end() &&
        first->name.size() == field.size()) {
      return first->value;
    }
    return parse(field, item);
  });
}

Result<Vector> RecordRows::cells(std::string_view name, Selection rows) {
  return vector_of(rows, [name](const Item& item) { return cell_of(name, item.record); });
}

Result<Vector> RecordRows::messages(Selection rows) {
  return vector_of(rows, [](const Item& item) { return message_of(item.record); });
}

Result<std::span<const TimeMs>> RecordRows::times(Selection rows) {
  return array_of(rows, [](const Item& item) { return item.record.event_time; });
}

Result<std::span<const std::uint32_t>> RecordRows::nanos(Selection rows) {
  return array_of(rows, [](const Item& item) { return item.record.event_nanos.value_or(0); });
}

Result<std::span<const std::optional<Level>>> RecordRows::levels(Selection rows) {
  return array_of(rows, [](const Item& item) { return item.record.level; });
}

Result<Vector> RecordRows::streams(Selection rows) {
  return vector_of(rows, [](const Item& item) { return item.record.stream; });
}

Result<std::span<const RowPosition>> RecordRows::positions(Selection rows) {
  return array_of(rows, [](const Item& item) {
    return RowPosition{.append_time = item.record.append_time,
                       .stream_id = item.record.stream_id,
                       .shard = item.record.shard,
                       .offset = item.record.offset};
  });
}

Result<std::span<const std::uint64_t>> RecordRows::weights(Selection rows) {
  if (!has_weights_) return {};
  return array_of(rows, [](const Item& item) { return item.weight; });
}

Result<std::span<const RowLayout>> RecordRows::layouts(Selection rows) {
  using Slot = RowLayout::Slot;
  std::map<const ReadRecord*, RowSet, LayoutOrder> groups;
  auto group = groups.end();
  for (const Row row : rows) {
    const ReadRecord& record = records_[row].record;
    if (group == groups.end() || !has_same_layout(*group->first, record))
      group = groups.try_emplace(&record).first;
    group->second.push_back(row);
  }
  std::vector<RowLayout> found;
  for (const auto& [example, members] : groups) {
    TRY_ASSIGN(selection, copy_to(arena_, members));
    TRY_ASSIGN(slots, arena_.allocate<Slot>(example->fields.size()));
    for (std::size_t i = 0; i < slots.size(); ++i) {
      const FieldView& field = example->fields[i];
      slots[i] = {.kind = field.null_value ? Slot::Kind::kNullField : Slot::Kind::kField,
                  .name = field.name,
                  .id = i};
    }
    found.push_back({.rows = selection,
                     .slots = slots,
                     .message = message_kind(*example),
                     .origin = example->origin});
  }
  return copy_to(arena_, found);
}

Result<Vector> RecordRows::slot_text(std::size_t slot, Selection rows) {
  return vector_of(rows, [slot](const Item& item) { return item.record.fields[slot].value; });
}

}  // namespace lignum::query
