#include "server/state/shard/shard_layout.h"

#include "raft/base/check.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

bool ShardLayout::is_valid(const Shard& shard) {
  if (shard.start > shard.next || shard.local_start > shard.next) return false;
  if (!shard.compaction) return true;
  const Offset below = shard.compaction->current.below;
  return shard.local_start <= shard.start && shard.start <= below && below <= shard.next;
}

ShardLayout::ShardLayout(const Shard& shard)
    : start_(shard.start), log_start_(shard.start), next_(shard.next) {
  CHECK(is_valid(shard));
  // A trim does not advance `local_start`, which may therefore lie among the deleted offsets.
  if (shard.local_start > shard.start) {
    prefix_ = ShardSource::kTier;
    log_start_ = shard.local_start;
    prefix_last_append_ = shard.last_offloaded;
  } else if (shard.compaction && shard.compaction->current.below > shard.start) {
    prefix_ = ShardSource::kCompactedLog;
    log_start_ = shard.compaction->current.below;
    prefix_last_append_ = shard.compaction->current.last_append;
  }
}

}  // namespace lignum::server
