#pragma once

// Prints and parses the replica report that a recovery from a lost quorum needs. The operator
// copies the lines from each surviving node to all the others, so that every node computes the same
// plan.
//
//     survivor group=3 incarnation=... replica=1.... term=7 vote=- recovery=0 last=6/120 commit=100
//              members=... crc=...                                            (one line)
//
// All functions are pure.

#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/recovery.h"

namespace lignum::server {

struct GroupSurvivor {
  GroupId group;
  raft::Survivor survivor;
  friend bool operator==(const GroupSurvivor&, const GroupSurvivor&) = default;
};

// Returns one line without a line break.
[[nodiscard]] std::string print_survivor(const GroupSurvivor& survivor);
// Parses `text`. Skips empty lines and lines that begin with '#'. Fails with kInvalidArgument,
// which names `source` and the line.
[[nodiscard]] Result<std::vector<GroupSurvivor>> parse_survivors(std::string_view text,
                                                                 std::string_view source);

// Describes `plan` for the operator. Several lines, each with a line break.
[[nodiscard]] std::string print_plan(GroupId group, const raft::RecoveryPlan& plan,
                                     const std::vector<raft::Survivor>& survivors);

}  // namespace lignum::server
