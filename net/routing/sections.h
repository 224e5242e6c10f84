#pragma once

// A shard that has moved is a list of sections, each in one group (docs/design/0022-moves.md).
//
//     section 0, group 3      section 1, group 9      section 2, group 3
//     offsets 0 to 499        500 to 1799             from 1800; accepts appends
//
// A group stores each section as a separate shard, under its stored number, so logs, retention and
// backups are unaware of moves. Section 0 has the number of its shard. Plain values.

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
// A shard with this many older sections cannot move, which keeps the cluster metadata small.
inline constexpr std::size_t kOlderSectionsMax = 8;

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

struct Section {
  std::uint32_t number = 0;
  GroupId group{};
  // The first offset of the section, even if those records were deleted.
  Offset first{};
  // Its records were appended after this time, and those of older sections before it.
  WallTime after{};
  // When it was recorded in the cluster metadata; 0 until then.
  WallTime listed{};
  friend bool operator==(const Section&, const Section&) = default;
};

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
