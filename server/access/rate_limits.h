#pragma once

// Token buckets for the per-user quotas of one node.

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "raft/base/mutex.h"
#include "raft/base/time.h"

namespace lignum::server {

// Enforces the bytes per second that each user may write and read on this node.
//
// There is one bucket per user and flow (kind of quota), shared by all threads and protocols. A
// bucket holds one burst and may go negative, so a larger batch is still admitted and
// later requests wait longer. Until the bucket has refilled sufficiently, every request of that
// flow is delayed or refused; otherwise later batches would overtake an earlier one. Thread-safe.
class RateLimits {
 public:
  // The quota that a bucket enforces. kSearchCpu counts microseconds of CPU time instead of bytes,
  // and kProducerIds counts allocated producer ids. The next two count the bytes of audit events,
  // and kCommit those of the requests that change consumer groups.
  enum class Flow : std::uint8_t {
    kWrite,
    kRead,
    kSearchCpu,
    kProducerIds,
    kAuditedChanges,
    kBestEffortEvents,
    kCommit
  };

  // Converts User::search_cpu into the rate of kSearchCpu.
  static constexpr std::uint64_t kCpuUsPerPercent = 10'000;

  // A bucket holds what its rate supplies in `burst`.
  explicit RateLimits(Duration burst = kSecond) : burst_(burst) {}

  // Returns the delay after which the user may proceed. Deducts `bytes` only if the delay is at
  // most `wait_max`. `rate` is in bytes per second; 0: no limit.
  [[nodiscard]] Duration admit(std::string_view user, Flow flow, std::uint64_t rate,
                               std::uint64_t bytes, MonotonicTime now, Duration wait_max = {})
      EXCLUDES(mutex_);
  // Deducts bytes that were not yet known when the request was admitted.
  void charge(std::string_view user, Flow flow, std::uint64_t rate, std::uint64_t bytes,
              MonotonicTime now) EXCLUDES(mutex_);

 private:
  struct Bucket {
    double bytes = 0;
    MonotonicTime at{};
    // The rate that was in force at that time.
    double per_second = 0;
  };
  struct Buckets {
    std::map<std::string, Bucket, std::less<>> by_user;
    // The number of buckets that the last eviction kept.
    std::size_t kept = 0;
  };
  // A full bucket carries no information, so full buckets are evicted, including those of removed
  // users. That happens whenever this many buckets have been added.
  static constexpr std::size_t kBucketsPerEviction = 4096;

  [[nodiscard]] Bucket& refill(std::string_view user, Flow flow, std::uint64_t rate,
                               MonotonicTime now) REQUIRES(mutex_);

  const Duration burst_;
  Mutex mutex_;
  std::map<Flow, Buckets> buckets_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
