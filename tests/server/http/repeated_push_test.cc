// Tests deduplication of Loki and OTLP pushes that are retried because the response was lost.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include <fmt/format.h>
#include "net/client/client.h"
#include "tests/server/http/http_client.h"
#include "tests/server/http/http_service_fixture.h"

namespace lignum::server::http::repeated_push_test {
namespace {

constexpr std::string_view kPush = "/loki/api/v1/push";

class RepeatedPushTest : public HttpServiceTest {
 protected:
  void push(const std::string& body) const {
    const HttpReply reply = call("POST", kPush, body, kJson);
    EXPECT_EQ(reply.status, 204) << reply.body;
  }
  void send(const std::string& body) const {
    const HttpReply reply = call("POST", "/v1/logs", body, kJson);
    EXPECT_EQ(reply.status, 200) << reply.body;
  }
  [[nodiscard]] std::string records(std::string_view stream) const {
    return call("GET", fmt::format("/v1/streams/{}/counts", stream)).body;
  }
};

std::string lines(std::string_view values, std::string_view app = "shop") {
  return fmt::format(R"({{"streams":[{{"stream":{{"app":"{}"}},"values":[{}]}}]}})", app, values);
}
std::string log(std::string_view time, std::string_view text) {
  return fmt::format(R"({{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[
      {{"timeUnixNano":"{}","body":{{"stringValue":"{}"}}}}]}}]}}]}})",
                     time, text);
}

TEST_F(RepeatedPushTest, RetriedLokiPushIsStoredOnce) {
  const std::string both = R"(["1797912751000000000","refused"],["1797912751000000000","refused"])";
  for (int i = 0; i < 3; ++i) push(lines(both));
  EXPECT_EQ(records("shop"), "{\"records\":2}\n") << "equal lines of one request are two";
  // A line with a different time, text or label is not a duplicate.
  push(lines(R"(["1797912751000000001","refused"])"));
  push(lines(R"(["1797912751000000000","accepted"])"));
  push(R"({"streams":[{"stream":{"app":"shop","host":"a"},
                       "values":[["1797912751000000000","refused"]]}]})");
  EXPECT_EQ(records("shop"), "{\"records\":5}\n");
  // The deduplication state is in the log, so it survives a restart.
  start("error");
  push(lines(both));
  EXPECT_EQ(records("shop"), "{\"records\":5}\n");
  // A line without a timestamp cannot be recognized as a duplicate.
  for (int i = 0; i < 2; ++i) push(lines(R"(["0","refused"])"));
  EXPECT_EQ(records("shop"), "{\"records\":7}\n");
}

// An agent that was killed rereads the end of its file.
TEST_F(RepeatedPushTest, OverlappingPushesStoreEachLineOnce) {
  constexpr std::string_view kA = R"(["1797912751000000001","a"])";
  constexpr std::string_view kB = R"(["1797912751000000002","b"])";
  constexpr std::string_view kC = R"(["1797912751000000003","c"])";
  push(lines(fmt::format("{},{}", kA, kB)));
  for (int i = 0; i < 2; ++i) push(lines(fmt::format("{},{}", kB, kC)));
  push(lines(fmt::format("{},{}", kC, kA)));
  EXPECT_EQ(records("shop"), "{\"records\":3}\n");
  push(lines(kA, "other"));
  EXPECT_EQ(records("other"), "{\"records\":1}\n");
}

TEST_F(RepeatedPushTest, DeletedLinesCanBePushedAgain) {
  const std::string both = lines(R"(["1797912751000000001","a"],["1797912751000000002","b"])");
  const std::string more = lines(R"(["1797912751000000002","b"],["1797912751000000003","c"])");
  push(both);
  const auto client = Client::connect({.endpoints = {fmt::format("127.0.0.1:{}", app->port())}});
  ASSERT_TRUE(client) << client.error().message();
  const auto stream = (*client)->describe_stream("shop");
  ASSERT_TRUE(stream) << stream.error().message();
  for (const auto& shard : stream->shards) {
    ASSERT_TRUE((*client)->trim("shop", shard.number, shard.next));
  }
  EXPECT_EQ(records("shop"), "{\"records\":0}\n");
  push(more);
  EXPECT_EQ(records("shop"), "{\"records\":2}\n");
  push(both);
  EXPECT_EQ(records("shop"), "{\"records\":3}\n");
  ASSERT_TRUE((*client)->delete_stream("shop"));
  // The push fails if the node's routing table still has the stream; the client then retries.
  const auto status = call("POST", kPush, both, kJson).status;
  EXPECT_TRUE(status == 204 || status == 503) << status;
  push(both);
  EXPECT_EQ(records("shop"), "{\"records\":2}\n");
}

TEST_F(RepeatedPushTest, RetriedOtlpRecordsAreStoredOnce) {
  for (int i = 0; i < 3; ++i) send(log("1797912751000000001", "refused"));
  EXPECT_EQ(records("otel"), "{\"records\":1}\n");
  // With a timestamp in whole seconds, these may be two distinct events.
  for (int i = 0; i < 2; ++i) send(log("1797912751000000000", "refused"));
  EXPECT_EQ(records("otel"), "{\"records\":3}\n");
}

TEST_F(RepeatedPushTest, EqualOtlpRequestsWithinOneMillisecondAreAllStored) {
  for (int i = 0; i < 3; ++i) send(log("1797912751123000000", "refused"));
  EXPECT_EQ(records("otel"), "{\"records\":3}\n");
  for (int i = 0; i < 2; ++i) {
    send(R"({"resourceLogs":[{"scopeLogs":[{"logRecords":[
        {"timeUnixNano":"1797912751123000000"},{"timeUnixNano":"1797912751124000000"}]}]}]})");
  }
  EXPECT_EQ(records("otel"), "{\"records\":5}\n") << "with two timestamps it is a retry";
}

TEST_F(RepeatedPushTest, RequestLargerThanBatchIsStoredOnce) {
  std::string values;
  for (int i = 0; i < 40; ++i) {
    values += fmt::format(R"({}["17979127510000000{:02}","{}"])", i == 0 ? "" : ",", i,
                          std::string(100'000, 'x'));
  }
  // This line exceeds the record size limit.
  values += fmt::format(R"(,["1797912751000000099","{}"])", std::string(3'000'000, 'y'));
  push(lines(values));
  const std::string once = records("shop");
  push(lines(values));
  EXPECT_EQ(records("shop"), once);
  EXPECT_THAT(call("GET", "/v1/streams/shop/counts?query=-partial_message:*").body,
              ::testing::HasSubstr(":40}"));
}

TEST_F(RepeatedPushTest, ConcurrentRetriesAreStoredOnce) {
  push(lines(R"(["1797912751000000000","first"])"));
  std::vector<std::thread> clients;
  for (int i = 0; i < 8; ++i) {
    clients.emplace_back([&] { push(lines(R"(["1797912752000000000","second"])")); });
  }
  for (std::thread& client : clients) client.join();
  EXPECT_EQ(records("shop"), "{\"records\":2}\n");
}

}  // namespace
}  // namespace lignum::server::http::repeated_push_test
