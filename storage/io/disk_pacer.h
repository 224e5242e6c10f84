#pragma once

// Places background I/O between the flushes of the logs (docs/design/0055-append-latency.md). Used
// by posix_file.cc.

#include <chrono>
#include <cstddef>
#include <optional>

#include "raft/base/mutex.h"

namespace lignum::storage {

// Hands out turns on one file system. A flush waits for whatever the disk has already accepted, so
// a background job submits only one piece per turn, and a turn begins when a flush has just ended.
// Flushes never wait for the pacer. Thread-safe.
class DiskPacer {
 public:
  using Clock = std::chrono::steady_clock;

  // The bytes that are read or freed in one turn.
  static constexpr std::size_t kPieceBytes = std::size_t{256} << 10;
  // Writes are smaller, because the next flush also has to move them out of the disk's cache.
  static constexpr std::size_t kWritePieceBytes = kPieceBytes / 2;
  // Without a flush for this long, background I/O no longer waits for turns.
  static constexpr std::chrono::seconds kIdleAfter{1};

  // Returns the pacer for the file system of an open file or directory. It lives as long as the
  // process. Returns null except for ext4 and XFS: on a network or copy-on-write file system, each
  // piece would cost a round trip or an extent.
  [[nodiscard]] static DiskPacer* of(int descriptor);

  // Records the end of a flush that wrote `bytes`. Its turns replace any unused ones.
  void on_flushed(std::size_t bytes) EXCLUDES(mutex_);
  [[nodiscard]] bool flushed_within(Clock::duration period) const EXCLUDES(mutex_);
  // Blocks until the caller may submit one piece, but for at most 1 ms, so that no job starves.
  // Returns false if that time has passed without a turn.
  bool wait_for_turn() EXCLUDES(mutex_);

  // Sends the dirty pages of a file to the disk piece by piece, which does not make them durable.
  // Returns 0 or an errno. The kernel reports a writeback error only once, so the caller must treat
  // it as a failed sync.
  [[nodiscard]] int write_back(int descriptor) EXCLUDES(mutex_);

 private:
  mutable Mutex mutex_;
  ConditionVariable flushed_;
  std::optional<Clock::time_point> last_flush_ GUARDED_BY(mutex_);
  std::size_t turns_ GUARDED_BY(mutex_) = 0;
};

}  // namespace lignum::storage
