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

#include "net/client/admin/problems.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum::cli::cluster_view_test {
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
  stat.uptime = std::chrono::minutes(1);
  stat.groups = std::move(groups);
  return {.member = {.node = NodeId(id), .address = "n" + std::to_string(id)},
          .stat = std::move(stat)};
}

NodeView silent(std::uint32_t id) {
  return {.member = {.node = NodeId(id), .address = "n" + std::to_string(id)},
          .stat = fail(Errc::kUnavailable, "refused")};
}

// Healthy nodes, all of which vote in one group.
std::vector<NodeView> healthy_nodes(std::initializer_list<std::uint32_t> ids) {
  std::vector<NodeView> nodes;
  for (const std::uint32_t id : ids)
    nodes.push_back(node(id, {group(0, id == 1 ? "leader" : "follower", ids)}));
  return nodes;
}

// Returns the codes and their culprits, such as "link_broken! 1 2; clock_skew 3". "!" marks errors.
std::string culprits(const std::vector<NodeView>& nodes) {
  std::string text;
  for (const Problem& problem : find_problems(nodes)) {
    text += (text.empty() ? "" : "; ") + problem.code + (problem.is_error() ? "!" : "");
    for (const ClusterMember& member : problem.nodes)
      text += " " + std::to_string(member.node.value());
  }
  return text;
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
  EXPECT_EQ(culprits(nodes), "link_broken! 1 3");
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

TEST(Problems, BrokenLinkIsListedOnceAndUsesUpTheTolerance) {
  auto nodes = healthy_nodes({1, 2, 3});
  EXPECT_EQ(culprits(nodes), "");
  nodes[1].stat->problems = {{.code = "link_broken", .peers = {NodeId(3)}}};
  nodes[2].stat->problems = {{.code = "metadata_stale"},
                             {.code = "link_broken", .peers = {NodeId(2)}}};
  EXPECT_EQ(culprits(nodes), "link_broken! 2 3");
  EXPECT_TRUE(find_problems(nodes)[0].message.starts_with("node 2 (n2) and node 3 (n3): "));
  EXPECT_EQ(spare_nodes(groups_of(nodes)), 0);
}

TEST(Problems, NodeThatAllOthersMissIsTheOnlyCulprit) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[0].stat->problems =
      nodes[2].stat->problems = {{.code = "link_broken", .peers = {NodeId(2)}}};
  EXPECT_EQ(culprits(nodes), "node_cut_off! 2");
  EXPECT_EQ(node_state(nodes[0], nodes, find_problems(nodes)), "ok");
  EXPECT_EQ(node_state(nodes[1], nodes, find_problems(nodes)), "cut off");
  // The others have not yet noticed that it is back.
  nodes[1].stat->uptime = std::chrono::seconds(1);
  EXPECT_EQ(culprits(nodes), "");
}

TEST(Problems, LastSurvivorIsNotBlamed) {
  std::vector<NodeView> nodes = {
      node(1, {group(0, "follower", {1, 2, 3}), group(1, "follower", {1, 2, 3})}), silent(2)};
  nodes[0].stat->problems = {{.code = "metadata_stale"},
                             {.code = "node_cut_off", .peers = {NodeId(2), NodeId(3)}}};
  EXPECT_EQ(culprits(nodes), "node_down! 2; no_quorum!");
  EXPECT_TRUE(find_problems(nodes).back().message.starts_with(
      "groups 0, 1: no quorum without node 2 (n2) and node 3 (removed)"));
}

TEST(Problems, FullDiskIsOneErrorWhetherOrNotTheNodeListsIt) {
  auto nodes = healthy_nodes({1});
  nodes[0].stat->disk_full = true;
  nodes[0].stat->groups[0].error = "no space";
  EXPECT_EQ(culprits(nodes), "disk_full! 1");
  nodes[0].stat->problems = {{.code = "disk_full"}};
  EXPECT_EQ(culprits(nodes), "disk_full! 1");
}

TEST(Problems, FailingDiskUsesUpTheTolerance) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[1].stat->groups[0].error = "the disk has not responded for 5000 ms";
  EXPECT_EQ(culprits(nodes), "disk_failing! 2");
  EXPECT_EQ(spare_nodes(groups_of(nodes)), 0);
}

TEST(Problems, RecoveriesCordonsAndUnknownCodesOnlyWarn) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[0].stat->problems = {{.code = "new", .text = "a\nb"}, {.code = "node_recovering"}};
  nodes[1].member.cordoned = true;
  nodes[2].stat->insecure = nodes[2].forwarded = true;
  EXPECT_EQ(culprits(nodes),
            "no_direct_route 3; node_cordoned 2; node_recovering 1; insecure_node 3; new 1");
  EXPECT_FALSE(find_problems(nodes).back().message.contains('\n'));
}

TEST(Problems, MoveNamesTheNodeThatItWaitsFor) {
  NodeGroupStat moving = group(1, "leader", {1});
  moving.learners = {NodeId(2)};
  const NodeView target = node(2, {group(1, "follower", {1})});
  EXPECT_EQ(culprits({node(1, {moving}), silent(2)}), "node_down! 2; replica_moving");
  EXPECT_EQ(culprits({node(1, {moving}), target}), "");
  moving.commit = Index(5000);
  EXPECT_EQ(find_problems({node(1, {moving}), target}).at(0).message,
            "group 1: copying the log to node 2 (n2)");
}

TEST(Problems, WrongClockIsKnownOnlyAmongThreeNodes) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[0].stat->clock_ahead = std::chrono::milliseconds(3);
  nodes[1].stat->clock_ahead = std::chrono::milliseconds(-1500);
  EXPECT_EQ(culprits(nodes), "clock_skew 2");
  nodes = healthy_nodes({1, 2});
  for (NodeView& each : nodes) each.stat->clock_ahead = std::chrono::hours(1);
  EXPECT_EQ(culprits(nodes), "clock_skew 1 2");
}

TEST(Problems, FailingBackupIsListedOnceAndBecomesAnErrorWhenOverdue) {
  auto nodes = healthy_nodes({1, 2});
  NodeBackupStat backup{.every = std::chrono::hours(1), .error = "access denied"};
  nodes[0].stat->backup = nodes[1].stat->backup = backup;
  EXPECT_EQ(culprits(nodes), "backup_failing 1 2");
  backup.age = std::chrono::hours(3);
  nodes[0].stat->backup = backup;
  EXPECT_EQ(culprits(nodes), "backup_overdue!; backup_failing 1 2");
  EXPECT_TRUE(find_problems(nodes).front().remedy.starts_with("Repair any problem above"));
}

TEST(Problems, IncompleteBackupOnlyWarns) {
  auto nodes = healthy_nodes({1});
  nodes[0].stat->backup = NodeBackupStat{.every = std::chrono::hours(1)};
  EXPECT_EQ(culprits(nodes), "");
  nodes[0].stat->backup->missing = "group 3";
  EXPECT_EQ(culprits(nodes), "backup_incomplete");
}

TEST(Problems, CorruptReplicaIsListedBesideAFullDisk) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[2].stat->groups[0].corruption = "a file is missing";
  EXPECT_EQ(culprits(nodes), "replica_corrupt! 3");
  nodes[2].stat->disk_full = true;
  EXPECT_EQ(culprits(nodes), "disk_full! 3; replica_corrupt! 3");
}

TEST(Problems, MajorityWithoutALeaderBlamesNoNode) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[0].stat->groups[0].role = "follower";
  nodes[1].stat->problems = {{.code = "metadata_stale"}};
  EXPECT_EQ(culprits(nodes), "no_leader!");
}

TEST(Problems, CertificateWarnsBeforeItExpires) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[0].stat->certificate = NodeCertificateStat{.valid = true, .error = ""};
  nodes[1].stat->certificate = NodeCertificateStat{.valid = true, .error = "it expires tomorrow"};
  nodes[2].stat->certificate = NodeCertificateStat{.valid = false, .error = "it has expired"};
  EXPECT_EQ(culprits(nodes), "certificate_invalid! 3; certificate_expiring 2");
}

TEST(Problems, SlownessIsNotListedAsAConsequenceOfABrokenLink) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[1].stat->problems = {{.code = "node_slow"}};
  EXPECT_EQ(culprits(nodes), "node_slow! 2");
  nodes[2].stat->problems = {{.code = "link_broken", .peers = {NodeId(2)}}};
  EXPECT_EQ(culprits(nodes), "link_broken! 2 3");
}

TEST(Problems, NodeIsNotBlamedForTheRulesThatItEvaluates) {
  auto nodes = healthy_nodes({1});
  nodes[0].stat->problems = {
      {.code = "rule_failing"}, {.code = "alerts_stopped"}, {.code = "tier_unreadable"}};
  EXPECT_EQ(culprits(nodes), "tier_unreadable! 1; alerts_stopped!; rule_failing");
}

TEST(Problems, NodeIsDrainedOnlyOnceNoGroupNeedsIt) {
  auto nodes = healthy_nodes({1, 2, 3});
  nodes[2].member.draining = true;
  EXPECT_EQ(culprits(nodes), "replica_moving");
  for (NodeView& each : nodes) each.stat->groups[0].voters.pop_back();
  EXPECT_EQ(culprits(nodes), "node_drained 3");
}

TEST(Problems, DescribeEachStageOfAnUpgrade) {
  auto nodes = healthy_nodes({1, 2});
  nodes[0].stat->max_feature_level = FeatureLevel(2);
  EXPECT_EQ(culprits(nodes), "upgrade_pending 2");
  nodes[1].stat->max_feature_level = FeatureLevel(2);
  EXPECT_EQ(culprits(nodes), "upgrade_pending");
  nodes[0].stat->feature_level = FeatureLevel(2);
  EXPECT_EQ(culprits(nodes), "feature_level_behind! 2");
  nodes[1].stat->feature_level = FeatureLevel(2);
  EXPECT_EQ(culprits(nodes), "");
}

}  // namespace
}  // namespace lignum::cli::cluster_view_test
