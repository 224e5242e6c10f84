#pragma once

// Translates the start of a tail (TailStart) into a position in each shard.

#include <cstddef>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_shard.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::net {

// Owned by TailReader; does no I/O. A shard starts either at an append time (time_of()), whose
// offset the nodes must find, or at an offset that follows from the start and the shard's bounds.
//
// A start by event time becomes an earlier append time, because a producer's clock may be ahead.
// The *lead* of a shard is the most by which its event times have exceeded their append times.
//
//     since()              event time - kUsualEventLead     event time
//        | shards with a larger lead    | all other shards       |
//
// The start of a shard only ever moves back, so locating the shards again cannot lose a record.
class StartPositions {
 public:
  // A start by event time allows for clocks that are this far ahead. Only shards with a larger lead
  // cost a second round of requests.
  static constexpr Duration kUsualEventLead = kMinute;

  // Both arguments must outlive this object, which changes neither.
  StartPositions(const TailOptions& tail, TailShards& shards);
  // Parses the start cursor, if there is one. Call it first. Errors as parse_cursor().
  [[nodiscard]] Result<void> parse();

  // For a start by time: the earliest append time that the tail wants of any shard.
  [[nodiscard]] std::optional<WallTime> since() const { return since_; }
  // The append time of the first record that the tail wants of a shard, if it starts by time.
  [[nodiscard]] std::optional<WallTime> time_of(const TailShard& shard) const;
  // Applies the leads in `bounds`, by shard index. True if the start of any shard may have moved.
  [[nodiscard]] bool allow_leads(std::span<const TailBounds> bounds);
  // Where the shard starts. Fails with kOffsetOutOfRange or kOtherHistory if that is not in its
  // log, as far as `bounds` show.
  [[nodiscard]] Result<TailPosition> position_of(const TailShard& shard,
                                                 const TailBounds& bounds) const;

  // The offsets in the start cursor, which may be a TimeCursor.
  [[nodiscard]] const std::optional<TailPositions>& cursor() const { return cursor_; }
  [[nodiscard]] const std::optional<TimeCursor>& time_cursor() const { return time_cursor_; }
  // True if the cursor names an unknown shard of a stream that the tail reads entirely.
  [[nodiscard]] bool lacks_cursor_shard() const;
  // Fails with kNotFound if the cursor names a shard that this tail does not read.
  [[nodiscard]] Result<void> check_cursor() const;
  // Fixes the cursor_time() of the new shards by their current groups, which may change later.
  void pin_cursor_times();
  // The time of time_cursor(), which must be set, for this shard.
  [[nodiscard]] WallTime cursor_time(const TailShard& shard) const;

 private:
  // Moves since() back, so that it includes records with this lead. True if it moved.
  bool allow_lead(Duration lead);

  const TailOptions& tail_;
  TailShards& shards_;
  std::optional<WallTime> since_;
  // Set if the tail starts by event time.
  std::optional<WallTime> event_since_;
  // The indexes of the shards whose lead exceeds kUsualEventLead.
  std::set<std::size_t> leading_;
  std::optional<TailPositions> cursor_;
  std::optional<TimeCursor> time_cursor_;
  // By shard index.
  std::vector<WallTime> cursor_times_;
};

}  // namespace lignum::net
