#pragma once

// Node-local state for size-based retention. A size limit applies to a whole stream, whose shards
// may be led by different nodes. So the metadata leader (the leader of the Raft group that stores
// the cluster metadata) gives each shard a cut: the append time up to which its records must be
// deleted.

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

// The sizes of the shards that this node leads, and the metadata leader's decisions on what to
// delete from them (server/state/meta/stream_size_retention.h).
//
// Owned by GroupHost and shared by all Raft groups of the node; thread-safe. Once a second the
// leader of each group that stores shards reports its shards and trims them as cut() specifies. The
// metadata group sends the sizes to the metadata leader and stores its decisions here
// (server/group/meta/size_retention_messenger.h).
class SizeRetentionState {
 public:
  // A shard is sent again after this time, even if nothing has changed.
  static constexpr Duration kRepeat = 5 * kSecond;
  // A shard that is no longer reported, because its group has halted, is forgotten after this time.
  static constexpr Duration kSilent = 60 * kSecond;
  // A stream counts as too large for this long after the metadata leader last said so.
  static constexpr Duration kExcess = 10 * kSecond;

  // Returns the append time up to which the records of the shard must be deleted, so that its
  // stream keeps within `limit`; the Unix epoch if none must be deleted.
  [[nodiscard]] WallTime cut(ShardKey shard, std::uint64_t limit) const EXCLUDES(mutex_);
  // Returns how many of the newest bytes of the shard will certainly stay: `limit` minus the size
  // of the stream's other shards, or all of `limit` if the stream is not known to exceed it.
  [[nodiscard]] std::uint64_t retained(ShardKey shard, std::uint64_t limit) const EXCLUDES(mutex_);
  // Reports a shard of a stream with this limit. Its size does not count the records up to its cut,
  // which its leader deletes.
  void report(const net::SizeReport::Shard& shard, std::uint64_t limit, MonotonicTime now)
      EXCLUDES(mutex_);
  // The shard was dropped, or this node does not lead its group any more.
  void forget(ShardKey shard) EXCLUDES(mutex_);

  // Returns the shards to report to the metadata leader: those that have changed since the last
  // call, and all others every kRepeat.
  [[nodiscard]] std::vector<net::SizeReport::Shard> take_updates(MonotonicTime now)
      EXCLUDES(mutex_);
  // Schedules all shards to be sent again, because the metadata leader has changed.
  void resend_all() EXCLUDES(mutex_);
  // Stores the decisions of the metadata leader.
  void apply_decisions(std::span<const net::StreamExcess> streams, MonotonicTime now)
      EXCLUDES(mutex_);

 private:
  struct Entry {
    net::SizeReport::Shard report_data;
    std::uint64_t limit = 0;
    MonotonicTime reported_at{};
    std::optional<MonotonicTime> sent_at;
  };
  struct Excess {
    net::StreamExcess report_data;
    MonotonicTime received_at{};
  };

  mutable Mutex mutex_;
  std::map<ShardKey, Entry> shards_ GUARDED_BY(mutex_);
  std::map<StreamId, Excess> excess_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
