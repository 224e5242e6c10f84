#pragma once

// Detects a disk that has stopped responding.
//
// Each replica of a Raft group counts its own waits in DiskWaits, in ticks of its Raft timer, and
// all replicas of a node share one DiskWatchdog.

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "raft/options.h"

namespace lignum::server {

// The operations that a replica waits for. Each has its own limit, because quick flushes say
// nothing about the duration of a checkpoint.
enum class DiskWait : std::uint8_t { kFlush, kRead, kSnapshot, kDiskSpace };
inline constexpr std::size_t kDiskWaits = 4;

// How long one replica has waited for its disk, in ticks, for each kind of operation.
class DiskWaits {
 public:
  // Adds one tick to the current wait for this kind of operation.
  void count(DiskWait what) { ++ticks_.at(static_cast<std::size_t>(what)); }
  // Returns the length of the current wait.
  [[nodiscard]] raft::Ticks of(DiskWait what) const {
    return ticks_.at(static_cast<std::size_t>(what));
  }
  // Ends a wait and returns its length.
  raft::Ticks end(DiskWait what) {
    return std::exchange(ticks_.at(static_cast<std::size_t>(what)), 0);
  }
  [[nodiscard]] raft::Ticks longest() const { return *std::ranges::max_element(ticks_); }

 private:
  std::array<raft::Ticks, kDiskWaits> ticks_{};
};

// Decides when a replica has waited too long for the node's disk, and tracks whether any replica
// has. The disk is then called stuck.
//
// A leader with a stuck disk still sends heartbeats, so the other nodes cannot see why it
// acknowledges nothing. It must detect this itself and transfer leadership. All replicas of a node
// share one data directory and depend on one another (a leader refuses appends if the local
// metadata replica is stuck). A disk that is stuck for one replica is therefore stuck for all.
//
// A slow disk is not stuck. After a slow operation the timeout becomes twice its duration, so that
// load does not cause repeated leadership transfers. Timeouts count ticks, not time, so a pause of
// the whole process does not count.
//
// One per node. Thread-safe; two concurrent completions may count as one.
class DiskWatchdog {
 public:
  // The smallest and largest timeout, in election timeouts. A loaded disk takes several hundred
  // milliseconds. A leadership change takes less than two election timeouts, so a longer wait costs
  // more than it saves.
  static constexpr raft::Ticks kLimitMin = 2;
  static constexpr raft::Ticks kLimitMax = 8;
  // After this many operations in a row that took less than half the smallest limit, the limit
  // returns to the smallest one.
  static constexpr std::uint32_t kFastCompletions = 100;

  explicit DiskWatchdog(raft::Ticks election_ticks);

  // Returns true if a replica with these waits has waited longer than the limit for some operation.
  [[nodiscard]] bool too_long(const DiskWaits& waits) const;
  // An operation has completed after `waited` ticks.
  void on_completion(DiskWait what, raft::Ticks waited);

  // Called by a replica when too_long() becomes true, and when its disk works again.
  void begin_stuck() { ++stuck_; }
  void end_stuck() { --stuck_; }
  [[nodiscard]] bool stuck() const { return stuck_ > 0; }

 private:
  // The limit for one kind of operation, and the number of quick operations in a row.
  struct Timeout {
    std::atomic<raft::Ticks> ticks = 0;
    std::atomic<std::uint32_t> quick = 0;
  };
  const raft::Ticks election_ticks_;
  std::array<Timeout, kDiskWaits> timeouts_;
  std::atomic<std::uint32_t> stuck_ = 0;
};

}  // namespace lignum::server
