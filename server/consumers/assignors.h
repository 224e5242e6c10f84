#pragma once

// The server-side assignors of Kafka's consumer protocol (KIP-848), which divide the shards
// (partitions) of streams (topics) among the members of a consumer group. Pure functions.

#include <cstdint>
#include <map>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/types.h"

namespace lignum::server {

inline constexpr std::string_view kUniformAssignor = "uniform";
inline constexpr std::string_view kRangeAssignor = "range";

// In ascending order, without duplicates.
using SortedShards = std::vector<ShardKey>;
// The number of shards of each stream.
using ShardCounts = std::map<StreamId, std::uint32_t>;

struct AssignorMember {
  // The streams that the member subscribes to, in ascending order. All must have a shard count.
  std::span<const StreamId> streams;
  // The shards that the member consumes, and those that the previous assignment gave it.
  std::span<const ShardKey> owned{}, planned{};
};

// Both assignors give each shard of a subscribed stream to exactly one of its subscribers, and
// return the shards of each member in the order of `members`.

// Balances the total number of shards per member. Among members with the same subscription, the
// totals differ by at most one, and no balanced assignment moves fewer shards.
[[nodiscard]] std::vector<SortedShards> assign_uniform(std::span<const AssignorMember> members,
                                                       const ShardCounts& counts);
// Divides each stream into consecutive ranges, in the order of `members`. Streams with the same
// subscribers and shard count are divided alike, which joins rely on.
[[nodiscard]] std::vector<SortedShards> assign_range(std::span<const AssignorMember> members,
                                                     const ShardCounts& counts);

}  // namespace lignum::server
