#include "server/state/shard/retention.h"

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

storage::Lookup<Offset> age_limit_start(const Shard& shard, const RetentionView& view) {
  if (shard.retention_ms < 0) return shard.start;
  const auto expired_until = view.appended_before(shard.retention_ms);
  // Only an age note proves that a record is old. There is deliberately no fallback to the wall
  // clock, which could delete the whole shard if it is wrong.
  if (!expired_until) return shard.start;
  return view.first_after(*expired_until);
}

std::optional<Offset> retention_start(const Shard& shard, Offset young, Offset fitting) {
  // Entries in flight are at or above `next`, and are not subject to retention yet.
  const Offset start = std::min(std::max(young, fitting), shard.next);
  return start > shard.start ? std::optional(start) : std::nullopt;
}

namespace {

// Returns the end of the first batch with which the shard exceeds `bytes`. One must exist.
std::optional<Offset> end_above(std::uint64_t bytes, const SizeView& view) {
  Offset low = view.start;
  Offset high = view.next;
  while (low < high) {
    // Find the segment first. Otherwise most steps would load the footer of another one.
    const Offset middle = view.middle_segment_end(low, high).value_or(low + (high - low) / 2);
    const auto below = view.bytes_below(middle);
    if (!below) return std::nullopt;
    if (*below > bytes) {
      high = middle;
    } else {
      low = middle.next();
    }
  }
  return low;
}

// Returns the end of the last batch within the first `bytes` of the shard. One must exist.
std::optional<Offset> end_within(std::uint64_t bytes, const SizeView& view) {
  // The view cannot list batch boundaries. This therefore finds the first batch that does not fit,
  // takes the size of everything before it, and searches again for the offset with that size.
  const auto beyond = end_above(bytes, view);
  if (!beyond) return std::nullopt;
  const auto within = view.bytes_below(Offset(beyond->value() - 1));
  return within ? end_above(*within - 1, view) : std::nullopt;
}

}  // namespace

net::ShardSize measure_shard(std::uint64_t retained, const SizeView& view) {
  net::ShardSize size;
  const auto bytes = view.bytes_below(view.next);
  // Reporting too little only delays retention. Reporting too much would delete records, also in
  // the other shards of the stream.
  if (!bytes) return size;
  size.bytes = *bytes;
  std::uint64_t listed_bytes = 0;
  while (size.bytes - listed_bytes > retained && size.oldest.size() < net::kSizeBucketsMax) {
    // The chunks shrink as they approach the bytes that stay. A short report can thus describe a
    // large excess, and still be exact to one batch where the deletion is likely to end.
    const std::uint64_t chunk_bytes_max = (size.bytes - listed_bytes - retained) / 8;
    auto end = end_above(listed_bytes, view);
    const auto first = end ? view.bytes_below(*end) : std::nullopt;
    if (!first) break;
    const bool one_batch = *first >= listed_bytes + chunk_bytes_max;
    if (!one_batch) end = end_within(listed_bytes + chunk_bytes_max, view);
    const auto below = end ? view.bytes_below(*end) : std::nullopt;
    const auto last = end ? view.time_at(Offset(end->value() - 1)) : std::nullopt;
    // The chunks so far remain valid, because they are the oldest. None can be skipped, since a cut
    // at a later chunk deletes all records before it.
    if (!below || !last) break;
    size.oldest.push_back({.last = *last, .bytes = *below - listed_bytes, .one_batch = one_batch});
    listed_bytes = *below;
  }
  return size;
}

Offset offloaded_after(WallTime cut, const Shard& shard, std::span<const TierRange> ranges) {
  if (!shard.layout().uses(ShardSource::kTier) || cut >= shard.last_offloaded)
    return shard.layout().log_start();
  // The state knows only the last append time of a range, so one that straddles the cut is kept
  // whole (invariant E13). Finding the exact offset would make retention wait for the store.
  const auto kept = std::ranges::upper_bound(ranges, cut, {}, &TierRange::last_append);
  return kept == ranges.begin() ? shard.start : std::prev(kept)->end;
}

net::ShardSize measure_with_tier(std::uint64_t retained, const SizeView& local, const Shard& shard,
                                 std::span<const TierRange> ranges) {
  net::ShardSize size = measure_shard(retained, local);
  const Offset log_start = shard.layout().log_start();
  std::vector<net::SizeBucket> chunks;
  for (const TierRange& range : ranges) {
    if (range.first >= log_start) break;
    // Any part of the oldest range may be trimmed already, and a guess must not delete records. It
    // still counts as one byte, because an empty shard would never be cut.
    std::uint64_t bytes = chunks.empty() ? 0 : range.bytes;
    // The end of this range is still local, so it was already counted. If the size of that part is
    // unknown, the whole range is discounted.
    if (range.end > log_start)
      bytes -= std::min(bytes, local.bytes_below(range.end).value_or(bytes));
    chunks.push_back({.last = std::min(range.last_append, shard.last_offloaded),
                      .bytes = std::max<std::uint64_t>(bytes, 1)});
    size.bytes += chunks.back().bytes;
  }
  if (size.bytes <= retained) return size;
  chunks.insert(chunks.end(), size.oldest.begin(), size.oldest.end());
  chunks.resize(std::min(chunks.size(), net::kSizeBucketsMax));
  size.oldest = std::move(chunks);
  return size;
}

}  // namespace lignum::server
