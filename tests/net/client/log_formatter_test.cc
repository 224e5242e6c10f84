// Tests the logger's output formats and the truncation of oversized records.

#include "net/client/logger/log_formatter.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>
#include <time.h>

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/logger/log_field.h"
#include "net/client/logger/log_record_encoding.h"
#include "net/client/logger/logger.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"

namespace lignum::net::log_formatter_test {
namespace {

using testing::HasSubstr;

constexpr TimeMs kTime = 1'766'236'674'058;  // 2025-12-20T13:17:54.058Z

std::string print_as(LogFormat format, std::string_view text, LogFields fields = {},
                     TimeMs time = kTime) {
  RecordBuffer encoded;
  encode_log_record(
      {.time = time, .level = Level::kWarn, .text = text, .bound = {}, .fields = fields.all()},
      encoded);
  DecodedLogRecord record;
  decode_log_record({encoded.data(), encoded.size()}, record);
  std::string line;
  print(record, format, line);
  return line;
}

TEST(LogFormatterTest, Short) {
  ::setenv("TZ", "UTC", 1);
  ::tzset();
  EXPECT_EQ(print_as(LogFormat::kShort, "disk is hot", {{"host", "web 1"}, {"celsius", 71.5}}),
            "2025-12-20 13:17:54.058 warn  disk is hot host=\"web 1\" celsius=71.5\n");
  // Newlines and tabs of a stack trace are kept; terminal control characters are escaped.
  EXPECT_EQ(print_as(LogFormat::kShort, "oops\n\tat f\x1b[2J"),
            "2025-12-20 13:17:54.058 warn  oops\n\tat f\\u001b[2J\n");
}

TEST(LogFormatterTest, Logfmt) {
  EXPECT_EQ(print_as(LogFormat::kLogfmt, "two\nlines", {{"a b", "x=\"1\""}, {"msg", ""}}),
            "time=2025-12-20T13:17:54.058Z level=warn msg=\"two\\nlines\" a_b=\"x=\\\"1\\\"\" "
            "msg_=\"\"\n");
}

TEST(LogFormatterTest, JsonKeepsTypes) {
  const char* const nobody = nullptr;
  EXPECT_EQ(print_as(LogFormat::kJson, "paid",
                     {{"n", -7},
                      {"big", std::numeric_limits<std::uint64_t>::max()},
                      {"ratio", 0.1},
                      {"odd", std::numeric_limits<double>::infinity()},
                      {"express", true},
                      {"grade", 'b'},
                      {"user", nobody},
                      {"level", "gold"}}),
            "{\"time\":\"2025-12-20T13:17:54.058Z\",\"level\":\"warn\",\"msg\":\"paid\",\"n\":-7,"
            "\"big\":18446744073709551615,\"ratio\":0.1,\"odd\":\"inf\",\"express\":true,"
            "\"grade\":\"b\",\"user\":\"(null)\",\"level_\":\"gold\"}\n");
}

TEST(LogFormatterTest, JsonIsValidForArbitraryInput) {
  EXPECT_THAT(print_as(LogFormat::kJson,
                       "\xff"
                       "a\xc3\xa9\x80\xed\xa0\x80\x01\"\\"),
              HasSubstr("\"msg\":\"\\ufffda\xc3\xa9\\ufffd\\ufffd\\ufffd\\ufffd\\u0001\\\"\\\\\""));
  // A truncated UTF-8 sequence at the end.
  EXPECT_THAT(print_as(LogFormat::kJson, "x\xe2\x82"), HasSubstr("\"msg\":\"x\\ufffd\\ufffd\"}"));
  EXPECT_THAT(print_as(LogFormat::kJson, "", {{"a", 1}, {"b", 2}, {"a", "x"}}),
              HasSubstr("\"msg\":\"\",\"a\":[1,\"x\"],\"b\":2}"));
}

TEST(LogFormatterTest, TimesBefore1970) {
  EXPECT_THAT(print_as(LogFormat::kJson, "", {}, -1), HasSubstr("1969-12-31T23:59:59.999Z"));
}

std::size_t bytes_of(const DecodedLogRecord& record) {
  std::size_t bytes = record.text.size();
  for (const FieldView& field : record.fields) bytes += field.name.size() + field.value.size();
  return bytes;
}

TEST(RecordBufferTest, TruncatesOversizedRecordAndReportsCutBytes) {
  // Two-byte characters, so that truncation may split one.
  std::string text = "x";
  while (text.size() < 2 * kRecordBytesMax) text += "\xc3\xa9";
  const std::vector<LogField> fields(2000,
                                     {.name = "f", .value = std::string_view(text).substr(0, 999)});
  RecordBuffer encoded;
  encode_log_record({.text = text, .bound = {}, .fields = fields}, encoded);
  DecodedLogRecord record;
  decode_log_record({encoded.data(), encoded.size()}, record);
  EXPECT_LT(bytes_of(record), kRecordBytesMax);
  EXPECT_GT(bytes_of(record), kRecordBytesMax / 10 * 9);
  EXPECT_LT(record.fields.size(), kRecordHeadersMax);
  EXPECT_EQ(record.text.size() % 2, 1U);
  const FieldView& last = record.fields.back();
  EXPECT_EQ(last.name, "cut_bytes");
  const std::size_t kept = bytes_of(record) - last.name.size() - last.value.size();
  EXPECT_EQ(last.value, std::to_string(text.size() + std::size_t{2000} * 1000 - kept));
}

}  // namespace
}  // namespace lignum::net::log_formatter_test
