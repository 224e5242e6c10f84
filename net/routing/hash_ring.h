#pragma once

// The two hashes of routing: from a record's key to a shard, and from a shard to the Raft group
// that stores it. Producers use the first; the metadata group, which stores the cluster metadata,
// uses the second to place new shards.

#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::net {

// Maps a record's key to a shard with the function of Kafka's default partitioner, so that native
// and Kafka producers send equal keys to the same shard. Pure functions.

[[nodiscard]] std::int32_t murmur2(Bytes key);

// Returns (murmur2(key) & 0x7fffffff) % shards. `shards` must not be 0.
[[nodiscard]] ShardNumber shard_of_key(Bytes key, std::uint32_t shards);

// The consistent-hash ring, which proposes a group for each shard.
//
// Every group has kVirtualNodes points on a ring of 64-bit numbers. A shard belongs to the group of
// the first point at or after its own hash. A new group takes over about 1/n of the shards, and no
// shard moves between the other groups (Karger et al., 1997). The ring is only a proposal: the
// placement recorded by the metadata group is authoritative. Immutable; safe from any thread.
//
// Points: XXH3-64 over "ring", group number u32, virtual node u32. Shards: XXH3-64 over "shrd",
// stream id u64, shard u32 (little-endian). kRingVersion must change whenever this does.

inline constexpr std::uint32_t kRingVersion = 1;

class HashRing {
 public:
  static constexpr std::uint32_t kVirtualNodes = 128;

  // `groups` must not be empty or contain duplicates.
  explicit HashRing(const std::vector<GroupId>& groups);

  [[nodiscard]] GroupId group_of(ShardKey shard) const;

 private:
  struct Point {
    std::uint64_t hash;
    GroupId group;
  };
  // Sorted by hash, then by group.
  std::vector<Point> points_;
};

}  // namespace lignum::net
