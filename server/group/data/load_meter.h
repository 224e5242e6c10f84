#pragma once

// Per-shard append rates.

#include <cstdint>
#include <deque>
#include <map>

#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::server {

// Appends per second.
struct AppendRate {
  double bytes = 0;
  double records = 0;
  double batches = 0;

  AppendRate& operator+=(const AppendRate& other) {
    bytes += other.bytes;
    records += other.records;
    batches += other.batches;
    return *this;
  }
};

// Measures the append rate of each shard of a group over the last ten seconds, while this replica
// led.
//
// Owned by a data group; called on its reactor. Times are monotonic microseconds. A shard without
// appends costs nothing.
class LoadMeter {
 public:
  static constexpr std::int64_t kWindowUs = 10'000'000;
  static constexpr std::int64_t kStepUs = 1'000'000;

  explicit LoadMeter(std::int64_t now_us) : steps_{{.start_us = now_us, .sums = {}}} {}

  void add(const Entry& batch);
  // Call this at least once a second.
  void on_tick(std::int64_t now_us);
  // Returns the rate of each shard, summed over its sections.
  [[nodiscard]] std::map<ShardKey, AppendRate> rates(std::int64_t now_us) const;

 private:
  struct Step {
    std::int64_t start_us = 0;
    std::map<ShardKey, AppendRate> sums;
  };
  // The oldest first; never empty.
  std::deque<Step> steps_;
};

}  // namespace lignum::server
