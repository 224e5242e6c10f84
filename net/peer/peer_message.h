#pragma once

// The messages that nodes exchange, as plain values; net/peer/peer_codec.h encodes them. Every
// message but NodeGossip and FitnessReport belongs to one Raft group. Data groups store the shards
// of streams, and the *metadata leader* leads the group that stores the cluster metadata. A
// ReplicaId is a node ID and an incarnation, which distinguishes a recreated data directory from
// its predecessor.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/peer/repair_messages.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "storage/format/feature_level.h"

namespace lignum::net {

// Reports to the metadata leader that a user has logged in. `number` says which of the user's login
// keys was used. The leader records the hour of the last use for all nodes, so this is sent at most
// once an hour per key.
struct KeyUse {
  ReplicaId from;
  ReplicaId to;
  std::string user;
  std::uint32_t number = 0;
};

// Lets a replica learn that it was removed from its group, in case it missed that log entry.
//
// The replica's node sends the request once the cluster metadata assigns the replica elsewhere.
// Only a leader replies, and only if the committed membership excludes the requester. The replica's
// files can then be deleted.
//
// A reply may arrive after the group has added the replica again. The reply therefore echoes the
// nonce of its request, and the replica discards that nonce whenever a leader contacts it.
struct LeaveRequest {
  ReplicaId from;
  ReplicaId to;
  std::uint64_t nonce = 0;
};

// Confirms that the requester is no longer a member. `nonce` is copied from the LeaveRequest.
struct LeaveReply {
  ReplicaId from;
  ReplicaId to;
  std::uint64_t nonce = 0;
};

// The leader of `group` reports to the metadata leader that it cannot promote the learner on
// `node`, which does not reply. Sent once a second while that lasts.
struct StalledLearner {
  ReplicaId from;
  ReplicaId to;
  GroupId group{};
  NodeId node{};
};

// A member of a data group, whose node is above its disk limit, asks the leader to evict the
// records with append times up to `horizon`, as far as their streams allow it. Sent once a second
// while that is necessary.
struct EvictionRequest {
  ReplicaId from;
  ReplicaId to;
  WallTime horizon{};
  // The routing table from whose eviction policies the horizon was computed; 0 at feature level 1.
  Epoch epoch{};
  // Records up to this append time are to be offloaded, but not evicted. A horizon of 0 asks for
  // nothing.
  WallTime offload_horizon{};
  // Like `horizon`, for the records of deleted streams only.
  WallTime deleted_horizon{};
  // The limit of the sender's node, in bytes; 0 at feature level 1.
  std::uint64_t disk_limit = 0;
};

// The address that a node had in one run of its process. The latest run takes precedence.
struct KnownAddress {
  NodeId node;
  // host:port
  std::string address;
  // The number of that run. It increases each time the node starts.
  std::uint64_t start = 0;
  friend bool operator==(const KnownAddress&, const KnownAddress&) = default;
};

// One reading of the sender's clocks, with an echo of the receiver's last reading. From these the
// receiver computes the clock offset and the round-trip time.
struct ClockReading {
  WallTime wall{};
  MonotonicTime monotonic;
  // The `monotonic` value of the last reading that the sender got from the receiver, or nullopt.
  std::optional<MonotonicTime> echo;
  // The time between the arrival of the echoed reading and the sending of this one.
  Duration held{};
  friend bool operator==(const ClockReading&, const ClockReading&) = default;
};

// Node-level state that is exchanged independently of any group: clocks and addresses.
struct NodeGossip {
  static constexpr std::size_t kAddressesMax = 10'000;

  ReplicaId from;
  // Only the node ID is set, not the incarnation.
  ReplicaId to;
  ClockReading clock;
  // Hash of all addresses that the sender knows. If the receiver's hash differs, the two nodes
  // exchange their addresses.
  std::uint64_t addresses_hash = 0;
  // The addresses that the sender knows. Sent only if the receiver may lack some of them.
  std::vector<KnownAddress> addresses;
};

// Messages for size-based retention of a stream whose shards are in groups with different leaders.
//
//     data group leader ── SizeReport: the sizes of its shards ──► metadata leader
//                       ◄── TrimPoints: what to delete from each ─
//
// Both messages are resent until they take effect, so losing one is harmless.

// A run of consecutive whole batches among a shard's oldest records: a unit that retention can
// delete.
struct SizeBucket {
  WallTime last{};  // append time of the last batch
  std::uint64_t bytes = 0;
  // True if the bucket is a single batch, and so cannot be divided further.
  bool one_batch = false;
  friend bool operator==(const SizeBucket&, const SizeBucket&) = default;
};
// Maximum number of chunks for one shard.
inline constexpr std::size_t kSizeBucketsMax = 64;

// The retained bytes of a shard, with enough detail to choose where to cut it.
struct ShardSize {
  std::uint64_t bytes = 0;
  // The oldest records, oldest first.
  std::vector<SizeBucket> oldest;
  friend bool operator==(const ShardSize&, const ShardSize&) = default;
};

// A cut orders the deletion of a shard's records up to the append time `up_to`.
struct ShardCut {
  ShardNumber shard;
  WallTime up_to{};
  friend bool operator==(const ShardCut&, const ShardCut&) = default;
};

// The sizes of a data group's shards, sent by its leader to the metadata leader.
struct SizeReport {
  struct Shard {
    ShardKey key;
    // The shard's latest cut: `size` excludes the records up to this append time. 0 if there was no
    // cut.
    WallTime cut{};
    ShardSize size;
    friend bool operator==(const Shard&, const Shard&) = default;
  };
  ReplicaId from;
  ReplicaId to;
  std::vector<Shard> shards;
};
// Largest number of shards in one report. More are sent in several reports.
inline constexpr std::size_t kSizedShardsMax = 512;

// A stream that exceeds its size limit of `limit` bytes, and the cuts that shrink it.
struct StreamExcess {
  StreamId stream;
  std::uint64_t limit = 0;
  // The size of all its shards together.
  std::uint64_t bytes = 0;
  std::vector<ShardCut> cuts;
  friend bool operator==(const StreamExcess&, const StreamExcess&) = default;
};

// The deletions that the metadata leader asks a data group's leader to make.
struct TrimPoints {
  ReplicaId from;
  ReplicaId to;
  std::vector<StreamExcess> streams;
};
// Largest number of streams and cuts in one message.
inline constexpr std::size_t kExcessMax = 16384;

// A complete message: the group that it belongs to, clock information, and the body.
struct PeerMessage {
  GroupId group;
  // The ID that distinguishes the sender's group from other groups with the same number. The
  // receiver uses it to recognize messages of another cluster.
  GroupIncarnation incarnation;
  // The highest append time that the sender's node has seen in any group
  // (server/replica/append_time_clocks.h); 0 if the message does not carry it.
  WallTime max_append_time{};
  // The group's confirmed time: its age as measured by monotonic clocks, from which retention
  // computes the age of records (server/replica/append_time_clocks.h). Only a leader sends it.
  std::optional<WallTime> confirmed{};
  // How far the sender's wall clock is ahead of the confirmed time. Set only if that difference has
  // been stable for long enough to be trusted.
  std::optional<Duration> wall_ahead{};
  // Set in Raft messages while the sender's disk is full: the bytes of entries that its log can
  // still store (server/replica/follower_space.h). Not transmitted at feature level 1.
  std::optional<std::uint64_t> space_left{};
  // The sender's feature level, set by the transport. The receiver must reach it before it uses the
  // message (server/group/host/feature_level_gate.h).
  FeatureLevel feature_level = kFirstFeatureLevel;
  std::variant<raft::Message, SnapshotOffer, SnapshotPull, SnapshotLogChunk, SnapshotFileChunk,
               RepairRequest, RepairReply, RepairSnapshotFileRequest, RepairSnapshotFile,
               LeaveRequest, LeaveReply, SizeReport, TrimPoints, KeyUse, StalledLearner,
               EvictionRequest, NodeGossip, FitnessReport>
      body;

  [[nodiscard]] ReplicaId from() const {
    return std::visit([](const auto& message) { return message.from; }, body);
  }
  [[nodiscard]] ReplicaId to() const {
    return std::visit([](const auto& message) { return message.to; }, body);
  }
};

}  // namespace lignum::net
