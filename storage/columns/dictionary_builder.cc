#include "storage/columns/dictionary_builder.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/string_table.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/record.h"
#include "storage/format/record_fields.h"
#include "storage/text/short_bytes.h"

namespace lignum::columns {

namespace {

constexpr std::size_t kContextBytesMax = 24;
// A block lists new values if it has at most kFewValues of them, or if they occur kRepetitionsMin
// times on average.
constexpr std::size_t kFewValues = 4;
constexpr std::size_t kRepetitionsMin = 16;

char* write_with_length(std::string_view text, char* out) {
  const auto length = static_cast<std::uint32_t>(text.size());
  std::memcpy(out, &length, sizeof length);
  return copy_short(text, out + sizeof length);
}

SlotKind slot_kind_of(JsonMember::Type type) {
  if (type == JsonMember::Type::kString) return SlotKind::kString;
  return type == JsonMember::Type::kLiteral ? SlotKind::kLiteral : SlotKind::kComposite;
}

// Returns the template from the start of the last word before the placeholder at `at`, up to and
// including that placeholder. Variables with the same context tend to have similar values.
std::string_view context_of(std::string_view text, std::size_t at) {
  const std::size_t limit = at - std::min(at, kContextBytesMax);
  std::size_t begin = at;
  while (begin > limit && !is_letter(text[begin - 1])) --begin;
  while (begin > limit && is_letter(text[begin - 1])) --begin;
  return text.substr(begin, at + 1 - begin);
}

}  // namespace

DictionaryBuilder::DictionaryBuilder(const DictionaryLimits& limits) : limits_(limits) {
  CHECK(limits.shapes_bytes_max + limits.templates_bytes_max <= kDictionaryBytesMax);
  CHECK(limits.columns_max >= 1 && limits.columns_max <= kColumnsMax);
}

// ---------------------------------------------------------------- shapes

std::optional<std::uint32_t> DictionaryBuilder::split(const RecordView& record,
                                                      std::vector<std::string_view>& values) {
  split_key_and_headers(record, values);
  const std::string_view message = text_of(record.value.value_or(Bytes()));
  SlotKind kind = record.value ? SlotKind::kMessage : SlotKind::kNullMessage;
  if (message.starts_with('{')) {
    const std::size_t headers_end = signature_.size();
    if (const auto shape = shape_with_members(message)) {
      values.insert(values.end(), json_.values().begin(), json_.values().end());
      return shape;
    }
    signature_.resize(headers_end);
    kind = SlotKind::kUnsplitJson;
  }
  values.push_back(message);
  return shape_with_message(kind);
}

void DictionaryBuilder::split_key_and_headers(const RecordView& record,
                                              std::vector<std::string_view>& values) {
  slots_.clear();
  if (record.key) {
    slots_.push_back({.kind = SlotKind::kKey});
    values.push_back(text_of(*record.key));
  }
  bool has_level = false;
  for (const HeaderView& header : record.headers) {
    const std::string_view value = text_of(header.value.value_or(Bytes()));
    if (!has_level && header.level()) {
      has_level = true;
      slots_.push_back({.kind = SlotKind::kLevel, .name = header.key, .text = value});
      continue;
    }
    const SlotKind kind = header.value ? SlotKind::kField : SlotKind::kNullField;
    slots_.push_back({.kind = nanos_in(header) || is_origin(header) ? SlotKind::kNanos : kind,
                      .name = header.key});
    values.push_back(value);
  }
  std::size_t bytes_max = 0;
  for (const SlotView& slot : slots_) {
    bytes_max += 1 + 2 * sizeof(std::uint32_t) + slot.name.size() + slot.text.size();
  }
  signature_.resize(bytes_max);
  char* out = signature_.data();
  for (const SlotView& slot : slots_) {
    *out++ = static_cast<char>(slot.kind);
    out = write_with_length(slot.name, out);
    if (slot.kind == SlotKind::kLevel) out = write_with_length(slot.text, out);
  }
  signature_.resize(static_cast<std::size_t>(out - signature_.data()));
}

std::optional<std::uint32_t> DictionaryBuilder::shape_with_members(std::string_view message) {
  if (!json_.split(message)) return std::nullopt;
  signature_ += json_.skeleton();
  if (const auto known = shapes_.find(signature_)) return known;
  const std::size_t bytes_max = limits_.shapes_bytes_max / 2;
  if (shapes_bytes_ + signature_.size() > bytes_max) return std::nullopt;
  std::optional<std::vector<JsonMember>> members = json_.describe(message);
  if (!members) return std::nullopt;
  Shape shape = begin_shape();
  std::string_view skeleton = json_.skeleton();
  for (JsonMember& member : *members) {
    const std::size_t placeholder = skeleton.find(kSkeletonPlaceholder);
    shape.slots.push_back({.kind = slot_kind_of(member.type),
                           .name = std::move(member.path),
                           .text = std::string(skeleton.substr(0, placeholder))});
    skeleton.remove_prefix(placeholder + 2);
  }
  shape.suffix = skeleton;
  return add_shape(std::move(shape), bytes_max);
}

std::optional<std::uint32_t> DictionaryBuilder::shape_with_message(SlotKind kind) {
  signature_ += static_cast<char>(kind);
  if (const auto known = shapes_.find(signature_)) return known;
  Shape shape = begin_shape();
  shape.slots.push_back({.kind = kind});
  return add_shape(std::move(shape), limits_.shapes_bytes_max);
}

Shape DictionaryBuilder::begin_shape() const {
  Shape shape;
  for (const SlotView& slot : slots_) {
    shape.slots.push_back(
        {.kind = slot.kind, .name = std::string(slot.name), .text = std::string(slot.text)});
  }
  return shape;
}

std::optional<std::uint32_t> DictionaryBuilder::add_shape(Shape shape, std::size_t bytes_max) {
  if (shapes_bytes_ + shape.memory_bytes() > bytes_max) return std::nullopt;
  shapes_bytes_ += shape.memory_bytes();
  for (Slot& slot : shape.slots) {
    if (slot.has_column()) slot.column = column_of(slot);
  }
  const auto code = static_cast<std::uint32_t>(dictionary_.shapes.size());
  dictionary_.shapes.push_back(std::move(shape));
  shapes_.insert(signature_, code);
  return code;
}

std::uint16_t DictionaryBuilder::column_of(const Slot& slot) {
  // A header and a member of the same name have separate columns.
  SlotKind family = slot.kind;
  if (is_header(slot.kind)) family = SlotKind::kField;
  if (is_in_message(slot.kind)) {
    family = is_member(slot.kind) ? SlotKind::kString : SlotKind::kMessage;
  }
  const std::string name = static_cast<char>(family) + slot.name;
  if (const auto known = columns_.find(name)) return static_cast<std::uint16_t>(*known);
  if (states_.size() < limits_.columns_max) {
    columns_.insert(name, static_cast<std::uint32_t>(states_.size()));
    states_.emplace_back();
    dictionary_.columns.emplace_back();
  }
  return static_cast<std::uint16_t>(states_.size() - 1);
}

// ---------------------------------------------------------------- templates

std::optional<std::vector<std::uint64_t>> DictionaryBuilder::list_values(
    std::uint16_t column, const DistinctTexts& values) {
  ColumnState& state = states_[column];
  const std::size_t new_max =
      std::min(limits_.listed_values_max - state.listed_values,
               std::max(kFewValues, values.numbers.size() / kRepetitionsMin));
  std::size_t new_values = 0;
  for (const std::string_view value : values.texts) {
    if (value.size() > kTemplateBytesMax || std::ranges::any_of(value, is_placeholder) ||
        (!state.templates.find(value) && ++new_values > new_max)) {
      return std::nullopt;
    }
  }
  state.listed_values += new_values;
  std::vector<std::uint32_t> distinct_codes;
  for (const std::string_view value : values.texts) {
    if (distinct_codes.emplace_back(code_of(column, value)) == kVerbatimCode) return std::nullopt;
  }
  std::vector<std::uint64_t> codes = values.numbers;
  for (std::uint64_t& code : codes) code = distinct_codes[code];
  return codes;
}

std::uint32_t DictionaryBuilder::code_of(std::uint16_t column, std::string_view template_text) {
  ColumnState& state = states_[column];
  if (const auto known = state.templates.find(template_text)) return *known;
  const auto fits = [&](std::size_t bytes) {
    return state.templates_bytes + bytes <= limits_.column_templates_bytes_max &&
           templates_bytes_ + bytes <= limits_.templates_bytes_max;
  };
  // Once free text has filled the dictionary, every value comes here, so reject it without a scan.
  std::size_t bytes = sizeof(Template) + template_text.size();
  if (!fits(bytes)) return kVerbatimCode;
  const auto variables = std::ranges::count_if(template_text, is_placeholder);
  bytes += static_cast<std::size_t>(variables) * sizeof(Template::Variable);
  if (!fits(bytes)) return kVerbatimCode;
  state.templates_bytes += bytes;
  templates_bytes_ += bytes;
  Template added{.text = std::string(template_text), .variables = {}};
  for (std::size_t at = 0; at < template_text.size(); ++at) {
    if (!is_placeholder(template_text[at])) continue;
    added.variables.push_back({.position = static_cast<std::uint16_t>(at),
                               .list = list_of(column, context_of(template_text, at))});
  }
  std::vector<Template>& templates = dictionary_.columns[column].templates;
  const auto code = static_cast<std::uint32_t>(templates.size());
  templates.push_back(std::move(added));
  state.templates.insert(template_text, code);
  return code;
}

std::uint16_t DictionaryBuilder::list_of(std::uint16_t column, std::string_view context) {
  StringTable& known = states_[column].lists;
  std::vector<VariableKind>& lists = dictionary_.columns[column].lists;
  // The last lists are reserved, one for each kind, for the contexts that have none of their own.
  constexpr std::size_t kOwnListsMax =
      kColumnListsMax - static_cast<std::size_t>(kVariableKindLast);
  if (lists.size() >= kOwnListsMax && !known.find(context)) {
    context = context.substr(context.size() - 1);
  }
  const std::uint32_t list = known.find(context).value_or(static_cast<std::uint32_t>(lists.size()));
  if (list == lists.size()) {
    known.insert(context, list);
    lists.push_back(static_cast<VariableKind>(context.back()));
  }
  return static_cast<std::uint16_t>(list);
}

}  // namespace lignum::columns
