#pragma once

// Where the records of a shard are stored. Whether a replica may serve them is decided by
// ShardStore (server/group/data/read/shard_store.h).

#include <algorithm>
#include <cstdint>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"

namespace lignum::server {

struct Shard;

enum class ShardSource : std::uint8_t { kLog, kCompactedLog, kTier };

// The offsets of one section of a shard fall into four ranges, any of which may be empty:
//
//             start                      log_start                next
//     deleted   |  tier, or compacted log   |   the group's log     |   uncommitted
//
// A trim advances `start`, an offload or a compaction advances `log_start`, and an append advances
// `next`. A compaction reads only the log, and a compacted shard is never offloaded, so no shard
// has both kinds of prefix (invariant E10).
//
// A small value that describes the shard at one moment. Any thread may use it.
class ShardLayout {
 public:
  // A shard that never had a record.
  ShardLayout() = default;
  // CHECKs is_valid().
  explicit ShardLayout(const Shard& shard);
  // True if the shard has at most one kind of prefix, and start <= log_start <= next.
  [[nodiscard]] static bool is_valid(const Shard& shard);

  // The source of the first retained record at or after `offset`. Future records are in the log.
  [[nodiscard]] ShardSource source_of(Offset offset) const {
    return std::max(offset, start_) < log_start_ ? prefix_ : ShardSource::kLog;
  }
  // The source of the first retained record that was appended at or after `time`.
  [[nodiscard]] ShardSource source_of(WallTime time) const {
    return time <= prefix_last_append_ ? prefix_ : ShardSource::kLog;
  }
  // The retained offsets that are read from `source`. An unused prefix is empty, and lies at
  // `start`.
  [[nodiscard]] OffsetRange range_of(ShardSource source) const {
    if (source == ShardSource::kLog) return {.from = log_start_, .to = next_};
    return {.from = start_, .to = source == prefix_ ? log_start_ : start_};
  }
  // The first offset that the log must keep. It is `start` if there is no prefix.
  [[nodiscard]] Offset log_start() const { return log_start_; }
  // True if some retained records are read from `source`.
  [[nodiscard]] bool uses(ShardSource source) const {
    return source == ShardSource::kLog ? log_start_ < next_ : source == prefix_;
  }

 private:
  Offset start_;
  Offset log_start_;
  Offset next_;
  // kLog if there is no prefix.
  ShardSource prefix_ = ShardSource::kLog;
  // The append time of the record before `log_start_`, if there is a prefix.
  WallTime prefix_last_append_{};
};

}  // namespace lignum::server
