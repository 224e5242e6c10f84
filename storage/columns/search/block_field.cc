#include "storage/columns/search/block_field.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/search/shape_classes.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_fields.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_record.h"
#include "storage/parse/line_format.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/indexed_attributes.h"
#include "storage/query/json_normalization.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/matching.h"
#include "storage/query/member_labels.h"
#include "storage/text/encoding.h"

namespace lignum::columns {

namespace {

// True for user.id and user.
bool is_below(std::string_view path, std::string_view outer) {
  return path.size() > outer.size() + 1 && path.starts_with(outer) && path[outer.size()] == '.';
}

bool may_have_pairs(std::string_view name, SlotList slots) {
  // A field hides the pairs of its name.
  const auto hides = [name](const Slot& slot) {
    return is_field(slot.kind) && field_name_of(slot) == name;
  };
  return !slots.empty() && slots.back().get().kind == SlotKind::kMessage &&
         std::ranges::none_of(slots, hides);
}

// Returns the source of a label that is inside a field (member_labels.h).
std::optional<FieldSource> label_source_in(const Slot& slot, std::string_view label) {
  if (slot.kind == SlotKind::kField || slot.kind == SlotKind::kNullField) {
    const std::string_view suffix = query::member_suffix(label, field_name_of(slot));
    if (suffix.empty()) return std::nullopt;
    return FieldSource{.slot = &slot, .reading = Reading::kLabel, .path = suffix};
  }
  const bool is_string = slot.kind == SlotKind::kNestedString;
  if (!is_string && slot.kind != SlotKind::kNestedLiteral) return std::nullopt;
  const std::string_view path = slot.name;
  const std::string_view suffix = query::member_suffix(label, path.substr(0, slot.field_bytes));
  if (suffix.empty() || suffix != query::label_name(path.substr(slot.field_bytes)))
    return std::nullopt;
  return FieldSource{.slot = &slot, .reading = is_string ? Reading::kString : Reading::kNonNull};
}

std::vector<FieldSource> label_sources(std::string_view label, SlotList slots) {
  const Slot* found = nullptr;
  for (const Slot& slot : slots) {
    if (!is_field(slot.kind)) continue;
    const std::string_view field = field_name_of(slot);
    if ((found == nullptr || query::is_indexed_attribute(field)) &&
        query::label_name(field) == label)
      found = &slot;
  }
  if (found != nullptr) return {{.slot = found}};
  std::vector<FieldSource> sources;
  for (const Slot& slot : slots) {
    if (const auto source = label_source_in(slot, label)) sources.push_back(*source);
  }
  return sources;
}

std::optional<FieldSource> source_in(const Slot& slot, std::string_view name) {
  using enum SlotKind;
  const auto source = [&slot](Reading reading, std::string_view path = {}) {
    return FieldSource{.slot = &slot, .reading = reading, .path = path};
  };
  if (slot.kind == kKey && name == "key") return source(Reading::kText);
  if (slot.kind == kUnsplitJson) return source(Reading::kJson, name);
  if (is_field(slot.kind) || slot.kind == kComposite || slot.kind == kNestedComposite) {
    const std::string_view field = is_field(slot.kind) ? field_name_of(slot) : slot.name;
    if (field == name) return source(Reading::kField);
    if (slot.kind != kSplitField && is_below(name, field))
      return source(Reading::kJson, name.substr(field.size() + 1));
  } else if (slot.object() && slot.name == name) {
    const bool is_string = slot.kind == kString || slot.kind == kNestedString;
    return source(is_string ? Reading::kString : Reading::kText);
  }
  return std::nullopt;
}

// True if the name is that of an object between the slot and its field or message. Such an object
// is a value too, but only its members are stored, so the name is left to a parser.
bool is_in_object(const Slot& slot, std::string_view name) {
  return slot.object() && name.size() > slot.field_bytes && is_below(slot.name, name);
}

std::optional<std::size_t> message_rank_of(const Slot& slot) {
  if (!is_member(slot.kind)) return std::nullopt;
  return storage::message_rank(std::string_view(slot.name).substr(0, slot.name.find('.')));
}

// Nearly always the shape alone shows which column has the message of a JSON line.
FieldSource msg_source(SlotList slots) {
  const Slot* best = nullptr;
  std::optional<std::size_t> best_rank;
  for (const Slot& slot : slots) {
    if (slot.kind == SlotKind::kUnsplitJson) return {.slot = &slot, .reading = Reading::kMessage};
    const auto rank = message_rank_of(slot);
    if (!rank || (best_rank && best_rank <= rank)) continue;
    best = &slot;
    best_rank = rank;
  }
  if (best == nullptr) return message_source(slots);
  // Other values may not count as a message, and Docker's `log` loses its line break.
  if (best->kind != SlotKind::kString || best->name.contains('.') || best->name == "log")
    return {.reading = Reading::kMessage};
  return {.slot = best, .reading = Reading::kString};
}

// A variable is never white space, a quote or an equals sign. So the pairs of a template are those
// of its values, except where a variable is part of a name: that pair may be the wanted one, or its
// quoted value may hide others.
bool variables_change_pairs(std::string_view text, std::string_view name) {
  const bool has_digit = std::ranges::any_of(name, is_digit);
  bool after_variable = false;
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (text[at] == '=' && after_variable && (has_digit || text.substr(at + 1).starts_with('"')))
      return true;
    after_variable = text[at] != ' ' && (after_variable || is_placeholder(text[at]));
  }
  return false;
}

TemplatePiece piece_between(const Template& whole, std::size_t begin, std::size_t end) {
  const auto variable_at = [&whole](std::size_t position) {
    return std::ranges::lower_bound(whole.variables, position, {}, &Template::Variable::position);
  };
  return {.text = std::string_view(whole.text).substr(begin, end - begin),
          .variables = std::span(variable_at(begin), variable_at(end)),
          .begin = static_cast<std::uint32_t>(begin),
          .skipped = static_cast<std::uint32_t>(variable_at(begin) - whole.variables.begin())};
}

std::string sample_line(const Template& whole) {
  std::string sample(whole.text);
  for (const Template::Variable& variable : whole.variables) sample[variable.position] = '0';
  return sample;
}

bool hides_punctuation(char placeholder) {
  return placeholder == static_cast<char>(VariableKind::kClock) ||
         placeholder == static_cast<char>(VariableKind::kUuid);
}

TemplatePiece piece_with_pairs(const Template& whole, std::string_view name) {
  const std::string_view text = whole.text;
  // Every variable has a digit, so other names are in the template.
  if (std::ranges::none_of(name, is_digit) && !text.contains(name)) return {};
  if (variables_change_pairs(text, name)) return TemplatePiece::of(whole);
  const auto position_of = [text](std::string_view part) {
    return static_cast<std::size_t>(part.data() - text.data());
  };
  // A value with escapes does not point into the text.
  const bool has_escapes = text.contains('\\');
  std::size_t begin = text.size();
  std::size_t end = text.size();
  query::any_logfmt_pair(text, [&](const query::LogfmtPair& pair) {
    if (pair.name != name) return false;
    begin = std::min(begin, position_of(pair.name));
    end = pair.quoted && has_escapes ? text.size() : position_of(pair.value) + pair.value.size();
    return false;
  });
  return piece_between(whole, begin, end);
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
          .null_value = !record.value,
          .origin = origin_of(record)};
}

std::string_view field_name_of(const Slot& slot) {
  return slot.name == kLevelHeader ? "level_" : std::string_view(slot.name);
}

FieldSource message_source(SlotList slots) {
  const bool is_whole = !slots.empty() && is_whole_message(slots.back().get().kind);
  return {.slot = is_whole ? &slots.back().get() : nullptr};
}

std::optional<Reading> text_reading(const Slot& slot) {
  if (!slot.has_column() || !(is_field(slot.kind) || is_whole_message(slot.kind)))
    return std::nullopt;
  return slot.name == kPositionField ? Reading::kPosition : Reading::kText;
}

bool concerns(std::string_view name, const Slot& slot) {
  if (name.starts_with(query::kLabelPrefix)) {
    const std::string_view label = name.substr(query::kLabelPrefix.size());
    return (is_field(slot.kind) && query::label_name(field_name_of(slot)) == label) ||
           label_source_in(slot, label);
  }
  if (is_whole_message(slot.kind)) return true;
  if (name == query::kLineName) return false;
  return source_in(slot, name) || is_in_object(slot, name) ||
         (slot.kind == SlotKind::kSplitField && is_below(name, slot.name)) ||
         (query::is_msg(name) && message_rank_of(slot));
}

std::vector<FieldSource> sources_of(std::string_view name, SlotList slots) {
  if (name == query::kLineName) return {message_source(slots)};
  if (name.starts_with(query::kLabelPrefix))
    return label_sources(name.substr(query::kLabelPrefix.size()), slots);
  std::vector<FieldSource> sources;
  if (query::is_msg(name)) sources.push_back(msg_source(slots));
  // The fields and the message in which the name is that of an object, by Slot::object().
  std::vector<std::string_view> parsed;
  const auto is_parsed = [&](std::optional<std::string_view> object) {
    return object && std::ranges::count(parsed, *object) > 0;
  };
  for (const Slot& slot : slots) {
    if (is_in_object(slot, name) && !is_parsed(slot.object()))
      parsed.push_back(slot.object().value_or(""));
  }
  for (const Slot& slot : slots) {
    if (is_parsed(slot.object()) ||
        (is_member(slot.kind) && !sources.empty() && sources.front().slot == &slot))
      continue;
    if (slot.kind == SlotKind::kSplitField && is_parsed(slot.name) && is_below(name, slot.name)) {
      sources.push_back(
          {.slot = &slot, .reading = Reading::kJson, .path = name.substr(slot.name.size() + 1)});
    }
    if (const auto source = source_in(slot, name)) sources.push_back(*source);
  }
  if (is_parsed("")) sources.push_back({.reading = Reading::kJson, .path = name});
  if (may_have_pairs(name, slots))
    sources.push_back({.slot = &slots.back().get(), .reading = Reading::kPairs, .path = name});
  return sources;
}

bool any_value(const FieldSource& source, std::string_view stored,
               FunctionRef<bool(std::string_view)> accept) {
  switch (source.reading) {
    case Reading::kText:
      return accept(stored);
    case Reading::kField:
      return accept(stored) ||
             (stored.starts_with('[') && query::any_json_value(stored, "", accept));
    case Reading::kString: {
      std::string buffer;
      return accept(query::unescaped(stored, buffer));
    }
    case Reading::kMessage: {
      const auto member = storage::message_member(stored);
      return accept(member ? member->text : stored);
    }
    case Reading::kJson:
      return query::any_json_value(stored, source.path, accept);
    case Reading::kLabel: {
      bool is_accepted = false;
      query::any_member_label(stored, [&](std::string_view suffix, std::string_view value) {
        if (suffix == source.path) is_accepted = accept(value);
        return suffix == source.path;
      });
      return is_accepted;
    }
    case Reading::kNonNull:
      return stored != "null" && accept(stored);
    case Reading::kPairs:
      return query::any_message_field(stored, [&](const query::LogfmtPair& pair) {
        return pair.name == source.path && accept(pair.value);
      });
    case Reading::kPosition:
      break;
  }
  return false;
}

FieldPiece piece_with_field(const Template& whole, std::string_view name,
                            query::PairSelector find) {
  const std::string_view text = whole.text;
  const FieldPiece all{.piece = TemplatePiece::of(whole)};
  if (text.starts_with(static_cast<char>(VariableKind::kVerbatim)) || text.contains('\x1b'))
    return all;
  const std::string sample = sample_line(whole);
  const auto piece_of = [&](std::string_view part) {
    if (part.empty()) return TemplatePiece();
    const auto begin = static_cast<std::size_t>(part.data() - sample.data());
    return piece_between(whole, begin, begin + part.size());
  };
  if (find != nullptr) return {.piece = piece_of(find(sample, name))};
  // Keys of CEF such as cs1 are variables, so its templates do not show where a value ends.
  if (text.contains(storage::kCefMarker)) return all;
  const auto line = storage::parse_line_format(sample);
  if (line) {
    for (const FieldView& source : line->sources) {
      if (source.name == name &&
          std::ranges::any_of(piece_of(source.value).text, hides_punctuation))
        return all;
    }
    if (const std::string_view value = line->find(name); !value.empty())
      return {.piece = piece_of(value), .is_value = true};
  }
  const TemplatePiece pairs = piece_with_pairs(whole, name);
  if (pairs.text.empty()) return {.piece = pairs};
  // Without the rest of the line, a hidden pair would count, and the pairs could pass for a line in
  // a known format.
  if (line && (pairs.begin < line->opaque_end || line->hides_pair(name, pairs.begin))) return all;
  const std::string_view alone = std::string_view(sample).substr(pairs.begin, pairs.text.size());
  return storage::parse_line_format(alone) ? all : FieldPiece{.piece = pairs};
}

}  // namespace lignum::columns
