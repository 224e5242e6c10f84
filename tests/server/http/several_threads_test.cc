// Tests a node that has several HTTP threads and internal clients.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <deque>
#include <filesystem>
#include <fstream>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "tests/server/http/http_client.h"
#include "tests/server/http/http_service_fixture.h"

namespace lignum::server::http::several_threads_test {
namespace {

class SeveralThreadsTest : public HttpServiceTest {
 protected:
  static constexpr std::size_t kLoops = 4;

  SeveralThreadsTest() {
    reactors = 2 * kLoops - 1;
    start("error");
  }

  static std::size_t threads_named(std::string_view wanted) {
    std::size_t found = 0;
    for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
      std::string name;
      std::ifstream(task.path() / "comm") >> name;
      if (name == wanted) ++found;
    }
    return found;
  }

  // Sends one line in each of three ways, and checks that a search then finds all three.
  static void write_and_search(HttpClient& client, std::size_t sender, std::size_t round) {
    const std::string text = fmt::format("sent{}x{}x", sender, round);
    const std::string push = fmt::format(
        R"({{"streams":[{{"stream":{{"app":"app","pod":"{}"}},"values":[["{}","{}"]]}}]}})", sender,
        1797912751000000000 + round, text);
    EXPECT_EQ(client.call("POST", "/loki/api/v1/push", push, kJson).status, 204);
    const std::string bulk = fmt::format("{{\"create\":{{}}}}\n{{\"message\":\"{}\"}}\n", text);
    EXPECT_EQ(client.call("POST", "/es/app/_bulk", bulk, kLines).status, 200);
    EXPECT_EQ(client.call("POST", kRecords, text).status, 200);
    EXPECT_EQ(client.call("GET", "/v1/streams/app/counts?query=" + text).body, "{\"records\":3}\n");
  }
};

TEST_F(SeveralThreadsTest, ConcurrentWritesReachEverySearchAndTail) {
  constexpr std::size_t kSenders = 2 * kLoops;
  constexpr std::size_t kRounds = 10;
  constexpr std::size_t kSent = 3 * kSenders * kRounds;
  ASSERT_EQ(call("POST", kRecords, "first").status, 200);
  std::deque<HttpClient> tails;
  for (std::size_t i = 0; i < kLoops; ++i) {
    tails.emplace_back(app->http_port())
        .send("GET /v1/streams/app/records?follow=true&last=1 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    ASSERT_NE(tails.back().receive_until("first", 1), "");
  }
  std::vector<std::thread> senders;
  for (std::size_t sender = 0; sender < kSenders; ++sender) {
    senders.emplace_back([this, sender] {
      HttpClient client(app->http_port());
      for (std::size_t round = 0; round < kRounds; ++round) write_and_search(client, sender, round);
    });
  }
  for (std::thread& sender : senders) sender.join();
  for (HttpClient& tail : tails) EXPECT_EQ(count(tail.receive_until("sent", kSent), "sent"), kSent);
  EXPECT_EQ(threads_named("http-3"), 1U);
  EXPECT_GE(threads_named("lignum-client"), kLoops);
  // The tails are still open, on all loops.
  app.reset();
  // join() can return before the thread has left /proc.
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (threads_named("http-3") > 0 && std::chrono::steady_clock::now() < end)
    std::this_thread::yield();
  EXPECT_EQ(threads_named("http-3"), 0U);
}

TEST_F(SeveralThreadsTest, EveryClientFindsAStreamThatWasCreatedAgain) {
  for (int generation = 0; generation < 2; ++generation) {
    // Documents without a time go through a producer, which remembers the ID of the stream.
    for (std::size_t i = 0; i < kLoops; ++i) {
      const HttpReply reply =
          call("POST", "/es/app/_bulk", "{\"create\":{}}\n{\"message\":\"line\"}\n", kLines);
      EXPECT_THAT(reply.body, ::testing::HasSubstr("\"errors\":false"));
    }
    EXPECT_EQ(call("GET", "/v1/streams/app/counts").body, "{\"records\":4}\n");
    ASSERT_LT(call("DELETE", "/v1/streams/app").status, 300);
  }
}

}  // namespace
}  // namespace lignum::server::http::several_threads_test
