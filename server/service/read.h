#pragma once

// The parts of the read services that bulk requests (bulk.cc) share.

#include <memory>

#include "net/proto/client.pb.h"
#include "net/wire/budget.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/requests.h"
#include "server/service/call.h"

namespace lignum::server {

// Reads the section that `wanted` names from the applied state, without waiting for records.
// `search` is Call::search. Call on the group's lane; `respond` runs there, too.
void read_now(DataGroup& group, const wire::ReadRequest& wanted,
              const std::shared_ptr<Search>& search, const std::shared_ptr<net::Grant>& memory,
              Respond respond);

// `now` is the node's wall clock.
void encode_offsets(const OffsetsOutcome& outcome, TimeUs now, wire::OffsetsReply& reply);

}  // namespace lignum::server
