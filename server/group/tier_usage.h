#pragma once

// How much of tiered shards is offloaded, and how much waits for a backup.

#include <cstdint>
#include <optional>

#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::wire {
class TierStatus;
}
namespace lignum::storage {
class LogReader;
}

namespace lignum::server {

class Router;
class ShardState;

// The figures of one shard. TierStatus in net/proto/cluster.proto describes them.
struct TierUsage {
  std::uint64_t offloaded_records = 0;
  std::uint64_t offloaded_bytes = 0;
  std::uint64_t unpublished_bytes = 0;
  WallTime unpublished_since{};
};

// Measures the open shard `key`, or returns nullopt if it is not tiered. Call it on the reactor of
// the group that owns `state` and `log`. It reads no file.
[[nodiscard]] std::optional<TierUsage> tier_usage_of(ShardKey key, const ShardState& state,
                                                     const storage::LogReader& log,
                                                     const Router& router);

// Both add `part` to `sum`, which keeps the earlier of their times.
void add_tier_usage(const TierUsage& part, wire::TierStatus& sum);
void add_tier_usage(const wire::TierStatus& part, wire::TierStatus& sum);

}  // namespace lignum::server
