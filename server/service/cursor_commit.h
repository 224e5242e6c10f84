#pragma once

// The commits of readers that keep their position in a consumer group without joining it, such as
// `logctl tail --group` (docs/design/0048-server-side-cursors.md). A position is the next offset,
// and the append time of the record before it.

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "net/proto/consumers.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/consumer_table.h"

namespace lignum::server {

// The offsets of one commit request, and the conditions for storing them.
class CursorCommit {
 public:
  // `table` must be current.
  CursorCommit(const wire::SetConsumerOffsets& request, const net::RoutingTable& table);

  // The offsets in the shards that exist. Their metadata holds the append times.
  [[nodiscard]] const CommittedOffsets& offsets() const { return offsets_; }
  // The indexes of the request's other offsets.
  [[nodiscard]] const std::vector<std::uint32_t>& skipped() const { return skipped_; }

  // Fails with kOffsetMismatch unless each stored offset lies between the reader's previous commit
  // and this one, as it does after an attempt whose reply was lost. Shards for which the request
  // names no previous commit always pass. `table` is the one that the constructor received.
  [[nodiscard]] Result<void> check(const CommittedOffsets& stored,
                                   const net::RoutingTable& table) const;

 private:
  CommittedOffsets offsets_;
  std::map<ShardKey, std::int64_t> previous_;
  std::vector<std::uint32_t> skipped_;
};

// Returns the append time that a CursorCommit stored with this offset of `shard`. Returns nothing
// for other metadata, and for metadata that a Kafka client has copied to another offset or stream.
[[nodiscard]] std::optional<WallTime> committed_append_time(ShardKey shard,
                                                            const Committed& committed);

}  // namespace lignum::server
