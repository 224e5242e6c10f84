// Tests the HTTP API against a node that runs in the test process.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>

#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/address_v4.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/beast/core/buffers_to_string.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/websocket/stream.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>
#include <span>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include "raft/base/error.h"
#include "server/app/app.h"
#include "server/http/exchange.h"
#include "storage/format/compression.h"
#include "tests/server/http/http_client.h"
#include "tests/server/http/http_service_fixture.h"

namespace lignum::server::http::http_service_test {
namespace {

namespace asio = boost::asio;
using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;

std::string gzip(std::string_view text) {
  const auto compressed = compress(Codec::kGzip, std::as_bytes(std::span(text)));
  return {reinterpret_cast<const char*>(compressed->data()), compressed->size()};
}

TEST_F(HttpServiceTest, AppendsLinesAndReadsThemInOrder) {
  const HttpReply sent = call("POST", kRecords, "first\n2026-12-01 10:00:00 ERROR second\n");
  EXPECT_EQ(sent.status, 200);
  EXPECT_THAT(sent.body, HasSubstr("\"records\":2"));
  const HttpReply read = call("GET", kRecords);
  EXPECT_TRUE(read.complete);
  EXPECT_EQ(count(read.body, "\n"), 2U);
  EXPECT_LT(read.body.find("first"), read.body.find("second"));
  EXPECT_THAT(read.body,
              AllOf(HasSubstr(R"("level":"error")"), HasSubstr(R"("event_time":"2026-12-01T)")));
  EXPECT_EQ(count(call("GET", std::string(kRecords) + "?query=level:error").body, "\n"), 1U);
  EXPECT_THAT(call("GET", std::string(kRecords) + "?reverse=true&limit=1").body,
              HasSubstr("second"));
}

TEST_F(HttpServiceTest, LogsClientThatCreatesStream) {
  ::testing::internal::CaptureStderr();
  start("info");
  EXPECT_EQ(call("PUT", "/v1/streams/one", "", "User-Agent: alice\r\n").status, 200);
  EXPECT_EQ(call("POST", "/v1/streams/two/records", "a\n", "User-Agent: bob\r\n").status, 200);
  app.reset();
  const std::string log = ::testing::internal::GetCapturedStderr();
  EXPECT_THAT(log, AllOf(HasSubstr(" client=alice action=\"create stream\" name=one outcome=done"),
                         HasSubstr(" client=bob action=\"create stream\" name=two outcome=done")));
}

// Right after a restart, the node has not yet loaded the users.
TEST_F(HttpServiceTest, WildcardReadWorksImmediatelyAfterRestart) {
  ASSERT_EQ(call("POST", kRecords, "a\n").status, 200);
  start("error");
  EXPECT_EQ(count(call("GET", "/v1/streams/*/records").body, "\n"), 1U);
}

TEST_F(HttpServiceTest, KeepsLinesThatAreNotValidJson) {
  const HttpReply sent =
      call("POST", kRecords, "{\"msg\":\"a\",\"level\":\"warn\"}\npanic: oops\n", kLines);
  EXPECT_EQ(sent.status, 200);
  EXPECT_EQ(call("POST", kRecords, "[{\"msg\":\"b\"},\n {\"msg\":\"c\"}]", kJson).status, 200);
  const std::string read = call("GET", kRecords).body;
  EXPECT_EQ(count(read, "\n"), 4U);
  EXPECT_THAT(read,
              AllOf(HasSubstr("panic: oops"), HasSubstr("parse_error"), HasSubstr(R"("msg":"c")")));
}

TEST_F(HttpServiceTest, BorrowedAndCopiedJsonLinesGiveTheSameRecords) {
  std::string wide = "{";
  for (int i = 0; i < 1021; ++i) wide += R"("a":1,)";
  const std::string body =
      R"({"msg":"a\tb","k":"\u00e9","n\u0061me":[1, 2],"level":"loud"})"
      "\n{}\n{\"a\":1,\"a\":\"\xff\"}\r\n{\"a\":1e999,\"lvl\":\"warn\"}\n{\"a\":\n" +
      wide +
      R"("b":2})"
      "\n"
      R"({"MESSAGE":[104,105]})";
  const auto stored = [&](const std::string& stream, const std::string& head) {
    const std::string target = "/v1/streams/" + stream + "/records";
    EXPECT_EQ(call("POST", target + "?field=host=web1&key_field=k&level=debug", body, head).status,
              200);
    std::multiset<std::string> records;
    std::istringstream lines(call("GET", target).body);
    for (std::string line; std::getline(lines, line);) {
      // The place of the tenant counts as a field.
      if (const auto at = line.find("1024 fields"); at != std::string::npos) line[at + 3] = '3';
      records.insert(line.substr(line.find("\"level\"")));
    }
    return records;
  };
  const auto borrowed = stored("borrowed", std::string(kLines));
  EXPECT_EQ(borrowed.size(), 7U);
  // The records of a tenant are copied, and this tenant adds no field.
  EXPECT_EQ(borrowed, stored("copied", std::string(kLines) + "X-Scope-OrgID: fake\r\n"));
}

TEST_F(HttpServiceTest, RecordsOfARequestShareOneBatch) {
  // The records for a stream that the client has yet to look up wait for each other anyway.
  ASSERT_EQ(call("POST", kRecords, "first").status, 200);
  std::string body;
  for (int i = 0; i < 900; ++i) body += "line\n";
  ASSERT_EQ(call("POST", kRecords, body).status, 200);
  const std::string read = call("GET", std::string(kRecords) + "?query=line").body;
  const std::size_t time = read.find("append_time");
  EXPECT_EQ(count(read, read.substr(time, read.find(',', time) - time)), 900U);
}

TEST_F(HttpServiceTest, RetriedProducerRequestIsAppendedOnce) {
  const std::string made = call("POST", "/v1/producers").body;
  const std::string id = made.substr(made.find(':') + 1, made.find('}') - made.find(':') - 1);
  const std::string target = fmt::format("{}?producer={}&sequence=", kRecords, id);
  const HttpReply first = call("POST", target + "0", "a\nb\n");
  EXPECT_EQ(first.status, 200) << first.body;
  const HttpReply again = call("POST", target + "0", "a\nb\n");
  EXPECT_THAT(again.body, HasSubstr("\"duplicate\":true"));
  EXPECT_EQ(call("POST", target + "2", "c\n").status, 200);
  EXPECT_EQ(call("POST", target + "7", "d\n").status, 409);
  EXPECT_EQ(count(call("GET", kRecords).body, "\n"), 3U);
}

TEST_F(HttpServiceTest, EventStreamResumesWithoutLossOrDuplicates) {
  ASSERT_EQ(call("POST", kRecords, "a1\na2\na3\n").status, 200);
  std::string seen;
  {
    HttpClient reader(app->http_port());
    reader.send(
        fmt::format("GET {}?last=3 HTTP/1.1\r\nHost: localhost\r\n{}\r\n", kRecords, kEvents));
    seen = reader.receive_until("\ndata: ", 3);
    // Waits for the end of the last event.
    seen = reader.receive_until("\nid: ", 2);
  }
  ASSERT_EQ(count(seen, "data: {"), 3U);
  const std::size_t at = seen.rfind("\nid: ") + 5;
  const std::string cursor = seen.substr(at, seen.find('\n', at) - at);
  ASSERT_EQ(call("POST", kRecords, "b1\nb2\n").status, 200);
  HttpClient reader(app->http_port());
  reader.send(fmt::format("GET {} HTTP/1.1\r\nHost: localhost\r\n{}Last-Event-ID: {}\r\n\r\n",
                          kRecords, kEvents, cursor));
  const std::string resumed = reader.receive_until("data: {", 2);
  EXPECT_THAT(resumed, AllOf(HasSubstr("b1"), HasSubstr("b2"), Not(HasSubstr("a3"))));
  EXPECT_EQ(count(resumed, "data: {"), 2U);
}

TEST_F(HttpServiceTest, InvalidRequestsGetSpecificErrors) {
  struct Case {
    std::string_view method;
    std::string_view target;
    int status;
    std::string_view message;
  };
  constexpr std::array kCases = {
      Case{.method = "GET",
           .target = "/v1/streams/nix/records",
           .status = 404,
           .message = "'nix' does not exist"},
      Case{.method = "GET",
           .target = "/v1/streams/nix/records?limt=1",
           .status = 400,
           .message = "unknown parameter 'limt'"},
      Case{.method = "GET",
           .target = "/v1/streams/nix/records?query=level:wran",
           .status = 400,
           .message = "character 7"},
      Case{.method = "GET",
           .target = "/v1/streams/nix/records?since=soon",
           .status = 400,
           .message = "since: "},
      Case{.method = "GET",
           .target = "/v1/streams/nix/records?since=1h&last=5",
           .status = 400,
           .message = "use one of them"},
      Case{.method = "GET",
           .target = "/v1/streams/nix/records?from=5",
           .status = 400,
           .message = "requires shard"},
      Case{.method = "GET",
           .target = "/v1/streams/%zz/records",
           .status = 400,
           .message = "invalid escape"},
      Case{.method = "GET", .target = "/v1/nothing", .status = 404, .message = "streams are at"},
      Case{.method = "POST", .target = "/v1/streams/app", .status = 405, .message = "use GET, PUT"},
      Case{.method = "PUT", .target = "/v1/streams/a b", .status = 400, .message = "HTTP"},
      Case{.method = "PUT", .target = "/v1/streams/a%20b", .status = 400, .message = "name"},
      Case{.method = "POST",
           .target = "/v1/streams/app/records?level=wran",
           .status = 400,
           .message = "'wran' is not a valid level"},
      Case{.method = "POST",
           .target = "/v1/streams/app/records?producer=5",
           .status = 400,
           .message = "must be specified together"},
      Case{.method = "POST",
           .target = "/v1/streams/app/records?create=false",
           .status = 404,
           .message = "does not exist"},
  };
  for (const Case& each : kCases) {
    const HttpReply reply = call(each.method, each.target);
    EXPECT_EQ(reply.status, each.status) << each.target << ": " << reply.body;
    EXPECT_THAT(reply.body, HasSubstr(each.message)) << each.target;
  }
}

TEST_F(HttpServiceTest, RejectsCrossSiteRequests) {
  const std::string lines = "a\n";
  EXPECT_EQ(call("POST", kRecords, lines, "Origin: http://evil.example\r\n").status, 403);
  EXPECT_EQ(call("POST", kRecords, lines, "Origin: null\r\n").status, 403);
  EXPECT_EQ(call("POST", kRecords, lines, "Origin: http://localhost\r\n").status, 200);
  // Other sites may still link to the web UI.
  constexpr std::string_view kForeign = "Sec-Fetch-Site: cross-site\r\n";
  EXPECT_EQ(call("GET", "/v1/streams", "", kForeign).status, 403);
  EXPECT_EQ(call("GET", "/", "", kForeign).status, 200);
  HttpClient client(app->http_port());
  client.send("GET /v1/streams HTTP/1.1\r\nHost: evil.example\r\n\r\n");
  EXPECT_EQ(client.receive().status, 403);
}

TEST_F(HttpServiceTest, RejectsOversizedBodies) {
  HttpClient declared(app->http_port());
  declared.send(fmt::format(
      "POST {} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999999\r\n\r\n", kRecords));
  EXPECT_EQ(declared.receive().status, 413);
  // 100 MB of one letter, compressed to 100 kB.
  const std::string bomb = gzip(std::string(std::size_t{100} << 20, 'a'));
  const HttpReply unpacked = call("POST", kRecords, bomb, "Content-Encoding: gzip\r\n");
  EXPECT_EQ(unpacked.status, 413) << unpacked.body;
  EXPECT_EQ(call("POST", kRecords, "x", "Content-Encoding: br\r\n").status, 415);
  EXPECT_EQ(call("POST", kRecords, gzip("a\nb\n"), "Content-Encoding: gzip\r\n").status, 200);
  EXPECT_EQ(count(call("GET", kRecords).body, "\n"), 2U);
}

TEST_F(HttpServiceTest, IdleAndSlowConnectionsDoNotDisturbOthers) {
  constexpr std::size_t kIdle = 400;
  std::vector<std::unique_ptr<HttpClient>> idle;
  for (std::size_t i = 0; i < kIdle; ++i) {
    idle.push_back(std::make_unique<HttpClient>(app->http_port()));
    // Half of the connections have sent a partial request.
    if (i % 2 == 0) idle.back()->send("POST /v1/streams/app/records HTTP/1.1\r\nHost: loc");
  }
  EXPECT_EQ(call("POST", kRecords, "a\n").status, 200);
  idle.front()->send("alhost\r\nContent-Length: 2\r\n\r\nb\n");
  EXPECT_EQ(idle.front()->receive().status, 200);
  // The connection can be reused for another request.
  EXPECT_EQ(idle.front()->call("GET", "/livez").body, "ok\n");
}

TEST_F(HttpServiceTest, SearchesFieldsAndHintsAtMisspelledNames) {
  ASSERT_EQ(
      call("POST", kRecords,
           "{\"msg\":\"failed\",\"id\":\"7f3a\"}\n{\"msg\":\"done\",\"id\":\"0b1c\"}\n", kLines)
          .status,
      200);
  const std::string found = call("GET", std::string(kRecords) + "?query=7f3a").body;
  EXPECT_EQ(count(found, "\n"), 1U);
  EXPECT_THAT(found, HasSubstr("failed"));
  EXPECT_EQ(call("GET", "/v1/streams/app/counts?query=7f3a").body, "{\"records\":1}\n");
  EXPECT_THAT(call("GET", "/v1/streams/a*/hint?query=ids:7").body, HasSubstr("did you mean 'id'?"));
  EXPECT_EQ(call("GET", "/v1/streams/app/hint?query=id:7").body, "{\"hint\":null}\n");
  EXPECT_EQ(call("GET", "/v1/streams/app/hint?query=level:x").status, 400);
}

TEST_F(HttpServiceTest, CountsRecordsByLevelAndOverTime) {
  ASSERT_EQ(
      call("POST", kRecords,
           "2026-12-01 10:00:01 ERROR a\n2026-12-01 10:00:02 INFO b\n2026-12-01 10:01:00 INFO c\n")
          .status,
      200);
  EXPECT_EQ(call("GET", "/v1/streams/app/counts").body, "{\"records\":3}\n");
  EXPECT_THAT(call("GET", "/v1/streams/app/counts?by=level").body,
              HasSubstr(R"({"value":"info","records":2})"));
  const std::string chart = call("GET", "/v1/streams/a*/counts?step=1m").body;
  EXPECT_THAT(chart, AllOf(HasSubstr(R"("levels":{"error":1,"info":1})"),
                           HasSubstr(R"("levels":{"info":1})"), HasSubstr(R"("complete":true)")));
}

TEST_F(HttpServiceTest, CountsRangeByEventTimeOrAppendTime) {
  ASSERT_EQ(call("POST", kRecords, "2020-01-01T10:00:00Z ERROR a\n").status, 200);
  const auto counted = [&](const std::string& range) {
    return call("GET", "/v1/streams/app/counts?" + range);
  };
  EXPECT_EQ(counted("since=2021-01-01").body, "{\"records\":0}\n");
  EXPECT_EQ(counted("since=2021-01-01&range_by=append-time").body, "{\"records\":1}\n");
  EXPECT_EQ(counted("until=2021-01-01&range_by=event-time").body, "{\"records\":1}\n");
  EXPECT_EQ(counted("until=2021-01-01&range_by=append-time").body, "{\"records\":0}\n");
  EXPECT_EQ(counted("range_by=level").status, 400);
}

TEST_F(HttpServiceTest, CountsByFieldsOverTimeAndKeepsTheMostFrequentValues) {
  const auto line = [](std::string_view fields) {
    return R"({"time":"2026-12-01T10:00:01Z","msg":"x")" + std::string(fields) + "}\n";
  };
  ASSERT_EQ(call("PUT", "/v1/streams/app").status / 100, 2);
  const std::string lines = line(R"(,"host":"a","ms":1)") + line(R"(,"host":"a","ms":4)") +
                            line(R"(,"host":"b")") + line("");
  ASSERT_EQ(call("POST", "/v1/streams/app/records", lines).status, 200);
  EXPECT_EQ(call("GET", "/v1/streams/app/counts?by=host&limit=1").body,
            "{\"value\":\"a\",\"records\":2}\n{\"others\":true,\"records\":1}\n"
            "{\"value\":null,\"records\":1}\n");
  EXPECT_THAT(call("GET", "/v1/streams/app/counts?step=1m&by=host&limit=1").body,
              HasSubstr(R"("values":{"a":2},"others":1,"none":1})"));
  EXPECT_THAT(call("GET", "/v1/streams/app/counts?by=1m,host&of=ms").body,
              HasSubstr(R"("host":"a"},"records":2,"numbers":2,"sum":5,"avg":2.5,)"));
  EXPECT_EQ(call("GET", "/v1/streams/app/counts?step=1m&by=host,ms").status, 400);
}

TEST_F(HttpServiceTest, AcceptsOtlpAndLokiPushes) {
  const HttpReply otlp = call("POST", "/v1/logs",
                              R"({"resourceLogs":[{"resource":{"attributes":[{"key":"service.name",
      "value":{"stringValue":"shop"}}]},"scopeLogs":[{"logRecords":[{"severityNumber":17,
      "body":{"stringValue":"payment failed"}}]}]}]})",
                              kJson);
  EXPECT_EQ(otlp.status, 200) << otlp.body;
  EXPECT_THAT(call("GET", "/v1/streams/shop/records").body,
              AllOf(HasSubstr("payment failed"), HasSubstr(R"("level":"error")")));
  const HttpReply loki = call("POST", "/loki/api/v1/push",
                              R"({"streams":[{"stream":{"app":"web","host":"a1"},
      "values":[["1796119200000000000","hello"]]}]})",
                              kJson);
  EXPECT_EQ(loki.status, 204) << loki.body;
  EXPECT_THAT(call("GET", "/v1/streams/web/records?query=host:a1").body, HasSubstr("hello"));
}

// A success status means that the records are on disk.
TEST_F(HttpServiceTest, NeverAcknowledgesUnstoredRecords) {
  struct Case {
    std::string_view target;
    std::string_view head;
    std::string_view body;
    int status;
    std::string_view message;
  };
  constexpr std::string_view kProtobuf = "Content-Type: application/x-protobuf\r\n";
  // NOLINTBEGIN(modernize-use-designated-initializers): a table.
  constexpr std::array kCases = {
      Case{"/v1/logs", kJson, R"({"msg":"lost"})", 400, "'msg' is unknown"},
      Case{"/v1/logs", kProtobuf, R"({"resourceLogs":[]})", 400, "Content-Type"},
      Case{"/v1/logs", kJson, R"({"resourceLogs":[{}]})", 200, "{}"},
      Case{"/v1/logs", kJson,
           R"({"resourceLogs":[{"logs":[1]},{"scopeLogs":[{"logRecords":[{}]}]}]})", 200,
           R"("rejectedLogRecords":"1")"},
      Case{"/loki/api/v1/push", kJson, R"({"msg":"lost"})", 400, "'msg' is unknown"},
      Case{"/loki/api/v1/push", kJson,
           R"({"streams":[{"lines":["lost"]},{"values":[["1","kept"]]}]})", 400,
           "the other records of the request are appended"},
      Case{"/api/prom/push", kJson, R"({"streams":[{"entries":[{"line":"kept"}]}]})", 204, ""},
      Case{kRecords, "Content-Type: application/msgpack\r\n", "\x91\x80", 415,
           "'application/msgpack'"},
      Case{kRecords, "Content-Type: application/cloudevents+json\r\n", R"([{"msg":"kept"}])", 200,
           "\"records\":1"},
  };
  // NOLINTEND(modernize-use-designated-initializers)
  for (const Case& each : kCases) {
    const HttpReply reply = call("POST", each.target, each.body, each.head);
    EXPECT_EQ(reply.status, each.status) << each.body << ": " << reply.body;
    EXPECT_THAT(reply.body, HasSubstr(each.message)) << each.body;
  }
  EXPECT_EQ(call("GET", "/v1/streams/otel/counts").body, "{\"records\":1}\n");
  EXPECT_EQ(call("GET", "/v1/streams/loki/counts").body, "{\"records\":2}\n");
  EXPECT_EQ(call("GET", "/v1/streams/app/counts").body, "{\"records\":1}\n");
}

// Tails a LogQL query over a WebSocket, as Grafana's live mode does.
class LokiReader {
 public:
  LokiReader(std::uint16_t port, const std::string& query) : socket_(io_) {
    socket_.next_layer().connect({asio::ip::address_v4::loopback(), port});
    socket_.handshake("localhost", "/loki/api/v1/tail?query=" + query, error_);
  }
  // Returns the messages up to the first that contains `text`. If the connection ends earlier, the
  // error message is appended.
  std::string read_until(std::string_view text) {
    std::string all;
    while (!error_ && !all.contains(text)) {
      boost::beast::flat_buffer message;
      socket_.read(message, error_);
      all += boost::beast::buffers_to_string(message.data());
    }
    return error_ ? all + error_.message() : all;
  }

 private:
  asio::io_context io_;
  boost::beast::websocket::stream<asio::ip::tcp::socket> socket_;
  boost::system::error_code error_;
};

TEST_F(HttpServiceTest, LokiTailDeliversOldAndNewLinesOnce) {
  ASSERT_EQ(call("POST", kRecords, "old one\nold two\n").status, 200);
  LokiReader reader(app->http_port(), "%7Bstream%3D%22app%22%7D%20%21%3D%20%22ERROR%22");
  const std::string old = reader.read_until("old two");
  EXPECT_THAT(old, AllOf(HasSubstr("old one"), HasSubstr(R"("stream":{"stream":"app")")));
  ASSERT_EQ(call("POST", kRecords, "ERROR this is left out\nnew one\n").status, 200);
  const std::string fresh = reader.read_until("new one");
  EXPECT_THAT(fresh, AllOf(Not(HasSubstr("old")), Not(HasSubstr("left out"))));
  // The tail also picks up a stream that is created later.
  LokiReader later(app->http_port(), "%7Bstream%3D~%22la.%2B%22%7D");
  ASSERT_EQ(call("POST", "/v1/streams/later/records", "hello\n").status, 200);
  EXPECT_THAT(later.read_until("hello"), HasSubstr("later"));
  EXPECT_TRUE(app->stop());
  EXPECT_THAT(reader.read_until("?"), Not(HasSubstr("values")));
}

TEST_F(HttpServiceTest, LokiTailRequiresWebSocketAndLogQuery) {
  ASSERT_EQ(call("POST", kRecords, "a\n").status, 200);
  const HttpReply plain = call("GET", "/loki/api/v1/tail?query=%7Bstream%3D%22app%22%7D");
  EXPECT_EQ(plain.status, 400);
  EXPECT_THAT(plain.body, HasSubstr("WebSocket"));
  const HttpReply numbers = call("GET", "/loki/api/v1/tail?query=vector(1)%2Bvector(1)");
  EXPECT_EQ(numbers.status, 400);
  EXPECT_THAT(numbers.body, HasSubstr("requires a log query"));
}

TEST_F(HttpServiceTest, StopsPromptlyWithActiveTails) {
  ASSERT_EQ(call("POST", kRecords, "a\n").status, 200);
  HttpClient reader(app->http_port());
  reader.send(
      fmt::format("GET {}?last=1 HTTP/1.1\r\nHost: localhost\r\n{}\r\n", kRecords, kEvents));
  ASSERT_FALSE(reader.receive_until("data: {", 1).empty());
  EXPECT_TRUE(app->stop());
  EXPECT_TRUE(reader.receive_until("data: {", 2).empty());
}

TEST(HttpErrorReply, HasStableCodeAndStatus) {
  EXPECT_EQ(reply_to(Error(Errc::kNotFound, "gone")).body,
            "{\"error\":\"gone\",\"code\":\"not_found\"}\n");
  EXPECT_EQ(json_error_code(Errc::kOtherHistory), "history_diverged");
  EXPECT_EQ(json_error_code(Errc::kSkew), "clock_skew");
  EXPECT_EQ(json_error_code(Errc::kUnsupportedMedia), "unsupported_media_type");
  EXPECT_EQ(reply_to(Error(Errc::kUnsupported, "")).status, 501U);
  EXPECT_EQ(reply_to(Error(Errc::kUnsupportedMedia, "")).status, 415U);
}

TEST_F(HttpServiceTest, ServesStatusStreamSettingsMetricsAndWebUi) {
  EXPECT_EQ(call("GET", "/readyz").status, 200);
  // The node's address reaches the cluster metadata shortly after startup.
  std::string cluster;
  for (int tries = 0; tries < 20'000 && !cluster.contains("\"failure_tolerance\":0"); ++tries) {
    cluster = call("GET", "/v1/cluster").body;
  }
  EXPECT_THAT(cluster, HasSubstr("\"failure_tolerance\":0"));
  const HttpReply created = call("PUT", "/v1/streams/two", R"({"shard_count":2,"retention":"3d"})");
  EXPECT_THAT(created.body, AllOf(HasSubstr("\"shard_count\":2"), HasSubstr("259200000")));
  const HttpReply other = call("PUT", "/v1/streams/two",
                               R"({"shard_count":3,"retention":"12h","retention_bytes":"1kB"})");
  EXPECT_EQ(other.status, 409);
  EXPECT_THAT(other.body, HasSubstr("'two' exists with shards = 2, not 3, retention = 3d, not 12h, "
                                    "retention_bytes = unlimited, not 1000B"));
  EXPECT_THAT(call("PUT", "/v1/streams/three", R"({"retention_bytes":50})").body,
              HasSubstr("write 50GiB, or 50B"));
  EXPECT_THAT(call("GET", "/v1/streams?counters=true").body, HasSubstr("\"appended_records\":0"));
  EXPECT_THAT(call("GET", "/metrics").body,
              AllOf(HasSubstr("lignum_raft_group_is_leader{group=\"0\"} 1"),
                    HasSubstr("lignum_raft_group_has_leader{group=\"0\"} 1"),
                    HasSubstr("lignum_cluster_nodes 1"),
                    HasSubstr("lignum_pool_capacity_bytes{pool=\"memory\"} "),
                    HasSubstr("lignum_pool_capacity_slots{pool=\"live_tails\"} 256"),
                    HasSubstr("lignum_append_duration_seconds_bucket")));
  const HttpReply page = call("GET", "/");
  EXPECT_THAT(page.head, HasSubstr("Content-Security-Policy: default-src 'none'"));
  EXPECT_THAT(page.body, AllOf(HasSubstr("<title>"), HasSubstr("</html>")));
}

}  // namespace
}  // namespace lignum::server::http::http_service_test
