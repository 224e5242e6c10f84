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
#include "storage/columns/file_head.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/string_table.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_fields.h"
#include "storage/text/encoding.h"
#include "storage/text/short_bytes.h"

namespace lignum::columns {

namespace {

constexpr std::size_t kContextBytesMax = 24;
// A block lists new values if it has at most kFewValues of them, or if they occur kRepetitionsMin
// times on average.
constexpr std::size_t kFewValues = 4;
constexpr std::size_t kRepetitionsMin = 16;
// The names in a field with more members than this are probably data, as in {"sku123":2}. Splitting
// it would triple its size, and take the columns of other fields.
constexpr std::size_t kMemberColumnsMax = 256;

char* write_with_length(std::string_view text, char* out) {
  const auto length = static_cast<std::uint32_t>(text.size());
  std::memcpy(out, &length, sizeof length);
  return copy_short(text, out + sizeof length);
}

// The kinds of members are in the order of their types, and `first` is that of a string.
SlotKind slot_kind_of(JsonMember::Type type, SlotKind first) {
  return static_cast<SlotKind>(std::to_underlying(first) + std::to_underlying(type));
}

// A header and a member of the same name have separate columns.
std::string column_name(const Slot& slot) {
  SlotKind family = slot.kind;
  if (is_header(slot.kind)) family = SlotKind::kField;
  if (is_nested(slot.kind)) family = SlotKind::kNestedString;
  if (is_in_message(slot.kind)) {
    family = is_member(slot.kind) ? SlotKind::kString : SlotKind::kMessage;
  }
  return static_cast<char>(family) + slot.name;
}

// Searches treat the names of the other fields specially.
bool may_split_field(std::string_view name) {
  return !name.empty() && name.size() <= kJsonPathBytesMax && name != kLevelHeader &&
         name != kPositionField;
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

DictionaryBuilder::DictionaryBuilder(const DictionaryLimits& limits, FileVersion version)
    : limits_(limits), version_(version) {
  CHECK(limits.shapes_bytes_max + limits.templates_bytes_max <= kDictionaryBytesMax);
  CHECK(limits.columns_max >= 1 && limits.columns_max <= kColumnsMax);
}

// ---------------------------------------------------------------- shapes

std::optional<std::uint32_t> DictionaryBuilder::split(const RecordView& record,
                                                      std::vector<std::string_view>& values) {
  const std::size_t earlier_values = values.size();
  Splitting splitting = version_ == FileVersion::k1 ? Splitting::kMessage : Splitting::kAll;
  whole_fields_.clear();
  for (bool is_first = true;; is_first = false) {
    scan(record, splitting, values);
    if (const auto known = shapes_.find({signature_.data(), signature_bytes_})) return known;
    if (const auto added = add_shape(); added || splitting == Splitting::kNothing) return added;
    values.resize(earlier_values);
    // If some fields were the cause, the others get a second attempt.
    if (!is_first || whole_fields_.empty())
      splitting = nested_members_ != 0 ? Splitting::kMessage : Splitting::kNothing;
  }
}

void DictionaryBuilder::scan(const RecordView& record, Splitting splitting,
                             std::vector<std::string_view>& values) {
  slots_.clear();
  signature_bytes_ = nested_members_ = 0;
  if (record.key) {
    add_slot({.kind = SlotKind::kKey});
    values.push_back(text_of(*record.key));
  }
  bool has_level = false;
  for (const HeaderView& header : record.headers) {
    if (has_level || !header.level()) {
      scan_header(header, splitting, values);
      continue;
    }
    has_level = true;
    const std::string_view level = text_of(header.value.value_or(Bytes()));
    add_slot({.kind = SlotKind::kLevel, .name = header.key, .text = level}, level);
  }
  const std::string_view message = text_of(record.value.value_or(Bytes()));
  const bool is_json = message.starts_with('{');
  if (is_json && splitting != Splitting::kNothing && json_.split(message)) {
    add_slot({.kind = SlotKind::kString, .text = message}, json_.skeleton());
    values.insert(values.end(), json_.values().begin(), json_.values().end());
    return;
  }
  const SlotKind kind = record.value ? SlotKind::kMessage : SlotKind::kNullMessage;
  add_slot({.kind = is_json ? SlotKind::kUnsplitJson : kind});
  values.push_back(message);
}

std::size_t DictionaryBuilder::member_columns(std::string_view field) const {
  const auto found = member_columns_.find(field);
  return found == member_columns_.end() ? 0 : found->second;
}

void DictionaryBuilder::scan_header(const HeaderView& header, Splitting splitting,
                                    std::vector<std::string_view>& values) {
  const std::string_view value = text_of(header.value.value_or(Bytes()));
  SlotKind kind = header.value ? SlotKind::kField : SlotKind::kNullField;
  if (nanos_in(header) || is_origin(header)) kind = SlotKind::kNanos;
  // A member knows its field only by the name.
  const auto is_namesake = [&](const SlotView& slot) {
    return slot.kind == SlotKind::kSplitField && slot.name == header.key;
  };
  if (splitting == Splitting::kAll && kind == SlotKind::kField && value.starts_with('{') &&
      may_split_field(header.key) && !whole_fields_.contains(header.key) &&
      member_columns(header.key) <= kMemberColumnsMax &&
      std::ranges::none_of(slots_, is_namesake) && json_.split(value) &&
      nested_members_ + json_.values().size() <= kJsonMembersMax) {
    nested_members_ += json_.values().size();
    add_slot({.kind = SlotKind::kSplitField, .name = header.key, .text = value}, json_.skeleton());
    values.insert(values.end(), json_.values().begin(), json_.values().end());
    return;
  }
  add_slot({.kind = kind, .name = header.key});
  values.push_back(value);
}

void DictionaryBuilder::add_slot(const SlotView& slot, std::string_view detail) {
  slots_.push_back(slot);
  const std::size_t bytes_max =
      signature_bytes_ + 1 + 2 * sizeof(std::uint32_t) + slot.name.size() + detail.size();
  if (signature_.size() < bytes_max) signature_.resize(2 * bytes_max);
  char* out = &signature_[signature_bytes_];
  *out++ = static_cast<char>(slot.kind);
  out = write_with_length(slot.name, out);
  // The kind tells whether there is one.
  if (!detail.empty()) out = write_with_length(detail, out);
  signature_bytes_ = static_cast<std::size_t>(out - signature_.data());
}

// Objects whose names are data, such as IDs, have a new shape in every record. They must leave
// space for the shapes of other records, and their fields must leave columns for other names.
std::size_t DictionaryBuilder::shapes_bytes_max() const {
  const std::size_t eighth = limits_.shapes_bytes_max / 8;
  if (nested_members_ != 0) return states_.size() <= kColumnsMax / 2 ? 6 * eighth : 0;
  if (slots_.back().kind != SlotKind::kString) return limits_.shapes_bytes_max;
  return (version_ == FileVersion::k1 ? 4 : 7) * eighth;
}

bool DictionaryBuilder::describe_slots(std::vector<Slot>& slots, std::string& suffix) {
  bool is_described = true;
  for (const SlotView& slot : slots_) {
    std::optional<std::string> text =
        slot.kind == SlotKind::kSplitField || slot.kind == SlotKind::kString
            ? add_members(slot, slots)
            : std::string(slot.text);
    if (!text) {
      is_described = false;
      if (slot.kind == SlotKind::kSplitField) whole_fields_.emplace(slot.name);
    } else if (slot.kind == SlotKind::kString) {
      suffix = *std::move(text);
    } else {
      slots.push_back(
          {.kind = slot.kind, .name = std::string(slot.name), .text = *std::move(text)});
    }
  }
  return is_described;
}

std::optional<std::uint32_t> DictionaryBuilder::add_shape() {
  const std::size_t bytes_max = shapes_bytes_max();
  if (shapes_bytes_ + signature_bytes_ > bytes_max) return std::nullopt;
  std::vector<Slot> slots;
  std::string suffix;
  if (!describe_slots(slots, suffix)) return std::nullopt;
  // Only the writer has the signatures, but they are larger than the shapes of version 2. They
  // count half, because FileBuilder reckons with several copies of what is counted here.
  const bool shares_slots = version_ != FileVersion::k1;
  const std::size_t bytes =
      shape_bytes(slots, suffix, version_) + (shares_slots ? signature_bytes_ / 2 : 0);
  std::size_t slot_bytes = 0;
  for (const Slot& slot : slots) slot_bytes += shares_slots ? slot.memory_bytes() : 0;
  if (shapes_bytes_ + bytes + slot_bytes > bytes_max) {
    // Otherwise every further record would be described in vain.
    if (slots.size() > slots_.size()) shapes_bytes_ = std::min(shapes_bytes_ + bytes, bytes_max);
    return std::nullopt;
  }
  for (Slot& slot : slots) {
    if (slot.has_column()) slot.column = column_of(slot);
  }
  const auto code = static_cast<std::uint32_t>(dictionary_.shapes.size());
  const std::size_t new_slot_bytes = adder_.add(slots, suffix);
  shapes_bytes_ += bytes + (shares_slots ? new_slot_bytes : 0);
  shapes_.insert({signature_.data(), signature_bytes_}, code);
  return code;
}

std::optional<std::string> DictionaryBuilder::add_members(const SlotView& object,
                                                          std::vector<Slot>& slots) {
  std::optional<std::vector<JsonMember>> members = json_.describe(object.text);
  if (!members) return std::nullopt;
  const bool is_message = object.kind == SlotKind::kString;
  const std::string prefix = is_message ? "" : std::string(object.name) + '.';
  std::string_view skeleton = json_.skeleton();
  std::size_t columns = member_columns(object.name);
  for (const JsonMember& member : *members) {
    const std::size_t placeholder = skeleton.find(kSkeletonPlaceholder);
    slots.push_back({.kind = slot_kind_of(member.type,
                                          is_message ? SlotKind::kString : SlotKind::kNestedString),
                     .field_bytes = static_cast<std::uint16_t>(object.name.size()),
                     .name = prefix + member.path,
                     .text = std::string(skeleton.substr(0, placeholder))});
    skeleton.remove_prefix(placeholder + 2);
    if (!is_message && !columns_.find(column_name(slots.back())) && ++columns > kMemberColumnsMax) {
      member_columns_.insert_or_assign(std::string(object.name), columns);
      return std::nullopt;
    }
  }
  return std::string(skeleton);
}

std::uint16_t DictionaryBuilder::column_of(const Slot& slot) {
  const std::string name = column_name(slot);
  if (const auto known = columns_.find(name)) return static_cast<std::uint16_t>(*known);
  if (states_.size() < limits_.columns_max) {
    columns_.insert(name, static_cast<std::uint32_t>(states_.size()));
    if (is_nested(slot.kind)) ++member_columns_[slot.name.substr(0, slot.field_bytes)];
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
