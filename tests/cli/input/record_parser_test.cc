// Tests how input is split into items, and how text, JSON and syslog items are parsed into records.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_parser.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/parse/level_parser.h"

namespace lignum::cli::record_parser_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

std::string text_of(const std::vector<std::byte>& bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

std::vector<std::string> fields_of(const Record& record) {
  std::vector<std::string> fields;
  for (const Field& field : record.fields) fields.push_back(field.name + "=" + field.value);
  return fields;
}

// Splits `text` into items, reading it in chunks of `step` bytes.
std::vector<std::string> cut(std::string_view text, ingest::InputFormat format, std::size_t step) {
  std::size_t at = 0;
  ingest::ItemReader reader(
      [&](char* buffer, std::size_t bytes) -> Result<std::size_t> {
        const std::size_t count = std::min({bytes, step, text.size() - at});
        std::memcpy(buffer, text.data() + at, count);
        at += count;
        return count;
      },
      {.format = format});
  std::vector<std::string> items;
  while (true) {
    const auto item = reader.next();
    if (!item || !*item) return items;
    items.emplace_back((*item)->text);
    EXPECT_EQ(reader.number(), items.size());
  }
}

TEST(ItemReader, SplitsIndependentlyOfReadBoundaries) {
  for (const std::size_t step : {1U, 2U, 3U, 7U, 100U}) {
    EXPECT_THAT(cut("one\n\ntwo\nlast", ingest::InputFormat::kLines, step),
                ElementsAre("one", "", "two", "last"));
    EXPECT_THAT(cut("one\n", ingest::InputFormat::kLines, step), ElementsAre("one"));
    // Windows text: a BOM and CRLF line endings.
    EXPECT_THAT(cut("\xEF\xBB\xBFone\r\n\r\nt\rwo\r\nlast\r", ingest::InputFormat::kLines, step),
                ElementsAre("one", "", "t\rwo", "last\r"));
    EXPECT_THAT(cut("", ingest::InputFormat::kLines, step), ElementsAre());
    EXPECT_THAT(cut(std::string_view("a\nb\0c\0", 6), ingest::InputFormat::kNull, step),
                ElementsAre("a\nb", "c"));
  }
}

TEST(ItemReader, SkipsAndCountsBlankLinesOfJson) {
  std::string_view text = "{}\n\n \t\r\n[1]\n\n";
  ingest::ItemReader reader(
      [&](char* buffer, std::size_t) -> Result<std::size_t> {
        const std::string_view all = std::exchange(text, "");
        std::memcpy(buffer, all.data(), all.size());
        return all.size();
      },
      {.format = ingest::InputFormat::kJson});
  EXPECT_EQ(reader.next().value()->text, "{}");
  EXPECT_EQ(reader.next().value()->text, "[1]");
  EXPECT_EQ(reader.number(), 4U);
  EXPECT_FALSE(reader.next().value());
}

TEST(ItemReader, StrictModeRejectsUnterminatedOversizedItem) {
  ingest::ItemReader reader(
      [](char* buffer, std::size_t bytes) -> Result<std::size_t> {
        std::memset(buffer, 'x', bytes);
        return bytes;
      },
      {.strict = true});
  const auto item = reader.next();
  ASSERT_FALSE(item);
  EXPECT_EQ(item.error().code(), Errc::kTooLarge);
}

TEST(ItemReader, PropagatesReadErrors) {
  ingest::ItemReader reader(
      [](char*, std::size_t) -> Result<std::size_t> { return fail(Errc::kIo, "gone"); }, {});
  EXPECT_EQ(reader.next().error().code(), Errc::kIo);
}

TEST(ParseRecord, KeepsLineVerbatimAndDetectsLevelAndTime) {
  const std::string_view line = "\x1b[1m2023-11-14T22:13:20Z\x1b[0m ERROR it broke";
  const auto read = ingest::parse_record(line, {.level = Level::kInfo});
  ASSERT_TRUE(read);
  EXPECT_EQ(text_of(read->record.value), line);
  EXPECT_EQ(read->record.level, Level::kError);
  EXPECT_EQ(read->record.time, 1'700'000'000'000);
  EXPECT_EQ(ingest::parse_record("it broke", {.level = Level::kInfo})->record.level, Level::kInfo);
}

TEST(ParseRecord, RawModeUsesOnlyGivenOptions) {
  ingest::InputOptions options{.raw = true};
  options.fields = {{.name = "host", .value = "web1"}};
  options.key = "k";
  const auto record = ingest::parse_record("ERROR: it broke", options);
  ASSERT_TRUE(record);
  EXPECT_EQ(text_of(record->record.value), "ERROR: it broke");
  EXPECT_EQ(record->record.level, std::nullopt);
  EXPECT_EQ(text_of(*record->record.key), "k");
  EXPECT_THAT(fields_of(record->record), ElementsAre("host=web1"));
}

TEST(ParseRecord, MapsJsonMembersToRecord) {
  ingest::InputOptions options{.format = ingest::InputFormat::kJson};
  options.key_field = "user";
  const auto record = ingest::parse_record(
      R"({"time":"2023-11-14T22:13:20Z","level":"warn","message":"hot","user":"u1","n":3,)"
      R"("nested":{"a":[1]}})",
      options);
  ASSERT_TRUE(record) << record.error().message();
  EXPECT_EQ(record->record.time, 1'700'000'000'000);
  EXPECT_EQ(record->record.level, Level::kWarn);
  EXPECT_EQ(text_of(record->record.value), "hot");
  EXPECT_EQ(text_of(*record->record.key), "u1");
  EXPECT_THAT(fields_of(record->record), ElementsAre("user=u1", "n=3", R"(nested={"a":[1]})"));
}

// Converted to machine numbers, these values would lose digits or become infinite.
TEST(ParseRecord, KeepsJsonValuesVerbatim) {
  ingest::InputOptions options{.format = ingest::InputFormat::kJson};
  options.key_field = "price";
  const auto record = ingest::parse_record(
      R"( {"price":0.10, "n":123456789012345678901234567890,"big" : 1e400 ,"minus":-0,)"
      R"("nested": {"a": [1.50, 1E+2], "\u0062":"}, \"x\":1"},)"
      R"("on":true,"no":null,"s":"\u0063\n"} )",
      options);
  ASSERT_TRUE(record) << record.error().message();
  EXPECT_EQ(text_of(*record->record.key), "0.10");
  EXPECT_THAT(fields_of(record->record),
              ElementsAre("price=0.10", "n=123456789012345678901234567890", "big=1e400", "minus=-0",
                          R"(nested={"a": [1.50, 1E+2], "\u0062":"}, \"x\":1"})", "on=true",
                          "no=null", "s=c\n"));
  const auto message = ingest::parse_record(R"({"message":2.50})", options);
  ASSERT_TRUE(message);
  EXPECT_EQ(text_of(message->record.value), "2.50");
  options.strict = true;
  EXPECT_THAT(ingest::parse_record(R"({"level":30.0})", options).error().message(),
              HasSubstr("30.0 is"));
}

TEST(ParseRecord, JsonFieldNamesAreConfigurable) {
  ingest::InputOptions options{.format = ingest::InputFormat::kJson};
  options.level_field = "severity";
  options.time_field = "ts";
  options.message_field = "text";
  options.scale = storage::LevelScale::kOtel;
  const auto record = ingest::parse_record(
      R"({"ts":1700000000.5,"severity":17,"text":"x","level":"kept"})", options);
  ASSERT_TRUE(record) << record.error().message();
  EXPECT_EQ(record->record.time, 1'700'000'000'500);
  EXPECT_EQ(record->record.level, Level::kError);
  EXPECT_THAT(fields_of(record->record), ElementsAre("level_=kept"));
}

TEST(ParseRecord, JsonWithoutMessageIsStoredAsValue) {
  const auto record = ingest::parse_record(R"({"a":1})", {.format = ingest::InputFormat::kJson});
  ASSERT_TRUE(record);
  EXPECT_EQ(text_of(record->record.value), R"({"a":1})");
}

TEST(ParseRecord, StrictModeRejectsInvalidJson) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson, .strict = true};
  for (const std::string_view line :
       {"", "{", "[1]", "null", R"({"level":"loud"})", R"({"level":25})", R"({"time":"soon"})"}) {
    const auto record = ingest::parse_record(line, options);
    ASSERT_FALSE(record) << line;
    EXPECT_EQ(record.error().code(), Errc::kInvalidArgument);
  }
  EXPECT_THAT(ingest::parse_record(R"({"level":"loud"})", options).error().message(),
              HasSubstr("loud"));
}

// RFC 8259 does not define the meaning of duplicate member names, and keeping one member would lose
// the other.
TEST(ParseRecord, StrictModeRejectsDuplicateMemberNames) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson, .strict = true};
  for (const auto& [line, name] : std::vector<std::pair<std::string_view, std::string_view>>{
           {R"({"a":1,"a":2})", "'a'"},
           {R"({"a":1,"a":1})", "'a'"},
           {R"({"message":"x","b":[{"c":1},{"d":{"e":1,"e":2}}]})", "'e'"},
           {R"({"n\u0061me":1 , "name" : 2})", "'name'"},
           {R"({"\"":1,"x":"}","\"":2})", "'\"'"},
           {R"({"":1,"":2})", "''"},
           {R"({"level":"info","level":"warn"})", "'level'"}}) {
    const auto record = ingest::parse_record(line, options);
    ASSERT_FALSE(record) << line;
    EXPECT_EQ(record.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(record.error().message(), HasSubstr("member " + std::string(name)));
  }
  for (const std::string_view line :
       {R"({"a":{"a":{"a":1}},"b":[{"a":1},{"a":2}],"c":"a"})", R"({"a":"a","b":"\":{","c":"\\"})",
        R"({"a":"b","c":["a","b","a"]})"}) {
    const auto record = ingest::parse_record(line, options);
    EXPECT_TRUE(record) << line << ": " << record.error().message();
  }
}

TEST(ParseRecord, MessageTakesPrecedenceOverMsg) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson};
  for (const std::string_view line :
       {R"({"msg":"one","message":"two"})", R"({"message":"two","msg":"one"})"}) {
    const auto record = ingest::parse_record(line, options);
    ASSERT_TRUE(record);
    EXPECT_EQ(text_of(record->record.value), "two");
    EXPECT_THAT(fields_of(record->record), ElementsAre("msg=one"));
  }
}

// "5m" in a log line is not a timestamp, and the result must not depend on when the line is read.
TEST(ParseRecord, JsonTimesAreNotRelative) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson, .strict = true};
  for (const std::string_view text : {"5m", "now", "today", "yesterday", "2026-02-30T00:00:00Z"}) {
    EXPECT_FALSE(ingest::parse_record("{\"time\":\"" + std::string(text) + "\"}", options)) << text;
  }
}

TEST(ParseRecord, SyslogPrioritySetsLevelAndFacility) {
  const ingest::InputOptions options{.syslog = true};
  const auto record = ingest::parse_record("<11>disk is hot", options);
  ASSERT_TRUE(record);
  EXPECT_EQ(text_of(record->record.value), "disk is hot");
  EXPECT_EQ(record->record.level, Level::kError);
  EXPECT_THAT(fields_of(record->record), ElementsAre("facility=1"));
  for (const std::string_view line : {"disk", "<192>x", "<>x", "<1", "<-1>x", "<1 >x"}) {
    EXPECT_FALSE(ingest::parse_record(line, options)) << line;
  }
}

}  // namespace
}  // namespace lignum::cli::record_parser_test
