// Tests that RecordBuilder loses no malformed or oversized input.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"
#include "storage/query/mask.h"

namespace lignum::cli::record_builder_test {
namespace {

using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::StartsWith;

std::string value_of(const Record& record) {
  return {reinterpret_cast<const char*>(record.value.data()), record.value.size()};
}

std::vector<std::string> built_fields(const Record& record) {
  std::vector<std::string> fields;
  for (const Field& field : record.fields) fields.push_back(field.name + "=" + field.value);
  return fields;
}

struct Read {
  std::vector<Record> records;
  std::vector<std::size_t> numbers;
  ingest::ItemReader::SkippedInput left_out;

  [[nodiscard]] std::vector<std::string> values() const {
    std::vector<std::string> values;
    for (const Record& record : records) values.push_back(value_of(record));
    return values;
  }
};

// Returns all records of `text`, which is read in chunks of `step` bytes.
Read read_all(std::string_view text, const ingest::InputOptions& options = {},
              std::size_t step = 65536) {
  ingest::ItemReader reader(
      [&](char* buffer, std::size_t bytes) -> Result<std::size_t> {
        const std::size_t count = std::min({bytes, step, text.size()});
        std::memcpy(buffer, text.data(), count);
        text.remove_prefix(count);
        return count;
      },
      {.format = options.format});
  ingest::RecordBuilder builder(options, "w");
  Read read;
  while (true) {
    const auto item = reader.next();
    if (!item || !*item) break;
    auto taken = builder.take(**item);
    EXPECT_TRUE(taken) << taken.error().message();
    for (Record& record : taken->records) {
      read.records.push_back(std::move(record));
      read.numbers.push_back(reader.number());
    }
  }
  read.left_out = reader.left_out();
  return read;
}

std::string nuls(std::size_t count) { return std::string(count, '\0'); }

TEST(RecordBuilderTest, KeepsInvalidJsonWithParseError) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson, .level = Level::kNotice};
  const Read read = read_all(
      "{\"msg\":\"up\",\"level\":\"warn\"}\npanic: index out of range\n[1]\n{\"a\":\n", options);
  EXPECT_THAT(read.values(), ElementsAre("up", "panic: index out of range", "[1]", "{\"a\":"));
  EXPECT_EQ(read.records[0].level, Level::kWarn);
  EXPECT_EQ(read.records[1].level, Level::kFatal);
  EXPECT_EQ(read.records[2].level, Level::kNotice);
  EXPECT_THAT(built_fields(read.records[0]), IsEmpty());
  EXPECT_THAT(built_fields(read.records[1]), ElementsAre(StartsWith("parse_error=not JSON: ")));
  EXPECT_THAT(built_fields(read.records[2]), ElementsAre("parse_error=not a JSON object"));
  EXPECT_THAT(built_fields(read.records[3]), ElementsAre(StartsWith("parse_error=not JSON: ")));
}

TEST(RecordBuilderTest, KeepsLineWithoutSyslogPriority) {
  const Read read = read_all("<11>broken\nplain\n", {.syslog = true});
  EXPECT_THAT(read.values(), ElementsAre("broken", "plain"));
  EXPECT_THAT(built_fields(read.records[1]),
              ElementsAre(StartsWith("parse_error=no syslog priority")));
}

TEST(RecordBuilderTest, KeepsDuplicateMembers) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson, .key_field = "req"};
  const Read read = read_all(R"({"level":"info","msg":"one","req":"a1","msg":"two","req":"a2",)"
                             R"("level":"warn","o":{"x":1,"x":2}})",
                             options);
  EXPECT_THAT(read.values(), ElementsAre("one"));
  EXPECT_EQ(read.records[0].level, Level::kInfo);
  EXPECT_EQ(*read.records[0].key, to_bytes("a1"));
  EXPECT_THAT(built_fields(read.records[0]),
              ElementsAre("req=a1", "msg=two", "req=a2", "level_=warn", R"(o={"x":1,"x":2})"));
}

TEST(RecordBuilderTest, UnknownLevelsAndTimesBecomeFields) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson, .time_field = "ts"};
  const Read read = read_all(
      "{\"msg\":\"a\",\"level\":\"success\",\"ts\":\"soon\"}\n"
      "{\"msg\":\"b\",\"level\":{\"no\":1},\"ts\":[2]}\n"
      "{\"msg\":\"c\",\"level\":\"what\",\"level\":\"error\"}\n",
      options);
  EXPECT_THAT(read.values(), ElementsAre("a", "b", "c"));
  EXPECT_EQ(read.records[0].level, std::nullopt);
  EXPECT_EQ(read.records[0].time, std::nullopt);
  EXPECT_THAT(built_fields(read.records[0]), ElementsAre("level_=success", "ts=soon"));
  EXPECT_THAT(built_fields(read.records[1]), ElementsAre("level_={\"no\":1}", "ts=[2]"));
  EXPECT_EQ(read.records[2].level, Level::kError);
}

TEST(RecordBuilderTest, LevelNumbersOfAnUnknownScaleAreReported) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson};
  ingest::RecordBuilder builder(options, "w");
  const auto taken = builder.take({.text = R"({"msg":"a","level":3})"});
  ASSERT_TRUE(taken);
  EXPECT_EQ(taken->records.front().level, std::nullopt);
  EXPECT_THAT(built_fields(taken->records.front()), ElementsAre("level_=3"));
  EXPECT_EQ(taken->warning, std::nullopt);
  ASSERT_TRUE(taken->unknown_level_scale);
  EXPECT_THAT(taken->unknown_level_scale->message(),
              HasSubstr("--level-scale pino, python, syslog or otel"));
}

// A stack trace gets the time of its error, not the time of the import.
TEST(RecordBuilderTest, FileLinesInheritTimeOfPrecedingLine) {
  const std::string text = "first\n2023-11-14T22:13:20Z ERROR no\n\tat x\n";
  const Read file = read_all(text, {.from_file = true});
  EXPECT_EQ(file.records[0].time, std::nullopt);
  EXPECT_EQ(file.records[2].time, 1'700'000'000'000);
  EXPECT_EQ(file.records[2].level, std::nullopt);
  EXPECT_EQ(read_all(text).records[2].time, std::nullopt);
}

TEST(RecordBuilderTest, EveryPartOfLongLineHasItsLevelAndTime) {
  const std::string line =
      "2023-11-14T22:13:20Z ERROR " + std::string(std::size_t{20} << 20, 'x') + "\nafter";
  const Read read = read_all(line);
  for (const Record& part : std::span(read.records).first(read.records.size() - 1)) {
    EXPECT_EQ(part.level, Level::kError);
    EXPECT_EQ(part.time, 1'700'000'000'000);
  }
  EXPECT_EQ(read.records.back().level, std::nullopt);
}

TEST(RecordBuilderTest, PreservesInvalidUtf8) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson};
  const Read read =
      read_all("{\"msg\":\"caf\xe9\",\"level\":\"error\",\"a\":\"\xff\\n\"}\n", options);
  EXPECT_THAT(read.values(), ElementsAre("caf\xe9"));
  EXPECT_EQ(read.records[0].level, Level::kError);
  EXPECT_THAT(built_fields(read.records[0]), ElementsAre("a=\xff\n"));
}

TEST(RecordBuilderTest, KeepsTooDeepOrTooWideJsonAsText) {
  const ingest::InputOptions options{.format = ingest::InputFormat::kJson};
  const std::string deep = "{\"a\":" + std::string(1000, '[') + std::string(1000, ']') + "}";
  std::string many = "{\"m0\":0";
  for (int i = 1; i < 2000; ++i) many += ",\"m" + std::to_string(i) + "\":0";
  many += "}";
  const Read read = read_all(deep + "\n" + many + "\n", options);
  EXPECT_THAT(read.values(), ElementsAre(deep, many));
  for (const Record& record : read.records) {
    EXPECT_THAT(built_fields(record), ElementsAre(StartsWith("parse_error=")));
  }
}

// Checks the partial_* fields of `parts` and returns the reassembled value.
std::string join(const std::vector<Record>& parts) {
  std::string text;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    EXPECT_LT(parts[i].value.size(), kRecordBytesMax);
    const auto fields = built_fields(parts[i]);
    EXPECT_THAT(fields, Contains("partial_message=true"));
    EXPECT_THAT(fields, Contains("partial_id=w-1"));
    EXPECT_THAT(fields, Contains("partial_ordinal=" + std::to_string(i + 1)));
    EXPECT_THAT(fields,
                Contains(i + 1 == parts.size() ? "partial_last=true" : "partial_last=false"));
    text += value_of(parts[i]);
  }
  return text;
}

TEST(RecordBuilderTest, SplitsOversizedLineIntoJoinableParts) {
  // The line consists of three-byte characters, none of which may be split.
  std::string line;
  while (line.size() < std::size_t{2} << 20) line += "\u20ac";
  Read read =
      read_all("before\n" + line + "\nafter\n", {.fields = {{.name = "host", .value = "web1"}}});
  ASSERT_EQ(read.records.size(), 5U);
  EXPECT_EQ(value_of(read.records.front()), "before");
  EXPECT_EQ(value_of(read.records.back()), "after");
  EXPECT_THAT(built_fields(read.records.back()), ElementsAre("host=web1"));
  EXPECT_THAT(read.numbers, ElementsAre(1U, 2U, 2U, 2U, 3U));
  const std::vector<Record> parts(read.records.begin() + 1, read.records.end() - 1);
  EXPECT_EQ(join(parts), line);
  for (const Record& part : parts) {
    EXPECT_EQ(part.value.size() % 3, 0U);
    EXPECT_THAT(built_fields(part), Contains("host=web1"));
  }
}

TEST(RecordBuilderTest, SplitsLineOfAnyLength) {
  const std::string line(std::size_t{20} << 20, 'x');
  for (const ingest::InputFormat format :
       {ingest::InputFormat::kLines, ingest::InputFormat::kJson}) {
    const Read read = read_all(line, {.format = format});
    EXPECT_EQ(join(read.records), line);
  }
}

TEST(RecordBuilderTest, SplitMessageKeepsLevelAndFields) {
  const std::string text(std::size_t{3} << 20, 'x');
  const Read read = read_all(R"({"level":"error","a":"1","msg":")" + text + "\"}",
                             {.format = ingest::InputFormat::kJson});
  EXPECT_EQ(join(read.records), text);
  for (const Record& part : read.records) {
    EXPECT_EQ(part.level, Level::kError);
    EXPECT_THAT(built_fields(part), Contains("a=1"));
  }
}

TEST(RecordBuilderTest, KeepsOversizedFieldsAsText) {
  const std::string line = R"({"msg":"m","a":")" + std::string(std::size_t{2} << 20, 'x') + "\"}";
  EXPECT_EQ(join(read_all(line, {.format = ingest::InputFormat::kJson}).records), line);
}

// A file that was truncated while a process wrote to it starts with NUL bytes. A crash can leave
// them anywhere.
ingest::InputOptions masking(ingest::InputOptions options) {
  options.mask = *query::Mask::compile(std::vector<std::string>{R"(password=(\S+))", R"(^\d+)"});
  return options;
}

TEST(RecordBuilderTest, MasksKeyMessageAndFieldsButNotThoseOfTheOptions) {
  const Read read = read_all(R"({"msg":"password\u003da b","id":"password=c","password":"d e"})",
                             masking({.format = ingest::InputFormat::kJson,
                                      .fields = {{.name = "own", .value = "12"}},
                                      .key_field = "id"}));
  EXPECT_THAT(read.values(), ElementsAre("password=*** b"));
  EXPECT_EQ(read.records[0].key, to_bytes("password=***"));
  EXPECT_THAT(built_fields(read.records[0]),
              ElementsAre("own=12", "id=password=***", "password=***"));
}

TEST(RecordBuilderTest, MasksAfterTheSyslogPriority) {
  const Read read = read_all("<11>42 is the PIN", masking({.syslog = true}));
  EXPECT_THAT(read.values(), ElementsAre("*** is the PIN"));
  EXPECT_EQ(read.records[0].level, Level::kError);
}

TEST(RecordBuilderTest, MasksExportedRecordsAfterDecodingBase64) {
  const ingest::InputOptions options = masking({.format = ingest::InputFormat::kRecords});
  const Read read = read_all(
      R"({"msg":{"base64":"cGFzc3dvcmQ9Yf9i"},"key":"7","event_time":5,"fields":{"password":"x"}})",
      options);
  EXPECT_THAT(read.values(), ElementsAre("password=***"));
  EXPECT_EQ(read.records[0].key, to_bytes("***"));
  EXPECT_EQ(read.records[0].time, 5);
  EXPECT_THAT(built_fields(read.records[0]), ElementsAre("password=***"));
  ingest::RecordBuilder builder(options, "w");
  EXPECT_THAT(builder.take({.text = R"({"level":"password=x"})"}).error().message(),
              HasSubstr("password=***"));
}

TEST(RecordBuilderTest, MasksASecretAtTheBoundaryOfTwoFragments) {
  const std::string before(ingest::ItemReader::kItemBytesMax - 12, ' ');
  const std::string after(std::size_t{1} << 17, ' ');
  const std::string line = before + "password=hunter2" + after;
  std::string joined;
  for (const std::string& part : read_all(line, masking({})).values()) {
    joined += part;
  }
  EXPECT_TRUE(joined == before + "password=***" + after);
}

TEST(RecordBuilderTest, SkipsRunsOfNulBytes) {
  const std::string text = nuls(200'000) + "first\nsecond" + nuls(9) + "third\n" + nuls(100) +
                           "\nfourth\n\nfifth" + nuls(50);
  for (const std::size_t step : {1U, 7U, 4096U, 65536U}) {
    const Read read = read_all(text, {}, step);
    EXPECT_THAT(read.values(), ElementsAre("first", "second", "third", "fourth", "", "fifth"));
    EXPECT_THAT(read.numbers, ElementsAre(1U, 2U, 2U, 4U, 5U, 6U));
    EXPECT_EQ(read.left_out.nul_bytes, 200'159U);
    EXPECT_EQ(read.left_out.first_item, 1U);
  }
  // Short runs are data.
  EXPECT_THAT(read_all("a" + nuls(3) + "b\n" + nuls(1) + "\n").values(),
              ElementsAre("a" + nuls(3) + "b", nuls(1)));
  EXPECT_THAT(read_all("x" + nuls(2), {.format = ingest::InputFormat::kNull}).values(),
              ElementsAre("x", ""));
}

}  // namespace
}  // namespace lignum::cli::record_builder_test
