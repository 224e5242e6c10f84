#pragma once

// Presents the sections of a shard (net/routing/sections.h) to clients as one shard.
//
// Clients know only the group of each shard's newest section. For an older section, the node
// queries its own replica, or else that group's leader through the internal client. A node that
// does not know the newest section yet finds a sealed one, which never claims to be the end of the
// shard. The functions are thread-safe.

#include "net/routing/sections.h"
#include "raft/base/types.h"
#include "server/group/router.h"
#include "server/service/call.h"

namespace lignum::server {

// Serves a read, an offsets request or a trim. If Request.group is set, serves only that group's
// section.
void serve_in_sections(const Router& router, Call call, Respond respond);

// Converts the reply of `section`, which this node assumed to be the newest, into the reply for the
// shard. A kNotLeader refusal then names the group in which the shard continues.
[[nodiscard]] ServiceReply for_shard(const Router& router, ShardKey shard,
                                     const net::Section& section, ServiceReply outcome);

}  // namespace lignum::server
