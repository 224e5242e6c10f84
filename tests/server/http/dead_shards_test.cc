// Tests when the writes of HTTP clients give up on a shard.

#include "server/service/dead_shards.h"

#include <gtest/gtest.h>

#include "net/peer/fitness_report.h"
#include "raft/base/types.h"
#include "server/replica/node_fitness.h"

namespace lignum::server::dead_shards_test {
namespace {

TEST(DeadShardsTest, LeaderlessGroupIsAvoidedOnlyAfterTwoFailures) {
  const GroupId group(1);
  FitnessView view{.dead_groups = {group}};
  view.peers[NodeId(2)].silent = true;
  view.own.reasons = {{.cause = net::Unfit::kBrokenLink, .rank = kRankFailing}};
  view.peers[NodeId(3)].reasons = {{.cause = net::Unfit::kCordoned, .rank = kRankImpaired}};
  EXPECT_FALSE(should_avoid(view, group));
  view.own.reasons = {{.cause = net::Unfit::kHalted, .rank = kRankFailing}};
  EXPECT_TRUE(should_avoid(view, group));
  view.own = {};
  view.peers[NodeId(3)].silent = true;
  EXPECT_TRUE(should_avoid(view, group));
  EXPECT_FALSE(should_avoid(view, GroupId(2)));
}

}  // namespace
}  // namespace lignum::server::dead_shards_test
