#pragma once

// Computes a shard's trim point, the offset below which records are deleted, for time-based and
// size-based retention. The leader of the shard's Raft group calls these pure functions and
// proposes the trim. A record's append time is the time at which the leader accepted it.

#include <cstdint>
#include <optional>
#include <span>

#include "net/peer/peer_message.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

// The information about one shard that retention needs.
struct RetentionView {
  // Returns the highest append time of the records that are at least this old
  // (record_age_tracker.h). Empty if unknown.
  CopyableFunction<std::optional<WallTime>(std::int64_t age_ms)> appended_before;
  // As ShardView::first_after().
  CopyableFunction<storage::Lookup<Offset>(WallTime)> first_after;
};

// Returns the first offset that is young enough to keep, or the shard's start if no record is too
// old.
[[nodiscard]] storage::Lookup<Offset> age_limit_start(const Shard& shard,
                                                      const RetentionView& view);

// Returns the new first offset of the shard, or nothing if no record must be deleted. `young` is
// from age_limit_start(), and `fitting` is the first offset to keep so that the stream stays within
// its size limit (server/group/size_retention_state.h).
[[nodiscard]] std::optional<Offset> retention_start(const Shard& shard, Offset young,
                                                    Offset fitting);

// The arguments of OffloadShard.
struct OffloadPoint {
  Offset log_start;
  WallTime last_offloaded{};
};

// An offset range of a shard, with the lookups that measure_shard() needs.
struct SizeView {
  // `start` is at a batch boundary. The offsets are equal for an empty range.
  Offset start;
  Offset next;
  // Returns the bytes of the entries from `start` up to an offset, excluding the entry that
  // contains the offset. Empty if that is currently unknown.
  CopyableFunction<std::optional<std::uint64_t>(Offset)> bytes_below;
  // Returns the append time of the entry that contains an offset.
  CopyableFunction<std::optional<WallTime>(Offset)> time_at;
  // Returns the median of the offsets in [from, to) at which segments end, if there is one. For
  // these, bytes_below() needs no further footer.
  CopyableFunction<std::optional<Offset>(Offset from, Offset to)> middle_segment_end =
      [](Offset, Offset) { return std::nullopt; };
};

// Measures a range of a shard for the metadata leader, which enforces the size limit of the whole
// stream. ShardSize::oldest lists the candidates for deletion as chunks (runs of consecutive
// batches). It covers all but the newest `retained` bytes, and at most one batch more, in at most
// net::kSizeBucketsMax chunks. Each chunk is at most an eighth of the bytes that follow it, down to
// single batches, so chunks can be chosen that add up to any amount that must be deleted. An
// unknown size counts as 0, so that nothing is deleted because of a guess.
[[nodiscard]] net::ShardSize measure_shard(std::uint64_t retained, const SizeView& view);

// Returns the first offset that remains of the offloaded records if those appended up to `cut` are
// deleted in whole ranges; the log's start if none remain. `ranges` are those from the shard's
// start.
[[nodiscard]] Offset offloaded_after(WallTime cut, const Shard& shard,
                                     std::span<const TierRange> ranges);

// Like measure_shard(), for a view of the local records that follows the offloaded ones in
// `ranges`. Each range is a chunk that is deleted only if the stream still reaches its limit
// without it.
[[nodiscard]] net::ShardSize measure_with_tier(std::uint64_t retained, const SizeView& local,
                                               const Shard& shard,
                                               std::span<const TierRange> ranges);

}  // namespace lignum::server
