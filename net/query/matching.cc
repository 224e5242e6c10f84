#include "net/query/matching.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/monotonic_resource.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/parse_options.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <forward_list>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "net/client/client.h"
#include "net/client/record_fields.h"
#include "net/query/condition.h"
#include "net/records/text_line.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::query {

namespace {

namespace json = boost::json;

std::string_view characters(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

// A colour may begin in the middle of a word.
bool holds_text(const Condition& condition, std::string_view text) {
  if (condition.holds(text)) return true;
  return text.contains('\x1b') && condition.holds(records::without_colors(text));
}

// The rest of `path` after the member `name`: "id" for user.id and user. Empty if that is all.
// Null data if the path does not lead there.
std::string_view path_below(std::string_view path, std::string_view name) {
  if (path == name) return "";
  const bool below =
      path.size() > name.size() + 1 && path.starts_with(name) && path[name.size()] == '.';
  return below ? path.substr(name.size() + 1) : std::string_view();
}

// Judges a value. Called for one after the other until it returns true.
using Judge = std::function<bool(std::string_view value)>;

std::string text_of(const json::value& value) {
  if (const json::string* text = value.if_string()) return {text->data(), text->size()};
  // Boost writes 1.5 as 1.5E0.
  if (const double* number = value.if_double()) return fmt::format("{}", *number);
  return json::serialize(value);
}

bool holds_below(const json::value& value, std::string_view path, const Judge& judge) {
  if (const json::array* elements = value.if_array()) {
    return std::ranges::any_of(
        *elements, [&](const json::value& element) { return holds_below(element, path, judge); });
  }
  if (path.empty()) return judge(text_of(value));
  const json::object* members = value.if_object();
  if (members == nullptr) return false;
  return std::ranges::any_of(*members, [&](const json::key_value_pair& member) {
    const auto rest = path_below(path, {member.key().data(), member.key().size()});
    return rest.data() != nullptr && holds_below(member.value(), rest, judge);
  });
}

// Evaluates one record. Parses each JSON text in it once, and only if a name asks for it.
class Evaluation {
 public:
  explicit Evaluation(const ReadRecord& record) : record_(record) {}

  bool holds(const Node& node) {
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
        return any_text([&](std::string_view text) { return holds_text(node.condition, text); });
      case Node::Kind::kField: {
        bool is_there = false;
        // Every record has a message, which may say msg="disk full" itself.
        const bool is_message = node.name == "msg" || node.name == "message";
        const bool found = any_value(node.name, [&](std::string_view value) {
          is_there = true;
          return node.condition.holds(value);
        });
        return found ||
               ((is_message || !is_there) && node.written &&
                any_text([&](std::string_view text) { return node.written->is_in(text); }));
      }
    }
    return false;
  }

  // True if the judge says so for one of the values that `name` stands for.
  bool any_value(std::string_view name, const Judge& judge) {
    if ((name == "msg" || name == "message") && judge(characters(record_.value))) return true;
    if (name == "key" && record_.key && judge(characters(*record_.key))) return true;
    for (const FieldView& field : record_.fields) {
      const std::string_view rest = path_below(name, field.name);
      if (rest.data() == nullptr) continue;
      if (rest.empty() && judge(field.value)) return true;
      if (any_in_json(field.value, rest, judge)) return true;
    }
    return characters(record_.value).starts_with('{') &&
           any_in_json(characters(record_.value), name, judge);
  }

 private:
  // True if the judge says so for the message, or for the value of a field.
  template <class Holds>
  bool any_text(const Holds& holds) {
    return holds(characters(record_.value)) ||
           std::ranges::any_of(record_.fields, [&](const FieldView& field) {
             return holds(field.value) && field.name != net::kPositionField;
           });
  }

  bool any_in_json(std::string_view text, std::string_view path, const Judge& judge) {
    const char opening = text.empty() ? '\0' : text.front();
    // An object itself is compared as the text that it is.
    if (opening != '[' && (opening != '{' || path.empty())) return false;
    const json::value& value = parsed(text);
    return !value.is_null() && holds_below(value, path, judge);
  }

  // Null if it is no JSON.
  const json::value& parsed(std::string_view text) {
    for (const Parsed& known : parsed_) {
      if (known.text.data() == text.data()) return known.value;
    }
    boost::system::error_code error;
    json::parse_options options;
    options.allow_invalid_utf8 = true;
    json::value value =
        json::parse(json::string_view(text.data(), text.size()), error, &memory_, options);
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

bool may_match(const Node& node, Bytes records) {
  const auto child_may = [&](const Node& child) { return may_match(child, records); };
  switch (node.kind) {
    case Node::Kind::kAll:
      return std::ranges::all_of(node.children, child_may);
    case Node::Kind::kAny:
      return std::ranges::any_of(node.children, child_may);
    case Node::Kind::kText:
      return node.condition.may_hold_in(characters(records)) ||
             characters(records).contains("\x1b[");
    case Node::Kind::kNot:
    case Node::Kind::kLevels:
    case Node::Kind::kTime:
    case Node::Kind::kField:
      break;
  }
  return true;
}

std::optional<std::string> value_of(std::string_view name, const ReadRecord& record) {
  std::optional<std::string> first;
  Evaluation(record).any_value(name, [&](std::string_view value) {
    first = value;
    return true;
  });
  return first;
}

TimeUs interval_start(TimeMs time, TimeUs interval) {
  // Leaves room for one interval below.
  constexpr TimeUs kMax = std::numeric_limits<TimeUs>::max() / 2;
  const TimeUs length = std::clamp<TimeUs>(interval, 1, kMax);
  const TimeUs moment = std::clamp<TimeMs>(time, -kMax / 1000, kMax / 1000) * 1000;
  const TimeUs into = moment % length;
  return moment - (into < 0 ? into + length : into);
}

RecordGroup group_of(const CountBy& by, const ReadRecord& record) {
  RecordGroup group;
  if (by.interval > 0) group.time = interval_start(record.event_time, by.interval);
  if (by.level && record.level) {
    // All numbers of one name together.
    group.level = level_from_name(level_name(*record.level)).value_or(*record.level);
  }
  if (!by.field.empty()) group.value = value_of(by.field, record);
  return group;
}

void note_other_fields(const ReadRecord& record, Counts& counts) {
  for (const FieldView& other : record.fields) {
    if (counts.other_fields.size() >= kOtherFieldsMax) break;
    counts.other_fields.emplace(other.name);
  }
}

Counts counts_in(const CountBy& by, const Tail::Item& item) {
  if (const auto* const counts = std::get_if<Counts>(&item)) return *counts;
  Counts counts;
  const auto* const record = std::get_if<ReadRecord>(&item);
  if (record == nullptr) return counts;
  RecordGroup group = group_of(by, *record);
  if (!by.field.empty() && !group.value) note_other_fields(*record, counts);
  counts.records.emplace(std::move(group), 1);
  return counts;
}

}  // namespace lignum::query
