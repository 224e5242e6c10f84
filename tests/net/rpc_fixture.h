#pragma once

// A fixture that runs an RpcServer on real sockets with a test handler.

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/rpc/event_loop_pool.h"
#include "net/rpc/rpc_server.h"
#include "net/wire/session_resources.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/io/sleep.h"
#include "tests/net/raw_client.h"

namespace lignum::net {

// Replies to `stat` immediately by echoing its payload. Holds every other request until the test
// takes it.
class TestHandler final : public RequestHandler {
 public:
  struct Parked {
    RequestContext context;
    wire::Request request;
    Reply reply;
  };

  // Each request for this user takes longer than a time slice.
  static constexpr const char* kSlowUser = "slow";

  [[nodiscard]] Identity identify(const RequestContext& context) const override {
    if (context.acts_for_others) return {.kind = Identity::Kind::kInternal};
    return RequestHandler::identify(context);
  }

  void handle(const RequestContext& context, wire::Request request, Payload payload,
              Reply reply) override {
    if (request.acts_for() == kSlowUser) interruptible_sleep(std::chrono::milliseconds(5));
    if (request.has_stat()) {
      wire::Response response;
      response.mutable_stat()->set_connections(7);
      reply(std::move(response), {std::move(payload)});
      return;
    }
    const MutexLock lock(mutex_);
    parked_.push_back(
        {.context = context, .request = std::move(request), .reply = std::move(reply)});
    changed_.notify_all();
  }

  // Waits up to 20 s for a parked request.
  std::optional<Parked> take() {
    const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    const MutexLock lock(mutex_);
    while (parked_.empty()) {
      if (!changed_.wait_until(mutex_, end)) return std::nullopt;
    }
    std::optional<Parked> one(std::move(parked_.front()));
    parked_.pop_front();
    return one;
  }

 private:
  Mutex mutex_;
  ConditionVariable changed_;
  std::deque<Parked> parked_ GUARDED_BY(mutex_);
};

// Polls `condition`. Returns false if it does not hold within 20 s.
template <class Condition>
[[nodiscard]] bool eventually(Condition condition) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > end) return false;
    std::this_thread::yield();
  }
  return true;
}

class RpcTest : public testing::Test {
 protected:
  RpcTest() { options_.port = 0; }
  ~RpcTest() override {
    server_.reset();
    if (reactors_) reactors_->stop();
  }

  void start(std::size_t reactors = 2) {
    reactors_.emplace(ReactorsOptions{.count = reactors});
    server_.emplace(options_, reactors_->contexts(), handler_);
    const Result<void> started = server_->start();
    ASSERT_TRUE(started.has_value()) << started.error().describe();
  }

  [[nodiscard]] RawClient connect() const { return RawClient(server_->port()); }
  [[nodiscard]] RawClient shaken() const {
    RawClient client = connect();
    EXPECT_TRUE(client.handshake());
    return client;
  }
  // Expects that a well-behaved client is served.
  void expect_healthy() const {
    RawClient client = shaken();
    const auto reply = client.call(stat_request(2));
    ASSERT_TRUE(reply.has_value());
    EXPECT_EQ(reply->response.stat().connections(), 7U);
  }
  // Returns a request that the handler parks.
  static wire::Request parking_request(std::uint64_t id) {
    wire::Request request;
    request.set_id(id);
    request.mutable_read();
    return request;
  }

  RpcServerOptions options_;
  TestHandler handler_;
  std::optional<EventLoopPool> reactors_;
  std::optional<RpcServer> server_;
};

}  // namespace lignum::net
