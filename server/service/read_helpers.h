#pragma once

// Helpers shared by the handlers of reads of one shard and of bulk requests (bulk.cc), which read
// many shards of one Raft group at once.
//
// A section is the contiguous offset range of a shard that one Raft group stores; moving the shard
// to another group seals the section and starts a new one.

#include <memory>

#include "net/proto/client.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/requests.h"
#include "server/service/call.h"

namespace lignum::server {

class PooledSearchJob;

// Returns a read of the section that `wanted` names, which does not wait for records. `job` belongs
// to the search that filters or counts the records; it is null for a plain read. `memory`, unless
// null, is the request's memory reservation, which is enlarged to cover the reply. `respond` runs
// on the group's reactor (event-loop thread).
[[nodiscard]] PendingRead prepare_read(const wire::ReadRequest& wanted,
                                       const std::shared_ptr<PooledSearchJob>& job,
                                       const std::shared_ptr<net::Grant>& memory, Respond respond);

// Fills in the reply to a request for a shard's first and next offsets. `now` is the node's wall
// clock.
void encode_offsets(const OffsetsOutcome& outcome, WallTime now, wire::OffsetsReply& reply);

}  // namespace lignum::server
