#pragma once

// Decides which shards move between Raft groups, so that all groups carry about the same load.
// Called by the Balancer (server/service/balancer.h). Pure functions; see docs/design/0022-moves.md
// for the thresholds.

#include <cstddef>
#include <string>
#include <vector>

#include "raft/base/types.h"

namespace lignum::server {

// Load is appended bytes per second, plus this for each batch.
inline constexpr double kBatchLoad = 4096;
// Rebalancing starts only if some group has at least this load.
inline constexpr double kLoadMin = 1 << 20;

struct GroupWeight {
  GroupId group;
  // The total load of its shards, including those that are not movable.
  double load = 0;
  // Whether shards may move out of the group, and into it.
  bool may_give = true;
  bool may_take = true;
};

// A shard that may move, with its current group and its load.
struct ShardWeight {
  ShardKey shard;
  GroupId group;
  double load = 0;
};

// One proposed move.
struct BalanceStep {
  ShardKey shard;
  GroupId from;
  GroupId to;
  // For example, "group 3 takes 2.1 times the average load".
  std::string reason;
};

// Returns true if the load of every group is within the thresholds of plan_balance(), regardless of
// kLoadMin. `groups` must not be empty.
[[nodiscard]] bool is_even(const std::vector<GroupWeight>& groups);

// Returns up to `steps_max` moves of the shards in `movable`, in order. No shard moves twice.
//
// Rebalancing starts when the busiest group has 1.5 times the average load, or the idlest one less
// than half of it. Once `in_progress`, it continues until all groups are between 0.8 and 1.2 times
// the average. Each move goes from the busiest group to the idlest one, and leaves both less busy
// than the source was. A group without a useful move is excluded, and the thresholds apply to the
// others. Nothing starts to move while every group has less than `load_min`.
[[nodiscard]] std::vector<BalanceStep> plan_balance(std::vector<GroupWeight> groups,
                                                    const std::vector<ShardWeight>& movable,
                                                    bool in_progress, std::size_t steps_max,
                                                    double load_min = kLoadMin);

}  // namespace lignum::server
