// Tests the Loki read endpoints that Grafana and logcli use, on lines sent through the push API.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <string>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include "tests/server/http/http_client.h"
#include "tests/server/http/http_service_fixture.h"

namespace lignum::server::http::loki_read_test {
namespace {

namespace json = boost::json;

constexpr std::string_view kRange = "start=1797912000&end=1797913000";
constexpr std::string_view kInstant = "time=1797913000";

std::string escaped(std::string_view text) {
  std::string out;
  for (const char c : text) out += fmt::format("%{:02x}", static_cast<unsigned char>(c));
  return out;
}

class LokiReadTest : public HttpServiceTest {
 protected:
  LokiReadTest() {
    const HttpReply pushed = call("POST", "/loki/api/v1/push", R"({"streams":[
      {"stream":{"app":"shop","host":"a"},"values":[
        ["1797912751000000001","level=error status=500 took=1.5s path=/pay"],
        ["1797912751000000002","level=error status=502 took=500ms path=/pay"]]},
      {"stream":{"app":"shop","host":"b"},"values":[
        ["1797912751000000003","level=info status=200 took=10ms path=/cart"]]},
      {"stream":{"app":"json"},"values":[
        ["1797912752000000000","{\"status\":500,\"path\":\"/pay\"}"],
        ["1797912752000000000","{\"status\":200,\"path\":\"/cart\"}"]]}]})",
                                  kJson);
    EXPECT_EQ(pushed.status, 204) << pushed.body;
  }
  [[nodiscard]] json::value ask(std::string_view what, std::string_view parameters = "") const {
    const HttpReply reply =
        call("GET", fmt::format("/loki/api/v1/{}?{}&{}", what, what == "query" ? kInstant : kRange,
                                parameters));
    EXPECT_EQ(reply.status, 200) << what << ": " << reply.body;
    boost::system::error_code error;
    return json::parse(reply.body, error);
  }
  // Returns the text of the matching lines, oldest first.
  [[nodiscard]] std::vector<std::string> lines(std::string_view query) const {
    const json::value reply =
        ask("query_range", fmt::format("direction=forward&query={}", escaped(query)));
    std::vector<std::string> texts;
    for (const json::value& stream : reply.at("data").at("result").as_array()) {
      for (const json::value& value : stream.at("values").as_array()) {
        texts.emplace_back(value.at(1).as_string());
      }
    }
    return texts;
  }
  // Returns one line per series, as in {"path":"/pay"} 2.
  [[nodiscard]] std::string numbers(std::string_view query) const {
    const json::value reply = ask("query", fmt::format("query={}", escaped(query)));
    std::string out;
    for (const json::value& series : reply.at("data").at("result").as_array()) {
      out += json::serialize(series.at("metric")) + ' ' +
             std::string(series.at("value").at(1).as_string()) + '\n';
    }
    return out;
  }
  [[nodiscard]] std::string list(std::string_view what, std::string_view query = "") const {
    const std::string parameter = query.empty() ? "" : "query=" + escaped(query);
    return json::serialize(ask(what, parameter).at("data"));
  }
};

TEST_F(LokiReadTest, FiltersOnParsedNumbers) {
  using ::testing::SizeIs;
  EXPECT_THAT(lines(R"({app="shop"} | logfmt | status>=500)"), SizeIs(2));
  EXPECT_THAT(lines(R"({app="shop"} | logfmt | status="500")"), SizeIs(1));
  EXPECT_THAT(lines(R"({app="shop"} | logfmt | took>100ms | host="a")"), SizeIs(2));
  EXPECT_THAT(lines(R"({app="json"} | json | status>=500)"), SizeIs(1));
  EXPECT_THAT(lines(R"({stream="shop"} | logfmt | status>=500 | line_format "{{.path}}")"),
              ::testing::ElementsAre("/pay", "/pay"));
}

TEST_F(LokiReadTest, GroupsSeriesByParsedLabels) {
  EXPECT_EQ(numbers(R"(sum by (path) (count_over_time({app="shop"} | logfmt [10m])))"),
            "{\"path\":\"/cart\"} 1\n{\"path\":\"/pay\"} 2\n");
  EXPECT_EQ(numbers(R"(sum by (path) (count_over_time({app="json"} | json [10m])))"),
            "{\"path\":\"/cart\"} 1\n{\"path\":\"/pay\"} 1\n");
  EXPECT_EQ(numbers(R"(sum by (host) (count_over_time({app="shop"} [10m])))"),
            "{\"host\":\"a\"} 2\n{\"host\":\"b\"} 1\n");
  EXPECT_EQ(numbers(R"(sum(count_over_time({app="shop"} [10m])))"), "{} 3\n");
  EXPECT_EQ(numbers(R"(count(count_over_time({app="shop"} [10m])))"), "{} 2\n");
  EXPECT_EQ(numbers(R"(topk(1, sum by (path) (count_over_time({app="shop"} | logfmt [10m]))))"),
            "{\"path\":\"/pay\"} 2\n");
  EXPECT_EQ(numbers(R"(count(sum by (path) (rate({app="shop"} | logfmt [10m]))))"), "{} 2\n");
  EXPECT_EQ(numbers(R"(sum by (app) (bytes_over_time({app="json"} [10m])))"),
            "{\"app\":\"json\"} 57\n");
}

TEST_F(LokiReadTest, AggregatesUnwrappedValues) {
  constexpr std::string_view kTook = R"({app="shop"} | logfmt | unwrap duration(took) [10m])";
  const auto of = [&](std::string_view function) {
    return numbers(fmt::format("{}({}) by (path)", function, kTook));
  };
  EXPECT_EQ(of("sum_over_time"), "{\"path\":\"/cart\"} 0.01\n{\"path\":\"/pay\"} 2\n");
  EXPECT_EQ(of("avg_over_time"), "{\"path\":\"/cart\"} 0.01\n{\"path\":\"/pay\"} 1\n");
  EXPECT_EQ(of("max_over_time"), "{\"path\":\"/cart\"} 0.01\n{\"path\":\"/pay\"} 1.5\n");
  EXPECT_EQ(of("min_over_time"), "{\"path\":\"/cart\"} 0.01\n{\"path\":\"/pay\"} 0.5\n");
  EXPECT_EQ(numbers(R"(max(max_over_time({app="shop"} | logfmt | unwrap status [10m])))"),
            "{} 502\n");
}

TEST_F(LokiReadTest, ListsLabelsAndTheirValues) {
  EXPECT_EQ(list("labels"), R"(["app","host","level","service_name","stream"])");
  EXPECT_EQ(list("labels", R"({app="json"})"), R"(["app","service_name","stream"])");
  EXPECT_EQ(list("label/app/values"), R"(["json","shop"])");
  EXPECT_EQ(list("label/stream/values"), R"(["json","shop"])");
  EXPECT_EQ(list("label/host/values", R"({app="shop"})"), R"(["a","b"])");
  EXPECT_EQ(list("label/host/values", R"({app="json"})"), "[]");
  EXPECT_EQ(list("label/level/values"), R"(["error","info"])");
  EXPECT_EQ(list("label/nothing/values"), "[]");
  // This range ends before the first line.
  const HttpReply earlier = call("GET", "/loki/api/v1/label/app/values?start=1000&end=2000");
  EXPECT_EQ(json::serialize(json::parse(earlier.body).at("data")), "[]");
  EXPECT_EQ(json::serialize(ask("series", "match[]=" + escaped(R"({app="shop"})")).at("data")),
            R"([{"app":"shop","host":"a","level":"error","service_name":"shop","stream":"shop"},)"
            R"({"app":"shop","host":"b","level":"info","service_name":"shop","stream":"shop"}])");
}

TEST_F(LokiReadTest, DetectsFieldsInTheLine) {
  const std::string parameter = "query=" + escaped(R"({app="shop"})");
  const std::string fields = json::serialize(ask("detected_fields", parameter));
  EXPECT_THAT(fields,
              ::testing::AllOf(
                  ::testing::HasSubstr(
                      R"({"label":"status","type":"int","cardinality":3,"parsers":["logfmt"]})"),
                  ::testing::HasSubstr(
                      R"({"label":"took","type":"duration","cardinality":3,"parsers":["logfmt"]})"),
                  ::testing::HasSubstr(
                      R"({"label":"host","type":"string","cardinality":2,"parsers":null})")));
  EXPECT_EQ(json::serialize(ask("detected_field/path/values", parameter)),
            R"({"values":["/cart","/pay"]})");
  EXPECT_THAT(json::serialize(ask("detected_labels", parameter)),
              ::testing::HasSubstr(R"({"label":"host","cardinality":2})"));
  EXPECT_THAT(json::serialize(ask("index/volume", "targetLabels=host&" + parameter)),
              ::testing::HasSubstr(R"("metric":{"host":"a"})"));
}

// Kubernetes agents use the label "stream" for stdout and stderr.
TEST_F(LokiReadTest, StreamLabelCanMatchField) {
  using ::testing::ElementsAre;
  ASSERT_EQ(call("POST", "/loki/api/v1/push", R"({"streams":[
      {"stream":{"app":"pod","stream":"stderr"},"values":[["1797912751000000000","bad"]]},
      {"stream":{"app":"pod","stream":"stdout"},"values":[["1797912752000000000","good"]]}]})",
                 kJson)
                .status,
            204);
  EXPECT_THAT(lines(R"({app="pod",stream="stderr"})"), ElementsAre("bad"));
  EXPECT_THAT(lines(R"({app="pod",stream!="stderr"})"), ElementsAre("good"));
  EXPECT_THAT(lines(R"({stream="pod",stream_extracted="stderr"})"), ElementsAre("bad"));
  EXPECT_EQ(numbers(R"(sum(count_over_time({app="pod",stream="stderr"}[10m])))"), "{} 1\n");
}

TEST_F(LokiReadTest, RejectsUnsupportedFunction) {
  const HttpReply reply = call("GET", "/loki/api/v1/query?query=" + escaped("abs(rate({}[1m]))"));
  EXPECT_EQ(reply.status, 400);
  EXPECT_THAT(reply.body, ::testing::HasSubstr("'abs' is not supported"));
}

}  // namespace
}  // namespace lignum::server::http::loki_read_test
