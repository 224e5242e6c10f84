#pragma once

// Makes the sections of a shard (net/routing/sections.h) look like one shard to clients.
//
// Clients know one group for each shard: that of the newest section. For an older one the node asks
// its own replica, or else that group's leader through its inner client. A node that does not know
// the newest section yet meets a sealed one, which never claims to be the end. From any thread.

#include "net/routing/sections.h"
#include "raft/base/types.h"
#include "server/group/router.h"
#include "server/service/call.h"

namespace lignum::server {

// Serves a read, an offsets request or a trim. With Request.group: of that one section alone.
void serve_in_sections(const Router& router, Call call, Respond respond);

// Turns the answer of `section`, which this node took for the newest one, into that of the shard.
// A refusal with kNotLeader then names the group in which the shard continues.
[[nodiscard]] ServiceReply for_shard(const Router& router, ShardKey shard,
                                     const net::Section& section, ServiceReply outcome);

}  // namespace lignum::server
