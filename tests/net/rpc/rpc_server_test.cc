// Tests the RPC server over real sockets and threads: requests, replies from any thread, limits and
// shutdown. Also runs under ThreadSanitizer.

#include "net/rpc/rpc_server.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/rpc/event_loop_pool.h"
#include "net/rpc/listener.h"
#include "net/tls/cluster_keys.h"
#include "net/tls/tls_server.h"
#include "net/wire/login_slots.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "tests/net/raw_client.h"
#include "tests/net/rpc_fixture.h"

namespace lignum::net::rpc_server_test {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

wire::Response empty_read() {
  wire::Response response;
  response.mutable_read();
  return response;
}

class RpcServerTest : public RpcTest {};

TEST_F(RpcServerTest, ServesRequests) {
  start();
  RawClient client = shaken();
  const auto reply =
      client.call(stat_request(2), Payload(std::vector<std::byte>(100, std::byte{1})));
  ASSERT_TRUE(reply.has_value());
  EXPECT_EQ(reply->response.id(), 2U);
  EXPECT_EQ(reply->payload.size(), 100U);
  EXPECT_EQ(server_->requests(), 1U);
  EXPECT_EQ(server_->counters().connections_open, 1U);
  EXPECT_GT(server_->counters().bytes_received, 100U);
  EXPECT_TRUE(eventually([&] { return server_->counters().bytes_sent > 100; }));
}

TEST_F(RpcServerTest, UsersOfAnInternalConnectionTakeTurnsAndKeepTheirOrder) {
  start();
  RawClient node = connect();
  wire::Request hello;
  hello.set_id(1);
  hello.mutable_hello()->set_protocol_version(kProtocolVersion);
  hello.mutable_hello()->set_acts_for_others(true);
  ASSERT_TRUE(node.call(hello).has_value());
  constexpr std::uint64_t kLast = 30;
  std::vector<std::byte> requests;
  for (std::uint64_t id = 1; id <= kLast; ++id) {
    wire::Request request = parking_request(id);
    request.set_acts_for(id == kLast ? "ada" : TestHandler::kSlowUser);
    append_message(requests, request, {});
  }
  ASSERT_TRUE(node.send(requests));
  std::vector<std::uint64_t> handled(kLast);
  for (std::uint64_t& id : handled) id = handler_.take().value().request.id();
  EXPECT_LT(std::ranges::find(handled, kLast) - handled.begin(), 15);
  std::erase(handled, kLast);
  EXPECT_TRUE(std::ranges::is_sorted(handled));
}

// While file descriptors are exhausted, connections wait in the kernel's backlog.
TEST_F(RpcServerTest, ReportsDescriptorExhaustionAndRecovers) {
  std::atomic<int> reported = 0;
  options_.report = [&reported](const std::string& text) {
    if (text.contains("Too many open files")) ++reported;
  };
  start();
  const int client = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  ASSERT_GE(client, 0);
  rlimit before{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
  // Lower than any free descriptor number.
  const rlimit none{.rlim_cur = 1, .rlim_max = before.rlim_max};
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &none), 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(server_->port());
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  // NOLINTNEXTLINE(cppcoreguidelines-pro-type-reinterpret-cast): the sockets API.
  const auto* const to = reinterpret_cast<const sockaddr*>(&address);
  const bool connected = ::connect(client, to, sizeof address) == 0;
  const bool said = eventually([&] { return reported > 0; });
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &before), 0);
  EXPECT_TRUE(connected);
  EXPECT_TRUE(said);
  EXPECT_TRUE(eventually([&] { return server_->counters().connections_accepted == 1; }));
  expect_healthy();
  // The error is reported once, not at every attempt.
  EXPECT_EQ(reported, 1);
  ::close(client);
}

TEST_F(RpcServerTest, HandlerReceivesClientContext) {
  start();
  RawClient client = shaken();
  ASSERT_TRUE(client.send(parking_request(2)));
  auto parked = handler_.take();
  ASSERT_TRUE(parked.has_value());
  EXPECT_EQ(parked->context.client, "raw client");
  EXPECT_THAT(parked->context.peer, testing::StartsWith("127.0.0.1:"));
  EXPECT_FALSE(parked->context.closed->load());
  client.close();
  EXPECT_TRUE(eventually([&] { return parked->context.closed->load(); }));
  // A reply to a closed connection is discarded.
  parked->reply(empty_read(), {});
}

TEST_F(RpcServerTest, RepliesToAllPipelinedRequests) {
  start();
  RawClient client = shaken();
  constexpr std::uint64_t kRequests = 3000;
  std::thread sender([&] {
    for (std::uint64_t id = 1; id <= kRequests; ++id) {
      EXPECT_TRUE(client.send(stat_request(id), Payload(std::vector<std::byte>(id % 300))));
    }
  });
  std::set<std::uint64_t> answered;
  for (std::uint64_t i = 0; i < kRequests; ++i) {
    const auto reply = client.receive();
    if (!reply) break;
    EXPECT_EQ(reply->payload.size(), reply->response.id() % 300);
    answered.insert(reply->response.id());
  }
  sender.join();
  EXPECT_EQ(answered.size(), kRequests);
}

TEST_F(RpcServerTest, LargePayloadsRoundTrip) {
  start();
  RawClient client = shaken();
  std::vector<std::byte> bytes((std::size_t{16} << 20) - 200);
  for (std::size_t i = 0; i < bytes.size(); i += 7) bytes[i] = static_cast<std::byte>(i);
  const Payload payload(std::move(bytes));
  std::thread sender([&] { EXPECT_TRUE(client.send(stat_request(2), payload)); });
  const auto reply = client.receive();
  sender.join();
  ASSERT_TRUE(reply.has_value());
  EXPECT_TRUE(std::ranges::equal(reply->payload.bytes(), payload.bytes()));
}

// Sends far more than the limits allow before reading the first reply. No request is dropped.
TEST_F(RpcServerTest, BackpressureLosesNoRequests) {
  options_.session.outstanding_max = 4;
  options_.session.output_bytes_max = std::size_t{1} << 20;
  start();
  RawClient client = shaken();
  constexpr std::uint64_t kRequests = 200;
  std::thread sender([&] {
    for (std::uint64_t id = 1; id <= kRequests; ++id) {
      EXPECT_TRUE(client.send(stat_request(id), Payload(std::vector<std::byte>(200'000))));
    }
  });
  // The server stops reading at its limits, and the kernel's buffers fill up.
  ASSERT_TRUE(eventually([&] { return server_->requests() > 2; }));
  std::uint64_t answered = 0;
  while (answered < kRequests && client.receive()) ++answered;
  sender.join();
  EXPECT_EQ(answered, kRequests);
}

// All requests are buffered by the time of the first replies, and no further input arrives.
TEST_F(RpcServerTest, ServesBufferedRequestsWithoutAnotherRead) {
  options_.session.outstanding_max = 4;
  start();
  RawClient client = shaken();
  constexpr std::uint64_t kRequests = 3000;
  std::vector<std::byte> stream;
  for (std::uint64_t id = 1; id <= kRequests; ++id) append_message(stream, stat_request(id), {});
  ASSERT_TRUE(client.send(stream));
  std::uint64_t answered = 0;
  while (answered < kRequests && client.receive()) ++answered;
  EXPECT_EQ(answered, kRequests);
}

TEST_F(RpcServerTest, RepliesComeFromAnyThreadInAnyOrder) {
  start(3);
  constexpr std::uint64_t kRequests = 500;
  RawClient client = shaken();
  std::thread sender([&] {
    for (std::uint64_t id = 1; id <= kRequests; ++id) {
      EXPECT_TRUE(client.send(parking_request(id)));
    }
  });
  const auto reply_to_some = [&] {
    for (std::uint64_t i = 0; i < kRequests / 2; ++i) {
      auto parked = handler_.take();
      if (parked) parked->reply(empty_read(), {});
    }
  };
  std::thread one(reply_to_some);
  std::thread two(reply_to_some);
  std::set<std::uint64_t> answered;
  while (answered.size() < kRequests) {
    const auto reply = client.receive();
    if (!reply) break;
    EXPECT_TRUE(reply->response.has_read());
    answered.insert(reply->response.id());
  }
  for (std::thread* thread : {&sender, &one, &two}) thread->join();
  EXPECT_EQ(answered.size(), kRequests);
}

TEST_F(RpcServerTest, DroppedReplySendsInternalError) {
  start();
  RawClient client = shaken();
  ASSERT_TRUE(client.send(parking_request(5)));
  ASSERT_TRUE(handler_.take().has_value());
  const auto reply = client.receive();
  ASSERT_TRUE(reply.has_value());
  EXPECT_EQ(reply->response.id(), 5U);
  EXPECT_EQ(reply->response.failure().code(), static_cast<std::uint32_t>(Errc::kInternal));
}

TEST_F(RpcServerTest, ReplyOutlivesConnectionServerAndReactors) {
  start();
  std::optional<TestHandler::Parked> parked;
  {
    RawClient client = shaken();
    ASSERT_TRUE(client.send(parking_request(5)));
    parked = handler_.take();
    ASSERT_TRUE(parked.has_value());
    server_.reset();
    reactors_.reset();
  }
  parked->reply(empty_read(), {});
}

TEST_F(RpcServerTest, ClosesNewConnectionsAtLimit) {
  options_.connections_max = 3;
  start();
  std::vector<RawClient> clients;
  for (int i = 0; i < 3; ++i) clients.push_back(shaken());
  EXPECT_TRUE(connect().wait_closed());
  EXPECT_EQ(server_->counters().connections_refused, 1U);
  clients.pop_back();
  EXPECT_TRUE(eventually([&] { return server_->counters().connections_open == 2; }));
  EXPECT_TRUE(eventually([&] { return connect().handshake(); }));
}

TEST(ConnectionLimiter, OneAddressCannotTakeAllConnections) {
  using Admission = ConnectionLimiter::Admission;
  ConnectionLimiter limiter({.connections_max = 4, .connections_per_address_max = 2});
  EXPECT_EQ(limiter.admit("10.0.0.1", false), Admission::kAdmitted);
  EXPECT_EQ(limiter.admit("10.0.0.1", false), Admission::kAdmitted);
  EXPECT_EQ(limiter.admit("10.0.0.1", false), Admission::kProvisional);
  EXPECT_EQ(limiter.admit("10.0.0.2", false), Admission::kAdmitted);
  EXPECT_EQ(limiter.admit("127.0.0.1", true), Admission::kAdmitted);
  EXPECT_EQ(limiter.admit("127.0.0.1", true), Admission::kProvisional);
}

TEST_F(RpcServerTest, ClosesUnauthenticatedClientsOldestFirst) {
  options_.requires_login = [] { return true; };
  options_.session.budgets.logins = LoginSlots({.slots = 1});
  start();
  RawClient oldest = shaken();
  RawClient newest = shaken();
  EXPECT_TRUE(oldest.wait_closed());
  EXPECT_EQ(options_.session.budgets.logins.usage().evictions, 1U);
  EXPECT_TRUE(newest.wait_closed());
}

// An attacker opens connections and sends nothing.
TEST_F(RpcServerTest, ClientsDoNotLockOutNodes) {
  const std::string token(64, 'a');
  const auto keys = ClusterKeys::derive(token);
  ASSERT_TRUE(keys.has_value());
  options_.tls = std::make_shared<const TlsServer>(*keys);
  options_.session.hello.set_protocol_version(kProtocolVersion);
  options_.connections_max = 2;
  start();
  const RawClient one = connect();
  const RawClient two = connect();
  ASSERT_TRUE(eventually([&] { return server_->counters().connections_open == 2; }));
  EXPECT_TRUE(connect().wait_closed());
  EXPECT_FALSE(connect().handshake());
  const std::jthread node_itself([this] {
    auto parked = handler_.take();
    if (!parked) return;
    wire::Response response;
    response.mutable_routing();
    parked->reply(std::move(response), {});
  });
  const auto node = Client::connect({.endpoints = {fmt::format("127.0.0.1:{}", server_->port())},
                                     .token = token,
                                     .only_endpoints = true});
  ASSERT_TRUE(node.has_value()) << node.error().describe();
  // This outlasts the time allowed to a provisional connection.
  EXPECT_TRUE(connect().wait_closed());
  const auto stat = (*node)->stat();
  ASSERT_TRUE(stat.has_value()) << stat.error().describe();
  EXPECT_EQ(stat->connections, 7U);
}

TEST_F(RpcServerTest, StartErrorNamesPortInUse) {
  start();
  RpcServerOptions options;
  options.port = server_->port();
  RpcServer second(options, reactors_->contexts(), handler_);
  const Result<void> started = second.start();
  ASSERT_FALSE(started.has_value());
  EXPECT_EQ(started.error().code(), Errc::kUnavailable);
  EXPECT_THAT(started.error().message(),
              testing::HasSubstr("127.0.0.1:" + std::to_string(server_->port())));
  EXPECT_THAT(started.error().message(), testing::HasSubstr("in use"));
}

TEST_F(RpcServerTest, StartErrorNamesNonLocalAddress) {
  options_.host = "192.0.2.1";
  reactors_.emplace(ReactorsOptions{});
  RpcServer server(options_, reactors_->contexts(), handler_);
  const Result<void> started = server.start();
  ASSERT_FALSE(started.has_value());
  EXPECT_THAT(started.error().message(), testing::HasSubstr("192.0.2.1"));
}

TEST_F(RpcServerTest, DrainCompletesOutstandingRequestsThenCloses) {
  start();
  RawClient busy = shaken();
  RawClient idle = shaken();
  ASSERT_TRUE(busy.send(parking_request(5)));
  auto parked = handler_.take();
  ASSERT_TRUE(parked.has_value());
  server_->drain();
  EXPECT_TRUE(idle.wait_closed());
  EXPECT_FALSE(server_->wait_closed(milliseconds(1)));
  // A new request is refused with kShuttingDown.
  ASSERT_TRUE(busy.send(stat_request(6)));
  auto reply = busy.receive();
  ASSERT_TRUE(reply.has_value());
  EXPECT_EQ(reply->response.failure().code(), static_cast<std::uint32_t>(Errc::kShuttingDown));
  parked->reply(empty_read(), {});
  reply = busy.receive();
  ASSERT_TRUE(reply.has_value());
  EXPECT_EQ(reply->response.id(), 5U);
  EXPECT_TRUE(busy.wait_closed());
  idle.close();
  busy.close();
  EXPECT_TRUE(server_->wait_closed(seconds(20)));
  EXPECT_FALSE(connect().handshake());
  // The server leaves no pending work on the reactors.
  reactors_->finish();
}

TEST_F(RpcServerTest, StopClosesAllConnectionsImmediately) {
  start();
  RawClient client = shaken();
  ASSERT_TRUE(client.send(parking_request(5)));
  auto parked = handler_.take();
  ASSERT_TRUE(parked.has_value());
  server_->stop();
  EXPECT_TRUE(client.wait_closed());
  EXPECT_TRUE(server_->wait_closed(seconds(20)));
  EXPECT_TRUE(parked->context.closed->load());
  EXPECT_EQ(server_->counters().connections_open, 0U);
}

TEST_F(RpcServerTest, SpreadsConnectionsOverReactors) {
  start(2);
  std::set<std::size_t> reactors;
  std::vector<RawClient> clients;
  std::vector<TestHandler::Parked> parked;
  for (int i = 0; i < 4; ++i) {
    clients.push_back(shaken());
    ASSERT_TRUE(clients.back().send(parking_request(2)));
    auto one = handler_.take();
    ASSERT_TRUE(one.has_value());
    reactors.insert(one->context.reactor);
    parked.push_back(std::move(*one));
  }
  EXPECT_EQ(reactors.size(), 2U);
}

}  // namespace
}  // namespace lignum::net::rpc_server_test
