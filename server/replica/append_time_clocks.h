#pragma once

// The two clocks of a Raft group, which each replica keeps on its reactor.
//
// The append time of an entry is the wall clock time at which the leader accepted it. The closed
// time of a group is the append time of its last applied entry; all later entries have later times.
// Confirmed time is the age of the group as measured by monotonic clocks. Retention, which deletes
// old records, uses it through age notes. An age note is a log entry which states that all records
// up to a given append time already existed at a given confirmed time.

#include <atomic>
#include <map>
#include <optional>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/base/env.h"

namespace lignum::server {

// The highest append time that a node has seen, in the logs of its groups or in messages from other
// nodes.
//
// A reader that merges the records of several groups by append time may ask one group to advance
// its closed time to the append time of another group's record. That record's append time may be
// ahead of every clock, because a clock was wrong when it was appended. A group honors a request
// that is far ahead of its wall clock only up to this value, so a reader can make progress but
// cannot push time ahead (invariant F2).
//
// One per node, shared by its replicas. Thread-safe.
class MaxAppendTime {
 public:
  void raise(WallTime timestamp) {
    WallTime known = highest_.load(std::memory_order_relaxed);
    while (known < timestamp &&
           !highest_.compare_exchange_weak(known, timestamp, std::memory_order_relaxed)) {
    }
  }
  [[nodiscard]] WallTime get() const { return highest_.load(std::memory_order_relaxed); }

 private:
  std::atomic<WallTime> highest_ = WallTime();
};

// Assigns the append times of a group's entries: strictly increasing microseconds, as close to the
// wall clock as possible (invariant F1; docs/design/0001-clock-steps.md).
//
// append time = max(now, last append time + 1 us). "Last" includes in-flight entries and, after a
// restart, the last entry of the log. Append time order therefore equals index order, even if the
// wall clock is set back. If the wall clock steps (jumps) by more than kStepMax relative to the
// monotonic clock, the leader transfers leadership to another voter, if there is one.
//
// Owned by a replica; called on its reactor. Does not read a clock itself.
class AppendClock {
 public:
  static constexpr Duration kStepMax = 500 * kMillisecond;

  // All append times will be above `last`. `highest` belongs to the node and must outlive this
  // object.
  AppendClock(WallTime last, MaxAppendTime& highest) : highest_(highest) { advance_to(last); }

  // Returns the append time of the next entry.
  [[nodiscard]] WallTime timestamp(const Now& now);
  // Like timestamp(), but returns at least `target`, so that the closed time reaches it.
  [[nodiscard]] WallTime next_at_least(const Now& now, WallTime target);

  // Ensures that later append times are above `timestamp`. Called for the entries in the log,
  // whichever leader appended them.
  void advance_to(WallTime timestamp);

  // Detects clock steps. Returns by how much the wall clock jumped relative to the monotonic clock
  // since the last call, or nullopt if the jump is at most kStepMax in either direction.
  [[nodiscard]] std::optional<Duration> observe(const Now& now);
  // Called at the start of a leadership: ignores clock steps before it.
  void reset_step_detection() { seen_.reset(); }

  // The highest append time assigned or seen so far.
  [[nodiscard]] WallTime last() const { return last_; }

 private:
  MaxAppendTime& highest_;
  WallTime last_;
  std::optional<Now> seen_;
};

// The confirmed time of a group: how long the group has existed, measured by monotonic clocks.
//
// Retention uses it for the age of records, because a wall clock may have just jumped, or may have
// been wrong since the process started. The leader counts with its monotonic clock and sends the
// count in its messages. A new leader continues from there (docs/design/0001-clock-steps.md).
//
// Time is not counted while all replicas are down. Only the length of such a gap is taken from wall
// clocks. Each replica tracks its *distance*: its wall clock minus confirmed time. The distance is
// constant while the group runs, and grows by the length of each gap. A replica reports its
// distance once that has been stable for an hour. A distance is accepted if a majority of the
// voters report at least as much.
//
// Owned by a replica; called on its reactor. Does not read a clock itself.
class ConfirmedClock {
 public:
  // How long the distance between a wall clock and confirmed time must be stable before it is
  // trusted ("proven").
  static constexpr Duration kProof = kHour;
  // 2023-01-01. A wall clock that shows an earlier time has not been set, and is never trusted.
  static constexpr WallTime kWallMin = WallTime(1'672'531'200 * kSecond);

  // Confirmed time starts at 0. `proof` is kProof, except in tests.
  ConfirmedClock(Duration proof, const Now& now) : proof_(proof), based_at_(now.monotonic) {}

  // Returns the confirmed time at `now`. Despite its type, it is not a calendar time.
  [[nodiscard]] WallTime at(const Now& now) const { return base_ + (now.monotonic - based_at_); }
  // True if all time since the group's newest record was counted, by this replica or by the leader.
  // False after a restart, until a leader sends its count or set_unbroken() is called.
  [[nodiscard]] bool unbroken() const { return unbroken_; }
  // Called on the leader once the log records that time went uncounted, or if the group has no
  // records.
  void set_unbroken() { unbroken_ = true; }
  // Raises confirmed time to `confirmed` if it is lower. Called with the time in an applied age
  // note.
  void at_least(WallTime confirmed, const Now& now);
  // Adopts the confirmed time sent by the leader of `term`. A leader that has lost its count, for
  // example in a restart, sends nullopt and continues from the newest age note. The local count is
  // then discarded too, because it would make the records covered by that leader's next notes seem
  // older than they are.
  void follow(Term term, std::optional<WallTime> confirmed, const Now& now);

  // Measures this replica's distance, and restarts the kProof period if the distance has changed.
  // Called about once a second.
  void check_wall_clock(const Now& now);
  // Returns how far this node's wall clock is ahead of confirmed time. Returns nullopt until that
  // distance is proven.
  [[nodiscard]] std::optional<Duration> wall_ahead(const Now& now) const;
  // Stores the wall_ahead() that the replica `from` has reported.
  void observe(ReplicaId from, std::optional<Duration> wall_ahead, const Now& now);
  // Discards the reports stored by observe().
  void forget_others() { peer_distances_.clear(); }
  // Returns the largest distance D such that a majority of the voters have a proven distance of at
  // least D. Returns nullopt if no majority has a proven distance.
  [[nodiscard]] std::optional<Duration> agreed_ahead(const raft::Membership& members,
                                                     ReplicaId self, const Now& now) const;
  // Distances that differ by at most this count as equal.
  [[nodiscard]] Duration tolerance() const { return proof_ / 360; }

 private:
  struct Distance {
    Duration ahead{};
    MonotonicTime since{};
  };

  const Duration proof_;
  WallTime base_;
  MonotonicTime based_at_;
  bool unbroken_ = false;
  std::optional<Term> followed_;
  std::optional<Distance> wall_;
  std::map<ReplicaId, Distance> peer_distances_;
};

}  // namespace lignum::server
