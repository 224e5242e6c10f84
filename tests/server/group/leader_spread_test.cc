// Tests the preferred leader of a healthy group.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/group/membership_reconciler.h"
#include "tests/server/cluster_fixture.h"

namespace lignum::server::leader_spread_test {
namespace {

using testing::ClusterTest;
using testing::kData;

class Spread : public ClusterTest {
 protected:
  [[nodiscard]] std::size_t preferred() {
    const ReplicaId wanted = preferred_leader(kData, leading_replica().core().membership());
    std::size_t node = 0;
    while (cluster.cell(node).self != wanted) ++node;
    return node;
  }
  // Moves leadership to a node other than `node`.
  [[nodiscard]] bool take_from(std::size_t node) {
    return cluster.make_leader(kData, (node + 1) % cluster.size());
  }
};

TEST(PreferredLeader, SpreadsGroupsEvenlyOverVoters) {
  raft::Membership members;
  for (const std::uint32_t node : {1U, 2U, 3U}) {
    members.voters.push_back({.node = NodeId(node), .incarnation = NodeIncarnation(7)});
  }
  for (std::uint32_t group = 1; group <= 9; ++group) {
    EXPECT_EQ(preferred_leader(GroupId(group), members), members.voters[group % 3]);
  }
}

TEST_F(Spread, PreferredLeaderReturnsWithExponentialBackoff) {
  serve();
  const std::size_t wanted = preferred();
  for (const std::int64_t pause : {30, 60}) {
    ASSERT_TRUE(take_from(wanted));
    cluster.advance((pause - 3) * kSecond);
    EXPECT_NE(cluster.leader(kData), wanted) << pause;
    cluster.advance(6 * kSecond);
    EXPECT_EQ(cluster.leader(kData), wanted) << pause;
  }
  EXPECT_TRUE(append(1));
}

TEST_F(Spread, PreferredLeaderReturnsAfterRestart) {
  serve();
  const std::size_t wanted = preferred();
  ASSERT_TRUE(take_from(wanted));
  cluster.kill(wanted);
  cluster.advance(60 * kSecond);
  ASSERT_TRUE(append(1));
  ASSERT_TRUE(cluster.start(wanted));
  cluster.advance(25 * kSecond);
  EXPECT_NE(cluster.leader(kData), wanted);
  cluster.advance(10 * kSecond);
  EXPECT_EQ(cluster.leader(kData), wanted);
}

}  // namespace
}  // namespace lignum::server::leader_spread_test
