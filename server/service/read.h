#pragma once

// Read helpers shared by the read services and bulk requests (bulk.cc).

#include <memory>

#include "net/proto/client.pb.h"
#include "net/wire/budget.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/requests.h"
#include "server/service/call.h"

namespace lignum::server {

// Reads the section that `wanted` names from the applied state, without waiting for records.
// `search` is Call::search. Must be called on the group's reactor; `respond` also runs there.
void read_now(DataGroup& group, const wire::ReadRequest& wanted,
              const std::shared_ptr<Search>& search, const std::shared_ptr<net::Grant>& memory,
              Respond respond);

// `now` is the node's wall clock.
void encode_offsets(const OffsetsOutcome& outcome, WallTime now, wire::OffsetsReply& reply);

}  // namespace lignum::server
