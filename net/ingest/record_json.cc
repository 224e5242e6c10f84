#include "net/ingest/record_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::ingest {

namespace {

namespace json = boost::json;

std::string_view text_of(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

// Returns a string for valid UTF-8, and {"base64": "..."} otherwise.
json::value json_text(std::string_view bytes) {
  if (is_utf8(bytes)) return json::string(bytes.data(), bytes.size());
  json::object wrapped;
  wrapped["base64"] = encode_base64(bytes);
  return wrapped;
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

// The inverse of json_text(). Null yields an empty string.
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

json::object json_record(const ReadRecord& record) {
  json::object out;
  out["stream"] = json::string(record.stream.data(), record.stream.size());
  out["shard"] = record.shard.value();
  out["offset"] = record.offset.value();
  out["append_time"] = rfc3339(record.append_time, Zone::kUtc);
  out["event_time"] = record.event_time;
  if (has_rfc3339(record.event_time)) {
    out["event_time"] = rfc3339(WallTime(record.event_time * kMillisecond), Zone::kUtc);
  }
  if (record.event_nanos) out["event_nanos"] = *record.event_nanos;
  out["level"] = nullptr;
  if (record.level) {
    const auto name = level_name(*record.level);
    out["level"] = json::string(name.data(), name.size());
  }
  out["msg"] = record.null_value ? json::value() : json_text(text_of(record.value));
  out["key"] = nullptr;
  if (record.key) out["key"] = json_text(text_of(*record.key));
  json::object fields;
  for (const FieldView& field : record.fields) {
    // JSON member names must be valid UTF-8.
    const std::string shown = is_utf8(field.name) ? std::string(field.name) : visible(field.name);
    const json::string_view name(shown.data(), shown.size());
    json::value value = field.null_value ? json::value() : json_text(field.value);
    if (json::value* present = fields.if_contains(name)) {
      // A repeated field becomes an array.
      if (!present->is_array()) *present = json::array(1, *present);
      present->as_array().push_back(std::move(value));
    } else {
      fields.emplace(name, std::move(value));
    }
  }
  out["fields"] = std::move(fields);
  return out;
}

Result<void> take_json_record(const json::object& object, Record& record) {
  constexpr std::array<std::string_view, 10> kMembers = {
      "stream",      "shard", "offset", "append_time", "event_time",
      "event_nanos", "level", "msg",    "key",         "fields"};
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
