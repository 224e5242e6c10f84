#include "storage/columns/dictionary.h"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"
#include "storage/columns/variable_list.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"

namespace lignum::columns {

namespace {

// The texts come before the list numbers, because each compresses better on its own.
void encode_column(const Column& column, PartEncoder& out) {
  out.number(column.lists.size() - 1);
  for (const VariableKind kind : column.lists | std::views::drop(1)) {
    out.number(static_cast<std::uint64_t>(kind));
  }
  const auto templates = column.templates | std::views::drop(1);
  out.number(column.templates.size() - 1);
  for (const Template& each : templates) out.text(each.text);
  for (const Template& each : templates) {
    for (const Template::Variable& variable : each.variables) out.number(variable.list);
  }
}

Template decode_template_text(PartDecoder& in) {
  const std::string_view text = in.text();
  if (!in.require(text.size() <= kTemplateBytesMax)) return {};
  Template decoded{.text = std::string(text), .variables = {}};
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (!is_placeholder(text[at])) continue;
    decoded.variables.push_back({.position = static_cast<std::uint16_t>(at)});
  }
  in.require(decoded.variables.size() <= kTemplateVariablesMax);
  return decoded;
}

Column decode_column(PartDecoder& in, DecodeBudget& budget) {
  Column column;
  for (std::size_t left = in.count(kColumnListsMax - 1); left > 0; --left) {
    const auto kind = in.bounded<std::uint8_t>(static_cast<std::uint8_t>(kVariableKindLast) - 1);
    in.require(kind != 0);
    // NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): checked above.
    column.lists.push_back(VariableKind{kind});
  }
  for (std::size_t left = in.count(kDictionaryBytesMax); left > 0 && in.ok(); --left) {
    column.templates.push_back(decode_template_text(in));
    in.require(budget.reserve(column.templates.back().memory_bytes()).has_value());
  }
  for (Template& each : column.templates | std::views::drop(1)) {
    for (Template::Variable& variable : each.variables) {
      variable.list = in.bounded<std::uint16_t>(column.lists.size() - 1);
      in.require(static_cast<char>(column.lists[variable.list]) == each.text[variable.position]);
    }
  }
  return column;
}

void encode_slot(const Slot& slot, FileVersion version, PartEncoder& out) {
  out.number(static_cast<std::uint64_t>(slot.kind));
  out.number(slot.column);
  out.text(slot.name);
  out.text(slot.text);
  if (version == FileVersion::k1) return;
  out.number(slot.earlier);
  out.number(slot.field_bytes);
}

Slot decode_slot(PartDecoder& in, FileVersion version, std::size_t columns) {
  const SlotKind last = version == FileVersion::k1 ? SlotKind::kComposite : SlotKind::kSplitField;
  // NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): it is bounded.
  Slot slot{.kind = SlotKind{in.bounded<std::uint8_t>(static_cast<std::uint8_t>(last))},
            .column = in.bounded<std::uint16_t>(),
            .name = std::string(in.text()),
            .text = std::string(in.text())};
  if (version != FileVersion::k1) {
    slot.earlier = in.bounded<std::uint16_t>();
    slot.field_bytes = in.bounded<std::uint16_t>(slot.name.size());
  }
  // Version 1.0 stores the origin as a field.
  if (slot.kind == SlotKind::kField && slot.name.starts_with(kOriginPrefix))
    slot.kind = SlotKind::kNanos;
  in.require(slot.column < columns && is_nested(slot.kind) == (slot.field_bytes != 0));
  return slot;
}

// Most shapes have their slots in the order of the dictionary, so differences compress well.
void encode_shape(const Shape& shape, const Dictionary& dictionary, FileVersion version,
                  PartEncoder& out) {
  out.number(shape.slots.size());
  std::uint64_t previous = 0;
  for (const std::uint32_t number : shape.slots) {
    if (version == FileVersion::k1) {
      encode_slot(dictionary.slots[number], version, out);
    } else {
      out.number(number - std::exchange(previous, number));
    }
  }
  out.text(shape.suffix);
}

// True if a slot of kind `next` may follow one of kind `previous`.
bool may_follow(SlotKind previous, SlotKind next) {
  if (is_nested(previous)) return is_nested(next) || next == SlotKind::kSplitField;
  return is_in_message(previous) ? is_member(previous) && is_member(next) : next != SlotKind::kKey;
}

// Checks the order of the slots, and Slot::earlier. `uses` is as in ShapeAdder.
bool is_valid(const Shape& shape, const Dictionary& dictionary, std::span<std::uint16_t> uses) {
  bool valid = true;
  std::optional<SlotKind> previous;
  for (const Slot& slot : dictionary.slots_of(shape)) {
    valid = valid && (!previous || may_follow(*previous, slot.kind)) &&
            (!slot.has_column() || slot.earlier == uses[slot.column]++);
    previous = slot.kind;
  }
  for (const Slot& slot : dictionary.slots_of(shape)) uses[slot.column] = 0;
  return valid && previous && is_in_message(*previous);
}

std::optional<Level> level_of(const Shape& shape, const Dictionary& dictionary) {
  for (const Slot& slot : dictionary.slots_of(shape)) {
    if (slot.kind == SlotKind::kLevel) return level_from_header(slot.text);
  }
  return std::nullopt;
}

std::size_t shared_shape_bytes(std::size_t slots, std::string_view suffix) {
  return sizeof(Shape) + slots * sizeof(std::uint32_t) + suffix.size();
}

void decode_shapes_of_version_1(PartDecoder& in, DecodeBudget& budget, Dictionary& dictionary) {
  ShapeAdder adder(dictionary);
  std::vector<Slot> slots;
  for (std::size_t left = in.count(kDictionaryBytesMax); left > 0; --left) {
    slots.resize(in.count(kShapeSlotsMax));
    for (Slot& slot : slots) slot = decode_slot(in, FileVersion::k1, dictionary.columns.size());
    const std::string_view suffix = in.text();
    if (!in.require(budget.reserve(shape_bytes(slots, suffix, FileVersion::k1)).has_value())) break;
    adder.add(slots, suffix);
  }
}

void decode_shapes(PartDecoder& in, DecodeBudget& budget, Dictionary& dictionary) {
  for (std::size_t left = in.count(kDictionaryBytesMax); left > 0 && in.ok(); --left) {
    dictionary.slots.push_back(decode_slot(in, FileVersion::k2, dictionary.columns.size()));
    in.require(budget.reserve(dictionary.slots.back().memory_bytes()).has_value());
  }
  for (std::size_t left = in.count(kDictionaryBytesMax); left > 0 && in.ok(); --left) {
    Shape& shape = dictionary.shapes.emplace_back();
    shape.slots.resize(in.count(kShapeSlotsMax));
    std::uint64_t previous = 0;
    for (std::uint32_t& number : shape.slots) {
      previous += in.number();
      in.require(previous < dictionary.slots.size());
      number = static_cast<std::uint32_t>(previous);
    }
    shape.suffix = in.text();
    if (in.require(
            budget.reserve(shared_shape_bytes(shape.slots.size(), shape.suffix)).has_value()))
      shape.level = level_of(shape, dictionary);
  }
}

}  // namespace

std::size_t Dictionary::memory_bytes() const {
  std::size_t bytes = 0;
  for (const Slot& slot : slots) bytes += slot.memory_bytes();
  for (const Shape& shape : shapes) bytes += shared_shape_bytes(shape.slots.size(), shape.suffix);
  for (const Column& column : columns) {
    for (const Template& each : column.templates | std::views::drop(1)) {
      bytes += each.memory_bytes();
    }
  }
  return bytes;
}

std::size_t shape_bytes(std::span<const Slot> slots, std::string_view suffix, FileVersion version) {
  if (version != FileVersion::k1) return shared_shape_bytes(slots.size(), suffix);
  // The sizes of these structures in Lignum 1.0, which rejects a dictionary that exceeds the limit.
  constexpr std::size_t kShapeBytes = 56;
  constexpr std::size_t kSlotBytes = 72;
  std::size_t bytes = kShapeBytes + suffix.size();
  for (const Slot& slot : slots) bytes += kSlotBytes + slot.name.size() + slot.text.size();
  return bytes;
}

std::size_t ShapeAdder::add(std::span<Slot> slots, std::string_view suffix) {
  Shape& shape = dictionary_.shapes.emplace_back();
  shape.slots.reserve(slots.size());
  std::size_t new_bytes = 0;
  PartEncoder key;
  for (Slot& slot : slots) {
    slot.earlier = slot.has_column() ? uses_[slot.column]++ : 0;
    key.clear();
    encode_slot(slot, FileVersion::k2, key);
    const auto next = static_cast<std::uint32_t>(dictionary_.slots.size());
    if (shape.slots.emplace_back(numbers_.find(text_of(key.bytes())).value_or(next)) != next)
      continue;
    numbers_.insert(text_of(key.bytes()), next);
    new_bytes += dictionary_.slots.emplace_back(slot).memory_bytes();
  }
  for (const Slot& slot : slots) uses_[slot.column] = 0;
  shape.suffix = suffix;
  shape.level = level_of(shape, dictionary_);
  return new_bytes;
}

PartEncoder encode_dictionary(const Dictionary& dictionary, FileVersion version) {
  PartEncoder out;
  out.number(dictionary.columns.size());
  for (const Column& column : dictionary.columns) encode_column(column, out);
  if (version != FileVersion::k1) {
    out.number(dictionary.slots.size());
    for (const Slot& slot : dictionary.slots) encode_slot(slot, version, out);
  }
  out.number(dictionary.shapes.size());
  for (const Shape& shape : dictionary.shapes) encode_shape(shape, dictionary, version, out);
  return out;
}

Result<Dictionary> decode_dictionary(Bytes bytes, FileVersion version) {
  PartDecoder in(bytes);
  DecodeBudget budget(kDictionaryBytesMax);
  Dictionary dictionary;
  for (std::size_t left = in.count(kColumnsMax); left > 0 && in.ok(); --left) {
    dictionary.columns.push_back(decode_column(in, budget));
  }
  (version == FileVersion::k1 ? decode_shapes_of_version_1 : decode_shapes)(in, budget, dictionary);
  std::vector<std::uint16_t> uses(dictionary.columns.size());
  for (const Shape& shape : dictionary.shapes)
    in.require(in.ok() && is_valid(shape, dictionary, uses));
  TRY(in.finish("dictionary"));
  return dictionary;
}

}  // namespace lignum::columns
