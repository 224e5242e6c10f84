#include "storage/columns/dictionary.h"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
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

void encode_shape(const Shape& shape, PartEncoder& out) {
  out.number(shape.slots.size());
  for (const Slot& slot : shape.slots) {
    out.number(static_cast<std::uint64_t>(slot.kind));
    out.number(slot.column);
    out.text(slot.name);
    out.text(slot.text);
  }
  out.text(shape.suffix);
}

// True if a slot of kind `next` may follow one of kind `previous`.
bool may_follow(SlotKind previous, SlotKind next) {
  return is_in_message(previous) ? is_member(previous) && is_member(next) : next != SlotKind::kKey;
}

Shape decode_shape(PartDecoder& in, std::size_t columns) {
  Shape shape;
  shape.slots.resize(in.count(kShapeSlotsMax));
  const Slot* previous = nullptr;
  for (Slot& slot : shape.slots) {
    // NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): it is bounded.
    slot.kind = SlotKind{in.bounded<std::uint8_t>(static_cast<std::uint8_t>(kSlotKindLast))};
    slot.column = in.bounded<std::uint16_t>();
    slot.name = in.text();
    slot.text = in.text();
    // Version 1.0 stores the origin as a field.
    if (slot.kind == SlotKind::kField && slot.name.starts_with(kOriginPrefix))
      slot.kind = SlotKind::kNanos;
    in.require(slot.column < columns &&
               (previous == nullptr || may_follow(previous->kind, slot.kind)));
    previous = &slot;
  }
  in.require(previous != nullptr && is_in_message(previous->kind));
  shape.suffix = in.text();
  return shape;
}

}  // namespace

std::optional<Level> Shape::level() const {
  for (const Slot& slot : slots) {
    if (slot.kind == SlotKind::kLevel) return level_from_header(slot.text);
  }
  return std::nullopt;
}

std::size_t Shape::text_bytes() const {
  std::size_t bytes = suffix.size();
  for (const Slot& slot : slots) bytes += slot.name.size() + slot.text.size();
  return bytes;
}

std::size_t Shape::memory_bytes() const {
  return sizeof(Shape) + slots.size() * sizeof(Slot) + text_bytes();
}

std::size_t Dictionary::memory_bytes() const {
  std::size_t bytes = 0;
  for (const Shape& shape : shapes) bytes += shape.memory_bytes();
  for (const Column& column : columns) {
    for (const Template& each : column.templates | std::views::drop(1)) {
      bytes += each.memory_bytes();
    }
  }
  return bytes;
}

PartEncoder encode_dictionary(const Dictionary& dictionary) {
  PartEncoder out;
  out.number(dictionary.columns.size());
  for (const Column& column : dictionary.columns) encode_column(column, out);
  out.number(dictionary.shapes.size());
  for (const Shape& shape : dictionary.shapes) encode_shape(shape, out);
  return out;
}

Result<Dictionary> decode_dictionary(Bytes bytes) {
  PartDecoder in(bytes);
  DecodeBudget budget(kDictionaryBytesMax);
  Dictionary dictionary;
  for (std::size_t left = in.count(kColumnsMax); left > 0 && in.ok(); --left) {
    dictionary.columns.push_back(decode_column(in, budget));
  }
  for (std::size_t left = in.count(kDictionaryBytesMax); left > 0 && in.ok(); --left) {
    dictionary.shapes.push_back(decode_shape(in, dictionary.columns.size()));
    in.require(budget.reserve(dictionary.shapes.back().memory_bytes()).has_value());
  }
  TRY(in.finish("dictionary"));
  return dictionary;
}

}  // namespace lignum::columns
