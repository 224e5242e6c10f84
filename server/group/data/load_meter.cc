#include "server/group/data/load_meter.h"

#include <algorithm>
#include <cstdint>
#include <map>

#include "net/routing/sections.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::server {

void LoadMeter::add(const Entry& batch) {
  steps_.back().sums[net::shard_of(batch.header.shard)] +=
      {.bytes = static_cast<double>(batch.payload.size()),
       .records = static_cast<double>(batch.header.record_count),
       .batches = 1};
}

void LoadMeter::on_tick(std::int64_t now_us) {
  if (now_us - steps_.back().start_us < kStepUs) return;
  steps_.push_back({.start_us = now_us, .sums = {}});
  while (now_us - steps_[1].start_us >= kWindowUs) steps_.pop_front();
}

std::map<ShardKey, AppendRate> LoadMeter::rates(std::int64_t now_us) const {
  const double seconds =
      static_cast<double>(std::max(kStepUs, now_us - steps_.front().start_us)) / 1e6;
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
