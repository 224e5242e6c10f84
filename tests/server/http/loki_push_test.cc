// Tests decoding of Loki push requests in protobuf and JSON.

#include "server/http/loki/push_decoder.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "server/http/ingest/push_batch.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "tests/server/http/bodies.h"
#include "tests/server/http/sdk_bodies.h"

namespace lignum::server::http::loki_push_test {
namespace {

std::deque<PushRecord> read(std::string_view body, Encoding encoding,
                            std::optional<std::string_view> stream = std::nullopt) {
  auto records = read_loki_push(body, encoding, stream);
  EXPECT_TRUE(records) << records.error().describe();
  return records ? std::move(records->records) : std::deque<PushRecord>();
}

std::string snappy(std::string_view message) {
  const auto block = compress(Codec::kSnappy, std::as_bytes(std::span(message)));
  return {reinterpret_cast<const char*>(block->data()), block->size()};
}

// Returns the fields of a line that is pushed with these labels.
std::string fields_with(std::string_view labels) {
  const std::string stream = field(1, labels) + field(2, field(2, "line"));
  const auto records = read(snappy(field(1, stream)), Encoding::kProtobuf);
  return records.size() == 1 ? fields_of(records[0].record) : "no record";
}

TEST(LokiPush, DecodesProtobufFromIndependentEncoder) {
  const auto records = read(from_hexadecimal(kSnappyPush), Encoding::kProtobuf);
  ASSERT_EQ(records.size(), 3U);
  EXPECT_EQ(records[0].stream, "web-1");
  EXPECT_EQ(value_of(records[0].record), "disk is nearly full");
  EXPECT_EQ(records[0].record.time, 1'797'825'600'123);
  EXPECT_EQ(records[0].record.level, Level::kWarn);
  EXPECT_EQ(fields_of(records[0].record), "trace_id=4bf92f35 container=web-1 env=a\"b");
  // The level label takes precedence over the level in the line.
  EXPECT_EQ(records[1].record.level, Level::kWarn);
  EXPECT_EQ(records[2].stream, "varlogs");
  EXPECT_EQ(records[2].record.level, Level::kInfo);
  EXPECT_EQ(records[2].record.time, 1'797'825'602'005);
  EXPECT_EQ(fields_of(records[2].record), "job=varlogs filename=/var/log/syslog");
}

TEST(LokiPush, DecodesJson) {
  const auto records = read(
      R"({"streams":[
        {"stream":{"job":"j","app":"shop api","detected_level":"ERROR"},"values":[
          ["1797825600123456789","first",{"user":"ada","n":5}],
          ["1797825600124000000",{"msg":"not a string"}],
          "odd"]},
        {"stream":{"level":"gelb"},"values":[["0","WARN second"]]}]})",
      Encoding::kJson);
  ASSERT_EQ(records.size(), 4U);
  EXPECT_EQ(records[0].stream, "shop-api");
  EXPECT_EQ(value_of(records[0].record), "first");
  EXPECT_EQ(records[0].record.time, 1'797'825'600'123);
  EXPECT_EQ(records[0].record.level, Level::kError);
  EXPECT_EQ(fields_of(records[0].record), "user=ada n=5 job=j app=shop api");
  EXPECT_EQ(value_of(records[1].record), R"({"msg":"not a string"})");
  EXPECT_EQ(value_of(records[2].record), "odd");
  EXPECT_EQ(records[3].stream, "loki");
  EXPECT_EQ(records[3].record.level, Level::kWarn);
  EXPECT_EQ(records[3].record.time, std::nullopt);
  EXPECT_EQ(fields_of(records[3].record), "level_=gelb");
}

TEST(LokiPush, PreservesUnknownPartsOfEntry) {
  const auto records = read(
      R"({"streams":[{"stream":{},"values":[
        ["0","a","b",null,{"c":"d"}],["one line"],
        {"line":"e","ts":"0","timestamp":"1","more":[2]}]}]})",
      Encoding::kJson);
  ASSERT_EQ(records.size(), 3U);
  EXPECT_EQ(fields_of(records[0].record), "metadata=b c=d");
  EXPECT_EQ(value_of(records[1].record), R"(["one line"])");
  EXPECT_EQ(fields_of(records[2].record), "timestamp=1 more=[2]");
}

TEST(LokiPush, RejectsDuplicateMember) {
  const std::string_view one = R"("streams":[{"stream":{"app":"a"},"values":[["1","x"]]}])";
  const auto records =
      read_loki_push(fmt::format("{{{0},{0}}}", one), Encoding::kJson, std::nullopt);
  ASSERT_FALSE(records);
  EXPECT_EQ(records.error().message(),
            "an object has the member 'streams' more than once; rename or remove one");
}

TEST(LokiPush, DecodesLegacyJsonFormat) {
  const auto records = read(
      R"({"streams":[
        {"labels":"{app=\"shop\", env=\"a\\\"b\"}","entries":[
          {"ts":"2026-12-21T11:00:00.123456789+01:00","line":"first"},
          {"ts":"tomorrow","line":"second","trace_id":"7"}]},
        {"stream":{"app":"shop"},"entries":[["1797847200000000000","third"]]}]})",
      Encoding::kJson);
  ASSERT_EQ(records.size(), 3U);
  EXPECT_EQ(records[0].stream, "shop");
  EXPECT_EQ(value_of(records[0].record), "first");
  EXPECT_EQ(records[0].record.time, 1'797'847'200'123);
  EXPECT_EQ(fields_of(records[0].record), "app=shop env=a\"b");
  EXPECT_EQ(records[1].record.time, std::nullopt);
  EXPECT_EQ(fields_of(records[1].record), "trace_id=7 ts=tomorrow app=shop env=a\"b");
  EXPECT_EQ(value_of(records[2].record), "third");
  EXPECT_EQ(records[2].record.time, 1'797'847'200'000);
}

// No record can be stored, so the request fails with a message that names the problem.
TEST(LokiPush, ErrorNamesUnexpectedMember) {
  const std::vector<std::pair<std::string_view, std::string_view>> cases = {
      {R"({"stream":{"app":"shop"},"values":[["1","x"]]})",
       "'stream' is unknown; records are expected in 'streams'"},
      {R"({"streams":{"stream":{}}})", "'streams' is not a list"},
      {R"({"streams":["x"]})", "an element of 'streams' is not an object"},
      {R"({"streams":[{"stream":{"app":"shop"},"lines":["x"]}]})",
       "'lines' in 'streams' is unknown; records are expected in 'values'"},
      {R"({"streams":[{"stream":{"app":"shop"},"values":"x"}]})", "'values' is not a list"}};
  for (const auto& [body, message] : cases) {
    const auto records = read_loki_push(body, Encoding::kJson, std::nullopt);
    ASSERT_FALSE(records) << body;
    EXPECT_EQ(records.error().message(), message);
  }
  EXPECT_TRUE(read(R"({"streams":[]})", Encoding::kJson).empty());
  EXPECT_TRUE(read(R"({"streams":[{"stream":{"app":"shop"}}]})", Encoding::kJson).empty());
}

TEST(LokiPush, ExplicitStreamOverridesLabels) {
  const auto records = read(R"({"streams":[{"stream":{"app":"a"},"values":[["1","x"]]}]})",
                            Encoding::kJson, "other");
  ASSERT_EQ(records.size(), 1U);
  EXPECT_EQ(records[0].stream, "other");
}

TEST(LokiPush, RepeatedLevelLabelCountsOnce) {
  EXPECT_EQ(fields_with(R"({level="info", level="warn", level="INFO", level="warn"})"),
            "level_=warn");
}

TEST(LokiPush, ReadsLabels) {
  EXPECT_EQ(fields_with(R"({a="b", c="d\"e"})"), "a=b c=d\"e");
  EXPECT_EQ(fields_with(R"({a="x\\y\n\u00e9\x41",})"),
            "a=x\\y\n\xC3\xA9"
            "A");
  EXPECT_EQ(fields_with("{}"), "");
  EXPECT_EQ(fields_with(""), "");
  // Labels that cannot be parsed are kept verbatim.
  EXPECT_EQ(fields_with(R"({a="b", c=})"), R"(a=b labels={a="b", c=})");
  EXPECT_EQ(fields_with(R"({a="b)"), R"(labels={a="b)");
}

TEST(LokiPush, RejectsMalformedBodies) {
  const std::string intact = from_hexadecimal(kSnappyPush);
  for (const std::string& body : {intact.substr(1), snappy("\x0A\x7F"), std::string("{}")}) {
    const auto records = read_loki_push(body, Encoding::kProtobuf, std::nullopt);
    ASSERT_FALSE(records);
    EXPECT_EQ(records.error().code(), Errc::kInvalidArgument);
  }
  EXPECT_FALSE(read_loki_push("{}", Encoding::kJson, std::nullopt));
  EXPECT_FALSE(read_loki_push(snappy(field(2, "x")), Encoding::kProtobuf, std::nullopt));
}

TEST(LokiPush, LimitsTheDecompressedSize) {
  const std::string body = snappy(std::string((std::size_t{64} << 20U) + 1, 'x'));
  const auto records = read_loki_push(body, Encoding::kProtobuf, std::nullopt);
  ASSERT_FALSE(records);
  EXPECT_EQ(records.error().code(), Errc::kTooLarge);
}

}  // namespace
}  // namespace lignum::server::http::loki_push_test
