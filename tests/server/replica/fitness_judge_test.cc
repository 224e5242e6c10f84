// Tests the rules of FitnessJudge on nodes that only exchange reports.

#include "server/replica/fitness_judge.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "net/peer/fitness_report.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/replica/node_fitness.h"

namespace lignum::server::fitness_judge_test {
namespace {

using net::Unfit;

class Judges : public ::testing::Test {
 protected:
  struct Node {
    // Empty while the node is down.
    std::optional<FitnessJudge> judge;
    LocalFacts facts;
    NodeFitness fitness;
    bool confirmed = true;
    Duration delay = kMillisecond;
    Duration flush = kMillisecond;
    Duration latency{};
  };

  void form(std::uint32_t count = 3) {
    for (std::uint32_t id = 1; id <= count; ++id) {
      start(id);
      for (std::uint32_t peer = 1; peer <= count; ++peer) {
        if (peer != id) nodes[id].facts.peers.emplace_back(peer);
      }
    }
    run(20);
  }
  void start(std::uint32_t id) { nodes[id].judge.emplace(ReplicaId{.node = NodeId(id)}); }
  void tick(std::uint32_t id, Node& node) {
    node.judge->next_round({node.delay}, {node.flush});
    node.fitness.publish(node.judge->judge(node.facts, WallTime(now.time_since_epoch())));
    for (const net::FitnessReport& report : node.judge->reports(now)) {
      Node& to = nodes[report.to.node.value()];
      if (to.judge && !cut.contains({id, report.to.node.value()}))
        to.judge->on_report(report, now + node.latency + to.latency);
    }
    if (node.confirmed) node.judge->on_confirmed();
  }
  // Returns the rank of each node afterwards. A passing fault shows too, through its hold.
  std::string run(int seconds) {
    for (; seconds > 0; --seconds) {
      now += kSecond;
      for (auto& [id, node] : nodes) {
        if (node.judge) tick(id, node);
      }
    }
    std::string ranks;
    for (auto& [id, node] : nodes) ranks += node.judge ? std::to_string(node.fitness.rank()) : "-";
    return ranks;
  }
  bool left_behind(std::uint32_t id) { return nodes[id].fitness.view()->left_behind; }
  net::UnfitReason worst(std::uint32_t id) { return nodes[id].fitness.view()->own.reasons.at(0); }

  std::map<std::uint32_t, Node> nodes;
  std::set<std::pair<std::uint32_t, std::uint32_t>> cut;
  MonotonicTime now;
};

TEST_F(Judges, ARestartMakesNoNodeUnfit) {
  form();
  nodes[2].judge.reset();
  EXPECT_EQ(run(10), "0-0");
  EXPECT_TRUE(nodes[1].fitness.is_silent(NodeId(2)));
  // One peer takes longer to reconnect than the other.
  cut = {{1, 2}};
  nodes[2].confirmed = false;
  start(2);
  EXPECT_EQ(run(5), "000");
  EXPECT_FALSE(nodes[2].fitness.attracts_traffic());
  cut.clear();
  nodes[2].confirmed = true;
  EXPECT_EQ(run(10), "000");
  EXPECT_TRUE(nodes[2].fitness.attracts_traffic());
}

TEST_F(Judges, TheVoterOfTwoNodesStaysFitAlone) {
  form(2);
  nodes[2].judge.reset();
  EXPECT_EQ(run(20), "0-");
}

TEST_F(Judges, ALinkThatFailsOneWayCountsAgainstBothEnds) {
  form();
  cut = {{1, 2}};
  EXPECT_EQ(run(6), "120");
  EXPECT_EQ(describe(worst(1)), "its link to node 2 is broken");
  EXPECT_TRUE(nodes[1].fitness.attracts_traffic());
  EXPECT_FALSE(nodes[2].fitness.attracts_traffic());
  nodes[3].facts.causes = {Unfit::kCordoned};
  const WallTime since = worst(1).since;
  EXPECT_EQ(run(2), "121");
  EXPECT_EQ(worst(1).since, since);
  EXPECT_TRUE(nodes[1].fitness.ranks_below(NodeId(3)));
}

TEST_F(Judges, TimeoutsCountAgainstTheNodeThatTheyHaveInCommon) {
  form(5);
  nodes[2].judge->on_timeout(NodeId(1));
  nodes[3].judge->on_timeout(NodeId(1));
  EXPECT_EQ(run(4), "20000");
}

TEST_F(Judges, AnIsolatedNodeIsCutOff) {
  form();
  cut = {{1, 2}, {3, 2}};
  nodes[2].confirmed = false;
  EXPECT_EQ(run(7), "030");
  EXPECT_EQ(worst(2).cause, Unfit::kCutOff);
}

TEST_F(Judges, AnIsolatedNodeIsLeftBehindUntilItIsConfirmed) {
  form();
  cut = {{1, 2}, {2, 1}, {2, 3}, {3, 2}};
  nodes[2].confirmed = false;
  EXPECT_EQ(run(100), "030");
  EXPECT_TRUE(left_behind(2));
  EXPECT_FALSE(left_behind(1));
  cut.clear();
  nodes[2].confirmed = true;
  run(3);
  EXPECT_FALSE(left_behind(2));
}

TEST_F(Judges, TheSurvivorOfSuccessiveFailuresIsNotLeftBehind) {
  form();
  nodes[2].judge.reset();
  run(10);
  nodes[3].judge.reset();
  nodes[1].confirmed = false;
  EXPECT_EQ(run(10), "3--");
  EXPECT_FALSE(left_behind(1));
  // Neither is a node that starts before the others.
  start(1);
  EXPECT_EQ(run(20), "3--");
  EXPECT_FALSE(left_behind(1));
}

TEST_F(Judges, ANodeWhosePeerHasExitedIsNotLeftBehind) {
  form();
  nodes[2].judge.reset();
  nodes[3].judge.reset();
  nodes[1].judge->on_gone(NodeId(2));
  nodes[1].confirmed = false;
  EXPECT_EQ(run(10), "3--");
  EXPECT_FALSE(left_behind(1));
}

TEST_F(Judges, NeitherHalfOfAnEvenSplitIsLeftBehind) {
  form(4);
  cut = {{1, 3}, {1, 4}, {2, 3}, {2, 4}};
  for (auto& [id, node] : nodes) node.confirmed = false;
  EXPECT_EQ(run(10), "3333");
  for (const auto& [id, node] : nodes) EXPECT_FALSE(left_behind(id)) << id;
}

TEST_F(Judges, AFlappingNodeAvoidsTrafficBetweenItsOutages) {
  form();
  for (const char* const between : {"010", "020", "020"}) {
    nodes[2].confirmed = false;
    EXPECT_EQ(run(5), "030");
    nodes[2].confirmed = true;
    EXPECT_EQ(run(5), between);
  }
  EXPECT_EQ(run(10), "010");
}

TEST_F(Judges, ANodeWithSlowLinksIsAloneToBlameForATimeout) {
  form();
  nodes[2].latency = 200 * kMillisecond;
  run(15);
  nodes[1].judge->on_timeout(NodeId(2));
  EXPECT_EQ(run(5), "010");
}

TEST_F(Judges, UnconfirmedMetadataCountsOnlyIfAPeerIsConfirmed) {
  form();
  for (auto& [id, node] : nodes) node.confirmed = false;
  EXPECT_EQ(run(20), "000");
  nodes[1].confirmed = nodes[2].confirmed = true;
  EXPECT_EQ(run(5), "003");
  EXPECT_EQ(worst(3).cause, Unfit::kNoMetadata);
}

TEST_F(Judges, FullDisksAttractTrafficUnlessAMajorityHasSpace) {
  form();
  nodes[1].facts.causes = {Unfit::kDiskFull};
  EXPECT_EQ(run(2), "200");
  EXPECT_FALSE(nodes[1].fitness.attracts_traffic());
  nodes[2].facts.causes = {Unfit::kDiskFull};
  EXPECT_EQ(run(2), "220");
  EXPECT_TRUE(nodes[1].fitness.attracts_traffic());
}

TEST_F(Judges, SlownessMustLastAndIsNamed) {
  form();
  for (const auto& [what, cause] : {std::pair(&Node::delay, Unfit::kSlowCpu),
                                    {&Node::flush, Unfit::kSlowDisk},
                                    {&Node::latency, Unfit::kSlowLink}}) {
    nodes[2].*what = 200 * kMillisecond;
    EXPECT_EQ(run(7), "000");
    EXPECT_EQ(run(5), "010");
    EXPECT_EQ(worst(2).cause, cause);
    nodes[2].*what = kMillisecond;
    EXPECT_EQ(run(200), "000");
  }
}

TEST_F(Judges, SlownessIsRelativeAndAbsolute) {
  form();
  nodes[1].delay = 90 * kMillisecond;
  for (auto& [id, node] : nodes) node.flush = id * id * 200 * kMillisecond;
  EXPECT_EQ(run(30), "000");
}

TEST_F(Judges, SlownessThatFollowsTheLoadIsIgnored) {
  form();
  nodes[1].flush = kSecond;
  EXPECT_EQ(run(12), "100");
  std::swap(nodes[1].flush, nodes[2].flush);
  EXPECT_EQ(run(25), "100");
}

TEST_F(Judges, RelapsesDoubleTheHoldUntilAQuietHour) {
  form();
  const auto expect_hold = [&](int seconds) {
    nodes[1].facts.causes = {Unfit::kDiskStuck};
    run(1);
    nodes[1].facts.causes.clear();
    EXPECT_EQ(run(seconds), "100") << seconds;
    EXPECT_EQ(run(1), "000") << seconds;
  };
  for (const int seconds : {30, 60, 120, 240, 480, 900, 900}) expect_hold(seconds);
  run(3600);
  expect_hold(30);
}

TEST_F(Judges, AGroupIsDeadOnlyIfNoPeerReachesALeader) {
  const GroupId group(4);
  form();
  nodes[1].facts.groups = {group};
  nodes[2].facts.leads = {{.group = group, .node = NodeId(2), .term = Term(1)}};
  cut = {{1, 2}, {2, 1}};
  run(20);
  EXPECT_EQ(nodes[1].fitness.leader_of(group), NodeId(2));
  nodes[2].judge.reset();
  run(5);
  EXPECT_FALSE(nodes[1].fitness.is_dead(group));
  run(4);
  EXPECT_TRUE(nodes[1].fitness.is_dead(group));
}

TEST_F(Judges, AtTheFirstFeatureLevelNothingIsSentOrCompared) {
  for (std::uint32_t id = 1; id <= 3; ++id) nodes[id].facts.gossips = false;
  form();
  nodes[1].facts.causes = {Unfit::kDiskFull};
  nodes[1].judge->on_greeting(NodeId(2));
  EXPECT_EQ(run(10), "200");
  EXPECT_THAT(nodes[1].judge->reports(now), ::testing::IsEmpty());
  EXPECT_FALSE(nodes[1].fitness.is_silent(NodeId(2)));
  EXPECT_TRUE(nodes[1].fitness.is_silent(NodeId(3)));
  EXPECT_FALSE(nodes[1].fitness.ranks_below(NodeId(2)));
  for (auto& [id, node] : nodes) node.facts.gossips = true;
  EXPECT_EQ(run(10), "200");
  EXPECT_TRUE(nodes[1].fitness.ranks_below(NodeId(2)));
}

}  // namespace
}  // namespace lignum::server::fitness_judge_test
