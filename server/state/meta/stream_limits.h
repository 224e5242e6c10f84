#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/types.h"

namespace lignum::server {

// Decides which records are deleted because a stream is larger than its limit in bytes: the oldest
// of the whole stream, on whatever node they are, and no more than necessary.
//
// Owned by the meta group and used while it leads, on its lane. Pure: the leaders of the data
// groups report the sizes of their shards, and get the decisions back (net/peer/peer_message.h).
// A stream gets its next decision only when the reports show that the last one was carried out, so
// a record is never counted after its deletion was decided. A shard that is not reported counts as
// empty: that deletes less.
class StreamLimits {
 public:
  // A shard whose leader has been silent for this long counts as empty.
  static constexpr std::int64_t kSilentUs = 15'000'000;
  // Returns the limit of a stream. Empty if it has none, or does not exist.
  using LimitOf = std::function<std::optional<std::uint64_t>(StreamId)>;
  // What each node has to know: the streams above their limit of which it leads a shard.
  using Decisions = std::map<ReplicaId, std::vector<net::StreamExcess>>;

  void observe(const ReplicaId& from, std::span<const net::SizeReport::Shard> shards,
               std::int64_t now_us);
  // Call this once a second.
  [[nodiscard]] Decisions decide(const LimitOf& limit_of, std::int64_t now_us);
  // Forgets everything, because another node leads.
  void clear() { streams_.clear(); }

 private:
  struct ShardReport {
    ReplicaId from;
    std::int64_t received_us = 0;
    TimeUs cut = 0;
    net::ShardSize size;
  };
  struct Stream {
    std::map<ShardNumber, ShardReport> shards;
    // The last decision, until its cuts were carried out.
    std::optional<net::StreamExcess> pending;
  };
  // Returns what is known and decided about a stream. Empty if it keeps within its limit.
  [[nodiscard]] static std::optional<net::StreamExcess> decide(StreamId id, Stream& stream,
                                                               std::uint64_t limit);
  // A section may get a cut before an older one of its shard has reported. It can carry that cut
  // out only when the older one is empty.
  [[nodiscard]] static std::vector<net::ShardCut> cuts_of_older_sections(const Stream& stream);
  [[nodiscard]] static std::vector<net::ShardCut> choose(const Stream& stream,
                                                         std::uint64_t excess);

  std::map<StreamId, Stream> streams_;
};

}  // namespace lignum::server
