#pragma once

// The logger's in-memory buffer and its overflow policy.
//
// A bounded queue between the application's threads and the thread of a sink, which prints the
// records or appends them to a stream (sinks.h).
//
// A record counts against the limit from push() until it is settled, that is, printed or stored by
// a node. When the queue is full, records are dropped and counted until a quarter of the capacity
// is free again. This keeps the number of gaps small, and a record after each gap reports how many
// were dropped.
//
// Owned by the sink. Thread-safe; the lock is held only briefly.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::net {

class LogQueue {
 public:
  using Clock = std::chrono::steady_clock;

  explicit LogQueue(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // ---- Called by the program's threads.

  // Copies the record. If the queue is full, blocks for at most `timeout`.
  void push(std::string_view encoded, std::chrono::milliseconds timeout) EXCLUDES(mutex_);
  // Blocks until all earlier records are settled. Returns false if `until` passes first.
  bool flush(Clock::time_point until) EXCLUDES(mutex_);

  struct Counts {
    std::uint64_t pushed = 0;
    std::uint64_t settled = 0;
    std::uint64_t dropped = 0;
    // Dropped records that have not been reported in the log yet.
    std::uint64_t unreported = 0;
  };
  [[nodiscard]] Counts counts() EXCLUDES(mutex_);

  // ---- Called by the sink's threads.

  // Blocks until records are available (returns true), `timeout` elapses or close() is called.
  bool wait(std::chrono::milliseconds timeout) EXCLUDES(mutex_);
  // Blocks for `duration` or until close().
  void pause(std::chrono::milliseconds duration) EXCLUDES(mutex_);
  // Removes all queued records, and returns them in chunks of several records each. Split a chunk
  // with next_encoded().
  [[nodiscard]] std::vector<std::string> take() EXCLUDES(mutex_);
  // Removes the first record from the rest of a chunk, and returns it. Empty at the end.
  [[nodiscard]] static std::string_view next_encoded(std::string_view& chunk);
  // Returns the bytes that a record counts against the limit.
  [[nodiscard]] static std::size_t bytes_of(std::string_view encoded);

  struct Settled {
    std::uint64_t records = 0;
    std::size_t bytes = 0;
    // True if the records could not be written. They count as dropped.
    bool failed = false;
  };
  // Reports that taken records were written or have failed, which frees their space.
  void settle(const Settled& settled) EXCLUDES(mutex_);

  // Wakes the sink's thread and makes later waits return immediately. push() must not be called
  // afterwards.
  void close() EXCLUDES(mutex_);
  [[nodiscard]] bool closed() EXCLUDES(mutex_);

 private:
  [[nodiscard]] bool has_space(std::size_t bytes) const REQUIRES(mutex_);
  [[nodiscard]] bool wait_for_space(std::size_t bytes, std::chrono::milliseconds timeout)
      REQUIRES(mutex_);
  void add(std::string_view encoded) REQUIRES(mutex_);
  void add_notice() REQUIRES(mutex_);

  const std::size_t bytes_max_;
  Mutex mutex_;
  // Length-prefixed records.
  std::vector<std::string> chunks_ GUARDED_BY(mutex_);
  std::size_t bytes_ GUARDED_BY(mutex_) = 0;
  Counts counts_ GUARDED_BY(mutex_);
  // True while the sink's thread is in a long wait for records, so push() must wake it.
  bool idle_ GUARDED_BY(mutex_) = false;
  // True if a caller is waiting for the sink, which must not linger for more records.
  bool urgent_ GUARDED_BY(mutex_) = false;
  bool closed_ GUARDED_BY(mutex_) = false;
  Clock::time_point gather_until_ GUARDED_BY(mutex_);
  // Signaled for the sink's thread, and for threads waiting on it, respectively.
  ConditionVariable work_;
  ConditionVariable progress_;
};

}  // namespace lignum::net
