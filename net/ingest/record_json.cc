#include "net/ingest/record_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <forward_list>
#include <functional>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/json_record.h"
#include "storage/query/matching.h"
#include "storage/query/record_source.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::ingest {

namespace {

namespace json = boost::json;

// True for ASCII text that needs no escapes.
bool is_plain_json(std::string_view text) {
  static constexpr auto kIsPlain = [] {
    std::array<bool, 256> table{};
    for (std::size_t c = ' '; c < 0x80; ++c) table[c] = c != '"' && c != '\\';
    return table;
  }();
  return std::ranges::all_of(text, [](char c) { return kIsPlain[static_cast<unsigned char>(c)]; });
}

// Appends a string for valid UTF-8, and {"base64": "..."} otherwise. append_json() would spell some
// control characters differently from earlier releases.
void append_json_text(std::optional<std::string_view> bytes, std::string& out) {
  if (!bytes) {
    out += "null";
  } else if (is_plain_json(*bytes)) {
    out += '"';
    out += *bytes;
    out += '"';
  } else if (is_utf8(*bytes)) {
    out += json::serialize(json::string_view(*bytes));
  } else {
    out.append(R"({"base64":")").append(encode_base64(*bytes)).append(R"("})");
  }
}

// A repeated field becomes an array, in the place of its first value.
void append_json_fields(std::span<const FieldView> fields, std::string& out) {
  struct Member {
    std::string_view name;
    bool is_first = false;
    // The next field with this name, or 0.
    std::size_t next = 0;
  };
  std::vector<Member> members(fields.size());
  boost::unordered_flat_map<std::string_view, std::size_t, std::hash<std::string_view>> last(
      fields.size());
  // JSON member names must be valid UTF-8.
  std::forward_list<std::string> repaired;
  for (std::size_t i = 0; i < fields.size(); ++i) {
    std::string_view name = fields[i].name;
    if (!is_utf8(name)) name = repaired.emplace_front(visible(name));
    const auto [known, is_first] = last.try_emplace(name, i);
    members[i] = {.name = name, .is_first = is_first};
    if (!is_first) members[std::exchange(known->second, i)].next = i;
  }
  const auto append_value = [&](char before, const FieldView& field) {
    out += before;
    append_json_text(field.null_value ? std::nullopt : std::optional(field.value), out);
  };
  for (std::size_t i = 0; i < fields.size(); ++i) {
    if (!members[i].is_first) continue;
    if (i != 0) out += ',';
    append_json_text(members[i].name, out);
    if (members[i].next == 0) {
      append_value(':', fields[i]);
      continue;
    }
    out += ':';
    append_value('[', fields[i]);
    for (std::size_t next = members[i].next; next != 0; next = members[next].next)
      append_value(',', fields[next]);
    out += ']';
  }
}

std::unexpected<Error> wrong(std::string_view member, const json::value& value,
                             std::string_view wanted) {
  constexpr std::size_t kShown = 64;
  std::string text = json::serialize(value);
  if (text.size() > kShown) text.replace(kShown, std::string::npos, "...");
  return fail(Errc::kInvalidArgument,
              fmt::format("the member '{}' is {}; it must be {}", member, text, wanted));
}

// Returns an empty view if the value is not a string.
std::string_view string_in(const json::value& value) {
  const json::string* text = value.if_string();
  return text == nullptr ? std::string_view() : std::string_view(text->data(), text->size());
}

// Empty unless `value` is an integer from 0 to `most`.
std::optional<std::uint32_t> number_up_to(std::uint32_t most, const json::value& value) {
  const std::int64_t* const number = value.if_int64();
  if (number == nullptr || *number < 0 || *number > most) return std::nullopt;
  return static_cast<std::uint32_t>(*number);
}

// The inverse of append_json_text(). Null yields an empty string.
Result<std::string> bytes_of(std::string_view member, const json::value& value) {
  if (value.is_string() || value.is_null()) return std::string(string_in(value));
  const json::object* wrapped = value.if_object();
  const json::value* inner = wrapped == nullptr ? nullptr : wrapped->if_contains("base64");
  if (inner != nullptr && inner->is_string() && wrapped->size() == 1) {
    if (auto bytes = decode_base64(string_in(*inner))) return *std::move(bytes);
  }
  return wrong(member, value, R"(text, null or {"base64":"..."})");
}

Result<void> take_fields(const json::value& value, Record& record) {
  const json::object* fields = value.if_object();
  if (fields == nullptr) return wrong("fields", value, "an object");
  for (const auto& [key, held] : *fields) {
    const std::string name(key.data(), key.size());
    // A repeated field is represented as an array.
    const json::array one = held.is_array() ? held.get_array() : json::array(1, held);
    for (const json::value& each : one) {
      TRY_ASSIGN(text, bytes_of(name, each));
      record.fields.push_back(
          {.name = name, .value = std::move(text), .null_value = each.is_null()});
    }
  }
  return {};
}

Result<void> take_nanos(const json::value& value, Record& record) {
  const auto nanos = number_up_to(999'999, value);
  if (!nanos) return wrong("event_nanos", value, "a number from 0 to 999999");
  record.fields.insert(record.fields.begin(),
                       {.name = std::string(kNanosHeader), .value = std::to_string(*nanos)});
  return {};
}

Result<void> take_member(std::string_view name, const json::value& value, Record& record) {
  if (name == "msg" || (name == "key" && !value.is_null())) {
    TRY_ASSIGN(bytes, bytes_of(name, value));
    (name == "msg" ? record.value : record.key.emplace()) = to_bytes(bytes);
    record.null_value = record.null_value || value.is_null();
  } else if (name == "event_nanos") {
    return take_nanos(value, record);
  } else if (name == "origin") {
    TRY_ASSIGN(text, bytes_of(name, value));
    record.origin = std::string(kOriginPrefix) + text;
  } else if (name == "event_time") {
    const auto time = parse_calendar_time(string_in(value));
    if (!time && !value.is_int64()) return wrong(name, value, "an RFC 3339 time");
    record.time = time ? to_millis(*time) : value.get_int64();
  } else if (name == "level" && !value.is_null()) {
    const auto level = level_from_name(string_in(value));
    if (!level) return wrong(name, value, "the name of a level, or null");
    record.level = level;
  } else if (name == "fields") {
    return take_fields(value, record);
  }
  return {};
}

}  // namespace

// Building a json::object and serializing it would cost more than finding the record.
void append_json_record(const ReadRecord& record, std::string& out) {
  const auto text = [&out](std::string_view before, std::optional<std::string_view> value) {
    append_json_text(value, out.append(before));
  };
  const auto number = [&out](std::string_view before, auto value) {
    out.append(before).append(fmt::format_int(value).c_str());
  };
  text(R"({"stream":)", record.stream);
  number(R"(,"shard":)", record.shard.value());
  number(R"(,"offset":)", record.offset.value());
  text(R"(,"append_time":)", rfc3339(record.append_time, Zone::kUtc));
  if (has_rfc3339(record.event_time)) {
    text(R"(,"event_time":)", rfc3339(WallTime(record.event_time * kMillisecond), Zone::kUtc));
  } else {
    number(R"(,"event_time":)", record.event_time);
  }
  if (record.event_nanos) number(R"(,"event_nanos":)", *record.event_nanos);
  if (record.origin.starts_with(kOriginPrefix))
    text(R"(,"origin":)", record.origin.substr(kOriginPrefix.size()));
  text(R"(,"level":)", record.level.transform(level_name));
  text(R"(,"msg":)", record.null_value ? std::nullopt : std::optional(as_text(record.value)));
  text(R"(,"key":)", record.key ? std::optional(as_text(*record.key)) : std::nullopt);
  out += R"(,"fields":{)";
  append_json_fields(record.fields, out);
  out += "}}";
}

void append_json_record_with_derived(const ReadRecord& record, std::string& out) {
  const std::size_t begin = out.size();
  append_json_record(record, out);
  // Every member repeats the names around it, so the lists can be far larger than the record.
  const std::size_t bytes_max = 2 * (out.size() - begin) + kDerivedSlackBytes;
  std::string fields;
  std::string message;
  std::string source;
  const auto add = [&](std::string& list, std::string_view name, std::string_view value) {
    if (fields.size() + message.size() + source.size() > bytes_max) return;
    list += list.empty() ? "[" : ",[";
    append_json_text(is_utf8(name) ? std::string(name) : visible(name), list);
    append_json_text(value, list += ',');
    list += ']';
  };
  for (const query::SourceField& field : query::source_of(record))
    add(source, field.name, field.value);
  query::each_scalar(record, std::bind_front(add, std::ref(fields)),
                     std::bind_front(add, std::ref(message)));
  out.pop_back();
  out.append(R"(,"derived":{"fields":[)").append(fields);
  out.append(R"(],"message":[)").append(message);
  out.append(R"(],"source":[)").append(source) += ']';
  if (const auto member = storage::message_member(as_text(record.value)))
    append_json_text(member->name, out.append(R"(,"message_member":)"));
  out += "}}";
}

Result<void> take_json_record(const json::object& object, Record& record) {
  constexpr std::array<std::string_view, 11> kMembers = {
      "stream", "shard", "offset", "append_time", "event_time", "event_nanos",
      "origin", "level", "msg",    "key",         "fields"};
  constexpr std::string_view kHint =
      "--records accepts only the output of 'read -o json'; use --json for other objects";
  for (const auto& [key, value] : object) {
    const std::string_view name(key.data(), key.size());
    if (std::ranges::find(kMembers, name) == kMembers.end()) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("a record has no member '{}'; {}", name, kHint));
    }
    TRY(take_member(name, value, record));
  }
  if (object.contains("msg")) return {};
  return fail(Errc::kInvalidArgument, fmt::format("it has no member 'msg'; {}", kHint));
}

Result<ShardNumber> shard_of_json_record(const json::object& object) {
  const json::value* const shard = object.if_contains("shard");
  if (shard == nullptr) {
    return fail(Errc::kInvalidArgument, "it has no member 'shard', which --keep-shards needs");
  }
  const auto number = number_up_to(std::numeric_limits<std::uint32_t>::max(), *shard);
  if (!number) return wrong("shard", *shard, "the number of a shard");
  return ShardNumber(*number);
}

}  // namespace lignum::ingest
