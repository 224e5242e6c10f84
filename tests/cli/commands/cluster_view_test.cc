// Tests what `logctl cluster status` derives from the nodes' reports.

#include "net/client/admin/cluster_view.h"

#include <gtest/gtest.h>

#include <boost/json/object.hpp>
#include <chrono>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum::cli {
namespace {

NodeGroupStat group(std::uint32_t id, std::string role, std::initializer_list<std::uint32_t> voters,
                    std::uint64_t commit = 10) {
  NodeGroupStat stat;
  stat.group = GroupId(id);
  stat.role = std::move(role);
  stat.term = Term(1);
  stat.commit = Index(commit);
  stat.applied = Index(commit);
  for (const std::uint32_t voter : voters) stat.voters.emplace_back(voter);
  return stat;
}

NodeView node(std::uint32_t id, std::vector<NodeGroupStat> groups) {
  NodeStat stat;
  stat.node = NodeId(id);
  stat.groups = std::move(groups);
  return {.member = {.node = NodeId(id), .address = "127.0.0.1:1"}, .stat = std::move(stat)};
}

NodeView silent(std::uint32_t id) {
  return {.member = {.node = NodeId(id), .address = "127.0.0.1:1"},
          .stat = fail(Errc::kUnavailable, "refused")};
}

TEST(ClusterView, SingleNodeToleratesNoFailure) {
  EXPECT_EQ(spare_nodes(groups_of({node(1, {group(0, "leader", {1})})})), 0);
}

TEST(ClusterView, ThreeVotersTolerateOneFailure) {
  const NodeView leader = node(1, {group(0, "leader", {1, 2, 3})});
  const NodeView follower = node(2, {group(0, "follower", {1, 2, 3})});
  const NodeView third = node(3, {group(0, "follower", {1, 2, 3})});
  EXPECT_EQ(spare_nodes(groups_of({leader, follower, third})), 1);
  EXPECT_EQ(spare_nodes(groups_of({leader, follower, silent(3)})), 0);
  EXPECT_EQ(spare_nodes(groups_of({leader, silent(2), silent(3)})), -1);
}

TEST(ClusterView, FullDiskUsesUpTheToleranceButLeavesTheQuorum) {
  std::vector<NodeView> nodes = {node(1, {group(0, "leader", {1, 2, 3})}),
                                 node(2, {group(0, "follower", {1, 2, 3})}),
                                 node(3, {group(0, "follower", {1, 2, 3})})};
  for (NodeView& each : nodes) {
    each.stat->disk_full = true;
    EXPECT_EQ(spare_nodes(groups_of(nodes)), 0);
  }
}

TEST(ClusterView, ReachableNodeWithoutUsableReplicaCountsAsFailed) {
  const NodeView leader = node(1, {group(0, "leader", {1, 2, 3})});
  const NodeView follower = node(2, {group(0, "follower", {1, 2, 3})});
  NodeGroupStat copying = group(0, "follower", {1, 2, 3});
  copying.learners = {NodeId(3)};
  NodeGroupStat halted = group(0, "halted", {1, 2, 3});
  halted.corruption = "a file is missing";
  for (const NodeView& third :
       {node(3, {}), node(3, {group(0, "follower", {})}), node(3, {copying}), node(3, {halted})}) {
    EXPECT_EQ(spare_nodes(groups_of({leader, follower, third})), 0);
  }
}

TEST(ClusterView, ReachableNodeCutOffFromLeaderCountsAsFailed) {
  const std::vector<NodeView> nodes = {node(1, {group(0, "leader", {1, 2, 3})}),
                                       node(2, {group(0, "follower", {1, 2, 3})}),
                                       node(3, {group(0, "pre-candidate", {1, 2, 3})})};
  EXPECT_EQ(spare_nodes(groups_of(nodes)), 0);
  EXPECT_EQ(wait_reasons(nodes, groups_of(nodes)),
            std::vector<std::string>{
                "group 0: node 3 is cut off from the leader; check its network and its token"});
}

TEST(ClusterView, WeakestGroupDeterminesFailureTolerance) {
  const std::vector<NodeView> nodes = {
      node(1, {group(0, "leader", {1, 2, 3}), group(1, "leader", {1})}),
      node(2, {group(0, "follower", {1, 2, 3})}), node(3, {group(0, "follower", {1, 2, 3})})};
  EXPECT_EQ(spare_nodes(groups_of(nodes)), 0);
}

TEST(ClusterView, StartingGroupDoesNotReduceFailureTolerance) {
  std::vector<NodeView> nodes;
  for (std::uint32_t id = 1; id <= 3; ++id) {
    nodes.push_back(node(id, {group(0, id == 1 ? "leader" : "follower", {1, 2, 3})}));
  }
  // Only one node has created its replica so far.
  nodes[2].stat->groups.push_back(group(9, "candidate", {1, 2, 3}, 0));
  const auto groups = groups_of(nodes);
  ASSERT_EQ(groups.size(), 2U);
  EXPECT_FALSE(groups[0].starting);
  EXPECT_TRUE(groups[1].starting);
  EXPECT_EQ(spare_nodes(groups), 1);
}

TEST(ClusterView, ADrainedNodeHoldsNoGroup) {
  EXPECT_EQ(groups_held(node(2, {group(0, "follower", {1, 2, 3}), group(1, "leader", {2})})), 2U);
  NodeGroupStat metadata = group(0, "follower", {1, 3, 4});
  metadata.learners = {NodeId(2)};
  EXPECT_EQ(groups_held(node(2, {metadata})), 0U);
  EXPECT_EQ(groups_held(silent(2)), 0U);
}

TEST(ClusterView, WaitReasonsNameBlockingNode) {
  const auto waits = [](const std::vector<NodeView>& nodes) {
    return wait_reasons(nodes, groups_of(nodes));
  };
  using Lines = std::vector<std::string>;
  NodeGroupStat moving = group(1, "leader", {1});
  EXPECT_EQ(waits({node(1, {moving})}), Lines());
  moving.learners = {NodeId(2)};
  EXPECT_EQ(waits({node(1, {moving}), silent(2)}),
            (Lines{"node 2 is not responding: refused",
                   "group 1: waiting for node 2, which is not responding"}));
  EXPECT_EQ(waits({node(1, {moving}), node(2, {})}),
            Lines{"group 1: waiting for node 2 to create its replica"});
  EXPECT_EQ(waits({node(1, {moving}), node(2, {group(1, "follower", {1})})}), Lines());
  moving.commit = Index(5000);
  EXPECT_EQ(waits({node(1, {moving}), node(2, {group(1, "follower", {1})})}),
            Lines{"group 1: copying the log to node 2"});
  const Lines stuck = waits(
      {node(1, {group(0, "follower", {1, 2, 3}), group(1, "follower", {1, 2, 3})}), silent(2)});
  EXPECT_TRUE(stuck.back().starts_with(
      "groups 0, 1: no quorum, because node 2 is not responding and node 3 was removed"))
      << stuck.back();
}

TEST(ClusterView, IdentityCheckComparesClusterAndNode) {
  const ClusterMember member{.node = NodeId(1), .address = "n1:7400"};
  EXPECT_TRUE(check_identity({.cluster_id = "aa", .node = NodeId(1)}, member, "aa"));
  for (const NodeId id : {NodeId(1), NodeId(2)}) {
    const auto foreign = check_identity({.cluster_id = "bb", .node = id}, member, "aa");
    ASSERT_FALSE(foreign);
    EXPECT_EQ(foreign.error().code(), Errc::kOtherHistory);
    EXPECT_EQ(foreign.error().message(),
              "n1:7400 is answered by a node of another cluster (bb; this one is aa)");
  }
  const auto other = check_identity({.cluster_id = "aa", .node = NodeId(2)}, member, "aa");
  ASSERT_FALSE(other);
  EXPECT_EQ(other.error().code(), Errc::kNotFound);
  EXPECT_EQ(other.error().message(), "n1:7400 is answered by node 2 instead");
}

TEST(ClusterView, JsonOmitsAnEmptyZone) {
  std::vector<NodeView> nodes = {node(1, {})};
  nodes[0].member.zone.clear();
  const boost::json::object out = json_cluster(nodes, {});
  EXPECT_FALSE(out.at("nodes").at(0).as_object().contains("zone"));
}

TEST(ClusterView, JsonOmitsEmptyBackupMessages) {
  std::vector<NodeView> nodes = {node(1, {})};
  NodeBackupStat backup;
  backup.error = "the bucket is full";
  nodes[0].stat->backup = backup;
  const boost::json::object out = json_cluster(nodes, {}).at("backup").as_object();
  EXPECT_TRUE(out.contains("error"));
  EXPECT_FALSE(out.contains("missing"));
  EXPECT_FALSE(out.contains("progress"));
}

TEST(ClusterView, WarnsAboutClockSkew) {
  std::vector<NodeView> nodes = {node(1, {}), node(2, {}), node(3, {}), silent(4)};
  nodes[0].stat->clock_ahead = std::chrono::milliseconds(3);
  nodes[1].stat->clock_ahead = std::chrono::hours(1) - std::chrono::microseconds(700);
  nodes[2].stat->clock_ahead = std::chrono::milliseconds(-1500);
  EXPECT_EQ(
      clock_skew_warnings(nodes),
      (std::vector<std::string>{"the clock of node 2 is 1h ahead of those of the other nodes",
                                "the clock of node 3 is 1s500ms behind those of the other nodes"}));
  // With two nodes, it is impossible to determine which clock is wrong.
  nodes.resize(2);
  nodes[0].stat->clock_ahead = std::chrono::hours(-1);
  EXPECT_EQ(clock_skew_warnings(nodes),
            std::vector<std::string>{"the clocks of nodes 1 and 2 are 1h apart"});
}

TEST(ClusterView, WarnsAboutInsecureNodes) {
  std::vector<NodeView> nodes = {node(1, {}), node(2, {}), node(3, {}), silent(4)};
  nodes[0].stat->connections_without_login = 7;
  EXPECT_EQ(insecure_nodes_warning(nodes), "");
  nodes[1].stat->insecure = true;
  nodes[1].stat->connections_without_login = 1;
  EXPECT_EQ(insecure_nodes_warning(nodes),
            "node 2 serves unauthenticated clients (--insecure); 1 connection without a login");
  nodes[2].stat->insecure = true;
  nodes[2].stat->connections_without_login = 4;
  EXPECT_EQ(insecure_nodes_warning(nodes),
            "nodes 2, 3 serve unauthenticated clients (--insecure); 5 connections without a login");
}

TEST(ClusterView, DescribesEachStageOfAnUpgrade) {
  std::vector<NodeView> nodes = {node(1, {}), node(2, {})};
  EXPECT_EQ(upgrade_notice(nodes), "");
  nodes[0].stat->max_feature_level = FeatureLevel(2);
  EXPECT_EQ(upgrade_notice(nodes), "an upgrade is in progress: node 2 is not upgraded, or down");
  nodes[1].stat->max_feature_level = FeatureLevel(2);
  EXPECT_TRUE(upgrade_notice(nodes).starts_with("the upgrade can still be rolled back"));
  nodes[0].stat->feature_level = FeatureLevel(2);
  EXPECT_TRUE(upgrade_notice(nodes).starts_with("node 2 has not stored feature level 2"));
  nodes[1].stat->feature_level = FeatureLevel(2);
  EXPECT_EQ(upgrade_notice(nodes), "");
}

TEST(ClusterView, PrefersLeaderWithHighestTerm) {
  NodeGroupStat former = group(0, "leader", {1});
  NodeGroupStat present = group(0, "leader", {1, 2, 3});
  present.term = Term(5);
  const auto groups = groups_of({node(1, {former}), node(2, {present})});
  ASSERT_EQ(groups.size(), 1U);
  EXPECT_EQ(groups[0].leader, NodeId(2));
  EXPECT_EQ(groups[0].voters, 3U);
}

TEST(ClusterView, ReportsRebuildProgress) {
  NodeGroupStat half = group(0, "follower", {1, 2}, 100);
  half.applied = Index(0);
  half.received = Index(50);
  const std::vector<NodeView> nodes = {
      node(1, {group(0, "leader", {1, 2}, 100), group(1, "leader", {1, 2}, 100)}),
      node(2, {half, group(1, "follower", {1, 2}, 100)})};
  EXPECT_EQ(percent_rebuilt(nodes[0], nodes), std::nullopt);
  EXPECT_EQ(percent_rebuilt(nodes[1], nodes), 75);
  EXPECT_EQ(entries_behind(nodes[1], nodes), 50U);
}

TEST(ClusterView, LagIsRelativeToCommitIndex) {
  const std::vector<NodeView> nodes = {node(1, {group(0, "leader", {1, 2}, 100)}),
                                       node(2, {group(0, "follower", {1, 2}, 40)})};
  EXPECT_EQ(entries_behind(nodes[0], nodes), 0U);
  EXPECT_EQ(entries_behind(nodes[1], nodes), 60U);
}

}  // namespace
}  // namespace lignum::cli
