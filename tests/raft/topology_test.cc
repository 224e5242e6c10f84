// Tests liveness in every network topology of 3 replicas (64 directed) and 5 replicas (1,024
// undirected).
//
// If some replica has bidirectional links to a majority, itself included, a leader must commit
// within ten election timeouts, regardless of who led before. Otherwise nothing may be
// acknowledged. (A large service was down for six hours in 2020 because a leader that a majority
// could not hear was elected repeatedly.)
//
// With unequal logs, progress is required only if that replica also has the most up-to-date log in
// the majority that it reaches; otherwise it cannot be elected. ModelCluster checks safety in all
// cases.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/options.h"
#include "raft/output.h"
#include "tests/raft/model_cluster.h"

namespace lignum::raft::topology_test {
namespace {

using testing::ModelCluster;

constexpr Ticks kElectionTimeout = 10;
// Ten maximum election timeouts.
constexpr int kCommitPatience = 10 * 2 * static_cast<int>(kElectionTimeout);
constexpr int kDeliveryRounds = 6;

// links[a][b]: a's messages reach b.
using Links = std::vector<std::vector<bool>>;

Links directed(std::size_t size, std::uint32_t bits) {
  Links links(size, std::vector<bool>(size, false));
  for (std::size_t a = 0; a < size; ++a) {
    for (std::size_t b = 0; b < size; ++b) {
      if (a == b) continue;
      links[a][b] = (bits & 1U) != 0;
      bits >>= 1U;
    }
  }
  return links;
}

Links undirected(std::size_t size, std::uint32_t bits) {
  Links links(size, std::vector<bool>(size, false));
  for (std::size_t a = 0; a < size; ++a) {
    for (std::size_t b = a + 1; b < size; ++b) {
      links[a][b] = links[b][a] = (bits & 1U) != 0;
      bits >>= 1U;
    }
  }
  return links;
}

ReplicaId replica_at(std::size_t number) {
  return testing::replica(static_cast<std::uint32_t>(number));
}

std::vector<ReplicaId> replicas(std::size_t size) {
  std::vector<ReplicaId> ids;
  for (std::size_t i = 0; i < size; ++i) ids.push_back(replica_at(i));
  return ids;
}

void impose(ModelCluster& cluster, const Links& links) {
  cluster.connect([links](const ReplicaId& from, const ReplicaId& to) {
    return links[from.node.value()][to.node.value()];
  });
}

// Returns true if some replica has bidirectional links to a majority whose logs are no more up to
// date than its own.
bool owes_progress(ModelCluster& cluster, const Links& links) {
  const std::size_t size = links.size();
  for (std::size_t a = 0; a < size; ++a) {
    const LogId own = cluster.core(replica_at(a)).last();
    std::size_t reached = 1;
    for (std::size_t b = 0; b < size; ++b) {
      if (a == b || !links[a][b] || !links[b][a]) continue;
      if (cluster.core(replica_at(b)).last() <= own) ++reached;
    }
    if (reached >= size / 2 + 1) return true;
  }
  return false;
}

bool reaches_a_majority(const Links& links, std::size_t from) {
  std::size_t reached = 1;
  for (std::size_t to = 0; to < links.size(); ++to) {
    if (from != to && links[from][to] && links[to][from]) ++reached;
  }
  return reached >= links.size() / 2 + 1;
}

bool someone_reaches_a_majority(const Links& links) {
  for (std::size_t from = 0; from < links.size(); ++from) {
    if (reaches_a_majority(links, from)) return true;
  }
  return false;
}

// Proposes entries to leaders and returns true once a new entry commits. If some replica reaches a
// majority, leaders that do not reach one get no proposals: their partially replicated entries
// would make the logs unequal and could leave no electable replica.
bool commits_something(ModelCluster& cluster, const Links& links) {
  const std::size_t before = cluster.committed();
  const bool everybody = !someone_reaches_a_majority(links);
  for (int tick = 0; tick < kCommitPatience; ++tick) {
    for (std::size_t i = 0; i < links.size(); ++i) {
      if (cluster.core(replica_at(i)).role() != Role::kLeader) continue;
      if (everybody || reaches_a_majority(links, i)) cluster.propose_on(replica_at(i));
    }
    cluster.pass_tick(kDeliveryRounds);
    if (cluster.committed() > before) return true;
  }
  return false;
}

void run_with_equal_logs(const Links& links, std::uint64_t seed) {
  const std::size_t size = links.size();
  // The outcome must not depend on the initial leader.
  for (std::size_t leader = 0; leader < size; ++leader) {
    ModelCluster cluster(seed, replicas(size), {.election_ticks = kElectionTimeout});
    cluster.core(replica_at(leader)).campaign();
    ASSERT_TRUE(cluster.heal(kCommitPatience));
    ASSERT_EQ(cluster.leader(), replica_at(leader));
    impose(cluster, links);
    EXPECT_EQ(commits_something(cluster, links), someone_reaches_a_majority(links))
        << "led by " << leader << "\n"
        << cluster.describe();
  }
}

void run_with_unequal_logs(const Links& links, std::uint64_t seed) {
  const std::size_t size = links.size();
  ModelCluster cluster(seed, replicas(size), {.election_ticks = kElectionTimeout});
  for (int step = 0; step < 400; ++step) cluster.act(ModelCluster::Scope::kFixedMembers);
  cluster.connect([](const ReplicaId&, const ReplicaId&) { return false; });
  cluster.settle(kDeliveryRounds);
  impose(cluster, links);
  const bool owed = owes_progress(cluster, links);
  const bool committed = commits_something(cluster, links);
  if (owed) EXPECT_TRUE(committed) << cluster.describe();
  if (committed) EXPECT_TRUE(someone_reaches_a_majority(links));
}

TEST(Topology, EveryDirectedNetworkOfThreeWithEqualLogs) {
  for (std::uint32_t bits = 0; bits < 64; ++bits) {
    SCOPED_TRACE(bits);
    run_with_equal_logs(directed(3, bits), bits + 1);
    if (HasFailure()) return;
  }
}

TEST(Topology, EveryUndirectedNetworkOfFiveWithEqualLogs) {
  for (std::uint32_t bits = 0; bits < 1024; ++bits) {
    SCOPED_TRACE(bits);
    run_with_equal_logs(undirected(5, bits), bits + 1);
    if (HasFailure()) return;
  }
}

TEST(Topology, EveryDirectedNetworkOfThreeWithUnequalLogs) {
  for (std::uint32_t bits = 0; bits < 64; ++bits) {
    for (std::uint64_t seed = 1; seed <= 20; ++seed) {
      SCOPED_TRACE(std::uint64_t{bits} * 1000 + seed);
      run_with_unequal_logs(directed(3, bits), seed);
      if (HasFailure()) return;
    }
  }
}

TEST(Topology, EveryUndirectedNetworkOfFiveWithUnequalLogs) {
  for (std::uint32_t bits = 0; bits < 1024; ++bits) {
    for (std::uint64_t seed = 1; seed <= 3; ++seed) {
      SCOPED_TRACE(std::uint64_t{bits} * 1000 + seed);
      run_with_unequal_logs(undirected(5, bits), seed);
      if (HasFailure()) return;
    }
  }
}

// The caller may query peer activity at any tick.
TEST(Topology, ResponsivePeerIsAlwaysRecentlyActive) {
  ModelCluster cluster(1, {replica_at(0), replica_at(1), replica_at(2)},
                       {.election_ticks = kElectionTimeout, .heartbeat_ticks = 3});
  ASSERT_TRUE(cluster.heal(kCommitPatience));
  const ReplicaId leader = cluster.leader().value();
  for (int tick = 0; tick < kCommitPatience; ++tick) {
    cluster.pass_tick(kDeliveryRounds);
    for (const PeerStatus& peer : cluster.core(leader).peers()) {
      ASSERT_TRUE(peer.recently_active) << "at tick " << tick;
    }
  }
}

}  // namespace
}  // namespace lignum::raft::topology_test
