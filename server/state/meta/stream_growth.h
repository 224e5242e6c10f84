#pragma once

// The cluster metadata's part in adding shards to a stream (docs/design/0047-adding-shards.md). A
// new shard goes through three states:
//
//     planned     ChangeStream has chosen its group
//     announced   shard 0 of the stream tells its readers about it (ShardMover)
//     listed      shard 0 has reported that; the shard is opened and accepts appends
//
// These are pure functions, which MetaState calls when it applies the commands.

#include <cstdint>
#include <map>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/state/meta/placement.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"

namespace lignum::schema {
class StreamRecord;
}  // namespace lignum::schema

namespace lignum::server {

// Fails with kInvalidArgument if `stream` cannot have `shards` shards: it has or plans more, the
// number is too large, or the stream is internal or compacted. Its current number is always valid.
[[nodiscard]] Result<void> check_growth(const net::StreamRoute& stream, std::uint32_t shards);

// Plans shards in `groups` until `stream` has `shards`, which check_growth() must have accepted.
// Fails with kInvalidArgument if a group has no room next to the shards of `streams`, which
// list and plan `total_shards` together.
[[nodiscard]] Result<net::StreamRoute> plan_growth(
    net::StreamRoute stream, std::uint32_t shards, const std::vector<GroupId>& groups,
    PlacementRule rule, const std::map<StreamId, net::StreamRoute>& streams,
    std::uint64_t total_shards);

// Lists the announced shards that `stream` lacks; there must be some. They need not be planned,
// because a recovery from a lost quorum may have lost the plan. `groups` are the data groups, and
// `next_producer` is the first unallocated producer id.
[[nodiscard]] net::StreamRoute list_announced(net::StreamRoute stream,
                                              const AnnouncedShards& announced,
                                              const std::vector<GroupId>& groups,
                                              ProducerId next_producer);

// Returns the metadata command with which shard 0 reports what it has announced.
[[nodiscard]] Payload encode_note_growth(StreamId stream, const AnnouncedShards& announced);

// These convert the growths and the planned shards of a stream to and from its stored record.
// Decoding needs StreamRoute::shards, and fails with kCorrupt.
void encode_growths(const net::StreamRoute& stream, schema::StreamRecord& record);
[[nodiscard]] Result<void> decode_growths(const schema::StreamRecord& record,
                                          net::StreamRoute& stream);

}  // namespace lignum::server
