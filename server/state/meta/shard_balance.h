#pragma once

// Decides which shards move, so that all groups take about the same load. A pure function; see
// docs/design/0022-moves.md for its numbers.

#include <cstddef>
#include <string>
#include <vector>

#include "raft/base/types.h"

namespace lignum::server {

// Load is appended bytes per second, plus this for each batch.
inline constexpr double kBatchLoad = 4096;
// The balance begins only if a group takes so much.
inline constexpr double kLoadMin = 1 << 20;

struct GroupWeight {
  GroupId group;
  // Of all its shards, listed or not.
  double load = 0;
  bool may_give = true;
  bool may_take = true;
};

struct ShardWeight {
  ShardKey shard;
  GroupId group;
  double load = 0;
};

struct BalanceStep {
  ShardKey shard;
  GroupId from;
  GroupId to;
  // As "group 3 takes 2.1 times the average load".
  std::string reason;
};

// True if the balance would not begin, however large the load is. `groups` is not empty.
[[nodiscard]] bool is_even(const std::vector<GroupWeight>& groups);

// Returns up to `steps_max` moves of the shards `movable`, in order; none of a shard twice.
//
// It begins when the busiest group takes 1.5 times the average, or the idlest one less than half of
// it. Once it is `in_progress`, it goes on until all are between 0.8 and 1.2 times. Each move goes
// from the busiest group to the idlest one, and makes both less busy than the first one was. A
// group that no shard can usefully leave is set aside, and the limits apply to the others.
[[nodiscard]] std::vector<BalanceStep> plan_balance(std::vector<GroupWeight> groups,
                                                    const std::vector<ShardWeight>& movable,
                                                    bool in_progress, std::size_t steps_max);

}  // namespace lignum::server
