#pragma once

// Computes how much disk space a log can give back by evicting records
// (docs/design/0016-disk-space.md).

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/log/log_accounting.h"
#include "storage/log/segment_totals.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

// A forecast examines every shard of every sealed segment, which can take a second, so it proceeds
// in steps. It works on a copy of the log's figures from one moment. If the steps looked at the
// changing log, records that are deleted in between would count as live in some segments and as
// freed in others, and the node could evict too much.
//
// Implements ForecastSteps. It does not refer to the log, and is used by one thread at a time.
class SpaceForecaster {
 public:
  struct Shard {
    // The batches below either offset are deleted (LogCleaning::set_future_starts()).
    Offset start;
    Offset future_start;
    // The result of EvictableUntil.
    std::optional<WallTime> evictable_until;
  };
  struct Sealed {
    ShardSummaries shards;
    SegmentSpace space;
    // The index of the segment's last entry.
    Index last;
  };
  struct Inputs {
    // Must include every shard of `segments`, which are in log order.
    std::map<ShardKey, Shard> shards{};
    std::vector<Sealed> segments{};
    // The index of the last trim that no snapshot file is known to contain; 0 if there is none.
    Index last_trim{};
    // The accounts of the active and the spare segment.
    SpaceAccounts unsealed{};
  };

  explicit SpaceForecaster(Inputs inputs)
      : inputs_(std::move(inputs)), forecast_{.accounts = inputs_.unsealed} {}

  [[nodiscard]] std::optional<SpaceForecast> operator()(std::uint64_t cost_max);

 private:
  // The live bytes of a sealed segment, by what the eviction policies allow.
  struct LiveBytes {
    std::uint64_t evictable = 0;
    std::uint64_t young = 0;
    std::uint64_t never = 0;
    // The append time of the last evictable batch.
    WallTime horizon{};
  };
  [[nodiscard]] LiveBytes classify(const ShardSummaries& summaries) const;
  void add(const Sealed& segment);

  Inputs inputs_;
  SpaceForecast forecast_;
  // The number of segments that `forecast_` covers.
  std::size_t added_ = 0;
};

}  // namespace lignum::storage
