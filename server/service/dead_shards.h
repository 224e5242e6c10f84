#pragma once

// Decides which shards the writes of HTTP clients avoid (docs/design/0058-availability.md).

#include "raft/base/types.h"

namespace lignum::server {

class Router;
struct FitnessView;

// True if `group` is dead, and at least two nodes have failed. Giving up on a shard can duplicate a
// retried request, which one failure must never cause, however long its election takes.
[[nodiscard]] bool should_avoid(const FitnessView& view, GroupId group);

// The same for the group that takes the appends of `shard`; false if this node does not know the
// shard. Thread-safe. While no group is dead, it only loads an atomic.
[[nodiscard]] bool should_avoid(const Router& router, ShardKey shard);

}  // namespace lignum::server
