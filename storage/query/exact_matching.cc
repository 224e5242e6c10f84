#include "storage/query/exact_matching.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/payload.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_origin.h"
#include "storage/parse/json_members.h"
#include "storage/query/condition.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/matching.h"
#include "storage/query/member_labels.h"
#include "storage/text/encoding.h"

namespace lignum::query {

namespace {

// Stored fields come before the members of the message.
std::optional<std::string> name_with_label(std::string_view label, const ReadRecord& record) {
  std::optional<std::string> found;
  if (!label.contains('_')) return found;
  each_value(record, [&](std::string_view name, std::string_view /*value*/) {
    // A character has up to four bytes. Longer names, which can be huge, need no conversion.
    const bool may_fit = name.size() + 1 >= label.size() && name.size() <= 4 * label.size();
    if (!found && may_fit && label_name(name) == label) found = name;
  });
  return found;
}

// Returns the spellings of a label that LogQL derives from the record if no field has its name. See
// net/logql/labels.h and derived_labels.h.
std::vector<std::string> derived_values(const std::string& label, const ReadRecord& record) {
  if (label == "stream") return {std::string(record.stream)};
  const std::string level(record.level ? level_name(*record.level) : "unknown");
  if (label == "detected_level") return {level};
  const std::optional<Level> first = level_from_name(level);
  if (first && label == "severity_number") return {std::to_string(static_cast<int>(*first))};
  if (!first || label != "severity_text") return {};
  std::string capitals = level;
  for (char& c : capitals) c = static_cast<char>(c - 'a' + 'A');
  return {capitals, level};
}

// Many loggers append an object to a text. Its strings may come from a visitor, and logfmt would
// find a pair in: served {"agent":"a path=/healthz b"}.
ReadRecord without_appended_object(ReadRecord record) {
  const std::string_view line = as_text(record.value);
  const std::size_t begin = line.find("{\"");
  if (begin != std::string_view::npos && begin > 0 && line[begin - 1] != '=' &&
      line.substr(begin).contains('=') && storage::check_object(line.substr(begin), {}))
    record.value = record.value.first(begin);
  return record;
}

// Returns the members of a parsed line that have become the message and the level. Without them,
// severity!=ERROR would select every record of a JSON input, including the errors.
std::vector<FieldView> consumed_members(const ReadRecord& record) {
  const RecordOrigin origin = RecordOrigin::decode(record.origin);
  std::vector<FieldView> members;
  if (!origin.message.empty())
    members.push_back({.name = origin.message, .value = as_text(record.value)});
  if (!origin.level.empty()) members.push_back({.name = origin.level, .value = origin.level_text});
  return members;
}

// Returns nothing if `part` has no value from the sender with this name or label.
std::optional<bool> decision_of(const ReadRecord& part, const std::string& name,
                                const Condition& condition) {
  const Node named{
      .kind = Node::Kind::kField, .name = name_in_record(name, part), .condition = condition};
  const bool is_guess = named.name == kServiceNameAlias && name != kServiceNameAlias;
  if (is_guess || !value_of(named.name, part)) return std::nullopt;
  return matches(named, part);
}

bool field_matches(const std::string& name, const Condition& condition, const ReadRecord& record) {
  const Node comparison{.kind = Node::Kind::kField, .name = name, .condition = condition};
  if (name == "msg" || name == "message" || name == kLineName) return matches(comparison, record);
  ReadRecord stored = record;
  stored.value = {};
  if (const auto holds = decision_of(stored, name, condition)) return *holds;
  if (name == "scope_name" || name == "scope_version") {
    if (const auto holds = decision_of(stored, "otel_" + name, condition)) return *holds;
  }
  const std::vector<FieldView> members = consumed_members(record);
  stored.fields = members;
  if (const auto holds = decision_of(stored, name, condition)) return *holds;
  if (matches(comparison, without_appended_object(record))) return true;
  for (const std::string& derived : derived_values(name, record)) {
    if (condition.holds(derived)) return true;
  }
  const std::optional<std::string> other = name_with_label(name, record);
  return other && *other != name && field_matches(*other, condition, record);
}

}  // namespace

bool matches_exactly(const Node& node, const ReadRecord& record) {
  const auto holds = [&record](const Node& child) { return matches_exactly(child, record); };
  switch (node.kind) {
    case Node::Kind::kAll:
      return std::ranges::all_of(node.children, holds);
    case Node::Kind::kAny:
      return std::ranges::any_of(node.children, holds);
    case Node::Kind::kNot:
      return !holds(node.children.front());
    case Node::Kind::kField:
      return field_matches(node.name, node.condition, record);
    case Node::Kind::kText:
      // The parser adds a search for a pair as the fallback of `level=error` and `path: /healthz`.
      if (node.condition.matches_escaped_text() && !node.condition.is_substring_search())
        return false;
      break;
    case Node::Kind::kLevels:
    case Node::Kind::kTime:
      break;
  }
  return matches(node, record);
}

std::string name_in_record(std::string_view name, const ReadRecord& record) {
  if (!name.contains('_') || value_of(name, record)) return std::string(name);
  return name_with_label(name, record).value_or(std::string(name));
}

// A stored field hides the logfmt pairs of its name from searches, alerts and ingest rules, and a
// JSON member from grouping. A guess must not hide what the line itself says.
std::string_view guessed_service_field(std::string_view line) {
  if (!line.contains(kServiceNameField)) return kServiceNameField;
  const auto is_own = [](const LogfmtPair& pair) { return pair.name == kServiceNameField; };
  const auto is_member = [](std::string_view suffix, std::string_view /*value*/) {
    return suffix.substr(1) == kServiceNameField;
  };
  const bool has_own = any_member_label(strip(line), is_member) || any_message_field(line, is_own);
  return has_own ? kServiceNameAlias : kServiceNameField;
}

}  // namespace lignum::query
