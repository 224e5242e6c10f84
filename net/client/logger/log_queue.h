#pragma once

// The bounded memory between the program's threads and one thread that outputs records.
//
// A record counts from push() until it is settled: printed, or stored by a node. If there is no
// room, records are dropped and counted. Then all following ones are dropped, too, until a quarter
// of the room is free: so the log has few gaps, and at the end of each a record says how many are
// missing.
//
// Owned by the output. The lock is held for a few instructions only.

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

  // Copies the record. Blocks for at most `patience`, and only if there is no room.
  void push(std::string_view encoded, std::chrono::milliseconds timeout) EXCLUDES(mutex_);
  // Blocks until everything pushed before is settled. False if that is not so at `until`.
  bool flush(Clock::time_point until) EXCLUDES(mutex_);

  struct Counts {
    std::uint64_t pushed = 0;
    std::uint64_t settled = 0;
    std::uint64_t dropped = 0;
    // Of the dropped ones: those that no record in the log tells of yet.
    std::uint64_t unreported = 0;
  };
  [[nodiscard]] Counts counts() EXCLUDES(mutex_);

  // ---- Called by the output's threads.

  // Blocks until there are records (true), for at most `patience`, or until close().
  bool wait(std::chrono::milliseconds timeout) EXCLUDES(mutex_);
  // Blocks for `duration` or until close().
  void pause(std::chrono::milliseconds duration) EXCLUDES(mutex_);
  // Returns the records as chunks for next_encoded().
  [[nodiscard]] std::vector<std::string> take() EXCLUDES(mutex_);
  // Removes the first record from the rest of a chunk, and returns it. Empty at the end.
  [[nodiscard]] static std::string_view next_encoded(std::string_view& chunk);
  // The bytes that count for a record.
  [[nodiscard]] static std::size_t bytes_of(std::string_view encoded);

  struct Settled {
    std::uint64_t records = 0;
    std::size_t bytes = 0;
    // They were not output, and count as dropped.
    bool failed = false;
  };
  void settle(const Settled& settled) EXCLUDES(mutex_);

  // Wakes the output's thread for good. Nothing may be pushed any more.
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
  // Each record after its size.
  std::vector<std::string> chunks_ GUARDED_BY(mutex_);
  std::size_t bytes_ GUARDED_BY(mutex_) = 0;
  Counts counts_ GUARDED_BY(mutex_);
  // The output's thread waits for records without a time limit that matters: push() must wake it.
  bool idle_ GUARDED_BY(mutex_) = false;
  // Somebody waits for the output: it must not wait for more records.
  bool urgent_ GUARDED_BY(mutex_) = false;
  bool closed_ GUARDED_BY(mutex_) = false;
  Clock::time_point gather_until_ GUARDED_BY(mutex_);
  // For the output's thread, and for those that wait for it.
  ConditionVariable work_;
  ConditionVariable progress_;
};

}  // namespace lignum::net
