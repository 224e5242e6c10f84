#include "storage/columns/search/block_field.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_fields.h"
#include "storage/query/json_normalization.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/encoding.h"

namespace lignum::columns {

namespace {

// True for user.id and user.
bool is_below(std::string_view path, std::string_view outer) {
  return path.size() > outer.size() && path.starts_with(outer) && path[outer.size()] == '.';
}

FieldSources label_sources(std::string_view label, const Shape& shape) {
  for (std::size_t i = 0; i < shape.slots.size(); ++i) {
    const Slot& slot = shape.slots[i];
    if (is_field(slot.kind) && query::label_name(field_name_of(slot)) == label) {
      return {.slots = {static_cast<std::uint16_t>(i)}};
    }
  }
  return {};
}

// The matcher compares a JSON number in its shortest form. That form follows from the text, unless
// the number or its shortest form has an exponent, or it is a negative zero.
std::optional<std::string_view> compared_literal(std::string_view literal) {
  constexpr std::ptrdiff_t kDoubleDigits = 15;
  const std::string_view magnitude = strip_left(literal, "-");
  if (magnitude.empty() || !is_digit(magnitude.front())) return literal;
  if (magnitude.contains('e') || magnitude.contains('E') || magnitude.starts_with("0.0000")) {
    return std::nullopt;
  }
  if (literal.contains('.') && std::ranges::count_if(literal, is_digit) <= kDoubleDigits) {
    literal = strip_right(strip_right(literal, "0"), ".");
  }
  return literal == "-0" ? std::nullopt : std::optional(literal);
}

}  // namespace

ReadRecord as_read_record(const RecordView& record, std::vector<FieldView>& fields) {
  list_fields(record, fields);
  return {.offset = record.offset,
          .event_time = record.timestamp,
          .key = record.key,
          .value = record.value.value_or(Bytes()),
          .level = record.level(),
          .fields = fields,
          .event_nanos = event_nanos_of(record),
          .null_value = !record.value};
}

std::string_view field_name_of(const Slot& slot) {
  return slot.name == kLevelHeader ? "level_" : std::string_view(slot.name);
}

FieldSources sources_of(std::string_view name, const Shape& shape) {
  if (name == query::kLineName) return {.slots = {}, .message = true};
  if (name.starts_with(query::kLabelPrefix)) {
    return label_sources(name.substr(query::kLabelPrefix.size()), shape);
  }
  const SlotKind message = shape.slots.back().kind;
  FieldSources sources{.slots = {},
                       .message = name == "msg" || name == "message",
                       .pairs = message == SlotKind::kMessage,
                       .nested = message == SlotKind::kUnsplitJson};
  for (std::size_t i = 0; i < shape.slots.size(); ++i) {
    const Slot& slot = shape.slots[i];
    bool is_source = slot.kind == SlotKind::kKey && name == "key";
    if (is_field(slot.kind)) {
      is_source = field_name_of(slot) == name;
      // A field hides the pairs of its name.
      sources.pairs = sources.pairs && !is_source;
      sources.nested = sources.nested || is_below(name, field_name_of(slot));
    } else if (is_member(slot.kind)) {
      const bool composite = slot.kind == SlotKind::kComposite;
      is_source = !composite && slot.name == name;
      sources.nested = sources.nested || is_below(slot.name, name) ||
                       (composite && (slot.name == name || is_below(name, slot.name)));
    }
    if (is_source) sources.slots.push_back(static_cast<std::uint16_t>(i));
  }
  return sources;
}

std::optional<std::string_view> compared_text(SlotKind kind, std::string_view stored,
                                              std::string& buffer) {
  if (kind == SlotKind::kString) return query::unescaped(stored, buffer);
  return kind == SlotKind::kLiteral ? compared_literal(stored) : stored;
}

Result<BlockField> BlockField::open(BlockReader& block, std::string_view name) {
  BlockField field(block, name);
  TRY_ASSIGN(row_shapes, block.row_shapes());
  field.row_shapes_ = row_shapes;
  for (std::size_t shape = 0; shape < block.header().shapes.size(); ++shape) {
    field.add_shape(name, block.shape(shape));
  }
  for (Input& input : field.inputs_) TRY(field.load(input));
  return field;
}

void BlockField::add_shape(std::string_view name, const Shape& shape) {
  FieldSources& sources = sources_.emplace_back(sources_of(name, shape));
  std::vector<Position>& positions = positions_.emplace_back();
  std::vector<std::uint16_t> located = sources.slots;
  if (sources.pairs) located.push_back(static_cast<std::uint16_t>(shape.slots.size() - 1));
  for (const std::size_t number : located) {
    const Slot& slot = shape.slots[number];
    const std::size_t chunk = block_->chunk_of(slot);
    const auto found = std::ranges::find_if(
        inputs_, [&](const Input& each) { return each.chunk == chunk && each.kind == slot.kind; });
    const auto input = static_cast<std::size_t>(found - inputs_.begin());
    if (input == kInputsMax) {
      sources.slots.clear();
      sources.pairs = false;
      sources.unresolved = true;
      return;
    }
    if (input == inputs_.size()) inputs_.push_back({.chunk = chunk, .kind = slot.kind});
    const auto earlier = std::ranges::count_if(
        std::span(shape.slots).first(number),
        [&](const Slot& each) { return each.has_column() && each.column == slot.column; });
    positions.push_back({.input = input, .earlier = static_cast<std::size_t>(earlier)});
  }
}

Result<void> BlockField::load(Input& input) {
  TRY_ASSIGN(codes, block_->load_codes(input.chunk));
  input.codes = codes;
  input.templates = block_->chunk(input.chunk).column().templates;
  input.first_listed = listed_values_;
  listed_values_ += input.templates.size();
  std::vector<std::uint32_t> values_by_shape(sources_.size());
  for (std::size_t shape = 0; shape < sources_.size(); ++shape) {
    for (const Slot& slot : block_->shape(shape).slots) {
      if (slot.has_column() && block_->chunk_of(slot) == input.chunk) ++values_by_shape[shape];
    }
  }
  if (!block_->budget().reserve(row_shapes_.size() * sizeof(std::uint32_t))) {
    return corrupt("size of a block");
  }
  input.first_values.reserve(row_shapes_.size());
  std::uint32_t values = 0;
  for (const std::uint32_t shape : row_shapes_) {
    input.first_values.push_back(values);
    values += values_by_shape[shape];
  }
  return {};
}

BlockField::Value BlockField::value(std::size_t row, std::size_t source) const {
  const Position& position = positions_[row_shapes_[row]][source];
  const Input& input = inputs_[position.input];
  const std::size_t number = input.first_values[row] + position.earlier;
  const std::uint32_t code = input.codes[number];
  const Template& used = input.templates[code];
  return {
      .kind = input.kind,
      .chunk = input.chunk,
      .number = number,
      .listed = used.variables.empty() ? std::optional(input.first_listed + code) : std::nullopt,
      .fixed_text = used.text};
}

BlockField::FirstValue BlockField::first_value(std::size_t row) {
  const FieldSources& sources = sources_[row_shapes_[row]];
  if (sources.starts_with_slot()) return {.is_known = true, .value = value(row, 0)};
  // With pairs, the message is one value, whose position follows those of the slots.
  if (sources.message && sources.pairs) {
    return {.is_known = true, .value = value(row, sources.slots.size())};
  }
  return {.is_known = sources.absent() || (sources.only_pairs() && !may_have_pair(row))};
}

bool BlockField::may_have_pair(std::size_t row) {
  const Position& position = positions_[row_shapes_[row]].back();
  const Input& input = inputs_[position.input];
  const std::uint32_t code = input.codes[input.first_values[row] + position.earlier];
  has_pair_.resize(listed_values_);
  std::optional<bool>& known = has_pair_[input.first_listed + code];
  if (!known) {
    // A name is never a part of a variable, and every variable has a digit.
    const std::string& text = input.templates[code].text;
    known = code == kVerbatimCode || text.contains(pair_start_) || text.contains('\x1b') ||
            std::ranges::any_of(pair_start_, is_digit);
  }
  return known.value_or(true);
}

Result<std::optional<std::string_view>> BlockField::text(const Value& value) {
  if (value.listed) return compared_text(value.kind, value.fixed_text, buffer_);
  TRY(block_->load_values(value.chunk));
  stored_.clear();
  TRY(block_->chunk(value.chunk).append_value(value.number, stored_));
  return compared_text(value.kind, stored_, buffer_);
}

}  // namespace lignum::columns
