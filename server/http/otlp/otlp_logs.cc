#include "server/http/otlp/otlp_logs.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>

#include <algorithm>
#include <bit>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/json_body.h"
#include "server/http/otlp/otlp_records.h"
#include "server/http/otlp/otlp_value.h"
#include "server/http/proto_reader.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/level_parser.h"
#include "storage/text/encoding.h"

// Field numbers are those of opentelemetry/proto/{collector/logs,logs,resource,common}/v1.

namespace lignum::server::http {

namespace {

// The last field `number` of the message. Empty if the message does not have it.
std::string_view find_field(std::string_view message, int number) {
  std::string_view found;
  ProtoReader in(message);
  while (in.next()) {
    if (in.field() == number) found = in.bytes();
  }
  return found;
}

// An all-zero ID is treated as absent.
std::string id_text(std::string_view id) {
  return std::ranges::all_of(id, [](char c) { return c == '\0'; }) ? "" : encode_hex(id);
}

class ProtobufDecoder {
 public:
  explicit ProtobufDecoder(OtlpRecords& records) : records_(records) {}

  // ExportLogsServiceRequest { repeated ResourceLogs resource_logs = 1; }
  Result<void> read(std::string_view request) {
    ProtoReader in(request);
    bool known = request.empty();
    while (in.next() && !records_.full()) {
      if (in.field() != 1) continue;
      known = true;
      TRY(read_resource_logs(in.bytes()));
    }
    TRY(complete(in));
    if (known) return {};
    return fail(Errc::kInvalidArgument, "the body is not an OTLP request: it has no resource_logs");
  }

 private:
  static Result<void> complete(const ProtoReader& in) {
    if (!in.corrupt()) return {};
    return fail(Errc::kInvalidArgument,
                "the body is not an OTLP request in protobuf, or is truncated");
  }

  // ResourceLogs { Resource resource = 1; repeated ScopeLogs scope_logs = 2; }
  Result<void> read_resource_logs(std::string_view logs) {
    records_.begin_resource(attributes(find_field(logs, 1), 1));
    ProtoReader in(logs);
    while (in.next() && !records_.full()) {
      // Field 1000 is instrumentation_library_logs, the legacy name from 2021.
      if (in.field() == 2 || in.field() == 1000) TRY(read_scope_logs(in.bytes()));
    }
    return complete(in);
  }

  // ScopeLogs { InstrumentationScope scope = 1; repeated LogRecord log_records = 2; }
  // InstrumentationScope { string name = 1; string version = 2; repeated KeyValue attributes = 3; }
  Result<void> read_scope_logs(std::string_view logs) {
    const std::string_view scope = find_field(logs, 1);
    records_.begin_scope(std::string(find_field(scope, 1)), std::string(find_field(scope, 2)),
                         attributes(scope, 3));
    ProtoReader in(logs);
    while (in.next() && !records_.full()) {
      if (in.field() == 2) read_record(in.bytes());
    }
    return complete(in);
  }

  void read_record(std::string_view message) {
    // IDs are converted to hexadecimal, and a malformed record to base64.
    if (!records_.memory().scratch(3 * message.size())) return;
    OtlpLogRecord log;
    ProtoReader in(message);
    while (in.next()) {
      // Requests with spans and metrics have the same form. These begin with an id or a name, log
      // records with a time.
      if (in.field() == 1 && !in.bytes().empty()) {
        return records_.refuse("the request has spans or metrics; only logs are stored here", 1);
      }
      read_record_field(in, log);
    }
    if (in.corrupt()) records_.add_attribute("undecodable", encode_base64(message), log.attributes);
    records_.add(std::move(log));
  }

  void read_record_field(const ProtoReader& in, OtlpLogRecord& log) {
    switch (in.field()) {
      case 1:
        log.time = in.number();
        break;
      case 2:
        log.severity_number = std::bit_cast<std::int64_t>(in.number());
        break;
      case 3:
        log.severity_text = in.bytes();
        break;
      case 5:
        log.body = otlp_text(in.bytes(), records_.memory());
        break;
      case 6:
        add_attribute(in.bytes(), log.attributes);
        break;
      case 9:
        log.trace_id = id_text(in.bytes());
        break;
      case 10:
        log.span_id = id_text(in.bytes());
        break;
      case 11:
        log.observed_time = in.number();
        break;
      case 12:
        log.event_name = in.bytes();
        break;
      default:
        break;
    }
  }

  // The repeated KeyValue with this number.
  std::vector<Field> attributes(std::string_view message, int number) {
    std::vector<Field> fields;
    ProtoReader in(message);
    while (in.next() && !records_.full()) {
      if (in.field() == number) add_attribute(in.bytes(), fields);
    }
    if (in.corrupt()) records_.add_attribute("undecodable", encode_base64(message), fields);
    return fields;
  }

  // KeyValue { string key = 1; AnyValue value = 2; }
  void add_attribute(std::string_view pair, std::vector<Field>& fields) {
    std::string_view name;
    std::string_view value;
    ProtoReader in(pair);
    while (in.next()) {
      if (in.field() == 1) name = in.bytes();
      if (in.field() == 2) value = in.bytes();
    }
    records_.add_attribute(
        name, in.corrupt() ? encode_base64(pair) : otlp_text(value, records_.memory()), fields);
  }

  OtlpRecords& records_;
};

// Reads an ExportLogsServiceRequest in protobuf. kInvalidArgument if it is not one, or not
// complete.
Result<void> read_otlp_protobuf(std::string_view body, OtlpRecords& records) {
  return ProtobufDecoder(records).read(body);
}

namespace json = boost::json;
using Names = std::initializer_list<std::string_view>;

std::string text_member(const json::value& object, Names names) {
  const json::value* const member = find_member(object, names);
  return member == nullptr || member->is_null() ? "" : text_of(*member);
}

// Provides the members of an object, and tracks those that were not taken.
class Members {
 public:
  explicit Members(const json::value& object) : object_(object) {}

  // The member with the first of these names that the object has. Null if it has none, or null.
  const json::value* take(Names names) {
    const json::value* const member = find_member(object_, names);
    if (member != nullptr) taken_.push_back(member);
    return member == nullptr || member->is_null() ? nullptr : member;
  }
  std::string take_text(Names names) {
    const json::value* const member = take(names);
    return member == nullptr ? "" : text_of(*member);
  }
  // Calls `keep` with the name and the value of each other member that is not null.
  template <class Keep>
  void rest(const Keep& keep) const {
    for (const auto& member : object_.get_object()) {
      const bool taken = std::ranges::find(taken_, &member.value()) != taken_.end();
      if (!taken && !member.value().is_null())
        keep(std::string_view(member.key().data(), member.key().size()), member.value());
    }
  }

 private:
  const json::value& object_;
  std::vector<const json::value*> taken_;
};

// A number, as the specification wants it, or a name such as SEVERITY_NUMBER_WARN2, as protobuf's
// own JSON has it. Nothing for other values.
std::optional<std::int64_t> severity_of(const json::value* severity) {
  if (severity == nullptr) return 0;
  if (const auto number = integer_of(severity)) return number;
  constexpr std::string_view kPrefix = "SEVERITY_NUMBER_";
  const std::string name = text_of(*severity);
  const auto level = name.starts_with(kPrefix)
                         ? storage::level_from_word(std::string_view(name).substr(kPrefix.size()))
                         : std::nullopt;
  if (!level) return std::nullopt;
  const bool has_step = name.back() >= '2' && name.back() <= '4';
  return static_cast<std::int64_t>(*level) + (has_step ? name.back() - '1' : 0);
}

// Converts to lowercase, like IDs from protobuf. An all-zero ID is treated as absent.
std::string id_from(std::string id) {
  for (char& c : id) c = c >= 'A' && c <= 'F' ? static_cast<char>(c - 'A' + 'a') : c;
  return id.find_first_not_of('0') == std::string::npos ? "" : id;
}

class JsonDecoder {
 public:
  explicit JsonDecoder(OtlpRecords& records) : records_(records) {}

  void read(const json::value& request) {
    constexpr std::string_view kHint = "; plain JSON belongs to /v1/streams/NAME/records";
    const PartList list = part_list(request, "", {"resourceLogs", "resource_logs"}, {});
    refuse(list, kHint);
    for (const json::value& logs : list.parts) {
      const json::value* const resource = find_member(logs, {"resource"});
      check_object(resource, "resource");
      records_.begin_resource(attributes_of(resource));
      // The last two are legacy names from 2021.
      const PartList scopes = part_list(
          logs, "resourceLogs",
          {"scopeLogs", "scope_logs", "instrumentationLibraryLogs", "instrumentation_library_logs"},
          {"resource", "schemaUrl", "schema_url"});
      refuse(scopes);
      for (const json::value& scope : scopes.parts) read_scope_logs(scope);
    }
  }

 private:
  void refuse(const PartList& list, std::string_view hint = {}) {
    if (list.error_message.empty()) return;
    records_.refuse(list.error_message + std::string(hint), list.lost);
  }

  // The records are valid without it, so the reply only has a warning.
  void check_object(const json::value* value, std::string_view name) {
    if (value == nullptr || value->is_object() || value->is_null()) return;
    records_.refuse(fmt::format("'{}' is not an object, and is left out", name), 0);
  }

  void read_scope_logs(const json::value& logs) {
    if (const json::value* const scope =
            find_member(logs, {"scope", "instrumentationLibrary", "instrumentation_library"})) {
      check_object(scope, "scope");
      records_.begin_scope(text_member(*scope, {"name"}), text_member(*scope, {"version"}),
                           attributes_of(scope));
    } else {
      records_.begin_scope("", "", {});
    }
    const PartList list = part_list(
        logs, "scopeLogs", {"logRecords", "log_records", "logs"},
        {"scope", "instrumentationLibrary", "instrumentation_library", "schemaUrl", "schema_url"});
    refuse(list);
    for (const json::value& log : list.parts) {
      if (records_.full()) return;
      read_record(log);
    }
  }

  void read_record(const json::value& log) {
    // Not a log record, but the client evidently wants it stored.
    if (!log.is_object()) return records_.add({.body = text_of(log)});
    Members in(log);
    const json::value* const body = in.take({"body"});
    const json::value* const severity = in.take({"severityNumber", "severity_number"});
    const auto severity_number = severity_of(severity);
    OtlpLogRecord record{.severity_number = severity_number.value_or(0),
                         .severity_text = in.take_text({"severityText", "severity_text"}),
                         .body = body == nullptr ? "" : otlp_text(*body),
                         .attributes = attributes(in.take({"attributes"})),
                         .trace_id = id_from(in.take_text({"traceId", "trace_id"})),
                         .span_id = id_from(in.take_text({"spanId", "span_id"})),
                         .event_name = in.take_text({"eventName", "event_name"})};
    const auto keep = [&](std::string_view name, const json::value& value) {
      records_.add_attribute(name, otlp_text(value), record.attributes);
    };
    if (!severity_number) keep("severityNumber", *severity);
    record.time = take_time(in, {"timeUnixNano", "time_unix_nano"}, record);
    record.observed_time =
        take_time(in, {"observedTimeUnixNano", "observed_time_unix_nano"}, record);
    // Numbers that say nothing about what happened.
    const auto skip_number = [&](Names names) {
      const json::value* const number = in.take(names);
      if (number != nullptr && !integer_of(number)) keep(*names.begin(), *number);
    };
    skip_number({"flags"});
    skip_number({"droppedAttributesCount", "dropped_attributes_count"});
    bool has_body = body != nullptr;
    in.rest([&](std::string_view name, const json::value& value) {
      const bool is_body = !has_body && storage::role_of(name) == storage::MemberRole::kMessage;
      if (!is_body) return keep(name, value);
      record.body = otlp_text(value);
      has_body = true;
    });
    records_.add(std::move(record));
  }

  // Returns nanoseconds, or 0 if there is no time. A time that cannot be parsed becomes an
  // attribute.
  std::uint64_t take_time(Members& in, Names names, OtlpLogRecord& record) {
    PushTime sent = time_of(in.take(names));
    if (!sent.unknown.empty()) {
      records_.add_attribute(*names.begin(), std::move(sent.unknown), record.attributes);
    }
    return static_cast<std::uint64_t>(std::max<std::int64_t>(0, sent.ns.value_or(0)));
  }

  // Those of a resource or scope, which may be null.
  std::vector<Field> attributes_of(const json::value* owner) {
    return owner == nullptr ? std::vector<Field>()
                            : attributes(find_member(*owner, {"attributes"}));
  }

  // [{"key":"user","value":{"stringValue":"ada"}}], or {"user":"ada"} in hand-written requests.
  // Anything else becomes a field "attributes". `list` may be null.
  std::vector<Field> attributes(const json::value* list) {
    std::vector<Field> fields;
    if (list == nullptr || list->is_null()) return fields;
    const auto add = [&](std::string_view name, std::string value) {
      records_.add_attribute(name, std::move(value), fields);
    };
    if (const json::object* const members = list->if_object()) {
      for (const auto& member : *members) {
        add({member.key().data(), member.key().size()}, otlp_text(member.value()));
      }
      return fields;
    }
    const json::array* const pairs = list->if_array();
    if (pairs == nullptr) {
      add("attributes", text_of(*list));
      return fields;
    }
    for (const json::value& pair : *pairs) {
      if (records_.full()) break;
      if (!has_only(pair, {"key", "value"})) {
        add("attributes", text_of(pair));
        continue;
      }
      const json::value* const value = find_member(pair, {"value"});
      add(text_member(pair, {"key"}), value == nullptr ? "" : otlp_text(*value));
    }
    return fields;
  }

  OtlpRecords& records_;
};

// Reads an ExportLogsServiceRequest in JSON. Names may be written like logRecords or log_records.
//
// Nothing in a log record is dropped: what is unknown or has another form becomes an attribute. If
// there is no body, a member such as `message` is the body. Unknown members outside of log records
// are ignored, as the specification demands, unless they are lists that may have records.
//
// kInvalidArgument if the body is not a JSON object, or an object has a member twice.
Result<void> read_otlp_json(std::string_view body, OtlpRecords& records) {
  TRY_ASSIGN(parsed, JsonBody::parse(body, records.memory()));
  JsonDecoder(records).read(parsed.root());
  return {};
}

// https://github.com/googleapis/googleapis/blob/master/google/rpc/code.proto
std::uint32_t rpc_code(const Error& error) {
  constexpr std::uint32_t kUnknown = 2;
  constexpr std::uint32_t kInvalidArgument = 3;
  constexpr std::uint32_t kPermissionDenied = 7;
  constexpr std::uint32_t kResourceExhausted = 8;
  constexpr std::uint32_t kUnavailable = 14;
  if (error.code() == Errc::kInvalidArgument) return kInvalidArgument;
  if (error.code() == Errc::kPermissionDenied) return kPermissionDenied;
  if (error.code() == Errc::kTooLarge || error.code() == Errc::kOverloaded) {
    return kResourceExhausted;
  }
  return error.may_retry() ? kUnavailable : kUnknown;
}

// A string or message as a field of a protobuf message.
std::string text_field(std::uint32_t number, std::string_view text) {
  std::string out;
  google::protobuf::io::StringOutputStream stream(&out);
  google::protobuf::io::CodedOutputStream writer(&stream);
  writer.WriteTag(number << 3U | 2U);
  writer.WriteVarint32(static_cast<std::uint32_t>(text.size()));
  writer.WriteRaw(text.data(), static_cast<int>(text.size()));
  writer.Trim();
  return out;
}

// A message with a number as field 1 and a text as field 2: google.rpc.Status and
// ExportLogsPartialSuccess.
std::string number_and_text(std::uint64_t number, std::string_view text) {
  std::string out;
  {
    google::protobuf::io::StringOutputStream stream(&out);
    google::protobuf::io::CodedOutputStream writer(&stream);
    writer.WriteTag(1U << 3U);
    writer.WriteVarint64(number);
  }
  return out + text_field(2, text);
}

}  // namespace

Result<PushBatch> read_otlp_logs(std::string_view body, Encoding encoding,
                                 std::optional<std::string_view> stream, net::MemoryMeter& memory) {
  OtlpRecords records(stream, memory);
  TRY(encoding == Encoding::kJson ? read_otlp_json(body, records)
                                  : read_otlp_protobuf(body, records));
  return std::move(records).take();
}

std::string otlp_success(Encoding encoding, std::uint64_t refused, std::string_view error_message) {
  const bool json = encoding == Encoding::kJson;
  if (error_message.empty()) return json ? "{}" : "";
  if (!json) return text_field(1, number_and_text(refused, error_message));
  // Numbers of 64 bits are strings.
  std::string out =
      fmt::format(R"({{"partialSuccess":{{"rejectedLogRecords":"{}","errorMessage":)", refused);
  append_json(error_message, out);
  return out + "}}";
}

std::string otlp_failure(Encoding encoding, const Error& error) {
  if (encoding == Encoding::kProtobuf) return number_and_text(rpc_code(error), error.message());
  std::string out = fmt::format(R"({{"code":{},"message":)", rpc_code(error));
  append_json(error.message(), out);
  return out + '}';
}

}  // namespace lignum::server::http
