#pragma once

// Prints and parses the report of `logd recover-group`, which has one line for each survivor: a
// remaining replica of a Raft group that has lost its quorum. The operator copies the lines from
// each surviving node to all the others, so that every node computes the same plan.
//
//     survivor group=3 incarnation=... replica=1.... term=7 vote=- recovery=0 last=6/120 commit=100
//              members=... crc=...                                            (one line)
//
// The fields have this order and are separated by one space. Numbers are decimal unless noted.
//
//     incarnation  the ID that distinguishes the group from an earlier one, in 16 hex digits
//     replica      the node id, a dot, and the replica's incarnation in 16 hex digits
//     term, vote   the Raft hard state; the vote is written like `replica`, or "-" for none
//     recovery     the number of the newest recovery that the replica knows
//     last         term/index of the last log entry
//     commit       the highest index known to be committed
//     members      the newest configuration in the log (raft::encode()), in hex
//     crc          CRC-32C of the text before " crc=", in 8 hex digits
//
// All functions are pure.

#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/quorum_loss_recovery.h"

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

// Returns a line of the report, with its line break, that the plan of `group` repeats. It has the
// form of a comment, so that version 1.0 skips it.
[[nodiscard]] std::string print_remark(GroupId group, std::string_view remark);
// Returns the remarks on `group` in the report `text`, as lines to follow print_plan().
[[nodiscard]] std::string remarks_in(std::string_view text, GroupId group);

// Describes `plan` for the operator. Several lines, each with a line break.
[[nodiscard]] std::string print_plan(GroupId group, const raft::RecoveryPlan& plan,
                                     const std::vector<raft::Survivor>& survivors);

}  // namespace lignum::server
