#pragma once

// Size-based retention for a whole stream, across all its shards.
//
// The shards of a stream are spread over several Raft groups (data groups), so no single one knows
// the stream's size. The leader of the metadata group therefore collects the sizes and gives each
// shard a trim point, the position below which its records are deleted. A shard that has moved
// consists of sections, one offset range for each group that has stored it; each is reported
// separately.

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

// Decides which records to delete when a stream exceeds its size limit: the oldest of the whole
// stream, on any node, and no more than necessary.
//
// Owned by the metadata group and used on its reactor while it leads. Does no I/O: the data group
// leaders report the sizes of their shards and receive trim points (net/peer/peer_message.h). A
// stream gets its next decision only after the reports show that the last one was applied, so a
// record is never counted after its deletion was decided. An unreported shard counts as empty,
// which errs toward deleting less.
class StreamSizeRetention {
 public:
  // A shard whose leader has not reported for this long counts as empty.
  static constexpr Duration kSilent = 15 * kSecond;
  // Returns the limit of a stream. Empty if it has none, or does not exist.
  using LimitOf = CopyableFunction<std::optional<std::uint64_t>(StreamId)>;
  // For each node, the oversized streams of which it leads a shard.
  using Decisions = std::map<ReplicaId, std::vector<net::StreamExcess>>;

  // Records the shard sizes that the data group leader `from` has reported.
  void observe(const ReplicaId& from, std::span<const net::SizeReport::Shard> shards,
               MonotonicTime now);
  // Returns the trim points to send to the data group leaders. Call this once a second.
  [[nodiscard]] Decisions decide(const LimitOf& limit_of, MonotonicTime now);
  // Discards all state. Called when this node loses the leadership.
  void clear() { streams_.clear(); }

 private:
  struct ShardReport {
    ReplicaId from;
    MonotonicTime received{};
    WallTime cut{};
    net::ShardSize size;
  };
  struct Stream {
    std::map<ShardNumber, ShardReport> shards;
    // The last decision, until its trims have been applied.
    std::optional<net::StreamExcess> pending;
  };
  // Returns the size and trim points of a stream. Empty if it is within its limit.
  [[nodiscard]] static std::optional<net::StreamExcess> decide(StreamId id, Stream& stream,
                                                               std::uint64_t limit);
  // A section may get a trim point before an older section of its shard has reported. It can be
  // trimmed only once the older one is empty.
  [[nodiscard]] static std::vector<net::ShardCut> cuts_of_older_sections(const Stream& stream);
  [[nodiscard]] static std::vector<net::ShardCut> choose(const Stream& stream,
                                                         std::uint64_t excess);

  std::map<StreamId, Stream> streams_;
};

}  // namespace lignum::server
