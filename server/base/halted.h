#pragma once

// The error for requests to a replica that has halted because its log is damaged.

#include <string>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::server {

// A replica that has halted, and the facts that its error message needs.
struct HaltedReplica {
  NodeId node;
  GroupId group;
  std::string corruption;
  // The group has no other members.
  bool alone = true;
  // Records applied before the halt can still be read. False if the log could not be opened.
  bool readable = false;
};

// Returns an error with the damage and what to do next: kHalted, or kNotLeader if the group has
// other members, which can lead it.
[[nodiscard]] Error halted_error(const HaltedReplica& replica);

}  // namespace lignum::server
