#pragma once

// Latency histograms and counters that the node records and GET /metrics exports.

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

namespace lignum::server {

// Counts durations in fixed buckets, as a Prometheus histogram. Any thread may use it.
class Histogram {
 public:
  // Upper bounds in microseconds; longer durations are in the last bucket.
  static constexpr std::array<std::int64_t, 16> kBounds = {
      100,    250,     500,     1'000,   2'500,     5'000,     10'000,    25'000,
      50'000, 100'000, 250'000, 500'000, 1'000'000, 2'500'000, 5'000'000, 10'000'000};

  void add(std::int64_t duration_us) {
    std::size_t bucket = 0;
    while (bucket < kBounds.size() && duration_us > kBounds[bucket]) ++bucket;
    counts_[bucket].fetch_add(1, std::memory_order_relaxed);
    sum_us_.fetch_add(duration_us, std::memory_order_relaxed);
  }
  // The number of durations in this bucket alone, not cumulative. `bucket` is at most
  // kBounds.size().
  [[nodiscard]] std::uint64_t count(std::size_t bucket) const {
    return counts_[bucket].load(std::memory_order_relaxed);
  }
  [[nodiscard]] std::int64_t sum_us() const { return sum_us_.load(std::memory_order_relaxed); }

 private:
  std::array<std::atomic<std::uint64_t>, kBounds.size() + 1> counts_{};
  std::atomic<std::int64_t> sum_us_ = 0;
};

// The state of the CpuLimiter.
struct CpuLimiterStats {
  std::atomic<double> limit_cores = 0;
  // Totals: the scheduling delay that it has measured, and the sleeps of the limited threads.
  std::atomic<std::int64_t> delay_us = 0;
  std::atomic<std::int64_t> throttled_us = 0;
};

// Owned by App; outlives all threads that record into it.
struct Latencies {
  // From the arrival of an append to its reply.
  Histogram append;
  // Appends that were refused or failed.
  std::atomic<std::uint64_t> append_failures = 0;
  // Writing and syncing the log.
  Histogram flush;
  CpuLimiterStats cpu_limiter;
};

}  // namespace lignum::server
