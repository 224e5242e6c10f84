#include "server/access/rate_limits.h"

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/mutex.h"

namespace lignum::server {

namespace {

constexpr double kSecond = 1e6;

}  // namespace

RateLimits::Bucket& RateLimits::refill(std::string_view user, Flow flow, std::uint64_t rate,
                                       std::int64_t now_us) {
  const auto full = static_cast<double>(rate);
  auto& buckets = buckets_[flow];
  auto found = buckets.find(user);
  if (found == buckets.end()) {
    if (buckets.size() >= kBucketsMax) buckets.clear();
    found = buckets.emplace(std::string(user), Bucket{.bytes = full, .at_us = now_us}).first;
  }
  Bucket& bucket = found->second;
  const auto passed = static_cast<double>(std::max<std::int64_t>(now_us - bucket.at_us, 0));
  bucket.bytes = std::min(full, bucket.bytes + full * passed / kSecond);
  bucket.at_us = std::max(now_us, bucket.at_us);
  return bucket;
}

std::int64_t RateLimits::admit(std::string_view user, Flow flow, std::uint64_t rate,
                               std::uint64_t bytes, std::int64_t now_us, std::int64_t wait_max_us) {
  if (rate == 0) return 0;
  const MutexLock lock(mutex_);
  Bucket& bucket = refill(user, flow, rate, now_us);
  const auto wait_us = static_cast<std::int64_t>(
      std::ceil(std::max(0.0, -bucket.bytes) * kSecond / static_cast<double>(rate)));
  if (wait_us <= wait_max_us) bucket.bytes -= static_cast<double>(bytes);
  return wait_us;
}

void RateLimits::charge(std::string_view user, Flow flow, std::uint64_t rate, std::uint64_t bytes,
                        std::int64_t now_us) {
  if (rate == 0) return;
  const MutexLock lock(mutex_);
  refill(user, flow, rate, now_us).bytes -= static_cast<double>(bytes);
}

}  // namespace lignum::server
