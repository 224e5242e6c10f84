// Tests how ShardComparison determines from shard heads whether replicas hold the same records.

#include "cli/commands/cluster_verify.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/types.h"

namespace lignum::cli::shard_comparison_test {
namespace {

using testing::ElementsAre;

ShardHead head(std::uint64_t next, std::string chain, std::uint64_t start = 0) {
  return {.start = Offset(start), .next = Offset(next), .chain = std::move(chain)};
}

const std::vector<NodeId> kNodes = {NodeId(1), NodeId(2), NodeId(3)};

TEST(ShardComparison, CountsRecordsCommonToAllNodes) {
  ShardComparison shard;
  for (const NodeId node : kNodes) shard.add(node, head(10, "a", 4));
  EXPECT_EQ(shard.common_records(kNodes), 6U);
  EXPECT_FALSE(shard.difference());
}

TEST(ShardComparison, IsInconclusiveUntilEveryNodeIsCompared) {
  ShardComparison shard;
  shard.add(NodeId(1), head(10, "a"));
  shard.add(NodeId(2), head(10, "a"));
  EXPECT_FALSE(shard.common_records(kNodes));
  shard.add(NodeId(3), head(9, "b"));
  EXPECT_FALSE(shard.common_records(kNodes));
  EXPECT_FALSE(shard.difference());
}

TEST(ShardComparison, ComparesANewHeadWithAnEarlierOne) {
  ShardComparison shard;
  shard.add(NodeId(1), head(10, "a"));
  shard.add(NodeId(2), head(7, "b"));
  shard.add(NodeId(1), head(20, "c"));
  shard.add(NodeId(2), head(10, "a"));
  EXPECT_EQ(shard.common_records({NodeId(1), NodeId(2)}), 10U);
}

TEST(ShardComparison, NamesTheNodesThatDiffer) {
  ShardComparison shard;
  shard.add(NodeId(1), head(10, "a"));
  shard.add(NodeId(3), head(10, "x"));
  ASSERT_TRUE(shard.difference());
  EXPECT_EQ(shard.difference()->nodes(), 2U);
  // A later offset at which all nodes were compared takes precedence.
  shard.add(NodeId(1), head(12, "b"));
  shard.add(NodeId(2), head(12, "b"));
  shard.add(NodeId(3), head(12, "y"));
  const auto difference = shard.difference();
  ASSERT_TRUE(difference);
  EXPECT_EQ(difference->below, Offset(12));
  EXPECT_THAT(difference->groups,
              ElementsAre(ElementsAre(NodeId(1), NodeId(2)), ElementsAre(NodeId(3))));
  EXPECT_FALSE(shard.common_records(kNodes));
}

TEST(ShardComparison, EvictsLowestOffsets) {
  ShardComparison shard;
  for (std::size_t i = 1; i <= ShardComparison::kOffsetsMax + 1; ++i) {
    shard.add(NodeId(1), head(i, "a"));
  }
  shard.add(NodeId(2), head(1, "a"));
  EXPECT_FALSE(shard.common_records({NodeId(1), NodeId(2)}));
  shard.add(NodeId(2), head(2, "a"));
  EXPECT_EQ(shard.common_records({NodeId(1), NodeId(2)}), 2U);
}

}  // namespace
}  // namespace lignum::cli::shard_comparison_test
