// Tests leader election among replicas with different priorities (Options::priority_delay_ticks).

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/options.h"
#include "tests/raft/model_cluster.h"

namespace lignum::raft::priority_test {
namespace {

using testing::ModelCluster;

constexpr std::uint32_t kReplicas = 5;
constexpr std::uint64_t kSeeds = 50;
constexpr Ticks kElectionTicks = 10;
// The longest timeout without the delay expires before the shortest timeout with it.
constexpr Ticks kDelay = kElectionTicks;
// Five maximum election timeouts, because replicas with the same delay may split the vote.
constexpr int kPatience = 5 * (2 * kElectionTicks + kDelay);
constexpr int kRounds = 6;

// All replicas except `favoured` wait longer before they campaign.
ModelCluster cluster_of(std::uint64_t seed, const ReplicaId& favoured) {
  std::vector<ReplicaId> voters;
  for (std::uint32_t node = 0; node < kReplicas; ++node) voters.push_back(testing::replica(node));
  ModelCluster cluster(seed, voters, {.election_ticks = kElectionTicks});
  for (const ReplicaId& voter : voters) {
    if (voter != favoured) cluster.restart_with_delay(voter, kDelay);
  }
  return cluster;
}

void isolate(ModelCluster& cluster, const ReplicaId& lost) {
  cluster.connect(
      [lost](const ReplicaId& from, const ReplicaId& to) { return from != lost && to != lost; });
}

// Returns the first leader other than `lost` within kPatience ticks, or `lost` if there is none.
ReplicaId next_leader(ModelCluster& cluster, const ReplicaId& lost) {
  for (int tick = 0; tick < kPatience; ++tick) {
    cluster.pass_tick(kRounds);
    const auto leader = cluster.leader();
    if (leader && *leader != lost) return *leader;
  }
  return lost;
}

TEST(Priority, ReplicaWithoutDelayIsElected) {
  for (std::uint64_t seed = 1; seed <= kSeeds; ++seed) {
    SCOPED_TRACE(seed);
    const ReplicaId favoured = testing::replica(static_cast<std::uint32_t>(seed % kReplicas));
    const ReplicaId other = testing::replica(static_cast<std::uint32_t>((seed + 1) % kReplicas));
    ModelCluster cluster = cluster_of(seed, favoured);
    // Check the first election, and the election after another leader is lost.
    EXPECT_EQ(next_leader(cluster, other), favoured);
    ASSERT_TRUE(cluster.core(favoured).transfer_leadership(other));
    ASSERT_TRUE(cluster.heal(kPatience));
    ASSERT_EQ(cluster.leader(), other);
    isolate(cluster, other);
    EXPECT_EQ(next_leader(cluster, other), favoured);
  }
}

TEST(Priority, DelayedReplicaTakesOverFromLostLeader) {
  for (std::uint64_t seed = 1; seed <= kSeeds; ++seed) {
    SCOPED_TRACE(seed);
    const ReplicaId favoured = testing::replica(static_cast<std::uint32_t>(seed % kReplicas));
    ModelCluster cluster = cluster_of(seed, favoured);
    ASSERT_TRUE(cluster.heal(kPatience));
    ASSERT_EQ(cluster.leader(), favoured);
    isolate(cluster, favoured);
    const ReplicaId heir = next_leader(cluster, favoured);
    ASSERT_NE(heir, favoured);
    const std::size_t before = cluster.committed();
    cluster.propose_on(heir);
    cluster.settle(kRounds);
    EXPECT_GT(cluster.committed(), before);
  }
}

}  // namespace
}  // namespace lignum::raft::priority_test
