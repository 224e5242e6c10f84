#pragma once

// The message in which a node tells another how fit it is (server/replica/node_fitness.h).

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Why a node is less than fit. The numbers are transmitted.
enum class Unfit : std::uint8_t {
  kStopping = 0,
  kCutOff = 1,      // it reaches neither a majority of the nodes nor group 0
  kNoMetadata = 2,  // group 0 confirms the metadata of other nodes, but not its own
  kDiskFull = 3,
  kDiskStuck = 4,
  kDiskError = 5,  // it cannot create segments, although the disk is not full
  kHalted = 6,     // one of its replicas has halted
  kBrokenLink = 7,
  kSlowCpu = 8,
  kSlowDisk = 9,
  kSlowLink = 10,
  kCordoned = 11,
  kRecovering = 12,  // a fault has ended recently
};

struct UnfitReason {
  static constexpr std::uint32_t kRankMax = 3;

  Unfit cause = Unfit::kStopping;
  // From 1 to kRankMax, which is the worst.
  std::uint32_t rank = kRankMax;
  // When the node noticed it, by its own clock.
  WallTime since{};
  // For slowness: the node's median, and that of its peers. For kRecovering, `measured` is the
  // length of the hold.
  Duration measured{};
  Duration typical{};
  // For kBrokenLink and kCutOff: the nodes that it does not reach.
  std::vector<NodeId> peers{};
  // For kRecovering: the fault that has ended.
  Unfit after = Unfit::kStopping;
  friend bool operator==(const UnfitReason&, const UnfitReason&) = default;
};

struct GroupLeader {
  GroupId group{};
  NodeId node{};
  Term term{};
  friend bool operator==(const GroupLeader&, const GroupLeader&) = default;
};

// Sent to every other node once a second, and when the reasons change. Since feature level 2.
struct FitnessReport {
  ReplicaId from{};
  ReplicaId to{};
  // The sender's monotonic clock; the `sent` of the receiver's latest report; and how long ago that
  // arrived. A new echo proves that the link works in both directions.
  MonotonicTime sent{};
  std::optional<MonotonicTime> echo{};
  Duration held{};
  std::vector<UnfitReason> reasons{};
  // Group 0 has confirmed the sender's metadata in the last second.
  bool confirmed = false;
  // A connection from the sender to the receiver has timed out in the last few seconds.
  bool timed_out = false;
  // The sender is slow, or is recovering from that.
  bool was_slow = false;
  // The sender's median reactor delay, flush time and round trip. Zero if unknown.
  std::array<Duration, 3> medians{};
  // The nodes to which the sender's links have worked for a while.
  std::vector<NodeId> reached{};
  // The groups that the sender leads, and those whose leaders only the sender reaches.
  std::vector<GroupLeader> leaders{};
  friend bool operator==(const FitnessReport&, const FitnessReport&) = default;
};

}  // namespace lignum::net
