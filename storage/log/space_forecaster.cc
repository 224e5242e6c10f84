#include "storage/log/space_forecaster.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>

#include "storage/log/log_accounting.h"
#include "storage/log/segment_totals.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

std::optional<SpaceForecast> SpaceForecaster::operator()(std::uint64_t cost_max) {
  for (const std::uint64_t before = forecast_.cost; added_ < inputs_.segments.size(); ++added_) {
    if (forecast_.cost - before >= cost_max) return std::nullopt;
    add(std::exchange(inputs_.segments[added_], {}));
  }
  return std::move(forecast_);
}

SpaceForecaster::LiveBytes SpaceForecaster::classify(const ShardSummaries& summaries) const {
  LiveBytes live;
  for (const ShardSummary& summary : summaries.all()) {
    const Shard& shard = inputs_.shards.at(summary.shard);
    const std::uint64_t bytes =
        summary.bytes - std::max(summary.bytes_below(shard.start).most,
                                 summary.bytes_below(shard.future_start).most);
    if (bytes == 0) continue;
    if (!shard.evictable_until) {
      live.never += bytes;
    } else if (summary.last_time > *shard.evictable_until) {
      live.young += bytes;
    } else {
      live.evictable += bytes;
      live.horizon = std::max(live.horizon, summary.last_time);
    }
  }
  return live;
}

void SpaceForecaster::add(const Sealed& segment) {
  const SegmentSpace& space = segment.space;
  const LiveBytes live = classify(segment.shards);
  forecast_.cost += segment.shards.size();
  forecast_.protected_bytes += space.disk_share(live.never);
  forecast_.young_bytes += space.disk_share(live.young);
  const std::uint64_t kept = live.never + live.young;
  const SpaceAccounts accounts = space.accounts(kept + live.evictable);
  forecast_.accounts += accounts;
  const std::uint64_t cleaned = space.disk_bytes - accounts.reclaimable;
  if (accounts.reclaimable > 0) {
    const std::uint64_t dead = space.frames_end - kept - live.evictable;
    forecast_.unmeasured_bytes +=
        std::min(accounts.live, dead - std::min(dead, accounts.reclaimable));
    forecast_.snapshot_file = std::max(segment.last, inputs_.last_trim);
  }
  const std::uint64_t evicted = space.after_cleaning(kept);
  if (evicted < cleaned) {
    // A segment that does not count toward the limit still has a step. Otherwise another group
    // could lose records that are newer than its own.
    forecast_.steps.push_back(
        {.horizon = live.horizon, .bytes = accounts.backlog > 0 ? 0 : cleaned - evicted});
  }
}

}  // namespace lignum::storage
