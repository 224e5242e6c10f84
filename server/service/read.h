#pragma once

// The parts of the read services that bulk requests (bulk.cc) share.

#include <optional>

#include "net/proto/client.pb.h"
#include "net/query/query.h"
#include "raft/base/types.h"
#include "server/group/data_group.h"
#include "server/group/requests.h"
#include "server/service/call.h"

namespace lignum::server {

// Returns nothing if the read needs no search, or if this version does not understand its query.
// The client applies the query anyway.
[[nodiscard]] std::optional<query::Query> query_of(const wire::ReadRequest& wanted);

// Reads the section that `wanted` names from the applied state, without waiting for records.
// `query` is query_of(wanted). Call on the group's lane; `respond` runs there, too.
void read_now(DataGroup& group, const wire::ReadRequest& wanted,
              const std::optional<query::Query>& query, Respond respond);

// `now` is the node's wall clock.
void encode_offsets(const OffsetsOutcome& outcome, TimeUs now, wire::OffsetsReply& reply);

}  // namespace lignum::server
