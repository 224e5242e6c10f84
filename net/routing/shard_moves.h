#pragma once

// The value types with which the routing table describes shards that move between Raft groups
// (docs/design/0022-moves.md). A move copies no records: it seals the newest section and starts a
// new one in the target group.
//
//     section 0, group 3      section 1, group 9      section 2, group 3
//     offsets 0 to 499        500 to 1799             from 1800; accepts appends
//
// A group stores each section as a separate shard, under a shard number that also encodes the
// section (the stored number), so logs, retention and backups are unaware of moves. The stored
// number of section 0 is the shard's own number.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Stored number = section * kStoredStep + shard. It is decimal, so that people can read it.
inline constexpr std::uint32_t kStoredStep = 10'000;
inline constexpr std::uint32_t kSectionNumberMax = UINT32_MAX / kStoredStep - 1;
// A shard with this many sections before its newest one cannot move, which keeps the cluster
// metadata small.
inline constexpr std::size_t kOlderSectionsMax = 8;

// Returns the key under which a group stores this section of `shard`. shard_of() and section_of()
// are the inverse.
[[nodiscard]] inline ShardKey stored_key(ShardKey shard, std::uint32_t section) {
  return {.stream = shard.stream,
          .shard = ShardNumber(section * kStoredStep + shard.shard.value())};
}
[[nodiscard]] inline ShardKey shard_of(ShardKey stored) {
  return {.stream = stored.stream, .shard = ShardNumber(stored.shard.value() % kStoredStep)};
}
[[nodiscard]] inline std::uint32_t section_of(ShardKey stored) {
  return stored.shard.value() / kStoredStep;
}

// A group stores the compacted part of a shard as another, hidden shard: the compacted log
// (docs/design/0046-compaction.md). Its stored number is the shard's plus this, which no stream
// reaches. Compacted shards do not move.
inline constexpr std::uint32_t kCompactedLogNumber = 5'000;

[[nodiscard]] inline ShardKey compacted_log_of(ShardKey shard) {
  return {.stream = shard.stream, .shard = ShardNumber(shard.shard.value() + kCompactedLogNumber)};
}
[[nodiscard]] inline bool is_compacted_log(ShardKey stored) {
  return stored.shard.value() % kStoredStep >= kCompactedLogNumber;
}
// The inverse of compacted_log_of().
[[nodiscard]] inline ShardKey owner_of_compacted_log(ShardKey log) {
  return {.stream = log.stream, .shard = ShardNumber(log.shard.value() - kCompactedLogNumber)};
}

struct Section {
  std::uint32_t number = 0;
  GroupId group{};
  // The first offset of the section, even if those records were deleted.
  Offset first{};
  // The records of this section were appended after this time, and those of older sections before
  // it.
  WallTime after{};
  // When the section was recorded in the cluster metadata; 0 until then.
  WallTime listed{};
  friend bool operator==(const Section&, const Section&) = default;
};

// A move to the group `to` that was decided at time `since` and has not completed yet.
struct PlannedMove {
  GroupId to;
  WallTime since{};
  std::string reason;
  friend bool operator==(const PlannedMove&, const PlannedMove&) = default;
};

// The metadata of a shard that has moved or has a planned move.
struct MovedShard {
  // The oldest first, with consecutive numbers. Never empty.
  std::vector<Section> sections;
  std::optional<PlannedMove> plan{};
  friend bool operator==(const MovedShard&, const MovedShard&) = default;
};

}  // namespace lignum::net
