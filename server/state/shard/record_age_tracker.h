#pragma once

// Tracks the age of records for time-based retention, without trusting wall clocks.

#include <cstddef>
#include <deque>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::server {

// All records with append times up to `append_time` had been appended by the confirmed time
// `confirmed`.
struct AgeNote {
  WallTime append_time{};
  WallTime confirmed{};
  friend bool operator==(const AgeNote&, const AgeNote&) = default;
};

// The age of a group's records in confirmed time.
//
// A record's append time is the leader's wall clock when it accepted the record. Append times order
// records, but wall clocks may be wrong by years. Confirmed time is the time for which a Raft group
// has been running, as measured by monotonic clocks (server/replica/append_time_clocks.h). It
// starts at 0 in every group. The leader periodically commits a note: "all records with append
// times up to S were appended by the confirmed time C". The first note that covers a record
// determines its age. The record may be older than that, so retention may be late by the interval
// between two notes, but is never early.
//
// Confirmed time stops while all replicas are down. The first leader after the outage records a
// gap: an outage of unknown length. The distance between wall clocks and confirmed time counts as
// proven once it has been stable for an hour on a majority of the voters. The growth of that
// distance across the outage is the length of the gap. All records noted before the gap then age by
// that length. Records that no note covered count as appended after the outage. A wall clock that
// jumps while a replica is running has been set, and ages no records.
//
// Part of the replicated state of a group that stores shards (shard_state.h), so only committed
// entries change it.
class RecordAgeTracker {
 public:
  // If there are more notes, the one with the smallest effect on ages is dropped.
  static constexpr std::size_t kNotesMax = 1024;

  void add(AgeNote note);
  // Confirmed time was not counted between the records covered by `note` and the later ones.
  void add_gap(AgeNote note);
  // Records that a wall clock was ahead of confirmed time by `ahead` while the group was running,
  // so that this distance is not attributed to a later outage.
  void observe_wall(Duration ahead);
  // Records that the wall clocks are proven to be `wall_ahead` ahead of confirmed time. This
  // determines the length of an open gap, and is the baseline for the next one.
  void close_gap(Duration wall_ahead);

  // Returns the highest append time S such that all records with append times up to S had been
  // appended by `confirmed`. Empty if unknown.
  [[nodiscard]] std::optional<WallTime> appended_by(WallTime confirmed) const;
  // Returns the confirmed time of the first note that covers `append_time`, if there is one.
  [[nodiscard]] std::optional<WallTime> noted_at(WallTime append_time) const;
  [[nodiscard]] std::optional<AgeNote> newest() const;
  // True if an outage was recorded whose length is not proven yet.
  [[nodiscard]] bool has_gap() const { return gap_.has_value(); }
  // How far the wall clocks are ahead of confirmed time: the largest value since the last proof.
  // Empty before the first proof.
  [[nodiscard]] std::optional<Duration> wall_ahead() const { return wall_ahead_; }

  [[nodiscard]] std::string encode() const;
  [[nodiscard]] static Result<RecordAgeTracker> decode(std::string_view bytes);
  friend bool operator==(const RecordAgeTracker&, const RecordAgeTracker&) = default;

 private:
  void thin_out();

  // Ascending in both members.
  std::deque<AgeNote> notes_;
  // The append time of the newest note before the open gap.
  std::optional<WallTime> gap_;
  std::optional<Duration> wall_ahead_;
};

}  // namespace lignum::server
