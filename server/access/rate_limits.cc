#include "server/access/rate_limits.h"

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "raft/base/mutex.h"
#include "raft/base/time.h"

namespace lignum::server {

namespace {

constexpr double kMicrosPerSecond = 1e6;

}  // namespace

RateLimits::Bucket& RateLimits::refill(std::string_view user, Flow flow, std::uint64_t rate,
                                       MonotonicTime now) {
  const auto per_second = static_cast<double>(rate);
  const double full = per_second * to_seconds(burst_);
  auto& [buckets, kept] = buckets_[flow];
  auto found = buckets.find(user);
  if (found == buckets.end()) {
    if (buckets.size() >= kept + kBucketsPerEviction) {
      std::erase_if(buckets, [this, now](const auto& entry) {
        const Bucket& each = entry.second;
        return each.bytes >= each.per_second * to_seconds(burst_ - (now - each.at));
      });
      kept = buckets.size();
    }
    found = buckets.emplace(std::string(user), Bucket{.bytes = full, .at = now}).first;
  }
  Bucket& bucket = found->second;
  const auto passed = static_cast<double>(to_micros(std::max(now - bucket.at, Duration::zero())));
  bucket.bytes = std::min(full, bucket.bytes + per_second * passed / kMicrosPerSecond);
  bucket.at = std::max(now, bucket.at);
  bucket.per_second = per_second;
  return bucket;
}

Duration RateLimits::admit(std::string_view user, Flow flow, std::uint64_t rate,
                           std::uint64_t bytes, MonotonicTime now, Duration wait_max) {
  if (rate == 0) return Duration::zero();
  const MutexLock lock(mutex_);
  Bucket& bucket = refill(user, flow, rate, now);
  const Duration wait(static_cast<std::int64_t>(
      std::ceil(std::max(0.0, -bucket.bytes) * kMicrosPerSecond / static_cast<double>(rate))));
  if (wait <= wait_max) bucket.bytes -= static_cast<double>(bytes);
  return wait;
}

void RateLimits::charge(std::string_view user, Flow flow, std::uint64_t rate, std::uint64_t bytes,
                        MonotonicTime now) {
  if (rate == 0) return;
  const MutexLock lock(mutex_);
  refill(user, flow, rate, now).bytes -= static_cast<double>(bytes);
}

}  // namespace lignum::server
