// Tests the rate limiter for snapshot transfers.

#include "server/replica/snapshot/snapshot_sender.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>

#include "raft/base/time.h"

namespace lignum::server {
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

}  // namespace
}  // namespace lignum::server
