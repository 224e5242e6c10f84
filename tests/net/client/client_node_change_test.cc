// Tests a client that outlives the nodes it knows: failed routing refreshes, leader changes,
// broken links, and rolling node replacement.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client_core.h"
#include "net/client/connection_core.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net::client_node_change_test {
namespace {

constexpr std::uint32_t kShards = 3;

// A cluster of three nodes, and a client that was given the first one. Each node leads the group of
// one shard. Nodes reply at once. A node refuses requests for shards that it does not lead, and
// names the leader only if `names_leader`.
class World {
 public:
  World() : core_({.endpoints = {leaders.front()}, .client_name = "test"}) {
    core_.start([](const std::optional<Error>&) {}, now_);
    serve();
  }

  // By shard.
  std::vector<std::string> leaders = {"a:1", "b:1", "c:1"};
  std::uint64_t epoch = 1;
  bool names_leader = false;
  // Nodes accept requests but do not reply.
  bool silent = false;
  // The client's packets to this node vanish: all of them, or everything from an append on.
  std::string cut;
  std::string drops_appends;
  // This node cannot reach the others.
  std::string cannot_forward;
  // Requests that a node was asked to forward.
  int forwarded = 0;
  // Requests to a node that does not lead the shard.
  int refusals = 0;
  // Number of connection IDs that the client has used.
  std::size_t connections = 0;

  // Stops the leader of `shard` and replaces it with a new node.
  void replace(std::size_t shard, const std::string& replacement) {
    const std::string old = std::exchange(leaders.at(shard), replacement);
    ++epoch;
    for (const auto& [connection, socket] : std::map(sockets_)) {
      if (socket.address == old) lose(connection, socket);
    }
    serve();
  }
  void pass(Duration time) {
    const MonotonicTime end = now_ + time;
    while (core_.next_wakeup() <= end) {
      now_ = std::max(now_, core_.next_wakeup());
      core_.on_tick(now_);
      serve();
    }
    now_ = end;
  }
  // Sends a request with a 10 s timeout and returns its error. Appends need the shard's leader;
  // other requests go to any node.
  std::optional<Error> call(wire::Request request, std::optional<ShardKey> shard) {
    std::optional<CallResult> result;
    Call call;
    call.request = std::move(request);
    call.shard = shard;
    call.deadline = now_ + 10 * kSecond;
    call.done = [&result](CallResult got) { result = std::move(got); };
    core_.call(std::move(call), now_);
    serve();
    while (!result) pass(10 * kMillisecond);
    return result->error;
  }
  std::optional<Error> append(std::uint32_t shard) {
    wire::Request request;
    request.mutable_append()->set_shard(shard);
    return call(std::move(request), ShardKey{.stream = StreamId(1), .shard = ShardNumber(shard)});
  }
  void expect_to_append() {
    for (std::uint32_t shard = 0; shard < kShards; ++shard) {
      const auto error = append(shard);
      ASSERT_FALSE(error) << "shard " << shard << ": " << error->describe();
    }
  }
  std::optional<Error> resolve() {
    wire::Request request;
    request.mutable_resolve();
    return call(std::move(request), std::nullopt);
  }

 private:
  struct Socket {
    std::string address;
    std::uint64_t generation = 0;
    bool stalled = false;
  };

  void lose(ClientCore::ConnectionId connection, const Socket& socket) {
    sockets_.erase(connection);
    core_.on_lost(connection, socket.generation, Error(Errc::kUnavailable, "refused"), now_);
  }
  void serve() {
    for (bool busy = true; busy;) {
      busy = false;
      for (auto& effect : core_.take_effects()) {
        busy = true;
        carry_out(effect);
      }
      for (auto& ended : core_.take_ended()) {
        busy = true;
        ended.done(std::move(ended.result));
      }
    }
  }
  void carry_out(const ClientCore::Effect& effect) {
    const auto connection = effect.connection;
    connections = std::max<std::size_t>(connections, connection + 1);
    if (const auto* open = std::get_if<ConnectionCore::OpenSocket>(&effect.what)) {
      const Socket socket{.address = open->address, .generation = open->generation};
      sockets_.insert_or_assign(connection, socket);
      if (open->address == cut) return;
      const bool up = std::ranges::find(leaders, open->address) != leaders.end();
      if (!up) return lose(connection, socket);
      core_.on_connected(connection, open->generation, now_);
    } else if (const auto* send = std::get_if<ConnectionCore::SendMessage>(&effect.what)) {
      const auto socket = sockets_.find(connection);
      if (silent || socket == sockets_.end()) return;
      const std::string& node = socket->second.address;
      if (node == cut || (node == drops_appends && send->request.has_append()))
        socket->second.stalled = true;
      if (socket->second.stalled) return;
      wire::Response response = answer_or_forward(node, send->request);
      response.set_id(send->request.id());
      core_.on_message(connection, send->generation, std::move(response), {}, now_);
    } else {
      sockets_.erase(connection);
    }
  }
  [[nodiscard]] wire::Response answer_or_forward(const std::string& node,
                                                 const wire::Request& request) {
    if (request.forward_to().empty()) return answer(node, request);
    ++forwarded;
    if (node != cannot_forward) return answer(request.forward_to(), request);
    wire::Response response;
    response.mutable_failure()->set_code(static_cast<std::uint32_t>(Errc::kNotLeader));
    return response;
  }
  [[nodiscard]] wire::Response answer(const std::string& node, const wire::Request& request) {
    wire::Response response;
    if (request.has_hello()) {
      response.mutable_hello()->set_protocol_version(1);
    } else if (request.has_routing()) {
      wire::RoutingReply& table = *response.mutable_routing();
      table.set_epoch(epoch);
      for (std::uint32_t shard = 0; shard < kShards; ++shard) {
        table.add_nodes(leaders.at(shard));
        wire::GroupRoute& route = *table.add_groups();
        route.set_group(shard + 1);
        route.set_leader(leaders.at(shard));
      }
    } else if (request.has_resolve()) {
      wire::StreamInfo& stream = *response.mutable_resolve()->add_streams();
      stream.set_id(1);
      for (std::uint32_t shard = 0; shard < kShards; ++shard) {
        stream.add_shards()->set_shard(shard);
        stream.mutable_shards()->rbegin()->set_group(shard + 1);
      }
    } else if (request.has_append() && node != leaders.at(request.append().shard())) {
      ++refusals;
      response.mutable_failure()->set_code(static_cast<std::uint32_t>(Errc::kNotLeader));
      if (names_leader) {
        response.mutable_failure()->set_leader(leaders.at(request.append().shard()));
      }
    } else if (request.has_append()) {
      response.mutable_append();
    } else {
      response.mutable_ping();
    }
    return response;
  }

  ClientCore core_;
  MonotonicTime now_ = monotonic_time(1);
  std::map<ClientCore::ConnectionId, Socket> sockets_;
};

// Long enough for a routing refresh, even if the previous one failed.
constexpr Duration kRefreshed = 2 * ClientCore::kRefreshEvery;

TEST(ClientNodeChange, ClientOutlivesAllInitialNodes) {
  for (const bool refresh_fails : {false, true}) {
    SCOPED_TRACE(refresh_fails);
    World world;
    ASSERT_FALSE(world.resolve());
    ASSERT_NO_FATAL_FAILURE(world.expect_to_append());
    world.silent = refresh_fails;
    world.pass(ClientCore::kRefreshEvery + 6 * kSecond);
    world.silent = false;
    world.pass(kRefreshed);
    world.replace(0, "d:1");
    world.pass(kRefreshed);
    world.replace(1, "e:1");
    world.pass(kRefreshed);
    world.replace(2, "f:1");
    EXPECT_FALSE(world.resolve());
    ASSERT_NO_FATAL_FAILURE(world.expect_to_append());
  }
}

// The new routing table has the same epoch as the previous one.
TEST(ClientNodeChange, LeadersMayChangeWithoutANewEpoch) {
  World world;
  ASSERT_FALSE(world.resolve());
  for (int i = 0; i < 5; ++i) {
    SCOPED_TRACE(i);
    std::ranges::rotate(world.leaders, world.leaders.begin() + 1);
    ASSERT_NO_FATAL_FAILURE(world.expect_to_append());
    world.refusals = 0;
    for (int again = 0; again < 5; ++again) ASSERT_NO_FATAL_FAILURE(world.expect_to_append());
    EXPECT_EQ(world.refusals, 0);
  }
}

// Uses more addresses than the client's limits on known nodes and on connections.
TEST(ClientNodeChange, SurvivesUnlimitedNodeReplacements) {
  World world;
  ASSERT_FALSE(world.resolve());
  for (std::size_t i = 0; i < ClientCore::kConnectionsMax + 100; ++i) {
    SCOPED_TRACE(i);
    world.replace(i % kShards, fmt::format("node-{}:1", i));
    ASSERT_NO_FATAL_FAILURE(world.expect_to_append());
    ASSERT_FALSE(world.resolve());
    world.pass(kRefreshed);
  }
  EXPECT_LE(world.connections, ClientCore::kConnectionsMax);
}

// The client does not know the shard's group, so it cannot cache the leader hint.
TEST(ClientNodeChange, FindsUnknownShardDespiteLeaderHints) {
  World world;
  world.names_leader = true;
  ASSERT_NO_FATAL_FAILURE(world.expect_to_append());
}

TEST(ClientNodeChange, ForwardsThroughAWorkingNodeUntilTheLinkIsRepaired) {
  for (const char* const cannot_forward : {"", "a:1", "c:1"}) {
    SCOPED_TRACE(cannot_forward);
    World world;
    ASSERT_FALSE(world.resolve());
    world.expect_to_append();
    world.cut = "b:1";
    world.cannot_forward = cannot_forward;
    world.expect_to_append();
    const auto forwarded_in_20_s = [&world] {
      world.forwarded = 0;
      for (int i = 0; i < 20; ++i) {
        world.pass(kSecond);
        world.expect_to_append();
      }
      return world.forwarded;
    };
    EXPECT_EQ(forwarded_in_20_s(), 20);
    world.cut.clear();
    EXPECT_LT(forwarded_in_20_s(), 10);
  }
}

TEST(ClientNodeChange, AvoidsLinkThatPassesOnlyHandshakes) {
  World world;
  ASSERT_FALSE(world.resolve());
  world.drops_appends = "b:1";
  world.cannot_forward = "c:1";
  for (int i = 0; i < 5; ++i) world.expect_to_append();
}

// A forwarded change would have an unknown outcome, although a new leader exists.
TEST(ClientNodeChange, DoesNotForwardToLeaderThatNoNodeHasNamedSinceItFailed) {
  World world;
  world.names_leader = true;
  ASSERT_FALSE(world.resolve());
  world.cut = std::exchange(world.leaders.front(), "c:1");
  ASSERT_FALSE(world.resolve());
  world.expect_to_append();
  EXPECT_EQ(world.forwarded, 0);
}

}  // namespace
}  // namespace lignum::net::client_node_change_test
