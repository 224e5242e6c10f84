#include "server/group/data/load_meter.h"

#include <algorithm>
#include <map>

#include "net/routing/shard_moves.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::server {

void LoadMeter::add(const Entry& batch) {
  steps_.back().sums[net::shard_of(batch.header.shard)] +=
      {.bytes = static_cast<double>(batch.payload.size()),
       .records = static_cast<double>(batch.header.record_count),
       .batches = 1};
}

void LoadMeter::on_tick(MonotonicTime now) {
  if (now - steps_.back().start < kStep) return;
  steps_.push_back({.start = now, .sums = {}});
  while (now - steps_[1].start >= kWindow) steps_.pop_front();
}

std::map<ShardKey, AppendRate> LoadMeter::rates(MonotonicTime now) const {
  const double seconds = to_seconds(std::max(kStep, now - steps_.front().start));
  std::map<ShardKey, AppendRate> rates;
  for (const Step& step : steps_) {
    for (const auto& [shard, sum] : step.sums) {
      rates[shard] += {.bytes = sum.bytes / seconds,
                       .records = sum.records / seconds,
                       .batches = sum.batches / seconds};
    }
  }
  return rates;
}

}  // namespace lignum::server
