#pragma once

// The replicated state of a shard's compaction (docs/design/0046-compaction.md).
//
// A compaction copies the records that it retains to the shard's compacted log, a hidden shard of
// the same Raft group, and then replaces the range by that copy:
//
//     offsets    start ............... below ----------------- next
//                in the compacted log  dirty: in the shard itself
//
// Each compaction copies everything from `start` on, and appends it to the compacted log. A
// tombstone is a record with a null value, which deletes its key.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::schema {
class CompactionRecord;
class CompactionRun;
}  // namespace lignum::schema

namespace lignum::server {

// One copy of the offsets from the shard's start up to `below`.
struct CompactedRange {
  Offset below;
  // The offset of the compacted log at which the copy begins. It has one offset for each of the
  // shard's, whether or not the record remains.
  Offset stored_at;
  // The append time of the record before `below`, which always remains.
  WallTime last_append{};
  // The number of records that were copied.
  std::uint64_t records = 0;
  // True if it has tombstones that the previous copy did not cover.
  bool has_new_tombstones = false;

  // Returns the offset of the compacted log that corresponds to `offset` of a shard that begins at
  // `start`.
  [[nodiscard]] Offset stored(Offset start, Offset offset) const {
    return stored_at + (offset - start);
  }
  friend bool operator==(const CompactedRange&, const CompactedRange&) = default;
};

struct CompactionState {
  // Beyond this, ranges are merged, so that some tombstones expire later than they could.
  static constexpr std::size_t kTombstoneRangesMax = 32;

  // The values that the tombstones below `below` delete were removed by the append time `since`.
  struct Tombstones {
    Offset below;
    WallTime since{};
    friend bool operator==(const Tombstones&, const Tombstones&) = default;
  };

  // What readers see. Empty until the first compaction ends.
  CompactedRange current;
  // The copy of the compaction in progress.
  std::optional<CompactedRange> next{};
  // The append time of the entry that ended the last compaction; 0 if there was none.
  WallTime finished{};
  // Compactions remove the tombstones below this offset.
  Offset expired_below{};
  // The later tombstones of `current`, oldest first.
  std::vector<Tombstones> tombstones{};

  // Returns the value for `expired_below` if everything up to the append time `expired` is old
  // enough.
  [[nodiscard]] Offset tombstones_expired_by(WallTime expired) const;
  // Begins a compaction. None may be in progress.
  void begin(const CompactedRange& range, Offset tombstones_below);
  // Ends the compaction in progress, by an entry with the append time `now`.
  void end(WallTime now);

  friend bool operator==(const CompactionState&, const CompactionState&) = default;
};

void encode_compacted_range(const CompactedRange& range, schema::CompactionRun& record);
[[nodiscard]] CompactedRange decode_compacted_range(const schema::CompactionRun& record);
void encode_compaction(const CompactionState& state, schema::CompactionRecord& record);
[[nodiscard]] CompactionState decode_compaction(const schema::CompactionRecord& record);

}  // namespace lignum::server
