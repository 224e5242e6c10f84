#pragma once

// Strongly typed ids and other small value types used by all layers.
//
// An id is constructed explicitly from a number and read with value(). An `Id` is opaque; a
// `Position` also has a successor and a distance. Different types do not convert into each other:
// an Offset (position of a record in a shard) is never computed from an Index (position of an entry
// in a group's Raft log). A stream is a named log and a shard one of its ordered parts, like
// Kafka's topic and partition.

#include <array>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>

namespace lignum {

// An id without arithmetic. `Tag` only makes the type unique.
template <class Tag, class Rep>
class Id {
 public:
  using rep = Rep;
  constexpr Id() = default;
  constexpr explicit Id(Rep value) : value_(value) {}
  [[nodiscard]] constexpr Rep value() const { return value_; }
  friend constexpr auto operator<=>(Id, Id) = default;

 private:
  Rep value_{};
};

// A position in a sequence 0, 1, 2 ... without gaps.
template <class Tag>
class Position {
 public:
  using rep = std::uint64_t;
  constexpr Position() = default;
  constexpr explicit Position(std::uint64_t value) : value_(value) {}
  [[nodiscard]] constexpr std::uint64_t value() const { return value_; }
  [[nodiscard]] constexpr Position next() const { return Position(value_ + 1); }
  friend constexpr auto operator<=>(Position, Position) = default;
  friend constexpr Position operator+(Position p, std::uint64_t n) {
    return Position(p.value_ + n);
  }
  // Returns the distance from b to a. Precondition: a >= b.
  friend constexpr std::uint64_t operator-(Position a, Position b) { return a.value_ - b.value_; }

 private:
  std::uint64_t value_{};
};

using Term = Position<struct TermTag>;
// Position of an entry in a group's Raft log. The first entry has index 1; 0 means before it.
using Index = Position<struct IndexTag>;
// Position of a record in a shard. The first record has offset 0.
using Offset = Position<struct OffsetTag>;
// Version of the routing table, which lists the cluster's nodes, streams and shard placements. Each
// change increases it by one.
using Epoch = Position<struct EpochTag>;

using NodeId = Id<struct NodeIdTag, std::uint32_t>;
// Identifies a Raft group. The metadata group, which stores the cluster metadata, has id 0.
using GroupId = Id<struct GroupIdTag, std::uint32_t>;
// An incarnation distinguishes something that was recreated from its predecessor with the same id.
// This one is chosen when a group is created.
using GroupIncarnation = Id<struct GroupIncarnationTag, std::uint64_t>;
// Chosen when a node's data directory is created, so that a node with a wiped disk is a new member.
using NodeIncarnation = Id<struct NodeIncarnationTag, std::uint64_t>;
// Identifies a stream. Never reused, not even after a stream is deleted.
using StreamId = Id<struct StreamIdTag, std::uint64_t>;
// The number of a shard within its stream.
using ShardNumber = Id<struct ShardNumberTag, std::uint32_t>;
// Identifies a segment, one file of a group's log.
using SegmentId = Id<struct SegmentIdTag, std::uint64_t>;
// Identifies an idempotent producer. The metadata group allocates these ids in ranges. The Kafka
// format stores the id as a signed 64-bit number.
using ProducerId = Id<struct ProducerIdTag, std::int64_t>;

inline constexpr GroupId kMetaGroup{0};

// Milliseconds since the Unix epoch, as in Kafka record batches.
using TimeMs = std::int64_t;

// Identifies a shard, an ordered part of a stream.
struct ShardKey {
  StreamId stream;
  ShardNumber shard;
  friend constexpr auto operator<=>(const ShardKey&, const ShardKey&) = default;
};

// Returns the shard that a protobuf message names in its fields `stream` and `shard`.
[[nodiscard]] ShardKey shard_key_of(const auto& message) {
  return {.stream = StreamId(message.stream()), .shard = ShardNumber(message.shard())};
}

// Identifies a replica, the member of a group on one node. A node with a wiped disk has a new
// incarnation.
struct ReplicaId {
  NodeId node;
  NodeIncarnation incarnation;
  friend constexpr auto operator<=>(const ReplicaId&, const ReplicaId&) = default;
};

// Identifies a log entry. Ordered by term, then by index, as elections compare logs.
struct LogId {
  Term term;
  Index index;
  friend constexpr auto operator<=>(const LogId&, const LogId&) = default;
};

// A 128-bit XXH3 value of a hash chain, the running hash over a log's entries
// (docs/internals/log_format.md). Detects accidental corruption, not attacks.
struct Hash128 {
  std::uint64_t low = 0;
  std::uint64_t high = 0;
  friend constexpr auto operator<=>(const Hash128&, const Hash128&) = default;
};

}  // namespace lignum

template <class Tag, class Rep>
struct std::hash<lignum::Id<Tag, Rep>> {
  std::size_t operator()(lignum::Id<Tag, Rep> id) const { return std::hash<Rep>{}(id.value()); }
};

template <class Tag>
struct std::hash<lignum::Position<Tag>> {
  std::size_t operator()(lignum::Position<Tag> p) const {
    return std::hash<std::uint64_t>{}(p.value());
  }
};

template <>
struct std::hash<lignum::ShardKey> {
  std::size_t operator()(const lignum::ShardKey& key) const {
    // Fibonacci hashing spreads consecutive shards of one stream.
    return std::hash<std::uint64_t>{}((key.stream.value() + 1) * 0x9E3779B97F4A7C15ULL ^
                                      key.shard.value());
  }
};
