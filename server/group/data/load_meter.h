#pragma once

// Measures the append rate of each shard of a Raft group, so that busy shards can be moved to other
// groups.

#include <deque>
#include <map>

#include "raft/base/time.h"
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
// Owned by a DataGroup; called on its reactor. A shard without appends costs nothing.
class LoadMeter {
 public:
  static constexpr Duration kWindow = 10 * kSecond;
  // The window advances in steps of this length.
  static constexpr Duration kStep = kSecond;

  explicit LoadMeter(MonotonicTime now) : steps_{{.start = now, .sums = {}}} {}

  // Counts a log entry that holds a record batch.
  void add(const Entry& batch);
  // Call this at least once a second.
  void on_tick(MonotonicTime now);
  // Returns the rate of each shard, summed over its sections in this group. A section is an offset
  // range of a shard; each move of the shard starts a new one.
  [[nodiscard]] std::map<ShardKey, AppendRate> rates(MonotonicTime now) const;

 private:
  struct Step {
    MonotonicTime start{};
    std::map<ShardKey, AppendRate> sums;
  };
  // The oldest first; never empty.
  std::deque<Step> steps_;
};

}  // namespace lignum::server
