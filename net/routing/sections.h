#pragma once

// A shard that has moved is a chain of sections, each in one group (docs/design/0022-moves.md).
//
//     section 0, group 3      section 1, group 9      section 2, group 3
//     offsets 0 to 499        500 to 1799             from 1800; takes appends
//
// A group stores each section like a shard of its own, under its stored number. So logs, retention
// and backups know nothing of moves. Section 0 has the number of its shard. Plain values.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/types.h"

namespace lignum::net {

// Stored number = section * kStoredStep + shard. It is decimal, so that people can read it.
inline constexpr std::uint32_t kStoredStep = 10'000;
inline constexpr std::uint32_t kSectionNumberMax = UINT32_MAX / kStoredStep - 1;
// A shard with so many older sections cannot move, which keeps the catalogue small.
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
  // Where it began, even if these records are deleted.
  Offset first{};
  // Its records were appended after this time, and those of older sections before it.
  TimeUs after = 0;
  // When the catalogue learned of it; 0 until then.
  TimeUs listed = 0;
  friend bool operator==(const Section&, const Section&) = default;
};

struct PlannedMove {
  GroupId to;
  TimeUs since = 0;
  std::string reason;
  friend bool operator==(const PlannedMove&, const PlannedMove&) = default;
};

// What the catalogue knows of a shard that has moved, or should.
struct MovedShard {
  // The oldest first, with consecutive numbers. Never empty.
  std::vector<Section> sections;
  std::optional<PlannedMove> plan{};
  friend bool operator==(const MovedShard&, const MovedShard&) = default;
};

}  // namespace lignum::net
