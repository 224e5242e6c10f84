#pragma once

// The clocks of a group: the append times of its entries, and the confirmed time that retention
// uses.

#include <atomic>
#include <cstdint>
#include <map>
#include <optional>

#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/base/env.h"

namespace lignum::server {

// The highest append time that a node has seen, in the logs of its groups or in messages from other
// nodes.
//
// A reader that merges groups requests that one group advance its closed time to a record of
// another group. That record's append time may be ahead of every clock, because a clock was wrong
// when it was appended. A group honors such a request up to this value and no further, so a reader
// can make progress but cannot push time ahead (invariant F2).
//
// One per node, shared by its replicas. Thread-safe.
class MaxAppendTime {
 public:
  void raise(TimeUs timestamp) {
    TimeUs known = highest_.load(std::memory_order_relaxed);
    while (known < timestamp &&
           !highest_.compare_exchange_weak(known, timestamp, std::memory_order_relaxed)) {
    }
  }
  [[nodiscard]] TimeUs get() const { return highest_.load(std::memory_order_relaxed); }

 private:
  std::atomic<TimeUs> highest_ = 0;
};

// Assigns the append times of a group's entries: strictly increasing microseconds, as close to the
// wall clock as possible (invariant F1; docs/design/0001-clock-steps.md).
//
// append time = max(now, last append time + 1 us). "Last" includes in-flight entries and, after a
// restart, the last entry of the log. Append time order therefore equals index order, even if the
// wall clock is set back. If the wall clock steps by more than kStepMaxUs relative to the monotonic
// clock, the leader transfers leadership to another voter, if there is one.
//
// Owned by a replica; called on its reactor. Does not read a clock itself.
class AppendClock {
 public:
  static constexpr std::int64_t kStepMaxUs = 500'000;

  // All append times will be above `last`. `highest` belongs to the node and must outlive this
  // object.
  AppendClock(TimeUs last, MaxAppendTime& highest) : highest_(highest) { advance_to(last); }

  // Returns the append time of the next entry.
  [[nodiscard]] TimeUs timestamp(const Now& now);
  // Like timestamp(), but returns at least `target`, so that the closed time reaches it.
  [[nodiscard]] TimeUs next_at_least(const Now& now, TimeUs target);

  // The log has an entry with this append time, from any leader. Later append times will be above
  // it.
  void advance_to(TimeUs timestamp);

  // Returns by how many microseconds the wall clock stepped against the monotonic one since the
  // last call. Empty if that is at most kStepMaxUs.
  [[nodiscard]] std::optional<std::int64_t> observe(const Now& now);
  // Called at the start of a leadership: ignores clock steps before it.
  void reset_step_detection() { seen_.reset(); }

  [[nodiscard]] TimeUs last() const { return last_; }

 private:
  MaxAppendTime& highest_;
  TimeUs last_ = 0;
  std::optional<Now> seen_;
};

// The confirmed time of a group: how long the group has existed, measured by monotonic clocks.
//
// Retention uses it for the age of records, because a wall clock may have just jumped, or may have
// been wrong since the process started. The leader counts with its monotonic clock and sends the
// count in its messages. A new leader continues from there (docs/design/0001-clock-steps.md).
//
// Time is not counted while all replicas are down. Only the length of such a gap is taken from wall
// clocks. Each replica tracks how far its wall clock is ahead of confirmed time, and reports that
// distance once it has been stable for an hour. The distance is accepted if a majority of the
// voters report at least as much.
//
// Owned by a replica; called on its reactor. Does not read a clock itself.
class ConfirmedClock {
 public:
  // How long the distance of a wall clock must be stable before it counts as proven.
  static constexpr std::int64_t kProofUs = 3'600'000'000;
  // A wall clock that shows an earlier time is not set: 2023-01-01.
  static constexpr TimeUs kWallMinUs = 1'672'531'200'000'000;

  // Confirmed time starts at 0. `proof_us` is kProofUs, except in tests.
  ConfirmedClock(std::int64_t proof_us, const Now& now)
      : proof_us_(proof_us), based_at_us_(now.monotonic_us) {}

  [[nodiscard]] std::int64_t at(const Now& now) const {
    return base_us_ + (now.monotonic_us - based_at_us_);
  }
  // True if all time since the group's newest record was counted, here or by the leader.
  [[nodiscard]] bool unbroken() const { return unbroken_; }
  void set_unbroken() { unbroken_ = true; }
  // An applied entry proves that confirmed time is at least this.
  void at_least(std::int64_t confirmed_us, const Now& now);
  // Adopts the count sent by the leader of `term`. A leader that has lost its count sends none and
  // continues from the newest note. The local count is then discarded too, because it would make
  // the records covered by that leader's next notes seem older than they are.
  void follow(Term term, std::optional<std::int64_t> confirmed_us, const Now& now);

  // Checks whether the distance of the wall clock is stable. Called about once a second.
  void check_wall_clock(const Now& now);
  // Returns how far this node's wall clock is ahead of confirmed time. Empty if that is not proven.
  [[nodiscard]] std::optional<std::int64_t> wall_ahead(const Now& now) const;
  // Stores what another replica reports about its wall clock.
  void observe(ReplicaId from, std::optional<std::int64_t> wall_ahead_us, const Now& now);
  void forget_others() { peer_distances_.clear(); }
  // Returns the largest distance that the wall clocks of a majority of the voters reach. Empty if
  // there is no majority.
  [[nodiscard]] std::optional<std::int64_t> agreed_ahead(const raft::Membership& members,
                                                         ReplicaId self, const Now& now) const;
  // Distances that differ by at most this count as equal.
  [[nodiscard]] std::int64_t tolerance_us() const { return proof_us_ / 360; }

 private:
  struct Distance {
    std::int64_t ahead_us = 0;
    std::int64_t since_us = 0;  // monotonic
  };

  const std::int64_t proof_us_;
  std::int64_t base_us_ = 0;
  std::int64_t based_at_us_;
  bool unbroken_ = false;
  std::optional<Term> followed_;
  std::optional<Distance> wall_;
  std::map<ReplicaId, Distance> peer_distances_;
};

}  // namespace lignum::server
