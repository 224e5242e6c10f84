#include "server/group/tier_usage.h"

#include <algorithm>
#include <cstdint>
#include <optional>

#include "net/proto/backup.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/router.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

std::optional<TierUsage> tier_usage_of(ShardKey key, const ShardState& state,
                                       const storage::LogReader& log, const Router& router) {
  const auto table = router.table();
  const net::StreamRoute* const stream = table ? table->find(key.stream) : nullptr;
  const Shard& shard = state.shards().at(key);
  if (stream == nullptr || (!is_tiered(*stream) && !shard.layout().uses(ShardSource::kTier)))
    return std::nullopt;
  const TierTable& tier = state.tier();
  const OffsetRange offloaded = shard.layout().range_of(ShardSource::kTier);
  TierUsage usage{.offloaded_records = offloaded.to - offloaded.from,
                  .offloaded_bytes = tier.estimate_bytes(key, offloaded)};
  const Offset published = state.offloadable_until(key);
  if (published == shard.next) return usage;
  const std::uint64_t local = log.estimate_bytes_below(key, shard.next);
  usage.unpublished_bytes = local - std::min(local, log.estimate_bytes_below(key, published));
  std::int64_t since_us = tier.sublists().empty() ? 0 : tier.sublists().back()->until_us();
  // Offloading has stopped at a damaged sublist.
  if (const auto later = tier.ranges(key, published); !later.empty()) {
    const schema::BundleRecord& damaged = *later.front().sublist;
    since_us = damaged.after_us();
  }
  usage.unpublished_since = std::max({wall_time(since_us), stream->created, shard.last_offloaded});
  return usage;
}

void add_tier_usage(const TierUsage& part, wire::TierStatus& sum) {
  sum.set_offloaded_records(sum.offloaded_records() + part.offloaded_records);
  sum.set_offloaded_bytes(sum.offloaded_bytes() + part.offloaded_bytes);
  sum.set_unpublished_bytes(sum.unpublished_bytes() + part.unpublished_bytes);
  const std::int64_t since_us = to_micros(part.unpublished_since);
  if (sum.unpublished_since_us() == 0 || (since_us != 0 && since_us < sum.unpublished_since_us()))
    sum.set_unpublished_since_us(since_us);
}

void add_tier_usage(const wire::TierStatus& part, wire::TierStatus& sum) {
  add_tier_usage(TierUsage{.offloaded_records = part.offloaded_records(),
                           .offloaded_bytes = part.offloaded_bytes(),
                           .unpublished_bytes = part.unpublished_bytes(),
                           .unpublished_since = wall_time(part.unpublished_since_us())},
                 sum);
}

}  // namespace lignum::server
