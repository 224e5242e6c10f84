#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "raft/base/mutex.h"

namespace lignum::server {

// Holds users to the bytes per second that they may write and read on this node.
//
// One bucket for each user and direction, whatever thread or protocol the bytes come by. It has
// room for one second, and may fall below zero: so a batch larger than that passes, too, and what
// follows waits for longer. Until the bucket is full enough again everything of that direction is
// delayed or refused; otherwise later batches would overtake an earlier one. Thread-safe.
class RateLimits {
 public:
  // The last two do not count bytes, but microseconds of CPU time and producer ids.
  enum class Flow : std::uint8_t { kWrite, kRead, kSearchCpu, kProducerIds };

  // Returns the µs after which the user may go on. Takes `bytes` out of the bucket only if that is
  // at most `wait_max_us`. `rate` is in bytes per second; 0: no limit. `now_us` is monotonic.
  [[nodiscard]] std::int64_t admit(std::string_view user, Flow flow, std::uint64_t rate,
                                   std::uint64_t bytes, std::int64_t now_us,
                                   std::int64_t wait_max_us = 0) EXCLUDES(mutex_);
  // Takes out bytes whose number was not known when they were admitted.
  void charge(std::string_view user, Flow flow, std::uint64_t rate, std::uint64_t bytes,
              std::int64_t now_us) EXCLUDES(mutex_);

 private:
  struct Bucket {
    double bytes = 0;
    std::int64_t at_us = 0;
  };
  // A full bucket says nothing: those of users that are gone are forgotten with the others.
  static constexpr std::size_t kBucketsMax = 4096;

  [[nodiscard]] Bucket& refill(std::string_view user, Flow flow, std::uint64_t rate,
                               std::int64_t now_us) REQUIRES(mutex_);

  Mutex mutex_;
  std::map<Flow, std::map<std::string, Bucket, std::less<>>> buckets_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
