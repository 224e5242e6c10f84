#pragma once

// What the native and the Kafka requests about consumer groups have in common.

#include <string>

#include "server/consumers/consumer_membership.h"
#include "server/group/data/data_group.h"

namespace lignum::server {

// Like Coordinator::when_current(), but calls `read` in the time slice of `account`, because a
// request of a few bytes can copy megabytes of offsets. `read` is dropped if the replica ends
// meanwhile. Called on the reactor of `group`.
void read_coordinator(DataGroup& group, std::string account, CoordinatorCallback<void> read);

}  // namespace lignum::server
