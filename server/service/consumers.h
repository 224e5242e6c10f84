#pragma once

// What the native and the Kafka requests about consumer groups have in common.

#include <cstddef>
#include <string>

#include "server/consumers/consumer_membership.h"
#include "server/group/data/data_group.h"

namespace lignum::server {

// The memory that the pages of all shards take in a client, with ListConsumers.fair. It is enough
// for about 100,000 shards.
inline constexpr std::size_t kFairListBytes = std::size_t{32} << 20;

// Like Coordinator::when_current(), but calls `read` in the time slice of `account`, because a
// request of a few bytes can copy megabytes of offsets. `read` is dropped if the replica ends
// meanwhile. Called on the reactor of `group`.
void read_coordinator(DataGroup& group, std::string account, CoordinatorCallback<void> read);

}  // namespace lignum::server
