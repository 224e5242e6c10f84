// Tests ClientCore and its connections, one event at a time.

#include "net/client/client_core.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/connection_core.h"
#include "net/client/routing_cache.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net::client_core_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

// Collects the core's effects without executing them; the test simulates the sockets.
class Wire {
 public:
  explicit Wire(std::vector<std::string> endpoints = {"a:1"})
      : core({.endpoints = std::move(endpoints),
              .client_name = "test",
              .connect_timeout = kSecond,
              .backoff = {.first = 10 * kMillisecond, .most = 100 * kMillisecond},
              .seed = 1}) {}
  explicit Wire(ClientCore::Options options) : core(std::move(options)) {}

  struct Sent {
    ClientCore::ConnectionId connection;
    std::uint64_t generation;
    wire::Request request;
  };

  void collect() {
    for (bool busy = true; busy;) {
      busy = false;
      for (auto& effect : core.take_effects()) {
        busy = true;
        if (const auto* open = std::get_if<ConnectionCore::OpenSocket>(&effect.what)) {
          opened.emplace_back(effect.connection, *open);
        } else if (auto* send = std::get_if<ConnectionCore::SendMessage>(&effect.what)) {
          sent.push_back({.connection = effect.connection,
                          .generation = send->generation,
                          .request = send->request});
        } else {
          ++closed;
        }
      }
      for (auto& ended : core.take_ended()) {
        busy = true;
        ended.done(std::move(ended.result));
      }
    }
  }

  // Connects the newest socket and replies to its hello.
  void accept() {
    const auto [connection, open] = opened.back();
    core.on_connected(connection, open.generation, now);
    collect();
    ASSERT_TRUE(sent.back().request.has_hello());
    wire::Response response;
    response.mutable_hello()->set_protocol_version(1);
    response.mutable_hello()->set_record_bytes_max(777);
    answer(take(), std::move(response));
  }
  void refuse() { lose(opened.back().first, opened.back().second.generation, "refused"); }
  void lose(ClientCore::ConnectionId connection, std::uint64_t generation, const std::string& why) {
    core.on_lost(connection, generation, Error(Errc::kUnavailable, why), now);
    collect();
  }
  // Resets the connection of the newest request instead of answering it.
  void reset() {
    const Sent request = take();
    lose(request.connection, request.generation, "reset");
  }
  Sent take() {
    Sent last = sent.back();
    sent.pop_back();
    return last;
  }
  void answer(const Sent& request, wire::Response response) {
    response.set_id(request.request.id());
    core.on_message(request.connection, request.generation, std::move(response), {}, now);
    collect();
  }
  void reply_with_failure(const Sent& request, Errc code) {
    wire::Response response;
    response.mutable_failure()->set_code(static_cast<std::uint32_t>(code));
    answer(request, std::move(response));
  }
  void call(Retry retry, Duration timeout = 10 * kSecond,
            std::optional<ShardKey> shard = std::nullopt) {
    Call made;
    made.request.mutable_stat();
    made.retry = retry;
    made.deadline = now + timeout;
    made.shard = shard;
    submit(std::move(made));
  }
  void create_stream() {
    Call made{.deadline = now + kSecond};
    made.request.mutable_create_stream();
    submit(std::move(made));
  }
  // Makes a call whose result goes to `results`.
  void submit(Call made) {
    made.done = [this](CallResult result) { results.push_back(std::move(result)); };
    core.call(std::move(made), now);
    collect();
  }
  void pass(Duration time) {
    const MonotonicTime end = now + time;
    while (core.next_wakeup() <= end) {
      now = std::max(now, core.next_wakeup());
      core.on_tick(now);
      collect();
    }
    now = end;
  }
  [[nodiscard]] std::string code(std::size_t i = 0) const {
    if (results.size() <= i) {
      return "open";
    }
    return results.at(i).error ? std::string(errc_name(results.at(i).error->code())) : "ok";
  }

  ClientCore core;
  MonotonicTime now = monotonic_time(1000);
  std::vector<std::pair<ClientCore::ConnectionId, ConnectionCore::OpenSocket>> opened;
  std::vector<Sent> sent;
  int closed = 0;
  std::vector<CallResult> results;
};

wire::Response stat_reply() {
  wire::Response response;
  response.mutable_stat();
  return response;
}

ShardKey shard_zero() { return {.stream = StreamId(1), .shard = ShardNumber(0)}; }

// Makes two calls, from which the client learns that "leader:9" leads shard_zero().
void learn_shard_leader(Wire& wire) {
  wire.call(Retry::kIdempotent);
  wire.accept();
  wire::Response described;
  wire::StreamInfo& stream = *described.mutable_describe_stream()->mutable_stream();
  stream.set_id(1);
  stream.add_shards()->set_group(4);
  wire.answer(wire.take(), std::move(described));
  wire.call(Retry::kIdempotent);
  wire::Response routing;
  routing.mutable_routing()->set_epoch(3);
  routing.mutable_routing()->add_groups()->set_group(4);
  routing.mutable_routing()->mutable_groups(0)->set_leader("leader:9");
  wire.answer(wire.take(), std::move(routing));
}

// Makes one call, from which the client learns that "b:2" is the metadata leader.
void learn_meta_leader(Wire& wire) {
  wire.call(Retry::kIdempotent);
  wire.accept();
  wire::Response routing;
  routing.mutable_routing()->set_epoch(3);
  routing.mutable_routing()->set_meta_leader("b:2");
  wire.answer(wire.take(), std::move(routing));
}

TEST(ClientCoreTest, StartErrorListsEveryUnreachableEndpoint) {
  Wire wire({"a:1", "b:2"});
  std::optional<std::optional<Error>> started;
  wire.core.start([&](std::optional<Error> error) { started = std::move(error); }, wire.now);
  wire.collect();
  wire.refuse();
  ASSERT_FALSE(started);
  ASSERT_EQ(wire.opened.back().second.address, "b:2");
  wire.pass(2 * kSecond);  // never responds
  ASSERT_TRUE(started && *started);
  EXPECT_EQ((*started)->code(), Errc::kUnavailable);
  // Each address appears once, whether or not its error message begins with it.
  EXPECT_EQ((*started)->message(),
            "no endpoint can be reached (a:1: refused; b:2 did not respond in time)");
}

TEST(ClientCoreTest, StartUsesFirstEndpointThatCompletesHandshake) {
  Wire wire({"a:1", "b:2"});
  std::optional<std::optional<Error>> started;
  wire.core.start([&](std::optional<Error> error) { started = std::move(error); }, wire.now);
  wire.collect();
  wire.refuse();
  wire.accept();
  EXPECT_EQ(wire.core.limits().record_bytes, 777U);
  wire::Response routing;
  routing.mutable_routing();
  wire.answer(wire.take(), std::move(routing));
  ASSERT_TRUE(started);
  EXPECT_FALSE(*started);
}

TEST(ClientCoreTest, SilentEndpointsDelayStartAndEarlyCallsBy250MsEach) {
  Wire wire(ClientCore::Options{.endpoints = {"a:1", "a:1", "b:2", "c:3", "d:4"}});
  bool started = false;
  wire.core.start([&](const std::optional<Error>& error) { started = !error; }, wire.now);
  wire.call(Retry::kUnlessStarted);
  wire.pass(500 * kMillisecond);
  ASSERT_EQ(wire.opened.back().second.address, "c:3");
  wire.accept();
  wire.answer(wire.take(), stat_reply());
  EXPECT_TRUE(started);
  EXPECT_EQ(wire.closed, 2);
  wire.pass(300 * kMillisecond);
  ASSERT_EQ(wire.sent.size(), 1U);
  wire.answer(wire.take(), stat_reply());
  EXPECT_EQ(wire.code(), "ok");
  EXPECT_EQ(wire.opened.size(), 3U);
}

TEST(ClientCoreTest, StartWaitsForSlowEndpointIfOthersFail) {
  Wire wire(ClientCore::Options{.endpoints = {"a:1", "b:2"}});
  bool started = false;
  wire.core.start([&](const std::optional<Error>& error) { started = !error; }, wire.now);
  wire.pass(kSecond);
  wire.refuse();
  wire.pass(3 * kSecond);
  wire.opened.pop_back();
  wire.accept();
  wire.answer(wire.take(), stat_reply());
  EXPECT_TRUE(started);
}

TEST(ClientCoreTest, NothingIsSentBeforeTheHandshake) {
  Wire wire;
  wire.call(Retry::kIdempotent);
  EXPECT_THAT(wire.sent, IsEmpty());
  wire.core.on_connected(0, 1, wire.now);
  wire.collect();
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_TRUE(wire.sent.front().request.has_hello());
}

TEST(ClientCoreTest, MatchesOutOfOrderRepliesToCalls) {
  Wire wire;
  std::vector<int> order;
  for (int i = 0; i < 3; ++i) {
    Call call;
    call.request.mutable_stat();
    call.deadline = wire.now + kSecond;
    call.done = [&order, i](const CallResult&) { order.push_back(i); };
    wire.core.call(std::move(call), wire.now);
  }
  wire.collect();
  wire.accept();
  ASSERT_EQ(wire.sent.size(), 3U);
  const auto sent = wire.sent;
  wire.answer(sent.at(2), stat_reply());
  wire.answer(sent.at(0), stat_reply());
  wire.answer(sent.at(2), stat_reply());  // duplicate: ignored
  wire.answer(sent.at(1), stat_reply());
  EXPECT_THAT(order, ElementsAre(2, 0, 1));
}

TEST(ClientCoreTest, IdempotentCallsSurviveALostConnection) {
  Wire wire({"a:1", "b:2"});
  wire.call(Retry::kIdempotent);
  wire.accept();
  wire.reset();
  EXPECT_EQ(wire.code(), "open");
  wire.pass(kSecond / 2);
  EXPECT_EQ(wire.opened.back().second.address, "b:2");
  wire.accept();
  wire.answer(wire.take(), stat_reply());
  EXPECT_EQ(wire.code(), "ok");
}

TEST(ClientCoreTest, LostNonRetryableCallHasUnknownOutcome) {
  Wire wire;
  wire.call(Retry::kUnlessStarted);
  wire.refuse();
  EXPECT_EQ(wire.code(), "open");  // never sent, so it is retried
  wire.pass(kSecond / 2);
  wire.accept();
  wire.reset();
  EXPECT_EQ(wire.code(), "unknown-outcome");
}

// The request is idempotent, but an error must still say whether it may have taken effect.
TEST(ClientCoreTest, MutationOutcomeIsUnknownOnlyIfItMayHaveRun) {
  Wire silent;
  silent.create_stream();
  silent.accept();
  silent.pass(2 * kSecond);
  EXPECT_EQ(silent.code(), "unknown-outcome");

  Wire down;
  down.create_stream();
  for (int i = 0; i < 1000 && down.code() == "open"; ++i) {
    down.refuse();
    down.pass(5 * kMillisecond);
  }
  EXPECT_EQ(down.code(), "timeout");

  // The node reports an unknown outcome, and refuses all retries.
  Wire unsure;
  unsure.create_stream();
  unsure.accept();
  unsure.reply_with_failure(unsure.take(), Errc::kUnknownOutcome);
  for (int i = 0; i < 1000 && unsure.code() == "open"; ++i) {
    while (!unsure.sent.empty()) unsure.reply_with_failure(unsure.take(), Errc::kOverloaded);
    unsure.pass(5 * kMillisecond);
  }
  EXPECT_EQ(unsure.code(), "unknown-outcome");
}

TEST(ClientCoreTest, StopDistinguishesUnsentFromSentCalls) {
  Wire wire;
  wire.create_stream();
  wire.core.stop(Error(Errc::kCancelled, "closed"));
  wire.collect();
  EXPECT_EQ(wire.code(), "canceled");
  Wire sent;
  sent.create_stream();
  sent.accept();
  sent.core.stop(Error(Errc::kCancelled, "closed"));
  sent.collect();
  EXPECT_EQ(sent.code(), "unknown-outcome");
}

TEST(ClientCoreTest, RetryNeverReportsEveryAttempt) {
  Wire wire;
  wire.call(Retry::kNever);
  wire.accept();
  wire.reset();
  ASSERT_EQ(wire.code(), "unavailable");
  EXPECT_TRUE(wire.results.front().maybe_processed);
  wire.call(Retry::kNever);  // the connection is backing off
  ASSERT_EQ(wire.code(1), "unavailable");
  EXPECT_FALSE(wire.results.back().maybe_processed);
}

TEST(ClientCoreTest, TransientErrorsAreRetriedUntilDeadline) {
  Wire wire;
  wire.call(Retry::kIdempotent, kSecond);
  wire.accept();
  int attempts = 0;
  for (int i = 0; i < 1000 && wire.code() == "open"; ++i) {
    while (!wire.sent.empty()) {
      ++attempts;
      wire.reply_with_failure(wire.take(), Errc::kOverloaded);
    }
    wire.pass(5 * kMillisecond);
  }
  EXPECT_EQ(wire.code(), "timeout");
  EXPECT_GT(attempts, 5);
  EXPECT_THAT(wire.results.front().error->message(), HasSubstr("overloaded"));
}

TEST(ClientCoreTest, PermanentErrorsAreNotRetried) {
  Wire wire;
  wire.call(Retry::kIdempotent);
  wire.accept();
  wire.reply_with_failure(wire.take(), Errc::kInvalidArgument);
  EXPECT_EQ(wire.code(), "invalid-argument");
}

TEST(ClientCoreTest, SilentNodeIsDisconnectedAtFirstDeadline) {
  Wire wire;
  wire.call(Retry::kNever, kSecond);
  wire.accept();
  wire.pass(100 * kMillisecond);
  wire.call(Retry::kNever, 30 * kSecond);
  wire.pass(kSecond);
  EXPECT_EQ(wire.code(0), "timeout");
  EXPECT_EQ(wire.code(1), "unavailable");
  EXPECT_EQ(wire.closed, 1);
}

const Duration kPingAfter = ConnectionCore::Options{}.ping_after;
const Duration kPingTimeout = ConnectionCore::Options{}.ping_timeout;

TEST(ClientCoreTest, SilentNodeIsPingedThenDisconnected) {
  Wire wire({"a:1", "b:2"});
  // The usual request timeout leaves enough time to try another node.
  wire.call(Retry::kIdempotent, 10 * kSecond);
  wire.accept();
  wire.take();
  wire.pass(kPingAfter - Duration(1));
  EXPECT_THAT(wire.sent, IsEmpty());
  wire.pass(Duration(1));
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_TRUE(wire.take().request.has_ping());
  wire.pass(kPingTimeout - Duration(1));
  EXPECT_EQ(wire.closed, 0);
  wire.pass(kSecond / 2);
  EXPECT_EQ(wire.closed, 1);
  ASSERT_EQ(wire.opened.back().second.address, "b:2");
  wire.accept();
  wire.answer(wire.take(), stat_reply());
  EXPECT_EQ(wire.code(), "ok");
}

TEST(ClientCoreTest, SlowNodeThatRepliesToPingsStaysConnected) {
  Wire wire;
  wire.call(Retry::kNever, 60 * kSecond);
  wire.accept();
  const auto slow = wire.take();
  for (int i = 0; i < 5; ++i) {
    wire.pass(kPingAfter);
    ASSERT_EQ(wire.sent.size(), 1U);
    const auto ping = wire.take();
    ASSERT_TRUE(ping.request.has_ping());
    wire.pass(kPingTimeout - Duration(1));
    // An error also proves that the node is alive.
    i % 2 == 0 ? wire.reply_with_failure(ping, Errc::kUnsupported) : wire.answer(ping, {});
  }
  EXPECT_EQ(wire.closed, 0);
  wire.answer(slow, stat_reply());
  EXPECT_EQ(wire.code(), "ok");
  // Without outstanding requests, no pings are sent.
  wire.pass(60 * kSecond);
  EXPECT_THAT(wire.sent, IsEmpty());
}

TEST(ClientCoreTest, PartialMessageCountsAsLiveness) {
  Wire wire;
  wire.call(Retry::kNever, 60 * kSecond);
  wire.accept();
  const auto slow = wire.take();
  for (int i = 0; i < 10; ++i) {
    wire.pass(kPingAfter - Duration(1));
    wire.core.on_bytes(slow.connection, slow.generation, wire.now);
  }
  EXPECT_THAT(wire.sent, IsEmpty());
  wire.pass(kPingAfter);
  EXPECT_TRUE(wire.take().request.has_ping());
  wire.core.on_bytes(slow.connection, slow.generation + 1, wire.now);  // from another socket
  wire.pass(kPingTimeout);
  EXPECT_EQ(wire.code(), "unavailable");
}

// The client itself was stalled and read nothing, so the silence says nothing about the node.
TEST(ClientCoreTest, LateTickPingsAgain) {
  Wire wire;
  wire.call(Retry::kNever, 60 * kSecond);
  wire.accept();
  wire.take();
  for (int i = 0; i < 3; ++i) {
    wire.now += 7 * kSecond;
    wire.core.on_tick(wire.now);
    wire.collect();
    ASSERT_EQ(wire.sent.size(), 1U);
    EXPECT_TRUE(wire.take().request.has_ping());
  }
  wire.pass(kPingTimeout);
  EXPECT_EQ(wire.code(), "unavailable");
}

// A server at its limit of outstanding requests stops reading, so it would not see a ping.
TEST(ClientCoreTest, DoesNotPingServerAtRequestLimit) {
  Wire wire;
  for (std::size_t i = 0; i < ConnectionCore::kPingOutstandingMax; ++i) {
    wire.call(Retry::kNever, 60 * kSecond);
  }
  wire.accept();
  const auto sent = std::exchange(wire.sent, {});
  wire.pass(30 * kSecond);
  EXPECT_THAT(wire.sent, IsEmpty());
  EXPECT_EQ(wire.closed, 0);
  wire.answer(sent.front(), stat_reply());
  wire.pass(kPingAfter);
  EXPECT_EQ(wire.sent.size(), 1U);
}

// A length corrupted in transit turns all following bytes into one message.
TEST(ClientCoreTest, EndlessMessageDisconnectsAtFirstDeadline) {
  Wire wire;
  wire.call(Retry::kNever, 3 * kSecond);
  wire.accept();
  const auto first = wire.take();
  for (int i = 0; i < 3; ++i) {
    wire.pass(kSecond);
    wire.core.on_bytes(first.connection, first.generation, wire.now);
    wire.call(Retry::kNever, 30 * kSecond);
  }
  EXPECT_EQ(wire.code(0), "timeout");
  EXPECT_EQ(wire.code(1), "unavailable");
  EXPECT_EQ(wire.closed, 1);
}

// The client refreshes its routing when the metadata leader is gone.
TEST(ClientCoreTest, ForgetsMetadataLeaderOnDisconnect) {
  Wire wire({"a:1", "b:2"});
  learn_meta_leader(wire);
  const auto init = [&] {
    Call call;
    call.request.mutable_init_producer();
    call.deadline = wire.now + 60 * kSecond;
    wire.submit(std::move(call));
  };
  init();
  ASSERT_EQ(wire.opened.back().second.address, "b:2");
  wire.accept();
  wire.reset();
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_TRUE(wire.take().request.has_routing());
  // Also long after the pause.
  wire.pass(2 * kSecond);
  ASSERT_FALSE(wire.sent.empty());
  EXPECT_TRUE(wire.sent.front().request.has_init_producer());
  EXPECT_EQ(wire.sent.front().connection, 0U);
}

// A leader that replies, even with kUnavailable, is still reachable.
TEST(ClientCoreTest, KeepsMetadataLeaderAfterTransientError) {
  Wire wire({"a:1", "b:2"});
  learn_meta_leader(wire);
  Call call;
  call.request.mutable_create_stream();
  call.retry = Retry::kUnlessStarted;
  call.deadline = wire.now + 60 * kSecond;
  wire.submit(std::move(call));
  wire.accept();
  const auto first = wire.take();
  wire.reply_with_failure(first, Errc::kUnavailable);
  // It may have been deposed, so the client also asks for the leaders.
  ASSERT_TRUE(wire.sent.back().request.has_routing());
  wire.answer(wire.take(), stat_reply());
  wire.pass(kSecond);
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_TRUE(wire.sent.front().request.has_create_stream());
  EXPECT_EQ(wire.sent.front().connection, first.connection);
}

// After a timeout, the next request for the shard goes to another node.
TEST(ClientCoreTest, ForgetsShardLeaderAfterTimeout) {
  Wire wire({"a:1"});
  learn_shard_leader(wire);
  wire.call(Retry::kNever, kSecond, shard_zero());
  wire.accept();
  wire.take();
  wire.pass(kSecond);
  EXPECT_EQ(wire.code(2), "timeout");
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_TRUE(wire.take().request.has_routing());
  wire.call(Retry::kNever, kSecond, shard_zero());
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_EQ(wire.sent.front().connection, 0U);
}

// The leader is down or partitioned, so the connection attempt gets no response at all.
TEST(ClientCoreTest, FallsBackFromUnreachableLeaderAfterOneSecond) {
  Wire wire(ClientCore::Options{
      .endpoints = {"a:1"}, .client_name = "test", .connect_timeout = 10 * kSecond, .backoff = {}});
  learn_shard_leader(wire);
  wire.call(Retry::kIdempotent, 10 * kSecond, shard_zero());
  ASSERT_EQ(wire.opened.back().second.address, "leader:9");
  wire.pass(kSecond + kSecond / 10);
  ASSERT_EQ(wire.sent.size(), 2U);
  EXPECT_TRUE(wire.sent.front().request.has_routing());
  wire.answer(wire.take(), stat_reply());
  EXPECT_EQ(wire.code(2), "ok");
}

// The node serves other requests, but may wait forever for data that the next node has.
TEST(ClientCoreTest, SwitchesNodeAfterTimeout) {
  Wire wire({"a:1", "b:2"});
  wire.call(Retry::kNever, kSecond);
  wire.accept();
  wire.take();
  wire.pass(100 * kMillisecond);
  wire.call(Retry::kNever, 30 * kSecond);
  wire.answer(wire.take(), stat_reply());
  wire.pass(kSecond);
  ASSERT_EQ(wire.code(1), "timeout");
  ASSERT_EQ(wire.closed, 0);
  wire.call(Retry::kNever, kSecond);
  EXPECT_EQ(wire.opened.back().second.address, "b:2");
}

TEST(ClientCoreTest, UnroutedCallLeavesNodeThatCannotServe) {
  for (const Errc code : {Errc::kNotLeader, Errc::kUnavailable, Errc::kShuttingDown}) {
    Wire wire({"a:1", "b:2"});
    wire.call(Retry::kIdempotent, 10 * kSecond);
    wire.accept();
    wire.reply_with_failure(wire.take(), code);
    wire.pass(kSecond / 2);
    ASSERT_EQ(wire.opened.back().second.address, "b:2");
    wire.accept();
    wire.answer(wire.take(), stat_reply());
    EXPECT_EQ(wire.code(0), "ok");
  }
}

TEST(ClientCoreTest, CallWaitsOneSecondForConnectionThatHasFailedBefore) {
  Wire wire(ClientCore::Options{.endpoints = {"a:1"}});
  wire.call(Retry::kNever);
  wire.pass(3 * kSecond);
  wire.call(Retry::kNever);
  wire.pass(kSecond);
  ASSERT_EQ(wire.code(1), "unavailable");
  EXPECT_FALSE(wire.results.back().maybe_processed);
  wire.call(Retry::kNever);
  EXPECT_EQ(wire.code(2), "unavailable");
  // The attempt continues, because the link may only be slow.
  wire.accept();
  wire.call(Retry::kNever);
  EXPECT_EQ(wire.sent.size(), 1U);
}

// Other nodes may join the cluster.
TEST(ClientCoreTest, RefreshesRoutingOfSingleNodePeriodically) {
  Wire wire({"a:1"});
  wire.call(Retry::kIdempotent);
  wire.accept();
  wire::Response routing;
  routing.mutable_routing()->set_epoch(3);
  for (int i = 0; i < 3; ++i) {
    wire.answer(wire.take(), routing);
    ASSERT_TRUE(wire.sent.empty());
    wire.pass(ClientCore::kRefreshEvery);
    ASSERT_FALSE(wire.sent.empty());
    EXPECT_TRUE(wire.sent.back().request.has_routing());
  }
}

TEST(ClientCoreTest, OnlyEndpointsIgnoresDiscoveredNodes) {
  Wire wire(
      ClientCore::Options{.endpoints = {"a:1"}, .client_name = "test", .only_endpoints = true});
  wire.call(Retry::kIdempotent);
  wire.accept();
  wire::Response routing;
  routing.mutable_routing()->set_epoch(3);
  routing.mutable_routing()->add_nodes("a:1");
  routing.mutable_routing()->add_nodes("b:2");
  const auto request = wire.take();
  wire.answer(request, std::move(routing));
  wire.lose(request.connection, request.generation, "killed");
  wire.call(Retry::kIdempotent);
  wire.pass(2 * kSecond);
  ASSERT_GT(wire.opened.size(), 1U);
  for (const auto& [connection, open] : wire.opened) EXPECT_EQ(open.address, "a:1");
}

TEST(ClientCoreTest, ReadMayBeRedirectedUnlessItsNodeWasChosen) {
  for (const bool pinned : {false, true}) {
    Wire wire(ClientCore::Options{.endpoints = {"a:1"}, .only_endpoints = pinned});
    Call call{.shard = shard_zero(), .deadline = wire.now + kSecond};
    call.request.mutable_read();
    wire.core.call(std::move(call), wire.now);
    wire.collect();
    wire.accept();
    EXPECT_EQ(wire.take().request.may_redirect(), !pinned);
  }
}

TEST(ClientCoreTest, ProxyClientSendsOwnRequestsUnderOwnName) {
  Wire wire(ClientCore::Options{.endpoints = {"a:1"}, .client_name = "test", .own_name = "node"});
  wire.core.start([](const std::optional<Error>&) {}, wire.now);
  wire.collect();
  wire.core.on_connected(0, wire.opened.back().second.generation, wire.now);
  wire.collect();
  const auto hello = wire.take();
  EXPECT_TRUE(hello.request.hello().acts_for_others());
  wire::Response response;
  response.mutable_hello()->set_protocol_version(1);
  wire.answer(hello, std::move(response));
  const auto routing = wire.take();
  EXPECT_TRUE(routing.request.has_routing());
  EXPECT_EQ(routing.request.acts_for(), "node");
  // The caller sets acts_for on its own requests.
  wire.call(Retry::kNever);
  EXPECT_EQ(wire.take().request.acts_for(), "");
}

TEST(ClientCoreTest, SlowReplyDoesNotCloseConnection) {
  Wire wire;
  wire.call(Retry::kNever, kSecond);
  wire.accept();
  const auto slow = wire.take();
  wire.pass(100 * kMillisecond);
  wire.call(Retry::kNever, 30 * kSecond);
  wire.answer(wire.take(), stat_reply());
  wire.pass(kSecond);
  EXPECT_EQ(wire.closed, 0);
  wire.answer(slow, stat_reply());  // too late: the call has timed out
  EXPECT_EQ(wire.results.size(), 2U);
}

TEST(ClientCoreTest, RoutesToShardLeaderAndFallsBackOnNotLeader) {
  Wire wire({"a:1"});
  learn_shard_leader(wire);

  wire.call(Retry::kIdempotent, 10 * kSecond, shard_zero());
  ASSERT_EQ(wire.opened.back().second.address, "leader:9");
  wire.accept();
  wire.reply_with_failure(wire.take(), Errc::kNotLeader);
  // The client requests the routing table from an endpoint, and sends the shard's request there
  // until the leader is known.
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_TRUE(wire.sent.front().request.has_routing());
  EXPECT_EQ(wire.sent.front().connection, 0U);
  wire.take();
  wire.pass(kSecond / 2);
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_EQ(wire.sent.front().connection, 0U);
  wire.answer(wire.take(), stat_reply());
  EXPECT_EQ(wire.code(2), "ok");
}

TEST(ClientCoreTest, EventsOfAnOldSocketAreIgnored) {
  Wire wire;
  wire.call(Retry::kIdempotent);
  wire.refuse();
  const auto old = wire.opened.back();
  wire.pass(kSecond / 2);
  ASSERT_EQ(wire.opened.size(), 2U);
  wire.core.on_connected(old.first, old.second.generation, wire.now);
  wire.collect();
  EXPECT_THAT(wire.sent, IsEmpty());
}

TEST(ClientCoreTest, ReportsFatalMessageOfNodeAsError) {
  Wire wire;
  wire.call(Retry::kNever);
  wire.accept();
  const auto request = wire.take();
  wire::Response last_words;
  last_words.mutable_failure()->set_code(static_cast<std::uint32_t>(Errc::kProtocol));
  last_words.mutable_failure()->set_message("no such field");
  last_words.set_id(0);
  wire.core.on_message(request.connection, request.generation, std::move(last_words), {}, wire.now);
  wire.collect();
  ASSERT_EQ(wire.results.size(), 1U);
  EXPECT_THAT(wire.results.front().error->message(), HasSubstr("no such field"));
}

TEST(ClientCoreTest, StopEndsEveryCall) {
  Wire wire;
  wire.call(Retry::kIdempotent);
  wire.accept();
  wire.call(Retry::kIdempotent);
  wire.core.stop(Error(Errc::kCancelled, "closed"));
  wire.collect();
  EXPECT_EQ(wire.code(0), "canceled");
  EXPECT_EQ(wire.code(1), "canceled");
  wire.call(Retry::kIdempotent);
  EXPECT_EQ(wire.code(2), "canceled");
}

TEST(ConnectionCoreTest, RefusesRequestsBeyondOutstandingLimit) {
  ConnectionCore connection({.address = "a:1", .client_name = "test"});
  for (std::size_t i = 0; i <= ConnectionCore::kOutstandingMax; ++i) {
    connection.submit(i, {}, {}, MonotonicTime(kSecond), MonotonicTime());
  }
  const auto finished = connection.take_finished();
  ASSERT_EQ(finished.size(), 1U);
  EXPECT_EQ(finished.front().token, ConnectionCore::kOutstandingMax);
  EXPECT_EQ(finished.front().result.error->code(), Errc::kOverloaded);
}

// Returns a request as a node sends it on behalf of a client.
wire::Request internal_request(const std::string& acts_for, const std::string& account = "") {
  wire::Request request;
  request.set_acts_for(acts_for);
  request.set_account(account);
  request.mutable_stat();
  return request;
}

TEST(ConnectionCoreTest, AccountAtItsLimitLeavesRoomForOthers) {
  ConnectionCore connection({.address = "a:1", .client_name = "test", .acts_for_others = true});
  std::uint64_t token = 0;
  const auto accepts = [&](wire::Request request) {
    connection.submit(++token, std::move(request), {}, MonotonicTime(kSecond), MonotonicTime());
    return connection.take_finished().empty();
  };
  while (accepts(internal_request("eve"))) ASSERT_LE(token, ConnectionCore::kOutstandingMax);
  connection.cancel(1);
  EXPECT_EQ(connection.take_finished().size(), 1U);
  EXPECT_TRUE(accepts(internal_request("eve")));
  EXPECT_FALSE(accepts(internal_request("eve", "ada")));
  EXPECT_FALSE(accepts(internal_request("__node", "eve")));
  EXPECT_TRUE(accepts(internal_request("ada")));
  EXPECT_TRUE(accepts(internal_request("__node")));
  EXPECT_TRUE(accepts(internal_request("__anonymous", "10.0.0.1")));
}

TEST(ConnectionCoreTest, ExpiredRequestsCountUntilTheServerHasReadThem) {
  ConnectionCore connection({.address = "a:1", .client_name = "test", .acts_for_others = true});
  const auto reply = [&connection](std::uint64_t id) {
    wire::Response response;
    response.set_id(id);
    response.mutable_hello()->set_protocol_version(1);
    connection.on_message(1, std::move(response), {}, MonotonicTime());
  };
  connection.probe(MonotonicTime());
  connection.on_connected(1, MonotonicTime());
  reply(1);
  const Payload payload{std::vector<std::byte>(ConnectionCore::kAbandonedBytesMax / 2)};
  std::uint64_t token = 0;
  const auto outcome = [&](const std::string& user) {
    const MonotonicTime deadline(kMillisecond);
    connection.submit(++token, internal_request(user), payload, deadline, MonotonicTime());
    connection.on_tick(deadline);
    return connection.take_finished().at(0).result.error.value().code();
  };
  EXPECT_EQ(outcome("eve"), Errc::kTimeout);
  EXPECT_EQ(outcome("eve"), Errc::kTimeout);
  EXPECT_EQ(outcome("eve"), Errc::kOverloaded);
  // No request is outstanding, but a silent node must still be detected.
  EXPECT_TRUE(connection.next_wakeup() < MonotonicTime::max());
  EXPECT_EQ(outcome("ada"), Errc::kTimeout);
  reply(2);
  EXPECT_EQ(outcome("eve"), Errc::kTimeout);
}

ClientCore::Options internal_client_options() {
  return {.endpoints = {"a:1"}, .client_name = "test", .own_name = "__node"};
}

TEST(ClientCoreTest, ShortDeadlineDoesNotCloseSharedConnection) {
  Wire wire(internal_client_options());
  wire.call(Retry::kNever);
  wire.accept();
  const auto other = wire.take();
  wire.call(Retry::kNever, kMillisecond);
  wire.pass(100 * kMillisecond);
  EXPECT_EQ(wire.code(0), "timeout");
  EXPECT_EQ(wire.closed, 0);
  wire.answer(other, stat_reply());
  EXPECT_EQ(wire.code(1), "ok");
}

TEST(ClientCoreTest, SharedConnectionClosesIfShortCallsKeepGettingNoReply) {
  Wire wire(internal_client_options());
  wire.call(Retry::kNever);
  wire.accept();
  wire.answer(wire.take(), stat_reply());
  for (int i = 0; i < 8 && wire.closed == 0; ++i) {
    wire.call(Retry::kNever, kSecond / 2);
    wire.pass(kSecond / 2);
  }
  EXPECT_EQ(wire.closed, 1);
}

TEST(RoutingCacheTest, OlderTablesAreIgnored) {
  RoutingCache cache;
  wire::Response resolve;
  wire::StreamInfo& stream = *resolve.mutable_resolve()->add_streams();
  stream.set_id(1);
  stream.add_shards()->set_group(2);
  cache.observe(resolve);
  const auto table = [](std::uint64_t epoch, const std::string& leader) {
    wire::Response response;
    response.mutable_routing()->set_epoch(epoch);
    wire::GroupRoute& route = *response.mutable_routing()->add_groups();
    route.set_group(2);
    route.set_leader(leader);
    return response;
  };
  EXPECT_FALSE(cache.leader_of(shard_zero()));
  cache.observe(table(5, "new:1"));
  cache.observe(table(4, "old:1"));
  EXPECT_EQ(cache.leader_of(shard_zero()), "new:1");
  cache.correct_leader(shard_zero(), std::nullopt);
  EXPECT_FALSE(cache.leader_of(shard_zero()));
}

// Such a node does not know the group's leader.
TEST(RoutingCacheTest, ANodeWithoutTheGroupDoesNotReplaceItsLeader) {
  RoutingCache cache;
  wire::Response resolve;
  wire::StreamInfo& stream = *resolve.mutable_resolve()->add_streams();
  stream.set_id(1);
  stream.add_shards()->set_group(2);
  cache.observe(resolve);
  const auto table = [](const std::string& leader, bool elsewhere) {
    wire::Response response;
    wire::GroupRoute& route = *response.mutable_routing()->add_groups();
    route.set_group(2);
    route.set_leader(leader);
    route.set_elsewhere(elsewhere);
    return response;
  };
  cache.observe(table("follower:1", true));
  EXPECT_EQ(cache.leader_of(shard_zero()), "follower:1");
  cache.observe(table("leader:1", false));
  cache.observe(table("follower:1", true));
  EXPECT_EQ(cache.leader_of(shard_zero()), "leader:1");
  cache.correct_leader(shard_zero(), std::nullopt);
  cache.observe(table("follower:1", true));
  EXPECT_EQ(cache.leader_of(shard_zero()), "follower:1");
}

TEST(BackoffTest, DoublesWithinBoundsAndResets) {
  Backoff backoff({.first = Duration(100), .most = kMillisecond}, 42);
  Duration range(100);
  for (int i = 0; i < 10; ++i) {
    const Duration pause = backoff.next();
    EXPECT_GE(pause, range / 2);
    EXPECT_LT(pause, range);
    range = std::min(kMillisecond, range * 2);
  }
  backoff.reset();
  EXPECT_LT(backoff.next(), Duration(100));
}

}  // namespace
}  // namespace lignum::net::client_core_test
