#include "server/service/catch_up_monitor.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/types.h"
#include "server/service/removal_monitor.h"

namespace lignum::server::catch_up_monitor_test {
namespace {

using NodeNumbers = std::vector<std::uint32_t>;

// A cluster whose groups 0 and 1 are led by node 1. Node 4 has replaced node 3.
class CatchUp : public ::testing::Test {
 protected:
  CatchUp() { configure({1, 2, 4}, {1, 2, 4}); }

  // Both groups are assigned to `voters`, have those voters, and have applied 100 entries.
  void configure(const NodeNumbers& members, const NodeNumbers& voters) {
    std::vector<net::NodeRoute> nodes;
    net::GroupRoute route;
    reports_.clear();
    for (const std::uint32_t voter : voters) route.replicas.push_back({.node = NodeId(voter)});
    for (const std::uint32_t node : members) {
      nodes.push_back({.replica = {.node = NodeId(node)}, .address = fmt::format("n{}:1", node)});
      wire::StatReply& report = reports_.emplace_back();
      report.set_node_id(node);
      for (const std::uint32_t group : {0U, 1U}) {
        wire::GroupStatus& status = *report.add_groups();
        status.set_group(group);
        status.set_role(node == 1 ? "leader" : "follower");
        status.set_commit(100);
        status.set_applied(100);
        status.mutable_voters()->Add(voters.begin(), voters.end());
      }
    }
    table_.set_nodes(std::move(nodes));
    table_.set_group_routes({{GroupId(0), route}, {GroupId(1), route}});
  }
  wire::GroupStatus& data_group_of(std::size_t report) {
    return *reports_.at(report).mutable_groups(1);
  }
  std::string pending() { return check_.pending(table_, reports_); }

  net::RoutingTable table_;
  std::vector<wire::StatReply> reports_;
  CatchUpCheck check_{NodeId(4), {}};
};

TEST_F(CatchUp, WaitsOnlyForTheFirstReportedCommitIndex) {
  data_group_of(2).set_applied(99);
  EXPECT_EQ(pending(), "group 1 has applied 99 of 100 entries");
  data_group_of(0).set_commit(500);
  data_group_of(2).set_applied(100);
  EXPECT_EQ(pending(), "");
}

TEST_F(CatchUp, TwoVotersSufficeOnlyWithFewerThanThreePeers) {
  configure({1, 4}, {1, 4});
  EXPECT_EQ(pending(), "");
  EXPECT_EQ(CatchUpCheck(NodeId(4), {"n1:1", "n2:1", "n4:1"}).pending(table_, reports_),
            "group 0 has fewer than three voters");
}

TEST_F(CatchUp, WaitsUntilEveryVoterKnowsThatThisNodeVotes) {
  data_group_of(1).set_voters(2, 3);
  EXPECT_EQ(pending(), "group 1 has not made this node a voter yet");
  data_group_of(1).set_voters(2, 4);
  data_group_of(1).set_reconfiguring(true);
  EXPECT_EQ(pending(), "group 1 is changing its voters");
}

TEST_F(CatchUp, WaitsForAGroupOnOtherNodesThatCountsALostNode) {
  configure({1, 2, 4, 5}, {1, 2, 5});
  EXPECT_EQ(pending(), "");
  data_group_of(0).set_voters(2, 3);
  EXPECT_EQ(pending(), "group 1 has not replaced the lost node 3 yet");
}

TEST_F(CatchUp, WaitsForReplicasToBeAssignedAndCreated) {
  configure({1, 2, 4}, {1, 2, 3});
  EXPECT_EQ(pending(), "group 0 is waiting for a replica to be assigned");
  configure({1, 2, 4}, {1, 2, 4});
  reports_.back().mutable_groups()->RemoveLast();
  EXPECT_EQ(pending(), "group 1 has no replica on this node yet");
  reports_.erase(reports_.begin());
  EXPECT_EQ(pending(), "group 0 has no reachable leader");
}

TEST_F(CatchUp, AcceptsTheLearnerOfATwoNodeCluster) {
  configure({1, 4}, {1, 4});
  for (const std::size_t report : {0U, 1U}) data_group_of(report).mutable_voters()->RemoveLast();
  EXPECT_EQ(pending(), "");
}

TEST_F(CatchUp, RejectsAClusterThatLacksMostPeers) {
  EXPECT_THAT(CatchUpCheck(NodeId(4), {"n4:1", "x:1", "y:1"}).pending(table_, reports_),
              ::testing::StartsWith("the peers x:1, y:1 are not members"));
  EXPECT_EQ(CatchUpCheck(NodeId(4), {"n1:1", "n4:1", "y:1"}).pending(table_, reports_), "");
}

TEST_F(CatchUp, FormationNeedsAnAnswerFromEveryFounderAndThreeVoters) {
  configure({1, 2, 4, 5}, {1, 2, 4});
  table_.set_founders({"n1:1", "n2:1", "n4:1", "n5:1"});
  EXPECT_EQ(pending_formation(table_, reports_), "");
  EXPECT_NE(pending(), "");
  data_group_of(0).mutable_voters()->Truncate(1);
  EXPECT_EQ(pending_formation(table_, reports_), "the new cluster is adding the voters of group 1");
  reports_.pop_back();
  EXPECT_EQ(pending_formation(table_, reports_), "the new cluster is waiting for n5:1");
}

using Removal = CatchUp;

TEST_F(Removal, IsProvedOnlyByACurrentListOfMembers) {
  wire::ClusterReply members;
  members.set_epoch(8);
  members.add_nodes()->set_node(1);
  wire::Response confirmed;
  EXPECT_FALSE(proves_removal(members, confirmed, NodeId(3)));
  confirmed.mutable_resolve()->set_epoch(8);
  EXPECT_TRUE(proves_removal(members, confirmed, NodeId(3)));
  EXPECT_FALSE(proves_removal(members, confirmed, NodeId(1)));
  members.set_epoch(7);
  EXPECT_FALSE(proves_removal(members, confirmed, NodeId(3)));
}

TEST_F(Removal, NodeIsNeededUntilAllVotersAgreeThatItIsNot) {
  const auto needed_after = [this](const auto& change) {
    configure({1, 2, 4}, {1, 2, 4});
    change();
    return group_that_may_need(NodeId(3), std::vector{GroupId(1)}, reports_);
  };
  EXPECT_EQ(needed_after([] {}), std::nullopt);
  EXPECT_EQ(needed_after([&] { configure({1, 2, 3}, {1, 2, 3}); }), GroupId(0));
  EXPECT_EQ(needed_after([&] { reports_.clear(); }), GroupId(0));
  EXPECT_EQ(needed_after([&] { reports_.pop_back(); }), GroupId(0));
  EXPECT_EQ(needed_after([&] { data_group_of(0).set_role("follower"); }), GroupId(1));
  EXPECT_EQ(needed_after([&] { data_group_of(0).add_learners(3); }), GroupId(1));
  EXPECT_EQ(needed_after([&] { data_group_of(1).set_voters(2, 3); }), GroupId(1));
  EXPECT_EQ(needed_after([&] { data_group_of(2).set_reconfiguring(true); }), GroupId(1));
}

}  // namespace
}  // namespace lignum::server::catch_up_monitor_test
