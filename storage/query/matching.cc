#include "storage/query/matching.h"

#include <algorithm>
#include <cstddef>
#include <forward_list>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/json_record.h"
#include "storage/parse/line_parser.h"
#include "storage/query/condition.h"
#include "storage/query/indexed_attributes.h"
#include "storage/query/json_document.h"
#include "storage/query/json_normalization.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/member_labels.h"

namespace lignum::query {

namespace {

// A color may begin in the middle of a word.
bool holds_text(const Condition& condition, std::string_view text) {
  if (condition.holds(text)) return true;
  return text.contains('\x1b') && condition.holds(storage::without_colors(text));
}

bool has_escape_or_color(std::string_view text) {
  return text.contains('\\') || text.contains('\x1b');
}

bool may_be_document(std::string_view text) {
  return text.starts_with('{') || text.starts_with('[');
}

// A predicate on values. Called for each value in turn until it returns true.
using ValueMatcher = CopyableFunction<bool(std::string_view value)>;

// `name` begins with kLabelPrefix.
bool label_holds(const ReadRecord& record, std::string_view name, const ValueMatcher& matcher) {
  name.remove_prefix(kLabelPrefix.size());
  const FieldView* field = nullptr;
  for (const FieldView& each : record.fields) {
    const bool may_take = field == nullptr
                              ? each.name.size() + 1 >= name.size()
                              : each.name.size() == name.size() && is_indexed_attribute(each.name);
    if (may_take && label_name(each.name) == name) field = &each;
  }
  if (field != nullptr) return matcher(field->value);
  bool holds = false;
  for (const FieldView& each : record.fields) {
    if (!each.value.starts_with('{')) continue;
    const std::string_view wanted = member_suffix(name, each.name);
    const auto decides = [&](std::string_view suffix, std::string_view value) {
      if (suffix == wanted) holds = matcher(value);
      return suffix == wanted;
    };
    if (!wanted.empty() && any_member_label(each.value, decides)) break;
  }
  return holds;
}

// Evaluates one record. Parses each JSON text in it lazily, and at most once.
class Evaluation {
 public:
  explicit Evaluation(const ReadRecord& record) : record_(record) {}

  bool holds(const Node& node) {
    if (!may_continue(record_.value.size() + record_.fields.size())) return false;
    const auto child_holds = [this](const Node& child) { return holds(child); };
    switch (node.kind) {
      case Node::Kind::kAll:
        return std::ranges::all_of(node.children, child_holds);
      case Node::Kind::kAny:
        return std::ranges::any_of(node.children, child_holds);
      case Node::Kind::kNot:
        return !holds(node.children.front());
      case Node::Kind::kLevels:
        return (level_bit(record_.level) & node.levels) != 0;
      case Node::Kind::kTime:
        return node.condition.holds(std::to_string(record_.event_time));
      case Node::Kind::kText:
        return any_text([&](std::string_view text) { return holds_text(node.condition, text); }) ||
               holds_in_escaped_value(node.condition);
      case Node::Kind::kField: {
        bool is_there = false;
        const bool found = any_value(node.name, [&](std::string_view value) {
          is_there = true;
          return matches_value(node, value);
        });
        return found || (is_there && has_punctuated_value(node)) ||
               (!is_there && node.written &&
                any_text([&](std::string_view text) { return node.written->is_in(text); }));
      }
    }
    return false;
  }

  // True if `matcher` accepts one of the values that `name` refers to.
  bool any_value(std::string_view name, const ValueMatcher& matcher) {
    if (name == kLineName) return matcher(as_text(record_.value));
    if (name.starts_with(kLabelPrefix)) return label_holds(record_, name, matcher);
    // A row of `stats` belongs to no stream, but may have a column of this name.
    if (name == kStreamName && !record_.stream.empty()) return matcher(record_.stream);
    if (is_msg(name) && matcher(msg())) return true;
    if (name == "key" && record_.key && matcher(as_text(*record_.key))) return true;
    for (const FieldView& field : record_.fields) {
      const std::string_view rest = path_below(name, field.name);
      if (rest.data() == nullptr) continue;
      if (rest.empty() && matcher(field.value)) return true;
      if (any_in_json(field.value, rest, matcher)) return true;
    }
    const std::string_view message = as_text(record_.value);
    if (message.starts_with('{')) return any_in_json(message, name, matcher);
    return any_pair(name, [&](const LogfmtPair& pair) { return matcher(pair.value); });
  }

  bool any_in_json(std::string_view text, std::string_view path, const ValueMatcher& matcher) {
    const char opening = text.empty() ? '\0' : text.front();
    // An object itself is compared as the text that it is.
    if (opening != '[' && (opening != '{' || path.empty())) return false;
    if (!may_continue(text.size() + record_.fields.size())) return false;
    return parsed(text).any_value(path, matcher);
  }

  std::optional<std::string> first_value(std::string_view name) {
    std::optional<std::string> first;
    any_value(name, [&](std::string_view value) {
      first = value;
      return true;
    });
    return first;
  }

  // The counterpart of any_value(), for all names.
  void each_value(const ValueVisitor& visit) {
    visit("msg", as_text(record_.value));
    if (record_.key) visit("key", as_text(*record_.key));
    each_field_value(JsonDocument::Values::kAll, visit);
  }

  void each_scalar(const ValueVisitor& visit_stored, const ValueVisitor& visit_message) {
    for (const FieldView& field : record_.fields) {
      bool has_scalar = false;
      if (may_be_document(field.value) &&
          may_continue(field.value.size() + record_.fields.size())) {
        parsed(field.value)
            .each_value(std::string(field.name) + '.', JsonDocument::Values::kScalars,
                        [&](std::string_view name, std::string_view value) {
                          has_scalar = true;
                          visit_stored(name, value);
                        });
      }
      if (!has_scalar) visit_stored(field.name, field.value);
    }
    each_pair(visit_message);
    const std::string_view message = as_text(record_.value);
    if (message.starts_with('{'))
      parsed(message).each_value("", JsonDocument::Values::kScalars, visit_message);
  }

 private:
  std::string_view msg() {
    const std::string_view line = as_text(record_.value);
    if (!std::exchange(has_sought_member_, true)) member_ = storage::message_member(line);
    return member_ ? member_->text : line;
  }

  // Visits the fields, and the members and pairs of the fields and of the message.
  void each_field_value(JsonDocument::Values values, const ValueVisitor& visit) {
    for (const FieldView& field : record_.fields) {
      visit(field.name, field.value);
      if (may_be_document(field.value))
        parsed(field.value).each_value(std::string(field.name) + '.', values, visit);
    }
    each_pair(visit);
    const std::string_view message = as_text(record_.value);
    if (message.starts_with('{')) parsed(message).each_value("", values, visit);
  }

  // A condition decodes one level of escapes. That is not enough for a member whose value has
  // escapes or colors itself, such as a JSON line within a JSON string.
  bool holds_in_escaped_value(const Condition& condition) {
    const auto has_second_level = [](std::string_view text) {
      const std::optional<std::string> decoded = with_strings_unescaped(text);
      return decoded && has_escape_or_color(*decoded);
    };
    if (!condition.matches_escaped_text() || !any_text(has_second_level)) return false;
    bool found = false;
    each_field_value(JsonDocument::Values::kScalars,
                     [&](std::string_view name, std::string_view value) {
                       found = found || (name != kPositionField && has_escape_or_color(value) &&
                                         holds_text(condition, value));
                     });
    return found;
  }

  // A stored field hides what the message has under its name: "cannot reach host=db1" says nothing
  // about the host that wrote it.
  [[nodiscard]] bool is_stored(std::string_view name) const {
    return std::ranges::find(record_.fields, name, &FieldView::name) != record_.fields.end();
  }

  // These two apply any_message_field(), to one name and to all names.
  [[nodiscard]] bool any_pair(std::string_view name,
                              FunctionRef<bool(const LogfmtPair&)> accept) const {
    return !is_stored(name) &&
           any_message_field(as_text(record_.value), [&](const LogfmtPair& pair) {
             return pair.name == name && accept(pair);
           });
  }
  void each_pair(const ValueVisitor& visit) const {
    any_message_field(as_text(record_.value), [&](const LogfmtPair& pair) {
      if (!may_continue(record_.fields.size())) return true;
      if (!is_stored(pair.name)) visit(pair.name, pair.value);
      return false;
    });
  }

  // In prose such as "failed for id=7, retrying" the value of the logfmt pair includes the comma.
  bool has_punctuated_value(const Node& node) {
    if (!node.written || is_loki_name(node.name)) return false;
    const InlinePair& written = *node.written;
    return any_pair(node.name, [&](const LogfmtPair& pair) {
      return !pair.quoted && written.is_punctuated_value(pair.value);
    });
  }

  // True if the predicate holds for the message or for the value of a field.
  template <class Holds>
  bool any_text(const Holds& holds) {
    return holds(as_text(record_.value)) ||
           std::ranges::any_of(record_.fields, [&](const FieldView& field) {
             return holds(field.value) && field.name != kPositionField;
           });
  }

  const JsonDocument& parsed(std::string_view text) {
    for (const JsonDocument& known : parsed_) {
      // An extracted field may be the beginning of the message.
      if (known.text().data() == text.data() && known.text().size() == text.size()) return known;
    }
    return parsed_.emplace_front(text);
  }

  const ReadRecord& record_;
  bool has_sought_member_ = false;
  std::optional<storage::MessageMember> member_;
  // Allocates nothing while it is empty, and references to its elements stay valid.
  std::forward_list<JsonDocument> parsed_;
};

}  // namespace

bool matches(const Node& node, const ReadRecord& record) { return Evaluation(record).holds(node); }

bool matches_value(const Node& node, std::string_view value) {
  if (!is_msg(node.name)) return node.condition.holds(value);
  // No record lacks a message, so the text fallback is for one that says msg="disk full" itself.
  if (node.written && node.written->is_in(value)) return true;
  return node.condition.is_pattern() ? holds_text(node.condition, value)
                                     : node.condition.holds(value);
}

std::size_t matching_bytes(const ReadRecord& record) {
  const auto bytes_for = [](std::string_view text) {
    // Other texts are copied to normalize them, and to remove escapes.
    return may_be_document(text) ? storage::parser_bytes(text) : 2 * text.size();
  };
  std::size_t bytes = bytes_for(as_text(record.value));
  for (const FieldView& field : record.fields) bytes += bytes_for(field.value);
  return bytes;
}

std::optional<std::string> value_of(std::string_view name, const ReadRecord& record) {
  return Evaluation(record).first_value(name);
}

std::vector<std::optional<std::string>> values_of(std::span<const std::string> names,
                                                  const ReadRecord& record) {
  Evaluation evaluation(record);
  std::vector<std::optional<std::string>> values;
  values.reserve(names.size());
  for (const std::string& name : names) values.push_back(evaluation.first_value(name));
  return values;
}

void each_json_scalar(std::string_view text, const ValueVisitor& visit) {
  if (text.starts_with('{'))
    JsonDocument(text).each_value("", JsonDocument::Values::kFields, visit);
}

bool any_json_value(std::string_view text, std::string_view path, const ValueMatcher& accept) {
  const ReadRecord none;
  return Evaluation(none).any_in_json(text, path, accept);
}

void each_value(const ReadRecord& record, const ValueVisitor& visit) {
  Evaluation(record).each_value(visit);
}

void each_scalar(const ReadRecord& record, const ValueVisitor& visit_stored,
                 const ValueVisitor& visit_message) {
  Evaluation(record).each_scalar(visit_stored, visit_message);
}

std::optional<std::string> grouped_element(std::string_view name, std::string_view value) {
  if (!value.starts_with('[') || is_msg(name) || name == "key" || is_loki_name(name)) {
    return std::nullopt;
  }
  std::optional<std::string> first;
  any_json_value(value, "", [&](std::string_view element) {
    first = element;
    return true;
  });
  return first;
}

bool is_listed(std::string_view name) {
  if (is_loki_name(name) || name == kStreamName) return false;
  return !name.empty() && !name.ends_with('.') && !is_msg(name);
}

}  // namespace lignum::query
