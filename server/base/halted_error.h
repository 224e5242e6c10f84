#pragma once

// The error for requests to a halted replica: one that has stopped because its log is corrupt,
// while its node keeps running.

#include <string>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::server {

// Describes a halted replica for halted_error().
struct HaltedReplica {
  NodeId node;
  GroupId group;
  // Describes what is corrupt.
  std::string corruption;
  // The group has no other members.
  bool alone = true;
  // Records applied before the halt can still be read. False if the log could not be opened.
  bool readable = false;
};

// Returns an error that describes the corruption and the next step. The code is kHalted, or
// kNotLeader if the group has other members that can lead it.
[[nodiscard]] Error halted_error(const HaltedReplica& replica);

}  // namespace lignum::server
