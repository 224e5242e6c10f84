#pragma once

// Decides which Raft group gets a shard, and which nodes get the replicas of a group. The metadata
// state machine uses the former for new streams; the metadata leader uses the latter to plan
// replica moves. Pure functions.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/types.h"
#include "server/state/shard/shard_layout.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

// Ids reserved for each stream, which gets one of them at random. After a rollback of the data
// directory the same ids are reserved again, but the stream very probably gets a different one
// (docs/design/0010-ids-after-a-rollback.md).
inline constexpr std::uint64_t kIdsPerStream = std::uint64_t{1} << 20;

// How the shards of a stream are assigned to groups. State machines apply these rules, so neither
// may ever change.
enum class PlacementRule : std::uint8_t {
  // The hash ring places each shard on its own, so several may share a group. Feature level 1.
  kHashed,
  // The ring places shard 0, and the others take the following groups in turn. Consecutive groups
  // run on different reactors, and new ones are placed on different nodes.
  kConsecutive,
};

// Returns the group of each shard, by shard number. `groups` must not be empty. The result does not
// depend on which of its reserved ids the stream got.
[[nodiscard]] std::vector<GroupId> place_stream(StreamId stream, std::uint32_t shards,
                                                const std::vector<GroupId>& groups,
                                                PlacementRule rule);

// Replica placement. The functions are deterministic: the same arguments give the same result on
// every node and in every build.

inline constexpr std::size_t kReplicasPerGroup = 3;

// Returns the most voters that `group` may have. Every request depends on the metadata group, and
// every node stores it anyway, so it gets five.
[[nodiscard]] constexpr std::size_t voters_max(GroupId group, FeatureLevel level) {
  return group == kMetaGroup && level >= kFiveVotersLevel ? 5 : kReplicasPerGroup;
}

// A node, as an input of place_replicas().
struct PlacementNode {
  NodeId node;
  // Nodes that may fail together, such as those of a rack, have the same zone. A node without one
  // counts as a zone of its own, so a cluster without zones is balanced freely.
  std::string zone{};
  // Its replicas are to be moved elsewhere: it is drained, removed or lost.
  bool leaving = false;
  // The size of its disk (0 if unknown), and the bytes used by data other than replicas.
  std::uint64_t disk_bytes = 0;
  std::uint64_t other_bytes = 0;
  // The node is currently unreachable. It keeps its replicas, but gets no new ones.
  bool silent = false;
};

// The nodes that hold, or should hold, the replicas of one group.
struct GroupReplicas {
  GroupId group;
  // Distinct. The first one is the preferred leader.
  std::vector<NodeId> nodes;
  // The disk usage of one replica.
  std::uint64_t bytes = 0;
  // An unreachable member of `nodes` that has not received its replica yet.
  std::optional<NodeId> stalled{};
  // The result of voters_max().
  std::size_t nodes_max = kReplicasPerGroup;
};

// Returns the highest number of data groups that `nodes` can hold with about `replicas` replicas
// each, given that the replicas of a group are spread over the zones. Uses only their zones.
[[nodiscard]] std::size_t groups_that_fit(std::span<const PlacementNode> nodes,
                                          std::size_t replicas);

// Disk usage watermarks. A node above kDiskHigh moves replicas to nodes that stay below kDiskLow.
inline constexpr double kDiskHigh = 0.85;
inline constexpr double kDiskLow = 0.75;

// Selects the moves that are made only for rebalancing.
struct RebalanceOptions {
  // Move replicas off disks that are fuller than kDiskHigh.
  bool disks = true;
  // Even out the number of replicas per node.
  bool counts = true;
};

// Returns the groups whose replicas should move, with their new nodes. `now` is the current
// placement. It is in ascending order of group, and so is the result; `nodes` may have any order. A
// node that is missing from `nodes` counts as leaving.
//
// One result moves at most one replica per group, except that it adds all missing replicas and
// removes all excess ones. No replica moves for rebalancing while others are being replaced. The
// caller therefore repeats the call after the moves until the result is empty, which takes a few
// rounds. The goals, in order of priority:
//
// * A group has replicas on three nodes, or on all if there are fewer. A stalled replica,
//   or one on a leaving node, stays until another node can take it.
// * It has `nodes_max` replicas instead if that many nodes can hold them, unless this would give
//   one of three or more zones a majority.
// * The replicas of a group are spread over the zones as evenly as possible.
// * No disk is fuller than kDiskHigh. Only one replica per result moves for this reason.
// * All nodes have about as many replicas. A replica moves only to a node that has at least
//   two fewer, and whose disk has enough space or is no fuller.
// * All nodes are the preferred leader of about as many groups, by the same criterion.
[[nodiscard]] std::vector<GroupReplicas> place_replicas(std::span<const PlacementNode> nodes,
                                                        std::span<const GroupReplicas> now,
                                                        RebalanceOptions rebalance = {});

}  // namespace lignum::server
