#pragma once

// Builds and routes the requests about consumer groups (net/proto/consumers.proto). The home of
// consumer groups is the internal stream that stores them.

#include <optional>
#include <string_view>

#include "net/client/admin/admin_client.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

// Returns a request about the consumer group `name`, without an operation.
[[nodiscard]] wire::Request consumers_request(std::string_view name);

// Returns the home, or nothing if no consumer group was ever created. Blocks.
[[nodiscard]] Result<std::optional<wire::StreamInfo>> find_home(AdminClient& client,
                                                                std::string_view name,
                                                                const wire::FindConsumers& how);

// Returns the shard of `home` that stores the consumer group `name`.
[[nodiscard]] ShardKey shard_in(const wire::StreamInfo& home, std::string_view name);

}  // namespace lignum::net
