#pragma once

// What the compactions of one node share: the order in which they run, and their totals.

#include <atomic>
#include <cstdint>
#include <vector>

#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

// Lets the Raft groups of a node compact one at a time, first come, first served. That bounds the
// memory and the threads that compaction takes. Thread-safe.
class CompactionQueue {
 public:
  // A group loses its position if it does not call try_acquire() for this long, for example because
  // its disk hangs.
  static constexpr Duration kLease = 30 * kSecond;

  // Since the process started.
  struct Totals {
    std::atomic<std::uint64_t> completed = 0;
    std::atomic<std::uint64_t> failed = 0;
    std::atomic<std::uint64_t> read_bytes = 0;
    std::atomic<std::uint64_t> written_bytes = 0;
    std::atomic<std::uint64_t> removed_records = 0;
  };

  // Adds the group to the queue, or renews its position. Returns true if it is the first.
  [[nodiscard]] bool try_acquire(GroupId group, MonotonicTime now) EXCLUDES(mutex_);
  // Removes the group from the queue, if it is there.
  void release(GroupId group) EXCLUDES(mutex_);

  [[nodiscard]] Totals& totals() { return totals_; }
  [[nodiscard]] const Totals& totals() const { return totals_; }

 private:
  struct Waiter {
    GroupId group;
    MonotonicTime renewed;
  };

  Totals totals_;
  Mutex mutex_;
  // At most one for each group.
  std::vector<Waiter> waiters_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
