// Tests decoding of OTLP log requests in protobuf and JSON, and encoding of the responses.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/otlp/otlp_logs.h"
#include "storage/format/level.h"
#include "tests/server/http/bodies.h"
#include "tests/server/http/limited_memory.h"
#include "tests/server/http/sdk_bodies.h"

namespace lignum::server::http::otlp_test {
namespace {

std::deque<PushRecord> read_export(std::string_view body, Encoding encoding,
                                   std::optional<std::string_view> stream = std::nullopt) {
  auto records = read_otlp_logs(body, encoding, stream);
  EXPECT_TRUE(records) << records.error().describe();
  return records ? std::move(records->records) : std::deque<PushRecord>();
}

// ---------------------------------------------------------------- protobuf

std::string text_value(std::string_view text) { return field(1, text); }
std::string pair(std::string_view name, std::string_view value) {
  return field(1, name) + field(2, value);
}
// Returns a request with these LogRecords.
std::string request(std::string_view resource, std::string_view scope,
                    const std::vector<std::string>& logs) {
  std::string scope_logs = field(1, scope);
  for (const std::string& log : logs) scope_logs += field(2, log);
  return field(1, field(1, resource) + field(2, scope_logs));
}
Record only_record(const std::string& log) {
  const auto records = read_export(request("", "", {log}), Encoding::kProtobuf);
  EXPECT_EQ(records.size(), 1U);
  return records.empty() ? Record() : records.front().record;
}

TEST(OtlpLogs, DecodesPythonSdkRequest) {
  const auto records = read_export(from_hexadecimal(kPythonOtlp), Encoding::kProtobuf);
  ASSERT_EQ(records.size(), 2U);
  const Record& warning = records[0].record;
  EXPECT_EQ(records[0].stream, "shop-api");
  EXPECT_EQ(value_of(warning), "disk /var is nearly full");
  EXPECT_EQ(warning.level, Level::kWarn);
  EXPECT_EQ(warning.time, kPythonOtlpTime);
  EXPECT_EQ(fields_of(warning),
            "percent=91 hosts=[\"db1\",\"db2\"] ratio=0.5 urgent=true "
            "code.filepath=/srv/shop/cart.py code.function=<module> code.lineno=3 "
            "trace_id=" +
                std::string(kPythonOtlpTrace) + " span_id=" + std::string(kPythonOtlpSpan) +
                " otel.scope.name=shop.cart service.name=shop/api service.instance.id=i-1");
  const Record& error = records[1].record;
  EXPECT_EQ(value_of(error), R"({"what":"payment failed","code":502})");
  EXPECT_EQ(error.level, Level::kError);
}

TEST(OtlpLogs, SeverityNumberOverridesSeverityText) {
  const auto both = only_record(number_field(2, 14) + field(3, "Gelb"));
  EXPECT_EQ(both.level, static_cast<Level>(14));
  EXPECT_EQ(fields_of(both), "severity_text=Gelb");
  const auto text = only_record(field(3, "Warning"));
  EXPECT_EQ(text.level, Level::kWarn);
  EXPECT_EQ(fields_of(text), "");
  const auto unknown = only_record(number_field(2, 99) + field(3, "error"));
  EXPECT_EQ(unknown.level, Level::kError);
  EXPECT_EQ(fields_of(unknown), "severity_number=99");
  // The OpenTelemetry Collector's filelog receiver sends only the line.
  const auto line = only_record(field(5, text_value("2026-12-21 04:00:00 ERROR payment failed")));
  EXPECT_EQ(line.level, Level::kError);
  // Fluent Bit sends the level of a parsed record as an attribute.
  const auto attribute = only_record(field(6, pair("level", text_value("error"))));
  EXPECT_EQ(attribute.level, Level::kError);
  EXPECT_EQ(fields_of(attribute), "");
  const auto other = only_record(field(6, pair("level", text_value("ground floor"))));
  EXPECT_EQ(other.level, std::nullopt);
  EXPECT_EQ(fields_of(other), "level_=ground floor");
}

TEST(OtlpLogs, FallsBackToObservedTime) {
  const std::uint64_t time = 1'797'825'600'123'456'789;
  const std::uint64_t observed = 1'797'825'601'000'000'000;
  EXPECT_EQ(only_record(fixed_field(1, time) + fixed_field(11, observed)).time, 1'797'825'600'123);
  EXPECT_EQ(only_record(fixed_field(1, 0) + fixed_field(11, observed)).time, 1'797'825'601'000);
  EXPECT_EQ(only_record(field(5, text_value("x"))).time, std::nullopt);
}

TEST(OtlpLogs, KeepsAttributesWithTheSameName) {
  const std::string resource = field(1, pair("host", text_value("a")));
  const std::string scope = field(3, pair("host", text_value("b")));
  const std::string log = field(6, pair("host", text_value("c"))) +
                          field(6, pair("level", text_value("3"))) + field(12, "started");
  const auto records = read_export(request(resource, scope, {log}), Encoding::kProtobuf, "app");
  ASSERT_EQ(records.size(), 1U);
  EXPECT_EQ(records[0].stream, "app");
  EXPECT_EQ(fields_of(records[0].record), "host=c level_=3 event_name=started host=b host=a");
}

// Formats each record as "stream: text; name=value ...".
std::string shown(const std::deque<PushRecord>& records) {
  std::string out;
  for (const PushRecord& sent : records) {
    out += sent.stream + ": " + value_of(sent.record) + "; " + fields_of(sent.record) + '\n';
  }
  return out;
}

TEST(OtlpLogs, KeepsResourcesAndScopesApart) {
  constexpr std::string_view kWant =
      "shop: 1; a=1 otel.scope.name=cart otel.scope.version=2 x=1 service.name=shop host=h1\n"
      "shop: 2; otel.scope.name=cart otel.scope.version=2 x=1 service.name=shop host=h1\n"
      "shop: 3; otel.scope.name=pay service.name=shop host=h1\n"
      "shop: 4; service.name=shop host=h1\n"
      "web: 5; service.name=web\n"
      "otel: 6; b=2\n";
  const auto log = [](std::string_view text, const std::string& more = "") {
    return field(2, field(5, text_value(text)) + more);
  };
  const auto resource = [](const std::vector<std::string>& pairs) {
    std::string attributes;
    for (const std::string& one : pairs) attributes += field(1, one);
    return field(1, attributes);
  };
  const std::string cart =
      field(1, field(1, "cart") + field(2, "2") + field(3, pair("x", text_value("1"))));
  const std::string shop =
      resource({pair("service.name", text_value("shop")), pair("host", text_value("h1"))}) +
      field(2, cart + log("1", field(6, pair("a", text_value("1")))) + log("2")) +
      field(2, field(1, field(1, "pay")) + log("3")) + field(2, log("4"));
  const std::string web = resource({pair("service.name", text_value("web"))}) + field(2, log("5"));
  const std::string none = field(2, log("6", field(6, pair("b", text_value("2")))));
  EXPECT_EQ(
      shown(read_export(field(1, shop) + field(1, web) + field(1, none), Encoding::kProtobuf)),
      kWant);
  EXPECT_EQ(shown(read_export(R"({"resourceLogs":[
    {"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}},
                               {"key":"host","value":{"stringValue":"h1"}}]},
     "scopeLogs":[
       {"scope":{"name":"cart","version":"2","attributes":[{"key":"x","value":{"intValue":"1"}}]},
        "logRecords":[{"body":{"stringValue":"1"},
                       "attributes":[{"key":"a","value":{"intValue":"1"}}]},
                      {"body":{"stringValue":"2"}}]},
       {"scope":{"name":"pay"},"logRecords":[{"body":{"stringValue":"3"}}]},
       {"logRecords":[{"body":{"stringValue":"4"}}]}]},
    {"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"web"}}]},
     "scopeLogs":[{"logRecords":[{"body":{"stringValue":"5"}}]}]},
    {"scopeLogs":[{"logRecords":[{"body":{"stringValue":"6"},
                                  "attributes":[{"key":"b","value":{"intValue":"2"}}]}]}]}]})",
                              Encoding::kJson)),
            kWant);
}

TEST(OtlpLogs, CorruptAttributeDoesNotDropRecord) {
  const std::string log = field(6, pair("size", "\x0A\x7F")) + field(5, text_value("still here")) +
                          field(6, "\x0A\x7F") + field(6, pair("user", text_value("ada")));
  const Record record = only_record(log);
  EXPECT_EQ(value_of(record), "still here");
  EXPECT_EQ(fields_of(record), "size=Cn8= =Cn8= user=ada");
}

TEST(OtlpLogs, MarksCorruptionInsideAttribute) {
  const std::string list = field(5, field(1, text_value("a")) + "\x0A\x7F");
  const std::string map = field(6, field(1, pair("a", text_value("b"))) + "\x0A\x7F");
  const Record record = only_record(field(6, pair("list", list)) + field(6, pair("map", map)));
  EXPECT_EQ(fields_of(record),
            R"(list=["a","CgMKAWEKfw=="] map={"a":"b","undecodable":"CggKAWESAwoBYgp/"})");
}

TEST(OtlpLogs, LimitsAttributeNestingDepth) {
  std::string value = text_value("deep");
  for (int i = 0; i < 10'000; ++i) value = field(5, field(1, value));
  const Record record = only_record(field(6, pair("nested", value)) + field(5, text_value("x")));
  ASSERT_EQ(record.fields.size(), 1U);
  EXPECT_TRUE(record.fields[0].value.starts_with("[[[["));
  EXPECT_EQ(record.fields[0].value.find('"'), 32U);
}

TEST(OtlpLogs, RejectsMalformedBodies) {
  const std::string intact = from_hexadecimal(kPythonOtlp);
  for (const std::string& body : {intact.substr(0, intact.size() - 1), std::string("{\"a\":1}")}) {
    const auto records = read_otlp_logs(body, Encoding::kProtobuf, std::nullopt);
    ASSERT_FALSE(records);
    EXPECT_EQ(records.error().code(), Errc::kInvalidArgument);
  }
  EXPECT_TRUE(read_export("", Encoding::kProtobuf).empty());
  EXPECT_FALSE(read_otlp_logs(field(3, "x"), Encoding::kProtobuf, std::nullopt));
}

TEST(OtlpLogs, RejectsSpansSentAsLogs) {
  const std::string span = field(1, std::string(16, '\x07')) + field(5, "GET /cart");
  const auto records = read_otlp_logs(request("", "", {span}), Encoding::kProtobuf, std::nullopt);
  ASSERT_FALSE(records);
  EXPECT_EQ(records.error().message(),
            "the request has spans or metrics; only logs are stored here");
}

TEST(OtlpLogs, DecodesLegacyInstrumentationLibraryLogs) {
  const std::string logs = field(1, field(1, "lib")) + field(2, field(5, text_value("old")));
  const auto protobuf = read_export(field(1, field(1000, logs)), Encoding::kProtobuf);
  ASSERT_EQ(protobuf.size(), 1U);
  EXPECT_EQ(value_of(protobuf[0].record), "old");
  const auto json = read_export(R"({"resourceLogs":[{"instrumentationLibraryLogs":[{
      "instrumentationLibrary":{"name":"lib"},"logs":[{"body":{"stringValue":"old"}}]}]}]})",
                                Encoding::kJson);
  ASSERT_EQ(json.size(), 1U);
  EXPECT_EQ(fields_of(json[0].record), "otel.scope.name=lib");
}

TEST(OtlpLogs, LimitsTheMemoryOfTheRecords) {
  // Each small record gets a copy of the large resource attribute.
  const std::string resource = field(1, pair("big", text_value(std::string(1 << 20, 'x'))));
  LimitedMemory memory(std::size_t{32} << 20U);
  const auto records = read_otlp_logs(request(resource, "", std::vector<std::string>(1000)),
                                      Encoding::kProtobuf, std::nullopt, memory.meter);
  ASSERT_FALSE(records);
  EXPECT_EQ(records.error().code(), Errc::kTooLarge);
}

// ---------------------------------------------------------------- JSON

// The example from the OTLP specification, shortened, with numbers in every notation.
constexpr std::string_view kJson = R"({"resourceLogs":[{
  "resource":{"attributes":[{"key":"service.name","value":{"stringValue":"my.service"}}]},
  "scopeLogs":[{
    "scope":{"name":"my.library","version":"1.0.0","attributes":[]},
    "logRecords":[{
      "timeUnixNano":"1544712660300000000",
      "observedTimeUnixNano":"1544712660300000000",
      "severityNumber":10,
      "severityText":"Information",
      "traceId":"5B8EFFF798038103D269B633813FC60C",
      "spanId":"EEE19B7EC3C1B174",
      "body":{"stringValue":"Example log record"},
      "futureMember":{"a":[1]},
      "attributes":[
        {"key":"string.attribute","value":{"stringValue":"some string"}},
        {"key":"boolean.attribute","value":{"boolValue":true}},
        {"key":"int.attribute","value":{"intValue":"10"}},
        {"key":"double.attribute","value":{"doubleValue":637.704}},
        {"key":"array.attribute","value":{"arrayValue":{"values":[
          {"stringValue":"many"},{"intValue":"5"},{"doubleValue":0.5},{}]}}},
        {"key":"map.attribute","value":{"kvlistValue":{"values":[
          {"key":"some.map.key","value":{"stringValue":"some value"}}]}}},
        {"key":"odd","value":{"newValue":1}}]
    }]}]}]})";

TEST(OtlpLogs, DecodesSpecificationJsonExample) {
  const auto records = read_export(kJson, Encoding::kJson);
  ASSERT_EQ(records.size(), 1U);
  const Record& record = records[0].record;
  EXPECT_EQ(records[0].stream, "my.service");
  EXPECT_EQ(value_of(record), "Example log record");
  EXPECT_EQ(record.level, Level::kNotice);
  EXPECT_EQ(record.time, 1'544'712'660'300);
  EXPECT_EQ(
      fields_of(record),
      R"(string.attribute=some string boolean.attribute=true int.attribute=10 )"
      R"(double.attribute=637.704 array.attribute=["many",5,0.5,null] )"
      R"(map.attribute={"some.map.key":"some value"} odd={"newValue":1} futureMember={"a":[1]} )"
      R"(severity_text=Information trace_id=5b8efff798038103d269b633813fc60c )"
      R"(span_id=eee19b7ec3c1b174 otel.scope.name=my.library otel.scope.version=1.0.0 )"
      R"(service.name=my.service)");
}

// Decodes one JSON log record and returns its text, level and fields.
std::string read_json_record(std::string_view log) {
  const auto records = read_export(
      fmt::format(R"({{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{}]}}]}}]}})", log),
      Encoding::kJson);
  if (records.size() != 1) return "no record";
  const Record& record = records[0].record;
  return fmt::format("{} | {} | {}", value_of(record),
                     record.level ? level_name(*record.level) : "-", fields_of(record));
}

TEST(OtlpLogs, PreservesUnknownPartsOfLogRecord) {
  const std::vector<std::pair<std::string_view, std::string_view>> cases = {
      // Typical hand-written records.
      {R"({"message":"payment refused","level":"error"})", "payment refused | error | "},
      {R"({"Body":{"stringValue":"refused"}})", "refused | - | "},
      {R"({"body":"refused","message":"x"})", "refused | - | message=x"},
      {R"({"body":{"text":"refused"}})", R"({"text":"refused"} | - | )"},
      {R"({"body":{"stringValue":"a","note":"b"}})", R"({"stringValue":"a","note":"b"} | - | )"},
      {R"({"body":{"stringValue":"a","intValue":null},"flags":1,"x":null})", "a | - | "},
      {R"({"flags":"red","droppedAttributesCount":0})", " | - | flags=red"},
      {R"({"attributes":{"request_id":"7f3a","n":{"intValue":"5"}}})",
       " | - | request_id=7f3a n=5"},
      {R"({"attributes":"all"})", " | - | attributes=all"},
      {R"({"attributes":[{"user":"ada"},"x",{"key":"a","value":"b"}]})",
       R"( | - | attributes={"user":"ada"} attributes=x a=b)"},
      {R"({"severityNumber":"high","severityText":{"a":1}})",
       R"( | - | severityNumber=high severity_text={"a":1})"},
      {R"({"traceId":"5b","trace_id":"6c"})", " | - | trace_id=6c trace_id=5b"},
      // Lists and maps written as plain JSON.
      {R"({"body":{"arrayValue":["a"]}})", R"({"arrayValue":["a"]} | - | )"},
      {R"({"body":{"arrayValue":{"values":"a"}}})", R"({"arrayValue":{"values":"a"}} | - | )"},
      {R"({"body":{"kvlistValue":{"a":1}}})", R"({"kvlistValue":{"a":1}} | - | )"},
      {R"({"body":{"kvlistValue":{"values":[{"a":1}]}}})",
       R"({"kvlistValue":{"values":[{"a":1}]}} | - | )"},
      {R"({"body":{"arrayValue":{}}})", "[] | - | "}};
  for (const auto& [log, want] : cases) EXPECT_EQ(read_json_record(log), want) << log;
}

TEST(OtlpLogs, RejectsDuplicateMember) {
  const std::string_view logs = R"("resourceLogs":[{"scopeLogs":[{"logRecords":[{}]}]}])";
  for (const std::string& body : {fmt::format("{{{0},{0}}}", logs),
                                  fmt::format(R"({{{},"a":[{{"x":1,"\u0078":2}}]}})", logs)}) {
    const auto records = read_otlp_logs(body, Encoding::kJson, std::nullopt);
    ASSERT_FALSE(records) << body;
    EXPECT_TRUE(records.error().message().ends_with("more than once; rename or remove one"));
  }
}

// OTLP receivers must ignore members that newer clients add.
TEST(OtlpLogs, IgnoresUnknownMembersOutsideOfLogRecords) {
  const auto batch = read_otlp_logs(R"({"new":1,"resourceLogs":[
      {"new":{"a":1},"resource":{"entityRefs":[{"type":"host"}]},"scopeLogs":[
        {"new":"x","scope":{"new":[1]},"logRecords":[{"body":{"stringValue":"a"}}]}]}]})",
                                    Encoding::kJson, std::nullopt);
  ASSERT_TRUE(batch) << batch.error().message();
  EXPECT_EQ(shown(batch->records), "otel: a; \n");
  EXPECT_EQ(batch->error_message, "");
}

TEST(OtlpLogs, WarnsIfResourceIsNotAnObject) {
  const auto batch =
      read_otlp_logs(R"({"resourceLogs":[{"resource":"shop","scopeLogs":[{"logRecords":[{}]}]}]})",
                     Encoding::kJson, std::nullopt);
  ASSERT_TRUE(batch) << batch.error().message();
  EXPECT_EQ(batch->records.size(), 1U);
  EXPECT_EQ(batch->refused, 0U);
  EXPECT_EQ(batch->error_message, "'resource' is not an object, and is left out");
}

TEST(OtlpLogs, AcceptsSnakeCaseJsonNames) {
  const auto records = read_export(
      R"({"resource_logs":[{"scope_logs":[{"log_records":[
        {"time_unix_nano":1544712660300000000,"severity_number":"SEVERITY_NUMBER_WARN2",
         "body":{"int_value":7},"span_id":"0000000000000000"}, {}]}]}]})",
      Encoding::kJson);
  ASSERT_EQ(records.size(), 2U);
  EXPECT_EQ(records[0].stream, "otel");
  EXPECT_EQ(value_of(records[0].record), "7");
  EXPECT_EQ(records[0].record.level, static_cast<Level>(14));
  EXPECT_EQ(records[0].record.time, 1'544'712'660'300);
  EXPECT_EQ(fields_of(records[0].record), "");
  EXPECT_EQ(value_of(records[1].record), "");
}

TEST(OtlpLogs, RejectsInvalidJson) {
  for (const std::string_view body : {"", "[]", "{\"resourceLogs\":[", "{} {}"}) {
    const auto records = read_otlp_logs(body, Encoding::kJson, std::nullopt);
    ASSERT_FALSE(records) << body;
    EXPECT_EQ(records.error().code(), Errc::kInvalidArgument);
  }
  EXPECT_TRUE(read_export("{}", Encoding::kJson).empty());
}

// No record can be stored, so the request fails with a message that names the problem.
TEST(OtlpLogs, ErrorNamesUnexpectedMember) {
  const std::vector<std::pair<std::string_view, std::string_view>> cases = {
      {R"({"level":"error","msg":"payment refused"})",
       "'level' is unknown; records are expected in 'resourceLogs'; plain JSON belongs to "
       "/v1/streams/NAME/records"},
      {R"({"resourceSpans":[{}]})", "'resourceSpans' is unknown"},
      {R"({"resourceLogs":{"scopeLogs":[]}})", "'resourceLogs' is not a list"},
      {R"({"resourceLogs":["payment refused"]})", "an element of 'resourceLogs' is not an object"},
      {R"({"resourceLogs":[{"resource":{},"logRecords":[{}]}]})",
       "'logRecords' in 'resourceLogs' is unknown; records are expected in 'scopeLogs'"},
      {R"({"resourceLogs":[{"scopeLogs":[{"records":[{}]}]}]})",
       "'records' in 'scopeLogs' is unknown; records are expected in 'logRecords'"},
      {R"({"resourceLogs":[{"scopeLogs":[{"logRecords":"payment refused"}]}]})",
       "'logRecords' is not a list"}};
  for (const auto& [body, message] : cases) {
    const auto records = read_otlp_logs(body, Encoding::kJson, std::nullopt);
    ASSERT_FALSE(records) << body;
    EXPECT_EQ(records.error().code(), Errc::kInvalidArgument);
    EXPECT_TRUE(records.error().message().starts_with(message)) << records.error().message();
  }
}

TEST(OtlpLogs, AcceptsValidRequestsWithoutRecords) {
  for (const std::string_view body :
       {R"({"resourceLogs":[]})", R"({"resourceLogs":null})", R"({"resourceLogs":[{}]})",
        R"({"resourceLogs":[{"resource":{"attributes":[]},"schemaUrl":"x"}]})",
        R"({"resourceLogs":[{"scopeLogs":[{"scope":{},"logRecords":[]}]}]})"}) {
    EXPECT_TRUE(read_export(body, Encoding::kJson).empty()) << body;
  }
}

TEST(OtlpLogs, KeepsValidRecordsAndCountsRejectedOnes) {
  const auto batch = read_otlp_logs(R"({"newMember":1,"resourceLogs":[
      {"scopeLogs":[{"logRecords":[{"body":{"stringValue":"a"}},"b",{"timeUnixNano":"soon"},
         {"timeUnixNano":"2026-12-21T10:00:00Z"},{"timeUnixNano":1797847200}]}]},
      {"logs":[{},{}]},5]})",
                                    Encoding::kJson, std::nullopt);
  ASSERT_TRUE(batch) << batch.error().message();
  ASSERT_EQ(batch->records.size(), 5U);
  EXPECT_EQ(value_of(batch->records[1].record), "b");
  EXPECT_EQ(fields_of(batch->records[2].record), "timeUnixNano=soon");
  EXPECT_EQ(batch->records[3].record.time, 1'797'847'200'000);
  EXPECT_EQ(batch->records[4].record.time, 1'797'847'200'000);
  EXPECT_EQ(batch->refused, 3U);
  EXPECT_EQ(batch->error_message,
            "'logs' in 'resourceLogs' is unknown; records are expected in 'scopeLogs'");
}

TEST(OtlpLogs, LimitsTheMemoryOfJson) {
  std::string body = "{\"a\":[0";
  while (body.size() < std::size_t{4} << 20U) body += ",0,0,0,0,0,0,0,0";
  LimitedMemory memory(std::size_t{32} << 20U);
  const auto records = read_otlp_logs(body + "]}", Encoding::kJson, std::nullopt, memory.meter);
  ASSERT_FALSE(records);
  EXPECT_EQ(records.error().code(), Errc::kTooLarge);
}

// ---------------------------------------------------------------- replies

TEST(OtlpLogs, RepliesInTheEncodingOfTheRequest) {
  const Error error(Errc::kInvalidArgument, "not \"OTLP\"");
  EXPECT_EQ(otlp_success(Encoding::kProtobuf, 0, ""), "");
  EXPECT_EQ(otlp_success(Encoding::kJson, 0, ""), "{}");
  EXPECT_EQ(otlp_success(Encoding::kProtobuf, 3, "why"),
            field(1, number_field(1, 3) + field(2, "why")));
  EXPECT_EQ(otlp_success(Encoding::kJson, 3, "why"),
            R"({"partialSuccess":{"rejectedLogRecords":"3","errorMessage":"why"}})");
  EXPECT_EQ(otlp_failure(Encoding::kProtobuf, error),
            number_field(1, 3) + field(2, "not \"OTLP\""));
  EXPECT_EQ(otlp_failure(Encoding::kJson, error), R"({"code":3,"message":"not \"OTLP\""})");
}

TEST(StreamNameFrom, SanitizesArbitraryText) {
  EXPECT_EQ(stream_name_from("shop/api v2"), "shop-api-v2");
  EXPECT_EQ(stream_name_from("unknown_service:java"), "unknown_service-java");
  EXPECT_EQ(stream_name_from("/var/log/syslog"), "var-log-syslog");
  EXPECT_EQ(stream_name_from("caf\xC3\xA9"), "caf-");
  EXPECT_EQ(stream_name_from("__lignum_usage"), std::nullopt);
  EXPECT_EQ(stream_name_from("__main__"), "__main__");
  EXPECT_EQ(stream_name_from("-___x"), "___x");
  EXPECT_EQ(stream_name_from(std::string(1000, 'a')), std::string(249, 'a'));
  for (const std::string_view text : {"", ".", "..", "-", "\xC3\xA9", "//"}) {
    EXPECT_EQ(stream_name_from(text), std::nullopt) << text;
  }
}

}  // namespace
}  // namespace lignum::server::http::otlp_test
