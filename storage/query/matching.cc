#include "storage/query/matching.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/error.hpp>
#include <boost/json/monotonic_resource.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/parse_options.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <cstdint>
#include <forward_list>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/line_parser.h"
#include "storage/query/condition.h"
#include "storage/query/indexed_attributes.h"
#include "storage/query/json_normalization.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/member_labels.h"
#include "storage/text/json_scanner.h"

namespace lignum::query {

namespace {

namespace json = boost::json;

std::string_view characters(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

// A color may begin in the middle of a word.
bool holds_text(const Condition& condition, std::string_view text) {
  if (condition.holds(text)) return true;
  return text.contains('\x1b') && condition.holds(storage::without_colors(text));
}

bool has_escape_or_color(std::string_view text) {
  return text.contains('\\') || text.contains('\x1b');
}

// The rest of `path` after the member `name`: "id" for user.id and user. Empty if that is all.
// Null data if the path does not lead there.
std::string_view path_below(std::string_view path, std::string_view name) {
  if (path == name) return "";
  const bool below =
      path.size() > name.size() + 1 && path.starts_with(name) && path[name.size()] == '.';
  return below ? path.substr(name.size() + 1) : std::string_view();
}

// A predicate on values. Called for each value in turn until it returns true.
using ValueMatcher = std::function<bool(std::string_view value)>;

std::string text_of(const json::value& value) {
  if (const json::string* text = value.if_string()) return {text->data(), text->size()};
  // Boost writes 1.5 as 1.5E0.
  if (const double* number = value.if_double()) return fmt::format("{}", *number);
  return json::serialize(value);
}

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

bool holds_below(const json::value& value, std::string_view path, const ValueMatcher& matcher) {
  if (const json::array* elements = value.if_array()) {
    return std::ranges::any_of(
        *elements, [&](const json::value& element) { return holds_below(element, path, matcher); });
  }
  if (path.empty()) return matcher(text_of(value));
  const json::object* members = value.if_object();
  if (members == nullptr) return false;
  return std::ranges::any_of(*members, [&](const json::key_value_pair& member) {
    const auto rest = path_below(path, {member.key().data(), member.key().size()});
    return rest.data() != nullptr && holds_below(member.value(), rest, matcher);
  });
}

// Whether a JSON object is visited as a value of its own, in addition to its members.
enum class Objects : std::uint8_t { kVisit, kSkip };

void visit_members(const json::object& members, std::string& path, Objects objects,
                   const ValueVisitor& visit);

// The counterpart of holds_below(): visits all that some path leads to.
void visit_below(const json::value& value, std::string& path, Objects objects,
                 const ValueVisitor& visit) {
  if (const json::array* elements = value.if_array()) {
    for (const json::value& element : *elements) visit_below(element, path, objects, visit);
  } else if (const json::string* text = value.if_string()) {
    visit(path, {text->data(), text->size()});
  } else if (objects == Objects::kVisit || !value.is_object()) {
    visit(path, text_of(value));
  }
  if (const json::object* members = value.if_object()) {
    path += '.';
    visit_members(*members, path, objects, visit);
    path.pop_back();
  }
}

// `path` is empty, or ends with a dot.
void visit_members(const json::object& members, std::string& path, Objects objects,
                   const ValueVisitor& visit) {
  const std::size_t outer = path.size();
  for (const json::key_value_pair& member : members) {
    path.append(member.key().data(), member.key().size());
    visit_below(member.value(), path, objects, visit);
    path.resize(outer);
  }
}

// `path` is empty, or ends with a dot.
void visit_scalars(const json::value& value, std::string& path, const ValueVisitor& visit) {
  if (const json::array* elements = value.if_array()) {
    for (const json::value& element : *elements) visit_scalars(element, path, visit);
  } else if (const json::object* members = value.if_object()) {
    const std::size_t outer = path.size();
    for (const json::key_value_pair& member : *members) {
      path.append(member.key().data(), member.key().size()) += '.';
      visit_scalars(member.value(), path, visit);
      path.resize(outer);
    }
  } else {
    visit(std::string_view(path).substr(0, path.size() - 1), text_of(value));
  }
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
        // Every record has a message, which may say msg="disk full" itself.
        const bool is_message = node.name == "msg" || node.name == "message";
        const bool found = any_value(node.name, [&](std::string_view value) {
          is_there = true;
          return node.condition.holds(value);
        });
        return found || (is_there && has_punctuated_value(node)) ||
               ((is_message || !is_there) && node.written &&
                any_text([&](std::string_view text) { return node.written->is_in(text); }));
      }
    }
    return false;
  }

  // True if `matcher` accepts one of the values that `name` refers to.
  bool any_value(std::string_view name, const ValueMatcher& matcher) {
    if (name == kLineName) return matcher(characters(record_.value));
    if (name.starts_with(kLabelPrefix)) return label_holds(record_, name, matcher);
    // A row of `stats` belongs to no stream, but may have a column of this name.
    if (name == kStreamName && !record_.stream.empty()) return matcher(record_.stream);
    if ((name == "msg" || name == "message") && matcher(characters(record_.value))) return true;
    if (name == "key" && record_.key && matcher(characters(*record_.key))) return true;
    for (const FieldView& field : record_.fields) {
      const std::string_view rest = path_below(name, field.name);
      if (rest.data() == nullptr) continue;
      if (rest.empty() && matcher(field.value)) return true;
      if (any_in_json(field.value, rest, matcher)) return true;
    }
    const std::string_view message = characters(record_.value);
    if (message.starts_with('{')) return any_in_json(message, name, matcher);
    return any_pair(name, [&](const LogfmtPair& pair) { return matcher(pair.value); });
  }

  bool any_in_json(std::string_view text, std::string_view path, const ValueMatcher& matcher) {
    const char opening = text.empty() ? '\0' : text.front();
    // An object itself is compared as the text that it is.
    if (opening != '[' && (opening != '{' || path.empty())) return false;
    if (!may_continue(text.size() + record_.fields.size())) return false;
    const json::value& value = parsed(text);
    return !value.is_null() && holds_below(value, path, matcher);
  }

  std::optional<std::string> first_value(std::string_view name) {
    std::optional<std::string> first;
    any_value(name, [&](std::string_view value) {
      first = value;
      return true;
    });
    return first;
  }

  void each_json_scalar(std::string_view text, const ValueVisitor& visit) {
    std::string path;
    if (const json::value& value = parsed(text); value.is_object())
      visit_scalars(value, path, visit);
  }

  // The counterpart of any_value(), for all names.
  void each_value(const ValueVisitor& visit) {
    visit("msg", characters(record_.value));
    if (record_.key) visit("key", characters(*record_.key));
    each_field_value(Objects::kVisit, visit);
  }

  void each_scalar(const ValueVisitor& visit_stored, const ValueVisitor& visit_message) {
    for (const FieldView& field : record_.fields) {
      bool has_scalar = false;
      if ((field.value.starts_with('[') || field.value.starts_with('{')) &&
          may_continue(field.value.size() + record_.fields.size()) &&
          !parsed(field.value).is_null()) {
        std::string path = std::string(field.name) + '.';
        visit_scalars(parsed(field.value), path,
                      [&](std::string_view name, std::string_view value) {
                        has_scalar = true;
                        visit_stored(name, value);
                      });
      }
      if (!has_scalar) visit_stored(field.name, field.value);
    }
    each_pair(visit_message);
    const std::string_view message = characters(record_.value);
    if (message.starts_with('{')) each_json_scalar(message, visit_message);
  }

 private:
  // Visits the fields, and the members and pairs of the fields and of the message.
  void each_field_value(Objects objects, const ValueVisitor& visit) {
    const std::string_view message = characters(record_.value);
    std::string path;
    for (const FieldView& field : record_.fields) {
      visit(field.name, field.value);
      if (!field.value.starts_with('[') && !field.value.starts_with('{')) continue;
      const json::value& value = parsed(field.value);
      path = field.name;
      if (value.is_array()) visit_below(value, path, objects, visit);
      if (value.is_object()) visit_members(value.get_object(), path += '.', objects, visit);
    }
    each_pair(visit);
    if (!message.starts_with('{') || !parsed(message).is_object()) return;
    path.clear();
    visit_members(parsed(message).get_object(), path, objects, visit);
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
    // A serialized object has text that the record lacks, such as 1.5E0 for 1.5.
    each_field_value(Objects::kSkip, [&](std::string_view name, std::string_view value) {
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
           any_message_field(characters(record_.value), [&](const LogfmtPair& pair) {
             return pair.name == name && accept(pair);
           });
  }
  void each_pair(const ValueVisitor& visit) const {
    any_message_field(characters(record_.value), [&](const LogfmtPair& pair) {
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
    return holds(characters(record_.value)) ||
           std::ranges::any_of(record_.fields, [&](const FieldView& field) {
             return holds(field.value) && field.name != kPositionField;
           });
  }

  // Null if the text is not JSON.
  const json::value& parsed(std::string_view text) {
    for (const Parsed& known : parsed_) {
      // An extracted field may be the beginning of the message.
      if (known.text.data() == text.data() && known.text.size() == text.size()) return known.value;
    }
    boost::system::error_code error;
    json::parse_options options;
    options.allow_invalid_utf8 = true;
    options.max_depth = kJsonDepthMax;
    const auto parse = [&](std::string_view source) {
      return json::parse(json::string_view(source.data(), source.size()), error, &memory_, options);
    };
    json::value value = parse(text);
    const auto escaped = error ? with_lone_surrogates_escaped(text) : std::nullopt;
    if (escaped) value = parse(*escaped);
    if (error == json::error::too_deep || (!error && may_have_long_number(text))) {
      value = parse(with_excess_quoted(escaped ? *escaped : text));
    }
    return parsed_.emplace_front(text, error ? json::value() : std::move(value)).value;
  }

  struct Parsed {
    Parsed(std::string_view of, json::value&& parsed) : text(of), value(std::move(parsed)) {}
    std::string_view text;
    json::value value;
  };

  const ReadRecord& record_;
  json::monotonic_resource memory_;
  // Allocates nothing while it is empty, and references to its elements stay valid.
  std::forward_list<Parsed> parsed_;
};

}  // namespace

bool matches(const Node& node, const ReadRecord& record) { return Evaluation(record).holds(node); }

std::size_t matching_bytes(const ReadRecord& record) {
  const auto bytes_for = [](std::string_view text) {
    const bool may_be_json = text.starts_with('{') || text.starts_with('[');
    // Other texts are copied to normalize them, and to remove escapes.
    return may_be_json ? storage::parser_bytes(text) : 2 * text.size();
  };
  std::size_t bytes = bytes_for(characters(record.value));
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
  const ReadRecord none;
  Evaluation(none).each_json_scalar(text, visit);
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
  if (!value.starts_with('[') || name == "msg" || name == "message" || name == "key" ||
      is_loki_name(name)) {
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
  return !name.empty() && !name.ends_with('.') && name != "msg" && name != "message";
}

}  // namespace lignum::query
