// When the replicas of a silent node are replaced. One node at a time, and only after it was silent
// for a whole GroupHostParts::replace_after_us.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/types.h"
#include "server/group/meta_group.h"
#include "server/meta/placement.h"
#include "server/router.h"
#include "tests/server/cluster_test.h"

namespace lignum::server {
namespace {

using testing::ClusterTest;
using testing::kData;

constexpr std::int64_t kSecond = 1'000'000;
constexpr std::int64_t kReplaceAfter = 20 * kSecond;

class PlacerTest : public ClusterTest {
 protected:
  PlacerTest() : ClusterTest(6) {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      cluster.cell(i).replace_after_us = kReplaceAfter;
    }
  }

  // All nodes run, and the group has settled on three of them.
  void begin() {
    ASSERT_TRUE(cluster.start_all());
    ASSERT_TRUE(cluster.wait([&] {
      greet();
      return cluster.leader(kMetaGroup) && replicas().size() == kReplicasPerGroup;
    }));
    cluster.advance(10 * kSecond);
  }
  // Each node tells the leader of group 0 its address, as with each connection.
  void greet() {
    const auto leader = cluster.leader(kMetaGroup);
    if (!leader) return;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      const net::NodeRoute node{.replica = cluster.cell(i).self,
                                .address = "sim:" + std::to_string(i),
                                .start = 1,
                                .command_version = net::kCommandVersion};
      cluster.node(*leader).host().router().on_meta(
          [node](MetaGroup& meta) { meta.note_node(node); });
    }
  }
  // The nodes that should have the replicas of the data group, ascending.
  std::vector<std::size_t> replicas() {
    const auto table = cluster.node(*cluster.leader(kMetaGroup)).host().router().table();
    std::vector<std::size_t> nodes;
    for (const ReplicaId& replica : table->group_routes().at(kData).replicas) {
      nodes.push_back(replica.node.value() - 1);
    }
    std::ranges::sort(nodes);
    return nodes;
  }
  bool has_replica(std::size_t node) { return std::ranges::count(replicas(), node) > 0; }
  // A node with a replica of the data group that does not lead group 0.
  std::size_t victim() {
    const std::vector<std::size_t> nodes = replicas();
    return nodes.front() == cluster.leader(kMetaGroup) ? nodes.back() : nodes.front();
  }
};

TEST_F(PlacerTest, ANodeThatIsAwayNowAndThenKeepsItsReplicas) {
  ASSERT_NO_FATAL_FAILURE(begin());
  const std::vector<std::size_t> before = replicas();
  const std::size_t away = victim();
  // Together it is away for longer than the limit.
  for (int i = 0; i < 3; ++i) {
    cluster.cut_off(away);
    cluster.advance(kReplaceAfter * 6 / 10);
    cluster.heal();
    EXPECT_EQ(replicas(), before) << i;
    cluster.advance(2 * kReplaceAfter);
    EXPECT_EQ(replicas(), before) << i;
  }
  cluster.cut_off(away);
  cluster.advance(2 * kReplaceAfter);
  EXPECT_FALSE(has_replica(away));
  EXPECT_EQ(replicas().size(), kReplicasPerGroup);
}

// Or the cluster could help itself only once.
TEST_F(PlacerTest, ANodeThatWasReplacedDoesNotKeepTheNextOneFromIt) {
  ASSERT_NO_FATAL_FAILURE(begin());
  const std::size_t first = victim();
  cluster.cut_off(first);
  cluster.advance(3 * kReplaceAfter);
  ASSERT_FALSE(has_replica(first));
  const std::size_t second = victim();
  cluster.cut_off(second);
  cluster.advance(3 * kReplaceAfter);
  EXPECT_FALSE(has_replica(second));
  EXPECT_EQ(replicas().size(), kReplicasPerGroup);
}

}  // namespace
}  // namespace lignum::server
