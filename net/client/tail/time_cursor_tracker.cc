#include "net/client/tail/time_cursor_tracker.h"

#include <algorithm>
#include <optional>
#include <span>

#include "net/client/client.h"
#include "net/client/tail/start_positions.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_shard.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"

namespace lignum::net {

TimeCursorTracker::TimeCursorTracker(const TailOptions& tail, TailShards& shards,
                                     const StartPositions& start, std::span<const TailBounds> ends,
                                     const LastRecordsSearch* last)
    : shards_(shards) {
  constexpr WallTime kNever = WallTime::max();
  const std::optional<TimeCursor>& time_cursor = start.time_cursor();
  // The newest stream's position lets a later tail recognize new streams.
  ahead_[std::ranges::max_element(shards, {}, &TailShard::key)->index()] = kNever;
  for (const TailShard& shard : shards) {
    // The records of a new stream may be older than the start cursor.
    const std::optional<WallTime>& first = ends[shard.index()].at_time;
    if (time_cursor && first && *first <= time_cursor->time_of(shard.group())) {
      ahead_.emplace(shard.index(), time_cursor->time_of(shard.group()) + Duration(1));
    }
    const WallTime closed = ends[shard.index()].closed;
    WallTime& most = ranges_.try_emplace(shard.group(), Range{.most = closed}).first->second.most;
    most = std::min(most, closed);
  }
  for (auto& [group, range] : ranges_) {
    if (tail.start.kind == TailStart::Kind::kLatest) range.least = range.most;
    if (const auto since = start.since()) range.least = *since - Duration(1);
    if (time_cursor) range.least = time_cursor->time_of(group);
    if (last != nullptr) {
      const WallTime first = last->first_time().value_or(tail.until.value_or(kNever));
      range.least = std::min(range.most, first - Duration(1));
    }
    range.least = std::max(range.least, WallTime());
    if (tail.follow) range.most = kNever - Duration(1);
  }
  note_start_offsets(shards, start);
}

void TimeCursorTracker::note_start_offsets(TailShards& shards, const StartPositions& start) {
  const std::optional<TailPositions>& cursor = start.cursor();
  if (!cursor) return;
  for (const auto& [key, tail_position] : *cursor) {
    const TailShard* const shard = shards.find(key);
    if (shard == nullptr) continue;
    if (start.time_cursor()) {
      const WallTime later = start.cursor_time(*shard) + Duration(1);
      ahead_.emplace(shard->index(), std::max(later, tail_position.after.value_or(later)));
    } else if (tail_position.after) {
      frontier_min_ = std::max(frontier_min_, *tail_position.after);
    }
  }
}

void TimeCursorTracker::on_batch(const TailShard& shard, WallTime append_time) {
  std::erase_if(ahead_, [&](const auto& each) { return each.second < append_time; });
  WallTime& ahead = ahead_[shard.index()];
  ahead = std::max(ahead, append_time);
}

std::optional<TimeCursor> TimeCursorTracker::cursor_at(
    WallTime frontier, FunctionRef<TailPosition(const TailShard&)> position_of) const {
  if (frontier < frontier_min_) return std::nullopt;
  frontier = std::min(frontier, WallTime::max() - Duration(1));
  TimeCursor cursor{.time = WallTime::max()};
  for (const auto& [group, range] : ranges_) {
    const WallTime time = std::max(range.least, std::min(frontier, range.most));
    cursor.groups.emplace(group, time);
    cursor.time = std::min(cursor.time, time);
  }
  std::erase_if(cursor.groups, [&](const auto& group) { return group.second == cursor.time; });
  for (const auto& [index, time] : ahead_) {
    const TailShard& shard = shards_[index];
    if (time > frontier) cursor.positions.emplace(shard.key(), position_of(shard));
  }
  return cursor;
}

}  // namespace lignum::net
