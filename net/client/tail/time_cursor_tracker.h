#pragma once

// Describes the position of a tail with many shards as a TimeCursor (tail_cursor.h).

#include <cstdint>
#include <map>
#include <optional>
#include <span>

#include "net/client/client.h"
#include "net/client/tail/start_positions.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_shard.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Owned by TailReader once it reads. The *frontier* of the merge is the append time up to which
// every record has been returned.
//
// A cursor must neither repeat nor skip a record. The time of each group is therefore the frontier,
// limited to the range that the tail reads of that group, and every shard that may have returned a
// record beyond the frontier continues at an offset instead.
class TimeCursorTracker {
 public:
  // `ends` has the bounds of `shards`, which must outlive this object. `last` is null unless the
  // tail starts at the last N records.
  TimeCursorTracker(const TailOptions& tail, TailShards& shards, const StartPositions& start,
                    std::span<const TailBounds> ends, const LastRecordsSearch* last);

  // Call for each batch that the merge takes from a shard.
  void on_batch(const TailShard& shard, WallTime append_time);
  // `position_of` tells where a shard continues. Returns nullopt if the tail has started at offsets
  // that the frontier has not reached, because no TimeCursor describes such a position.
  [[nodiscard]] std::optional<TimeCursor> cursor_at(
      WallTime frontier, FunctionRef<TailPosition(const TailShard&)> position_of) const;

 private:
  // The times that a cursor may have for a group.
  struct Range {
    // The tail has started after this time.
    WallTime least{};
    // A tail that does not follow reads no later record.
    WallTime most{};
  };

  // Accounts for the records that were returned before the offsets in the start cursor.
  void note_start_offsets(TailShards& shards, const StartPositions& start);

  const TailShards& shards_;
  std::map<GroupId, Range> ranges_;
  // The latest append time in a start cursor that has only offsets.
  WallTime frontier_min_ = WallTime::min();
  // The shards that may have returned records beyond the frontier: index and time.
  std::map<std::uint32_t, WallTime> ahead_;
};

}  // namespace lignum::net
