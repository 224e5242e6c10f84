// Tests that nodes lead clients away from replicas that cannot serve them.

#include <gtest/gtest.h>

#include <cstddef>
#include <optional>
#include <variant>

#include "net/peer/fitness_report.h"
#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "server/group/host/hosted_group.h"
#include "server/group/router.h"
#include "server/replica/node_fitness.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/sim_node.h"

namespace lignum::server::redirect_test {
namespace {

class Redirect : public testing::ClusterTest {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(serve());
    // By then leadership has settled on the preferred leaders.
    cluster.advance(60 * kSecond);
  }
  NodeId id_of(std::size_t node) { return cluster.cell(node).self.node; }
};

TEST_F(Redirect, FollowerRefersUnpinnedReadsToAFitterLeader) {
  const std::size_t leads = cluster.leader(testing::kData).value();
  const std::size_t follows = (leads + 1) % 3;
  NodeFitness& fitness = cluster.node(follows).host().router().fitness();
  const NodeVerdict slow{.reasons = {{.cause = net::Unfit::kSlowDisk, .rank = kRankImpaired}}};
  wire::Request watch;
  watch.mutable_watch()->set_group(testing::kData.value());
  for (wire::Request request : {testing::read_request(stream, 0, 0), watch}) {
    fitness.inject(FitnessView{.own = slow});
    EXPECT_EQ(testing::code_of(cluster.call(follows, request)), Errc{});
    request.set_may_redirect(true);
    const auto referral = cluster.call(follows, request);
    ASSERT_EQ(testing::code_of(referral), Errc::kNotLeader);
    EXPECT_EQ(referral->response.failure().leader_node(), id_of(leads).value());
    fitness.inject(FitnessView{.own = slow, .peers = {{id_of(leads), slow}}});
    EXPECT_EQ(testing::code_of(cluster.call(follows, request)), Errc{});
  }
}

TEST_F(Redirect, ReadThatWaitsWhenItsNodeBecomesUnfitIsReferredOnce) {
  const std::size_t leads = cluster.leader(testing::kData).value();
  const std::size_t follows = (leads + 1) % 3;
  testing::SimNode& node = cluster.node(follows);
  node.world.hold_flushes(true);
  (void)cluster.call(leads, testing::append_request(stream, 0), testing::make_batch(1, {}));
  wire::Request read = testing::read_request(stream, 0, 0);
  read.mutable_read()->set_linearizable(true);
  read.set_deadline_ms(10'000);
  const testing::Pending early = node.send(read);
  cluster.advance(100 * kMillisecond);
  ASSERT_FALSE(*early);

  const NodeVerdict slow{.reasons = {{.cause = net::Unfit::kSlowDisk, .rank = kRankImpaired}}};
  node.host().router().fitness().inject(FitnessView{.self = id_of(follows), .own = slow});
  cluster.advance(300 * kMillisecond);
  ASSERT_EQ(testing::code_of(*early), Errc::kNotLeader);
  EXPECT_EQ((*early)->response.failure().leader_node(), id_of(leads).value());

  const testing::Pending pinned = node.send(read);
  cluster.advance(300 * kMillisecond);
  node.world.hold_flushes(false);
  ASSERT_TRUE(cluster.wait([&] { return pinned->has_value(); }));
  EXPECT_EQ(testing::code_of(*pinned), Errc{});
}

TEST_F(Redirect, ReferralsSkipSilentNodes) {
  const Router& router = cluster.node(0).host().router();
  FitnessView view;
  view.peers[id_of(1)].silent = true;
  router.fitness().inject(view);
  for (int i = 0; i < 2; ++i) EXPECT_EQ(router.other_replica_node(testing::kData), id_of(2));
  view.peers[id_of(2)].silent = true;
  router.fitness().inject(view);
  EXPECT_TRUE(router.other_replica_node(testing::kData));
}

// The group stays in the router's table here, as it does for a request that found it just before
// its removal.
TEST_F(Redirect, RequestThatReachesAReleasedGroupIsReferredToAnotherNode) {
  const std::size_t follows = (cluster.leader(testing::kData).value() + 1) % 3;
  testing::SimNode& node = cluster.node(follows);
  HostedGroup* const hosted = node.host().router().hosted_group(testing::kData);
  bool stopped = false;
  hosted->stop([&stopped] { stopped = true; });
  ASSERT_TRUE(cluster.wait([&] { return stopped; }));
  hosted->release([] {});
  node.world.run();
  ASSERT_TRUE(hosted->released());
  wire::Request watch;
  watch.mutable_watch()->set_group(testing::kData.value());
  for (const auto& reply :
       {node.call(testing::append_request(stream, 0), testing::make_batch(1, std::nullopt)),
        node.call(testing::read_request(stream, 0, 0)), node.call(watch)}) {
    ASSERT_EQ(testing::code_of(reply), Errc::kNotLeader) << message_of(reply);
    EXPECT_NE(reply->response.failure().leader_node(), 0U);
    EXPECT_NE(reply->response.failure().leader_node(), id_of(follows).value());
  }
}

TEST_F(Redirect, FollowerThatReceivesNoMetadataLeavesTimeForAnotherNode) {
  const std::size_t leads = cluster.leader(kMetaGroup).value();
  const std::size_t follows = (leads + 1) % 3;
  cluster.on_deliver([node = id_of(follows)](net::PeerMessage& message) {
    const auto* const inner = std::get_if<raft::Message>(&message.body);
    return inner == nullptr || inner->to.node != node ||
           !std::holds_alternative<raft::AppendEntries>(inner->body);
  });
  ASSERT_EQ(testing::code_of(cluster.call(leads, testing::create_request("new"))), Errc{});
  wire::Request resolve;
  resolve.mutable_resolve()->add_names("new");
  const MonotonicTime asked = cluster.now();
  EXPECT_EQ(testing::code_of(cluster.call(follows, resolve)), Errc::kTimeout);
  EXPECT_LT(cluster.now() - asked, 4 * kSecond);
}

}  // namespace
}  // namespace lignum::server::redirect_test
