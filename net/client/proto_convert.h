#pragma once

// Conversion of protocol messages to the types of net/client/client.h.

#include <optional>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// The error for a reply of another kind than the request.
[[nodiscard]] Error unexpected_reply();
[[nodiscard]] StreamDescription description_of(const wire::StreamInfo& stream);
// Includes the state of each shard.
[[nodiscard]] StreamDescription description_of(const wire::DescribeStreamReply& reply);
[[nodiscard]] NodeStat stat_of(const wire::StatReply& reply);
// Decodes the message wire::Counts. kProtocol if it is damaged.
[[nodiscard]] Result<Counts> counts_of(Bytes message);

}  // namespace lignum::net
