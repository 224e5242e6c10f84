// Tests the output formats for records, including escaping, highlighting and context lines.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/output/record_printer.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_parser.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/text/units.h"

namespace lignum::cli::record_printer_test {
namespace {

using testing::HasSubstr;

Bytes bytes_of(std::string_view text) { return std::as_bytes(std::span(text)); }

class Printer : public testing::Test {
 protected:
  [[nodiscard]] ReadRecord record(std::string_view value) const {
    return {.stream = "app",
            .stream_id = StreamId(7),
            .shard = ShardNumber(2),
            .offset = Offset(41),
            .append_time = wall_time(1'700'000'000'123'456),
            .event_time = 1'700'000'000'000,
            .key = bytes_of("k1"),
            .value = bytes_of(value),
            .level = Level::kWarn,
            .fields = fields_};
  }
  [[nodiscard]] static PrintOptions as(OutputFormat format) {
    PrintOptions options;
    options.format = format;
    options.zone = Zone::kUtc;
    return options;
  }
  std::vector<FieldView> fields_ = {{.name = "host", .value = "web1"},
                                    {.name = "msg2", .value = "two words"}};
};

TEST_F(Printer, FormatsMatchGoldenOutput) {
  const ReadRecord disk = record("disk is hot");
  EXPECT_EQ(print_record(disk, as(OutputFormat::kShort)),
            "Nov 14 22:13:20.000 app warn  disk is hot host=web1 msg2=\"two words\"\n");
  EXPECT_EQ(print_record(disk, as(OutputFormat::kShortIso)),
            "2023-11-14T22:13:20.000000Z app warn  disk is hot host=web1 msg2=\"two words\"\n");
  EXPECT_EQ(print_record(disk, as(OutputFormat::kCat)), "disk is hot\n");
  EXPECT_EQ(print_record(disk, as(OutputFormat::kRaw)), "disk is hot\n");
  EXPECT_EQ(print_record(disk, as(OutputFormat::kLogfmt)),
            "time=2023-11-14T22:13:20.000000Z level=warn stream=app shard=2 offset=41 key=k1 "
            "msg=\"disk is hot\" host=web1 msg2=\"two words\"\n");
  EXPECT_EQ(print_record(disk, as(OutputFormat::kJson)),
            R"({"stream":"app","shard":2,"offset":41,"append_time":"2023-11-14T22:13:20.123456Z",)"
            R"("event_time":"2023-11-14T22:13:20.000000Z","level":"warn","msg":"disk is hot",)"
            R"("key":"k1","fields":{"host":"web1","msg2":"two words"}})"
            "\n");
  EXPECT_EQ(print_record(disk, as(OutputFormat::kVerbose)),
            "2023-11-14T22:13:20.000000Z app/2 offset 41\n"
            "    appended = 2023-11-14T22:13:20.123456Z\n"
            "    level = warn\n"
            "    key = k1\n"
            "    host = web1\n"
            "    msg2 = two words\n"
            "    message = disk is hot\n");
}

TEST_F(Printer, ShortFormatOmitsFilePosition) {
  fields_ = {{.name = "file", .value = "app.log"}, {.name = "file_position", .value = "a1:20"}};
  EXPECT_TRUE(print_record(record("x"), as(OutputFormat::kShort)).ends_with(" x file=app.log\n"));
}

TEST_F(Printer, PrintsTheChosenFields) {
  fields_ = {{.name = "service.name", .value = "shop"},
             {.name = "service.version", .value = "1"},
             {.name = "user", .value = "7"}};
  const auto shown = [&](std::string_view names) {
    PrintOptions options = as(OutputFormat::kShort);
    const auto choice = FieldChoice::parse(names);
    EXPECT_TRUE(choice) << names;
    options.fields = *choice;
    const std::string line = print_record(record("x"), options);
    return line.substr(line.find(" x") + 2);
  };
  EXPECT_EQ(shown("user"), " user=7\n");
  EXPECT_EQ(shown("user,service.v*"), " service.version=1 user=7\n");
  EXPECT_EQ(shown("-service.*"), " user=7\n");
  EXPECT_EQ(shown("service.*,-service.name"), " service.version=1\n");
  EXPECT_EQ(shown(""), "\n");
  EXPECT_FALSE(FieldChoice::parse("a,,b"));
  EXPECT_FALSE(FieldChoice::parse("-"));
}

TEST_F(Printer, ShowsEventTimeAndAppendDelay) {
  fields_ = {};
  ReadRecord late = record("night job failed");
  late.event_time -= TimeMs{49} * 3'600'000;
  EXPECT_EQ(print_record(late, as(OutputFormat::kShort)),
            "Nov 12 21:13:20.000 app warn  night job failed (appended 2d1h later)\n");
  EXPECT_EQ(print_record(late, as(OutputFormat::kShortIso)),
            "2023-11-12T21:13:20.000000Z app warn  night job failed (appended 2d1h later)\n");
  EXPECT_THAT(
      print_record(late, as(OutputFormat::kLogfmt)),
      HasSubstr("time=2023-11-12T21:13:20.000000Z append_time=2023-11-14T22:13:20.123456Z "));
  late.event_time = 1'600'000'000'000;
  EXPECT_EQ(print_record(late, as(OutputFormat::kShort)),
            "Sep 13 2020 12:26:40.000 app warn  night job failed (appended 1157d9h later)\n");
  late.event_time = 1'700'000'030'000;
  EXPECT_EQ(print_record(late, as(OutputFormat::kShort)),
            "Nov 14 22:13:50.000 app warn  night job failed (appended 30s earlier)\n");
  PrintOptions options = as(OutputFormat::kShort);
  options.record_template = "%E";
  EXPECT_EQ(print_record(late, options), "1700000030000");
}

TEST_F(Printer, JsonAlwaysHasEveryMember) {
  ReadRecord bare = record("x");
  bare.key.reset();
  bare.level.reset();
  bare.fields = {};
  EXPECT_THAT(print_record(bare, as(OutputFormat::kJson)),
              HasSubstr(R"("level":null,"msg":"x","key":null,"fields":{}})"));
  EXPECT_THAT(print_record(bare, as(OutputFormat::kJsonPretty)),
              HasSubstr("\n  \"fields\": {}\n}"));
}

TEST_F(Printer, JsonEncodesBinaryValuesAsBase64) {
  EXPECT_THAT(print_record(record("\xff\xfe"), as(OutputFormat::kJson)),
              HasSubstr(R"("msg":{"base64":"//4="})"));
  EXPECT_THAT(print_record(record("\xff\xfe\x01"), as(OutputFormat::kJson)),
              HasSubstr(R"({"base64":"//4B"})"));
  EXPECT_THAT(print_record(record("\xff"), as(OutputFormat::kJson)),
              HasSubstr(R"({"base64":"/w=="})"));
  EXPECT_THAT(print_record(record("\x1b[2J\n"), as(OutputFormat::kJson)),
              HasSubstr(R"("msg":"\u001b[2J\n")"));
}

// Field names are untrusted too: a name must not be able to forge another field or line.
TEST_F(Printer, SanitizesFieldNames) {
  fields_ = {{.name = "user id", .value = "7"}, {.name = "a\nb=\"", .value = "8"}};
  EXPECT_THAT(print_record(record("x"), as(OutputFormat::kLogfmt)),
              HasSubstr(" user_id=7 a_b__=8\n"));
  fields_ = {{.name = "\xff", .value = "9"}};
  EXPECT_THAT(print_record(record("x"), as(OutputFormat::kJson)),
              HasSubstr(R"("fields":{"\\xff":"9"})"));
}

TEST_F(Printer, JsonKeepsEveryValueOfARepeatedField) {
  fields_ = {{.name = "a", .value = "1"}, {.name = "a", .value = "2"}, {.name = "a", .value = "3"}};
  EXPECT_THAT(print_record(record("x"), as(OutputFormat::kJson)),
              HasSubstr(R"("fields":{"a":["1","2","3"]})"));
}

TEST_F(Printer, JsonJoinsFieldsWhoseShownNamesAreEqual) {
  fields_ = {{.name = "\xff", .value = "\r"},
             {.name = "b", .value = "2"},
             {.name = "\\xff", .value = "", .null_value = true},
             {.name = "b", .value = "\xff"}};
  EXPECT_THAT(print_record(record("x"), as(OutputFormat::kJson)),
              HasSubstr(R"("fields":{"\\xff":["\r",null],"b":["2",{"base64":"/w=="}]}})"));
}

TEST_F(Printer, EscapesControlCharactersOnlyForTerminal) {
  const ReadRecord hostile = record("a\x1b]0;title\x07z");
  for (const auto format : {OutputFormat::kShort, OutputFormat::kShortIso, OutputFormat::kCat,
                            OutputFormat::kVerbose}) {
    PrintOptions options = as(format);
    EXPECT_THAT(print_record(hostile, options), HasSubstr("\x1b]0;title\x07"));
    options.escaping = Escaping::kVisible;
    EXPECT_THAT(print_record(hostile, options), HasSubstr("a\\x1b]0;title\\x07z"));
  }
  PrintOptions options = as(OutputFormat::kShort);
  options.escaping = Escaping::kVisible;
  options.record_template = "%s";
  EXPECT_EQ(print_record(hostile, options), "a\\x1b]0;title\\x07z");
}

// go-logfmt, the parser of Loki and others, refuses bare control characters.
TEST_F(Printer, LogfmtUsesJsonEscapes) {
  fields_ = {{.name = "a\xff\tb", .value = "C:\\temp"}, {.name = "c", .value = "\xff"}};
  const ReadRecord trace = record("cannot save\nError: \"x\"\n\tat a\\b\r\x1b[0m\x7f\xc3\xa9");
  const std::string expected = R"( msg="cannot save\nError: \"x\"\n\tat a\\b\r\u001b[0m\u007f)"
                               "\xc3\xa9\" a__b=C:\\temp c=\"\\ufffd\"\n";
  PrintOptions options = as(OutputFormat::kLogfmt);
  EXPECT_TRUE(print_record(trace, options).ends_with(expected)) << print_record(trace, options);
  options.escaping = Escaping::kVisible;
  EXPECT_TRUE(print_record(trace, options).ends_with(expected)) << print_record(trace, options);
}

TEST_F(Printer, StripsMessageColorsForTerminal) {
  PrintOptions options = as(OutputFormat::kCat);
  const ReadRecord colored = record("\x1b[1;31mERR\x1b[31mOR\x1b[0m \x1b[2J\x1b[");
  EXPECT_EQ(print_record(colored, options), "\x1b[1;31mERR\x1b[31mOR\x1b[0m \x1b[2J\x1b[\n");
  options.escaping = Escaping::kVisible;
  EXPECT_EQ(print_record(colored, options), "ERROR \\x1b[2J\\x1b[\n");
}

TEST_F(Printer, TemplatesSupportKcatSpecifiers) {
  PrintOptions options = as(OutputFormat::kShort);
  options.record_template = R"(%t/%p@%o %T %k=%s [%l] %h%n\t%%)";
  EXPECT_EQ(print_record(record("v"), options),
            "app/2@41 1700000000123 k1=v [warn] host=web1,msg2=two words\n\t%");
}

TEST_F(Printer, CombinesLevelColorWithHighlighting) {
  PrintOptions options = as(OutputFormat::kCat);
  options.color = true;
  EXPECT_EQ(print_record(record("hot"), options), "\x1b[1;33mhot\x1b[0m\n");
  options.decorate = make_highlighter({*query::Condition::pattern("o")});
  EXPECT_EQ(print_record(record("hot foo"), options),
            "\x1b[1;33mh\x1b[7mo\x1b[27mt f\x1b[7mo\x1b[27m\x1b[7mo\x1b[27m\x1b[0m\n");
  options.format = OutputFormat::kJson;
  EXPECT_THAT(print_record(record("hot"), options), HasSubstr(R"("msg":"hot")"));
}

TEST(Highlighter, SkipsEmptyMatches) {
  const auto highlighter = make_highlighter({*query::Condition::pattern("x*")});
  EXPECT_EQ(highlighter("axxb"), "a\x1b[7mxx\x1b[27mb");
  EXPECT_EQ(highlighter(""), "");
}

TEST(OutputFormats, AreParsedByName) {
  EXPECT_EQ(parse_output_format("json-pretty"), OutputFormat::kJsonPretty);
  const auto unknown = parse_output_format("yaml");
  ASSERT_FALSE(unknown);
  EXPECT_THAT(unknown.error().message(), HasSubstr("logfmt"));
}

// Exported records can be appended again.
TEST_F(Printer, JsonOutputRoundTrips) {
  const ingest::InputOptions input{.format = ingest::InputFormat::kRecords, .level = Level::kInfo};
  fields_ = {
      {.name = "a", .value = "1"}, {.name = "a", .value = "\xff"}, {.name = "b", .value = ""}};
  for (const std::string_view value : {"text \"\n", "", "\xff", "\xff\xfe", "\xff\xfe\x01\x02"}) {
    const ReadRecord printed = record(value);
    const auto read = ingest::parse_record(print_record(printed, as(OutputFormat::kJson)), input);
    ASSERT_TRUE(read) << read.error().message();
    EXPECT_TRUE(std::ranges::equal(read->record.value, printed.value));
    EXPECT_TRUE(std::ranges::equal(*read->record.key, *printed.key));
    EXPECT_EQ(read->record.time, printed.event_time);
    EXPECT_EQ(read->record.level, printed.level);
    ASSERT_EQ(read->record.fields.size(), fields_.size());
    for (std::size_t i = 0; i < fields_.size(); ++i) {
      EXPECT_EQ(read->record.fields[i].name, fields_[i].name);
      EXPECT_EQ(read->record.fields[i].value, fields_[i].value);
    }
  }
  ReadRecord bare = record("x");
  bare.key.reset();
  bare.level.reset();
  bare.fields = {};
  const auto read = ingest::parse_record(print_record(bare, as(OutputFormat::kJson)), input);
  ASSERT_TRUE(read) << read.error().message();
  EXPECT_EQ(read->record.key, std::nullopt);
  for (const TimeMs time : {1'700'000'000'000'000, -62'167'219'200'000, 253'402'300'799'999}) {
    bare.event_time = time;
    const auto timed = ingest::parse_record(print_record(bare, as(OutputFormat::kJson)), input);
    ASSERT_TRUE(timed) << timed.error().message();
    EXPECT_EQ(timed->record.time, time);
  }
  EXPECT_EQ(read->record.level, Level::kInfo);
}

TEST(ReadBack, InvalidRecordErrorNamesMember) {
  const ingest::InputOptions input{.format = ingest::InputFormat::kRecords};
  for (const auto& [line, complaint] : std::vector<std::pair<std::string_view, std::string_view>>{
           {R"({"message":"x"})", "no member 'message'"},
           {R"({"key":"x"})", "no member 'msg'"},
           {R"({"msg":7})", "'msg' is 7"},
           {R"({"msg":{"base64":"/w="}})", "'msg' is"},
           {R"({"msg":{"base64":"/x=="}})", "'msg' is"},
           {R"({"msg":{"base64":"=w=="}})", "'msg' is"},
           {R"({"msg":"x","level":"loud"})", "'level' is"},
           {R"({"msg":"x","event_time":5.5})", "'event_time' is"},
           {R"({"msg":"x","fields":[]})", "'fields' is"},
           {R"({"msg":"x","event_nanos":1000000})", "'event_nanos' is"},
           {R"({"msg":"x","fields":{"a":true}})", "'a' is"}}) {
    const auto record = ingest::parse_record(line, input);
    ASSERT_FALSE(record) << line;
    EXPECT_EQ(record.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(record.error().message(), HasSubstr(std::string(complaint)));
  }
}

TEST(ContextLines, SourcesHaveSeparateContextsAndShareTheByteLimit) {
  ContextLines context({.before = 1, .after = 1});
  const std::string half(ContextLines::kBytesMax / 2, 'x');
  EXPECT_FALSE(context.on_other(half, "a"));
  EXPECT_FALSE(context.on_other("before ", "b"));
  EXPECT_FALSE(context.on_other(half, "c"));
  EXPECT_EQ(context.on_match("match", "b").text, "before match");
  EXPECT_FALSE(context.on_other("other", "c"));
  EXPECT_TRUE(context.on_other("after", "b"));
  EXPECT_FALSE(context.continues());
  EXPECT_TRUE(context.on_match("match", "a").is_cut);
}

TEST(ContextLines, ReportsWhenByteLimitTruncatesLeadingContext) {
  ContextLines context({.before = 2});
  for (const std::size_t extra : {0U, 1U}) {
    EXPECT_FALSE(context.on_other("dropped by the count"));
    EXPECT_FALSE(context.on_other(std::string(ContextLines::kBytesMax - 1 + extra, 'x')));
    EXPECT_FALSE(context.on_other("y"));
    EXPECT_EQ(context.on_match("match").is_cut, extra == 1);
  }
}

}  // namespace
}  // namespace lignum::cli::record_printer_test
