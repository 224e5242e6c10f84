#pragma once

// What the services need for streams that get more shards (docs/design/0047-adding-shards.md).

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/router.h"
#include "server/service/call.h"

namespace lignum::server {

// Replies to a request that has changed `stream`, once its planned shards are listed, and open in
// the groups that this node leads. Replies with kUnknownOutcome if that takes until `deadline`; the
// shards are then added later. Call it on the reactor of `meta`.
void reply_when_grown(const Router& router, MetaGroup& meta, const net::StreamRoute& stream,
                      MonotonicTime deadline, Respond respond);

// Refuses a request for a shard for which find_stream() has returned `error`. The client may have
// heard of an added shard before this node, so only current metadata may say that a stream has no
// such shard. Otherwise the reply is kUnavailable.
void refuse_unknown_shard(const Router& router, ShardKey shard, const Error& error,
                          MonotonicTime deadline, Respond respond);

}  // namespace lignum::server
