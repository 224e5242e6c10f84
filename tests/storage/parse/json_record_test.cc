// Tests mapping the JSON output of common logging libraries to records.

#include "storage/parse/json_record.h"
#include "raft/base/time.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"
#include "storage/parse/level_parser.h"
#include "storage/text/time_parser.h"

namespace lignum::storage::json_record_test {
namespace {

using testing::Contains;
using testing::ElementsAre;
using testing::IsEmpty;

// 2026-12-21T04:00:00Z
constexpr WallTime kNow = wall_time(1'797'825'600'000'000);

JsonRecord read(std::string_view object, FieldMappingOptions options = {}) {
  options.now = kNow;
  EXPECT_TRUE(parse_object(object, {})) << object;
  return to_json_record(checked_members(object).value(), options);
}

std::vector<std::string> fields_of(const JsonRecord& record) {
  std::vector<std::string> fields;
  for (const FieldView& field : record.fields)
    fields.push_back(std::string(field.name) + "=" + std::string(field.value));
  return fields;
}

// The object and its expected message, level and time. An empty string means none.
using Row = std::tuple<std::string_view, std::string_view, std::string_view, std::string_view>;

void check(const std::vector<Row>& rows) {
  for (const auto& [object, message, level, time] : rows) {
    const JsonRecord record = read(object);
    EXPECT_EQ(record.message, message) << object;
    EXPECT_EQ(record.level ? level_name(*record.level) : "", level) << object;
    EXPECT_EQ(record.time, read_time(time, kNow)) << object;
    EXPECT_EQ(record.mapping_warning, std::nullopt) << object;
  }
}

// json_members() finds the members without JsonScanner, and assumes that all have escapes.
void expect_same_as_full_parser(const std::string& text) {
  const auto expected = parse_object(text, {});
  const auto members = checked_members(text);
  ASSERT_EQ(members.has_value(), expected.has_value()) << text;
  ASSERT_EQ(check_object(text, {}).has_value(), expected.has_value()) << text;
  if (!members) return;
  const JsonRecord reference = to_json_record(json_members(text), {});
  const JsonRecord record = to_json_record(*members, {});
  EXPECT_EQ(fields_of(record), fields_of(reference)) << text;
  EXPECT_EQ(record.message, reference.message) << text;
}

TEST(JsonMembers, AgreeWithTheFullParserAfterAnyChangeOfOneByte) {
  using std::string_view_literals::operator""sv;
  const std::string valid =
      R"( {"msg":"a longer \"text\"\\","n\u00e9" : -0.5e+10,"o":{"a":[1, {}],"":null},)"
      R"("s":"\ud83d\uDE00","t":true,"t":"12345678"} )";
  for (std::size_t at = 0; at < valid.size(); ++at) {
    expect_same_as_full_parser(valid.substr(0, at));
    expect_same_as_full_parser(std::string(valid).erase(at, 1));
    for (const char c : "\"\\{}[]:,.-09eu !#\t\0\x1f\x7f\x80\xa2\xdc\xff"sv) {
      expect_same_as_full_parser(std::string(valid).replace(at, 1, 1, c));
      expect_same_as_full_parser(std::string(valid).insert(at, 1, c));
    }
  }
  for (std::size_t depth = 1; depth < 40; ++depth) {
    expect_same_as_full_parser("{\"a\":" + std::string(depth, '[') + std::string(depth, ']') + "}");
  }
  EXPECT_THAT(fields_of(read(valid)), Contains("n\u00e9=-0.5e+10"));
}

TEST(JsonRecord, TriesOnlyTheFirstRepetitionsOfAName) {
  const auto level_after = [](int repetitions) {
    std::string object = "{";
    for (int i = 0; i < repetitions; ++i) object += R"("level":1,)";
    return read(object + R"("level":"error"})").level;
  };
  EXPECT_EQ(level_after(10), Level::kError);
  EXPECT_EQ(level_after(1000), std::nullopt);
}

TEST(JsonRecord, LoggersOfGoJavaScriptAndPython) {
  check(
      {// zap, zerolog, logrus, slog, hclog
       {R"({"level":"dpanic","ts":1766200000.123,"caller":"a.go:1","msg":"m"})", "m", "critical",
        "2025-12-20T03:06:40.123Z"},
       {R"({"level":"warn","time":1766200000,"message":"m"})", "m", "warn", "2025-12-20T03:06:40Z"},
       {R"({"level":"warning","msg":"m","time":"2025-12-20T04:06:40+01:00"})", "m", "warn",
        "2025-12-20T03:06:40Z"},
       {R"({"time":"2025-12-20T03:06:40.123456789Z","level":"INFO+2","msg":"m"})", "m", "info",
        "2025-12-20T03:06:40.123456Z"},
       {R"({"@level":"error","@message":"m","@module":"x","@timestamp":"2025-12-20T03:06:40Z"})",
        "m", "error", "2025-12-20T03:06:40Z"},
       // pino, also without its usual members; bunyan; winston
       {R"({"level":10,"time":1766200000123,"pid":7,"hostname":"web1","msg":"m"})", "m", "trace",
        "2025-12-20T03:06:40.123Z"},
       {R"({"level":50,"time":1766200000123,"msg":"m"})", "m", "error", "2025-12-20T03:06:40.123Z"},
       {R"({"name":"x","hostname":"h","pid":1,"level":60,"msg":"m","v":0,)"
        R"("time":"2025-12-20T03:06:40Z"})",
        "m", "fatal", "2025-12-20T03:06:40Z"},
       {R"({"level":"silly","message":"m","timestamp":"2025-12-20 03:06:40Z"})", "m", "trace",
        "2025-12-20T03:06:40Z"},
       // Python: json-logger, structlog; numbers
       {R"({"asctime":"2025-12-20 03:06:40,123Z","levelname":"CRITICAL","message":"m"})", "m",
        "critical", "2025-12-20T03:06:40.123Z"},
       {R"({"event":"m","level":"info","timestamp":"2025-12-20T03:06:40Z"})", "m", "info",
        "2025-12-20T03:06:40Z"},
       {R"({"message":"m","levelno":10,"funcName":"main"})", "m", "debug", ""},
       {R"({"message":"m","level":50,"pathname":"a.py"})", "m", "critical", ""}});
}

TEST(JsonRecord, LoggersOfJavaAndDotNetAndCollectors) {
  check(
      {// log4j 2, logstash, Elastic Common Schema
       {R"({"instant":{"epochSecond":1766200000,"nanoOfSecond":123000000},"level":"FATAL",)"
        R"("message":"m"})",
        "m", "fatal", "2025-12-20T03:06:40.123Z"},
       {R"({"@timestamp":"2025-12-20T04:06:40.123+01:00","@version":"1","message":"m",)"
        R"("level":"TRACE","level_value":5000})",
        "m", "trace", "2025-12-20T03:06:40.123Z"},
       {R"({"@timestamp":"2025-12-20T03:06:40Z","log.level":"WARN","message":"m"})", "m", "warn",
        "2025-12-20T03:06:40Z"},
       {R"({"@timestamp":"2025-12-20T03:06:40Z","log":{"level":"error"},"message":"m"})", "m",
        "error", "2025-12-20T03:06:40Z"},
       // Serilog (no level is information), .NET
       {R"({"@t":"2025-12-20T03:06:40Z","@mt":"m","@l":"Verbose"})", "m", "trace",
        "2025-12-20T03:06:40Z"},
       {R"({"@t":"2025-12-20T03:06:40Z","@m":"m","@mt":"{X}"})", "m", "info",
        "2025-12-20T03:06:40Z"},
       {R"({"EventId":0,"LogLevel":"Critical","Category":"A","Message":"m"})", "m", "critical", ""},
       // Monolog, GELF, journald, Google Cloud, OpenTelemetry
       {R"({"message":"m","level":300,"level_name":"WARNING",)"
        R"("datetime":"2025-12-20T03:06:40.1+00:00"})",
        "m", "warn", "2025-12-20T03:06:40.1Z"},
       {R"({"version":"1.1","host":"h","short_message":"m","level":3,"timestamp":1766200000.5})",
        "m", "error", "2025-12-20T03:06:40.5Z"},
       {R"({"__REALTIME_TIMESTAMP":"1766200000123456","PRIORITY":"6","MESSAGE":"m"})", "m", "info",
        "2025-12-20T03:06:40.123456Z"},
       {R"({"severity":"EMERGENCY","textPayload":"m","timestamp":"2025-12-20T03:06:40Z"})", "m",
        "fatal", "2025-12-20T03:06:40Z"},
       {R"({"timeUnixNano":"1766200000123456789","severityNumber":13,"severityText":"odd",)"
        R"("body":{"stringValue":"m"}})",
        "m", "warn", "2025-12-20T03:06:40.123457Z"},
       // Docker: the level is in the text.
       {R"({"log":"2025/12/20 03:06:39 [error] 1#1: m\n","stream":"stderr",)"
        R"("time":"2025-12-20T03:06:40.1Z"})",
        "2025/12/20 03:06:39 [error] 1#1: m", "error", "2025-12-20T03:06:40.1Z"},
       {R"({"log":"{\"level\":\"warn\",\"msg\":\"x\"}\n","stream":"stdout",)"
        R"("time":"2025-12-20T03:06:40.1Z"})",
        R"({"level":"warn","msg":"x"})", "warn", "2025-12-20T03:06:40.1Z"},
       {R"({"log":"m\r\n","stream":"stdout"})", "m", "", ""}});
}

TEST(JsonRecord, NumbersOfAnUnknownScaleAreNoLevel) {
  for (const std::string_view object :
       {R"({"level":3,"message":"m"})", R"({"level":"3","message":"m"})",
        R"({"level":10,"message":"m"})", R"({"level":30,"msg":"m","time":"2025-12-20T03:06:40Z"})",
        R"({"severity":9,"message":"m"})"}) {
    const JsonRecord record = read(object);
    EXPECT_EQ(record.level, std::nullopt) << object;
    ASSERT_TRUE(record.mapping_warning) << object;
    EXPECT_EQ(record.mapping_warning->kind, MappingWarning::Kind::kScale) << object;
    EXPECT_FALSE(record.fields.empty()) << object;
  }
  const std::string_view twenty = R"({"level":20,"message":"m"})";
  EXPECT_EQ(read(twenty, {.scale = LevelScale::kPino}).level, Level::kDebug);
  EXPECT_EQ(read(twenty, {.scale = LevelScale::kPython}).level, Level::kInfo);
  EXPECT_EQ(read(twenty, {.scale = LevelScale::kOtel}).level, Level{20});
  EXPECT_EQ(read(twenty, {.scale = LevelScale::kSyslog}).level, std::nullopt);
}

TEST(JsonRecord, UnrecognizedLevelOrTimeStaysAField) {
  const JsonRecord odd = read(R"({"level":"success","time":"soon","message":"m"})");
  EXPECT_THAT(fields_of(odd), ElementsAre("level_=success", "time=soon"));
  EXPECT_EQ(odd.mapping_warning->written, R"("success")");
  // A duration is not a Unix time. Members that often have other meanings cause no warning.
  EXPECT_EQ(read(R"({"time":0.35,"message":"m"})").time, std::nullopt);
  const JsonRecord bill = read(R"({"date":"2025-12-20","level":null,"message":"m"})");
  EXPECT_THAT(fields_of(bill), ElementsAre("date=2025-12-20", "level_=null"));
  EXPECT_EQ(bill.time, std::nullopt);
  EXPECT_EQ(bill.mapping_warning, std::nullopt);
}

TEST(JsonRecord, ConfiguredNamesTakePrecedence) {
  const FieldMappingOptions options{.message = "text", .level = "sev", .time = "when"};
  const JsonRecord record =
      read(R"({"message":"a","level":"info","time":"2025-12-20T03:06:40Z","text":"b","sev":"warn",)"
           R"("when":"2025-12-20T03:06:41Z"})",
           options);
  EXPECT_EQ(record.message, "b");
  EXPECT_EQ(record.level, Level::kWarn);
  EXPECT_EQ(record.time, read_time("2025-12-20T03:06:41Z", kNow));
  EXPECT_THAT(fields_of(record),
              ElementsAre("message=a", "level_=info", "time=2025-12-20T03:06:40Z"));
  EXPECT_EQ(read(R"({"msg":"a","level":"info"})", options).message, "a");
}

TEST(JsonRecord, JournaldWritesBytesAsLists) {
  const JsonRecord record =
      read(R"({"__CURSOR":"x","MESSAGE":[99,97,102, 233],"A":[0,10],"B":["x","y"],"C":[300]})");
  EXPECT_EQ(record.message, "caf\xe9");
  EXPECT_THAT(fields_of(record), Contains(std::string("A=\0\n", 4)));
  EXPECT_THAT(fields_of(record), Contains(R"(B=["x","y"])"));
  EXPECT_THAT(fields_of(record), Contains("C=[300]"));
  EXPECT_EQ(read(R"({"message":[1,2]})").message, "[1,2]");
  // Too long for journalctl to print.
  EXPECT_EQ(read(R"({"__CURSOR":"x","MESSAGE":null})").message, std::nullopt);
}

TEST(LevelParserTest, RecognizesCommonLevelNames) {
  for (const auto& [words, level] : std::vector<std::pair<std::vector<std::string_view>, Level>>{
           {{"trace", "TRC", "Verbose", "FINEST", "T", "trce"}, Level::kTrace},
           {{"debug", "DBG", "dbug", "FINE", "CONFIG", "D", "D2", "DEBUG1"}, Level::kDebug},
           {{"info", "INF", "Information", "informational", "I", "INFO2"}, Level::kInfo},
           {{"notice", "N"}, Level::kNotice},
           {{"warn", "WARNING", "wrn", "W"}, Level::kWarn},
           {{"error", "ERR", "eror", "SEVERE", "E", "fail", "ERROR+4"}, Level::kError},
           {{"critical", "CRIT", "dpanic", "C"}, Level::kCritical},
           {{"alert"}, Level::kAlert},
           {{"fatal", "FTL", "panic", "emerg", "Emergency", "F"}, Level::kFatal}}) {
    for (const std::string_view word : words) EXPECT_EQ(level_from_word(word), level) << word;
  }
  for (const std::string_view word : {"", "success", "STDERR", "stdout", "x", "12", "levels"}) {
    EXPECT_EQ(level_from_word(word), std::nullopt) << word;
  }
}

TEST(ReadTime, AcceptsCommonLogFormats) {
  const WallTime time = wall_time(1'766'200'000'000'000);
  for (const std::string_view text : {"2025-12-20T03:06:40Z",
                                      "2025-12-20t03:06:40z",
                                      "2025-12-20 03:06:40 UTC",
                                      "2025-12-20T03:06:40+0000",
                                      "2025-12-20T04:06:40+01",
                                      "2025-12-20 03:06:40.000000000Z",
                                      "2025-12-20 03:06:40,000 +0000",
                                      "2025/12/20 03:06:40 GMT",
                                      "20/Dec/2025:03:06:40 +0000",
                                      "Sat, 20 Dec 2025 03:06:40 GMT",
                                      "Sat Dec 20 03:06:40 UTC 2025",
                                      "20251220T030640Z",
                                      "Sat Dec 20 2025 04:06:40 GMT+0100",
                                      "2025-12-20T04:06:40+01:00[Europe/Berlin]",
                                      "Dec 20 03:06:40 UTC",
                                      "2025-12-20 04:06:40 CET",
                                      "1766200000",
                                      "1766200000.000",
                                      "1766200000000",
                                      "1766200000000000",
                                      "1766200000000000000",
                                      " 1766200000 "}) {
    EXPECT_EQ(read_time(text, time + Duration(1)), time) << text;
  }
  for (const std::string_view text :
       {"", "now", "5m", "2025-12-20", "10:00", "2025-13-20T03:06:40Z", "2025-02-30T03:06:40Z",
        "2025-12-20T03:06:40Zx", "01/02/2025 03:06:40", "12", "-1766200000", "nan", "inf",
        "2025-12-20T03:06:61Z", "2025-12-20 03:06:40 CST"}) {
    EXPECT_EQ(read_time(text, time), std::nullopt) << text;
  }
}

TEST(ReadTime, MissingYearMeansMostRecentDate) {
  const WallTime new_year = *read_time("2026-01-01T00:30:00Z", WallTime());
  EXPECT_EQ(read_time("Dec 31 23:59:59 UTC", new_year),
            read_time("2025-12-31T23:59:59Z", WallTime()));
  EXPECT_EQ(read_time("Jan 1 12:00:00 UTC", new_year),
            read_time("2026-01-01T12:00:00Z", WallTime()));
  EXPECT_EQ(read_time("Feb 29 12:00:00 UTC", new_year),
            read_time("2024-02-29T12:00:00Z", WallTime()));
}

}  // namespace
}  // namespace lignum::storage::json_record_test
