#pragma once

// Encodes the replies to reads and to requests for offsets, for the handlers of one shard and for
// bulk requests (bulk.cc), which read many shards of one group at once.

#include <cstdint>
#include <vector>

#include "net/proto/client.pb.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/requests.h"

namespace lignum::server {

[[nodiscard]] inline std::uint32_t level_mask_of(const wire::ReadRequest& read) {
  return read.level_mask() == 0 ? kLevelMaskAll : read.level_mask();
}

// Fills in the reply to a read, and appends its batches and its `counts`, if any, to `payload`.
void encode_read(ReadOutcome outcome, Payload counts, wire::ReadReply& reply,
                 std::vector<Payload>& payload);

// Fills in the reply to a request for a shard's first and next offsets. `now` is the node's wall
// clock.
void encode_offsets(const OffsetsOutcome& outcome, WallTime now, wire::OffsetsReply& reply);

}  // namespace lignum::server
