// Tests authentication in a cluster where some nodes lag.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <memory>
#include <string>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/service/call.h"
#include "server/state/meta/user_table.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/sim_node.h"

namespace lignum::server::user_cluster_test {
namespace {

using testing::code_of;
using ::testing::HasSubstr;

class UserCluster : public testing::ClusterTest {
 protected:
  void serve_users() {
    serve();
    leader = *cluster.leader(kMetaGroup);
    follower = (leader + 1) % 3;
    key = add("ada", "admin", "");
  }
  // Returns the key.
  std::string add(const std::string& name, const std::string& right, const std::string& names) {
    wire::Request request;
    wire::User& user = *request.mutable_users()->mutable_add();
    user.set_name(name);
    user.add_rules()->set_permission(right);
    user.mutable_rules(0)->set_names(names);
    const auto added = cluster.call(leader, request);
    EXPECT_TRUE(added && added->response.has_users());
    return added->response.users().key();
  }
  static Caller logged_in(const std::string& user, const std::string& key) {
    return {.login = std::make_shared<const net::Login>(
                net::Login{.user = user, .key = net::hash_key(key)})};
  }
  [[nodiscard]] bool knows(std::size_t node, const std::string& user) {
    return cluster.node(node).host().metadata().users()->contains(user);
  }
  ServiceReply ask(std::size_t node, const Caller& caller) {
    return ask(node, caller, testing::describe_request("app"));
  }
  ServiceReply ask(std::size_t node, const Caller& caller, wire::Request request) {
    request.set_deadline_ms(3000);
    const auto pending = cluster.node(node).send_as(caller, request);
    EXPECT_TRUE(cluster.wait([&] { return pending->has_value(); }));
    return **pending;
  }

  std::size_t leader = 0;
  std::size_t follower = 0;
  std::string key;
};

TEST_F(UserCluster, NewUserIsAcceptedByLaggingNode) {
  serve_users();
  const ReplicaId behind = cluster.cell(follower).self;
  cluster.on_deliver([&](const net::PeerMessage& message) { return message.to() != behind; });
  const std::string his = add("ben", "read", "app");
  cluster.on_deliver(nullptr);
  ASSERT_FALSE(knows(follower, "ben"));
  EXPECT_TRUE(ask(follower, logged_in("ben", his)).response.has_describe_stream());
  EXPECT_EQ(code_of(ask(follower, logged_in("ben", "guessed"))), Errc::kUnauthenticated);
}

TEST_F(UserCluster, PartitionedNodeServesKnownUsersAndDefersOthers) {
  serve_users();
  const std::string his = add("ben", "read", "app");
  ASSERT_TRUE(ask(follower, logged_in("ben", his)).response.has_describe_stream());
  cluster.cut_off(follower);
  EXPECT_TRUE(ask(follower, logged_in("ben", his)).response.has_describe_stream());
  const ServiceReply unsure = ask(follower, logged_in("eve", "new"));
  EXPECT_EQ(code_of(unsure), Errc::kUnavailable);
  EXPECT_THAT(unsure.response.failure().message(), HasSubstr("only holders of the token"));
  // A caller without credentials is rejected immediately.
  EXPECT_EQ(code_of(ask(follower, {})), Errc::kUnauthenticated);
}

// Its checkpoint may be older than the first user.
TEST_F(UserCluster, NodeWithStaleUserTableDeniesOpenAccess) {
  serve_users();
  ASSERT_TRUE(cluster.wait([&] { return knows(follower, "ada"); }));
  cluster.kill(follower);
  cluster.cut_off(follower);
  ASSERT_TRUE(cluster.start(follower));
  ASSERT_FALSE(knows(follower, "ada"));
  EXPECT_EQ(code_of(ask(follower, {.local = true})), Errc::kUnavailable);
  EXPECT_EQ(code_of(ask(follower, logged_in("ada", key))), Errc::kUnavailable);
  // The cluster status stays available for diagnosis.
  wire::Request status;
  status.mutable_cluster();
  EXPECT_TRUE(ask(follower, {.local = true}, status).response.has_cluster());
  cluster.heal();
  ASSERT_TRUE(cluster.wait(
      [&] { return ask(follower, logged_in("ada", key)).response.has_describe_stream(); }));
  EXPECT_EQ(code_of(ask(follower, {.local = true})), Errc::kUnauthenticated);
}

TEST_F(UserCluster, TheLastUseOfAKeyIsRecordedOnceAnHourFromAnyNode) {
  serve_users();
  std::size_t reported = 0;
  cluster.on_deliver([&reported](const net::PeerMessage& message) {
    reported += std::holds_alternative<net::KeyUse>(message.body) ? 1U : 0U;
    return true;
  });
  const auto used = [this](std::size_t node) {
    return cluster.node(node).host().metadata().users()->at("ada").keys[0].used;
  };
  ASSERT_TRUE(cluster.wait([&] { return knows(follower, "ada"); }));
  const auto ask_often = [this] {
    for (int i = 0; i < 10; ++i) {
      EXPECT_FALSE(ask(follower, logged_in("ada", key)).response.has_failure());
      cluster.advance(kSecond);
    }
  };
  ask_often();
  const WallTime first = used(follower);
  EXPECT_GT(first, WallTime());
  EXPECT_EQ(first.time_since_epoch() % kKeyUseStep, Duration::zero());
  EXPECT_EQ(reported, 1U);
  cluster.advance(kKeyUseStep);
  ask_often();
  EXPECT_EQ(used(leader), first + kKeyUseStep);
  EXPECT_EQ(reported, 2U);
}

TEST_F(UserCluster, FloodOfLinearizableRequestsDoesNotDisplaceOthers) {
  serve_users();
  wire::Request request;
  request.mutable_resolve()->add_names("app");
  request.mutable_resolve()->set_linearizable(true);
  for (const std::size_t node : {leader, follower}) {
    // This is more than raft::Options::reads_max, and no message is delivered meanwhile.
    std::vector<testing::Pending> flood(5000);
    for (testing::Pending& each : flood) each = cluster.node(node).send(request);
    cluster.node(node).world.run();
    EXPECT_FALSE(flood.back()->has_value());
    EXPECT_TRUE(ask(node, logged_in("ada", key), request).response.has_resolve());
    EXPECT_TRUE(flood.back()->value().response.has_resolve());
  }
}

}  // namespace
}  // namespace lignum::server::user_cluster_test
