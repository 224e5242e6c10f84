#include "server/state/shard/compaction_state.h"

#include <algorithm>
#include <cstddef>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

Offset CompactionState::tombstones_expired_by(WallTime expired) const {
  Offset below = expired_below;
  for (const Tombstones& range : tombstones) {
    if (range.since <= expired) below = range.below;
  }
  return below;
}

void CompactionState::begin(const CompactedRange& range, Offset tombstones_below) {
  CHECK(!next.has_value());
  next = range;
  // Each replica counts the records as it applies the chunks, so the count survives a change of
  // leader in the middle of the copy.
  next->records = 0;
  // A reader that has seen a value must still find its tombstone, or it would keep the key forever
  // (invariant E7). Only tombstones that an earlier compaction has covered can therefore expire,
  // whatever the leader has proposed.
  expired_below = std::max(expired_below, std::min(tombstones_below, current.below));
  std::erase_if(tombstones, [this](const Tombstones& each) { return each.below <= expired_below; });
}

void CompactionState::end(WallTime now) {
  CHECK(next.has_value());
  current = *next;
  next.reset();
  finished = now;
  // The deleted values were readable until this entry, so the retention of their tombstones counts
  // from now and not from their append.
  if (current.has_new_tombstones) tombstones.push_back({.below = current.below, .since = now});
  if (tombstones.size() <= kTombstoneRangesMax) return;
  // Merge the range whose neighbors are closest in time into the next one. Its tombstones inherit a
  // later time, so they expire late but never early. The oldest range is never merged, so it
  // expires however often compactions run.
  const auto distance = [this](std::size_t i) {
    return tombstones[i + 1].since - tombstones[i - 1].since;
  };
  std::size_t merged = 1;
  for (std::size_t i = 2; i + 1 < tombstones.size(); ++i) {
    if (distance(i) < distance(merged)) merged = i;
  }
  tombstones.erase(tombstones.begin() + static_cast<std::ptrdiff_t>(merged));
}

void encode_compacted_range(const CompactedRange& range, schema::CompactionRun& record) {
  record.set_below(range.below.value());
  record.set_stored_at(range.stored_at.value());
  record.set_last_append_us(to_micros(range.last_append));
  record.set_records(range.records);
  record.set_has_new_tombstones(range.has_new_tombstones);
}

CompactedRange decode_compacted_range(const schema::CompactionRun& record) {
  return {.below = Offset(record.below()),
          .stored_at = Offset(record.stored_at()),
          .last_append = wall_time(record.last_append_us()),
          .records = record.records(),
          .has_new_tombstones = record.has_new_tombstones()};
}

void encode_compaction(const CompactionState& state, schema::CompactionRecord& record) {
  encode_compacted_range(state.current, *record.mutable_current());
  if (state.next) encode_compacted_range(*state.next, *record.mutable_next());
  record.set_finished_us(to_micros(state.finished));
  record.set_expired_below(state.expired_below.value());
  for (const CompactionState::Tombstones& range : state.tombstones) {
    schema::CompactionRecord::Tombstones& encoded = *record.add_tombstones();
    encoded.set_below(range.below.value());
    encoded.set_since_us(to_micros(range.since));
  }
}

CompactionState decode_compaction(const schema::CompactionRecord& record) {
  CompactionState state{.current = decode_compacted_range(record.current()),
                        .finished = wall_time(record.finished_us()),
                        .expired_below = Offset(record.expired_below())};
  if (record.has_next()) state.next = decode_compacted_range(record.next());
  for (const schema::CompactionRecord::Tombstones& range : record.tombstones()) {
    state.tombstones.push_back(
        {.below = Offset(range.below()), .since = wall_time(range.since_us())});
  }
  return state;
}

}  // namespace lignum::server
