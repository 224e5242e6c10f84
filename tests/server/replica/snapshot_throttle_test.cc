// Tests the rate limiter for snapshot transfers.

#include "server/replica/snapshot/snapshot_sender.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/server/batches.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::snapshot_throttle_test {
namespace {

constexpr std::size_t kThrottleChunk = std::size_t{1} << 20;

// Returns how many chunks are admitted in the interval, polling every millisecond.
std::int64_t chunks_in(TransferRateLimiter& pace, Duration from, Duration until) {
  std::int64_t chunks = 0;
  for (Duration now = from; now < until; now += kMillisecond) {
    while (pace.take(kThrottleChunk, MonotonicTime(now))) ++chunks;
  }
  return chunks;
}

TEST(TransferRateLimiter, EnforcesRateOverTime) {
  TransferRateLimiter pace(50 * kThrottleChunk);
  const std::int64_t chunks = chunks_in(pace, Duration::zero(), 10 * kSecond);
  EXPECT_GE(chunks, 500);
  // The burst is 100 ms worth of data, plus one chunk that began within it.
  EXPECT_LE(chunks, 506);
}

TEST(TransferRateLimiter, UnusedCapacityDoesNotAccumulate) {
  TransferRateLimiter pace(50 * kThrottleChunk);
  EXPECT_TRUE(pace.take(kThrottleChunk, MonotonicTime()));
  EXPECT_LE(chunks_in(pace, 100 * kSecond, 101 * kSecond), 56);
}

TEST(TransferRateLimiter, AdmitsOversizedChunksOneAtATime) {
  TransferRateLimiter pace(kThrottleChunk / 4);
  // At 0, before 4 s and before 8 s, each a tenth of a second early.
  EXPECT_EQ(chunks_in(pace, Duration::zero(), 8 * kSecond), 3);
}

TEST(TransferRateLimiter, ZeroRateIsUnlimited) {
  TransferRateLimiter pace(0);
  for (int i = 0; i < 10'000; ++i) ASSERT_TRUE(pace.take(kThrottleChunk, MonotonicTime()));
}

// Two of five replicas need a snapshot of about 300 KB each, from a leader that sends 50 KB/s.
class SharedSnapshotRate : public ::testing::Test {
 protected:
  static constexpr GroupId kShared{1};

  void start_transfers(std::size_t chunk_bytes) {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      cluster.cell(i).snapshot_chunk_bytes = chunk_bytes;
      cluster.cell(i).snapshot_bytes_per_second = 50'000;
    }
    ASSERT_TRUE(cluster.start_all());
    const auto stream = cluster.make_stream(testing::create_request("app"), kShared);
    ASSERT_TRUE(stream.has_value());
    leader = *cluster.leader(kShared);
    away = {(leader + 1) % 5, (leader + 2) % 5};
    cluster.advance(kSecond);
    for (const std::size_t i : away) cluster.kill(i);
    ASSERT_NO_FATAL_FAILURE(fill_and_clean(*stream));
    for (const std::size_t i : away) ASSERT_TRUE(cluster.start(i));
  }

  void fill_and_clean(std::uint64_t stream) {
    const Index had = cluster.status_of(leader, kShared).log_last;
    for (int i = 0; i < 100; ++i) {
      const auto answer =
          cluster.call(leader, testing::append_request(stream, 0),
                       testing::make_batch(1, std::nullopt, std::string(9000, '.')));
      ASSERT_TRUE(answer && answer->response.has_append());
    }
    const auto answer = cluster.call(leader, testing::trim_request(stream, 0, 70));
    ASSERT_TRUE(answer && answer->response.has_trim());
    ASSERT_TRUE(
        cluster.wait([&] { return cluster.status_of(leader, kShared).log_first > had.next(); }));
  }

  bool catch_up() {
    const Index commit = cluster.status_of(leader, kShared).commit;
    const auto has_it = [&](std::size_t i) {
      return cluster.status_of(i, kShared).applied >= commit;
    };
    return cluster.wait([&] { return std::ranges::all_of(away, has_it); });
  }

  testing::SimCluster cluster{
      5, {.segment_bytes_min = 65'536, .segment_bytes_max = 65'536, .compress = false}};
  std::size_t leader = 0;
  std::vector<std::size_t> away;
};

TEST_F(SharedSnapshotRate, TransfersTakeTurns) {
  ASSERT_NO_FATAL_FAILURE(start_transfers(20'000));
  std::vector<ReplicaId> served;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    const auto* const chunk = std::get_if<net::SnapshotLogChunk>(&message.body);
    if (chunk != nullptr && !chunk->items.empty()) served.push_back(chunk->to);
    return true;
  });
  ASSERT_TRUE(catch_up());
  // Either transfer has at least ten chunks, and one may have begun a little earlier.
  ASSERT_GE(served.size(), 20U);
  EXPECT_EQ(std::set<ReplicaId>(served.begin() + 4, served.begin() + 10).size(), 2U);
}

TEST_F(SharedSnapshotRate, ShortChunksCountWithTheirRealSize) {
  ASSERT_NO_FATAL_FAILURE(start_transfers(kThrottleChunk));
  const MonotonicTime before = cluster.now();
  // There are at least four chunks, and a full one would take 21 seconds.
  ASSERT_TRUE(catch_up());
  EXPECT_GT(cluster.now() - before, 3 * kSecond);
}

}  // namespace
}  // namespace lignum::server::snapshot_throttle_test
