// Tests the JSON encoding of Loki API responses.

#include "server/http/loki/replies.h"

#include <gtest/gtest.h>

#include <array>
#include <boost/json/parse.hpp>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/logql/labels.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/query_runner.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::server::http::loki_replies_test {
namespace {

// Compares JSON, ignoring whitespace.
void expect_json(const std::string& reply, std::string_view expected) {
  boost::system::error_code error;
  EXPECT_EQ(boost::json::parse(reply, error),
            boost::json::parse({expected.data(), expected.size()}))
      << reply;
  EXPECT_FALSE(error) << reply;
}

const std::array<FieldView, 4> kFields = {{{.name = "k8s.pod", .value = "web-1"},
                                           {.name = "stream", .value = "stdout"},
                                           {.name = "k8s_pod", .value = "\xFF\"\n"},
                                           {.name = "9", .value = "x"}}};

logql::LokiLine line(std::string_view stream, std::int64_t time, std::string_view text,
                     std::optional<Level> level = std::nullopt,
                     std::span<const FieldView> fields = {}) {
  const ReadRecord record{.stream = stream,
                          .stream_id = StreamId(1),
                          .shard = ShardNumber(0),
                          .offset = Offset(0),
                          .key = std::nullopt,
                          .value = {},
                          .level = level,
                          .fields = fields};
  return {.time = time, .row = {.line = std::string(text), .labels = logql::LokiLabels(record)}};
}

const std::array<logql::LokiLine, 3> kLines = {
    {line("app", 1797825600123000000, "b", Level::kWarn, kFields), line("api", 2, "c"),
     line("app", 1, "a", Level::kWarn)}};

TEST(LokiReplies, EncodesCategorizedLines) {
  const std::string reply = loki_lines(kLines, LabelStyle::kCategorized);
  expect_json(reply, R"({"status":"success","data":{
    "encodingFlags":["categorize-labels"],"resultType":"streams","stats":{},"result":[
      {"stream":{"stream":"api"},"values":[
        ["2","c",{"structuredMetadata":{"detected_level":"unknown"}}]]},
      {"stream":{"stream":"app"},"values":[
        ["1","a",{"structuredMetadata":{"level":"warn","detected_level":"warn"}}]]},
      {"stream":{"stream":"stdout"},"values":[
        ["1797825600123000000","b",{"structuredMetadata":{
          "level":"warn","detected_level":"warn","k8s_pod":"web-1","stream_extracted":"stdout",
          "k8s_pod_extracted":"\uFFFD\"\n","_9":"x"}}]]}]}})");
  // Grafana parses the members in order.
  EXPECT_LT(reply.find("encodingFlags"), reply.find("\"result\""));
  EXPECT_LT(reply.find("resultType"), reply.find("\"result\""));
}

TEST(LokiReplies, EncodesMergedLines) {
  expect_json(loki_lines(std::span(kLines).subspan(1), LabelStyle::kMerged),
              R"({"status":"success","data":{"resultType":"streams","stats":{},"result":[
      {"stream":{"stream":"api","detected_level":"unknown"},"values":[["2","c"]]},
      {"stream":{"stream":"app","level":"warn","detected_level":"warn"},"values":[["1","a"]]}]}})");
  expect_json(loki_lines({}, LabelStyle::kMerged),
              R"({"status":"success","data":{"resultType":"streams","stats":{},"result":[]}})");
}

TEST(LokiReplies, EncodesParsedLabels) {
  std::vector<logql::LokiLine> lines = {line("app", 1, "a")};
  lines[0].row.labels.set("status", "500");
  expect_json(loki_live_lines(lines, LabelStyle::kMerged),
              R"({"streams":[{"stream":{"stream":"app","detected_level":"unknown","status":"500"},
      "values":[["1","a"]]}]})");
  expect_json(loki_live_lines(lines, LabelStyle::kCategorized),
              R"({"encodingFlags":["categorize-labels"],"streams":[{"stream":{"stream":"app"},
      "values":[["1","a",{"structuredMetadata":{"detected_level":"unknown"},
                          "parsed":{"status":"500"}}]]}]})");
}

TEST(LokiReplies, EncodesTailLines) {
  expect_json(loki_live_lines(std::span(kLines).subspan(2), LabelStyle::kMerged),
              R"({"streams":[
      {"stream":{"stream":"app","level":"warn","detected_level":"warn"},"values":[["1","a"]]}]})");
  expect_json(loki_live_lines(std::span(kLines).subspan(2), LabelStyle::kCategorized),
              R"({"encodingFlags":["categorize-labels"],"streams":[{"stream":{"stream":"app"},
      "values":[["1","a",{"structuredMetadata":{"level":"warn","detected_level":"warn"}}]]}]})");
}

TEST(LokiReplies, EncodesMatrixAndVector) {
  const std::vector<logql::LokiSeries> series = {
      {.labels = {{.name = "level", .value = "error"}},
       .points = {{.time = 1797825600000, .value = 3}, {.time = 1797825600500, .value = 0.25}}},
      {.labels = {}, .points = {}}};
  expect_json(loki_matrix(series), R"({"status":"success","data":{"resultType":"matrix","stats":{},
    "result":[{"metric":{"level":"error"},
               "values":[[1797825600,"3"],[1797825600.5,"0.25"]]},
              {"metric":{},"values":[]}]}})");
  expect_json(loki_vector(series), R"({"status":"success","data":{"resultType":"vector","stats":{},
    "result":[{"metric":{"level":"error"},
               "value":[1797825600.5,"0.25"]}]}})");
}

TEST(LokiReplies, EncodesLabelsSeriesAndDetectedFields) {
  const std::vector<std::string> names = {"app", "web"};
  expect_json(loki_names(names), R"({"status":"success","data":["app","web"]})");
  const std::vector<std::vector<Field>> series = {{{.name = "stream", .value = "app"}}, {}};
  expect_json(loki_series(series), R"({"status":"success","data":[{"stream":"app"},{}]})");
  const std::vector<DetectedField> detected = {
      {.name = "a_b", .type = "int", .values = {"1", "2", "3"}, .parser = ""},
      {.name = "c", .type = "string", .values = {"x"}, .parser = "json"}};
  expect_json(
      loki_detected_labels(detected),
      R"({"detectedLabels":[{"label":"a_b","cardinality":3},{"label":"c","cardinality":1}]})");
  expect_json(loki_detected_fields(detected),
              R"({"fields":[{"label":"a_b","type":"int","cardinality":3,"parsers":null},
                  {"label":"c","type":"string","cardinality":1,"parsers":["json"]}]})");
  expect_json(loki_detected_values(names), R"({"values":["app","web"]})");
}

TEST(LokiReplies, EncodesStatsBuildInfoAndErrors) {
  expect_json(loki_stats({.streams = 1, .chunks = 2, .bytes = 3, .entries = 4}),
              R"({"streams":1,"chunks":2,"bytes":3,"entries":4})");
  const auto info = boost::json::parse(loki_build_info("3.0.0"));
  EXPECT_EQ(info.at("version"), "3.0.0");
  EXPECT_EQ(info.at("data").at("version"), "3.0.0");
  expect_json(
      loki_error("not_found", "no \"x\""),
      R"({"status":"error","errorType":"not_found","error":"no \"x\"","message":"no \"x\""})");
}

}  // namespace
}  // namespace lignum::server::http::loki_replies_test
