#pragma once

// Decides which group gets a shard, and which nodes get the replicas of a group. Pure functions.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/types.h"

namespace lignum::server {

// Ids reserved for each stream, which gets one of them at random. After a rollback of the data
// directory the same ids are reserved again, but the stream very probably gets a different one
// (docs/design/0010-ids-after-a-rollback.md).
inline constexpr std::uint64_t kIdsPerStream = std::uint64_t{1} << 20;

// Returns the group of each shard, by shard number. `groups` must not be empty. The result does not
// depend on which of its reserved ids the stream got.
[[nodiscard]] std::vector<GroupId> place_stream(StreamId stream, std::uint32_t shards,
                                                const std::vector<GroupId>& groups);

// Decides on which nodes the replicas of each group lie. Pure: the same arguments give the same
// result on every node and in every build.

struct PlacementNode {
  NodeId node;
  // Nodes that may fail together, such as those of a rack, have the same zone. A node without one
  // counts as a zone of its own, so a cluster without zones is balanced freely.
  std::string zone{};
  // Its replicas are to be moved elsewhere: it is drained, removed or lost.
  bool leaving = false;
  // The size of its disk, 0 if unknown, and how much of it is used by other things than replicas.
  std::uint64_t disk_bytes = 0;
  std::uint64_t other_bytes = 0;
  // It does not answer at the moment. It keeps its replicas, but gets no new ones.
  bool silent = false;
};

struct GroupReplicas {
  GroupId group;
  // Distinct. The first one is the preferred leader.
  std::vector<NodeId> nodes;
  // What one replica takes on a disk.
  std::uint64_t bytes = 0;
  // A silent member of `nodes` that has not received its replica yet.
  std::optional<NodeId> stalled{};
};

// Parts of a disk. Above the first one a node gives replicas away, to nodes that stay below the
// second one.
inline constexpr double kDiskHigh = 0.85;
inline constexpr double kDiskLow = 0.75;

// Which moves are made only to even things out.
struct RebalanceOptions {
  bool disks = true;
  bool counts = true;
};

inline constexpr std::size_t kReplicasPerGroup = 3;

// Returns the groups whose replicas should move, with their new places. `now` is in ascending order
// of group, and so is the result; `nodes` may have any order. A node that `nodes` lacks counts as
// leaving.
//
// One result moves at most one replica of a group, except that it fills all empty places. No
// replica moves for balance while others are replaced. So call this again after the moves, until
// the result is empty, which takes a few rounds. The rules, the most important first:
//
// * A group has replicas on three nodes, or on all if there are fewer. A replica on a leaving node
//   keeps its place until another node can take it. So does a stalled one.
// * The replicas of a group lie in as many zones as possible.
// * No disk is fuller than kDiskHigh. Only one replica of a result moves for that.
// * All nodes have about as many replicas. One moves only to a node that has at least two fewer,
//   and whose disk has room or is no fuller.
// * All nodes are the preferred leader of about as many groups, by the same rule.
[[nodiscard]] std::vector<GroupReplicas> place_replicas(std::span<const PlacementNode> nodes,
                                                        std::span<const GroupReplicas> now,
                                                        RebalanceOptions rebalance = {});

}  // namespace lignum::server
