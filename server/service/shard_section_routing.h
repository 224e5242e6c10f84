#pragma once

// Routes reads, offsets requests and trims to the right section of a shard, so that clients see one
// shard. A sealed section accepts no more appends.
//
// Clients know only the group of each shard's newest section. For an older section, the node
// queries its own replica, or else that group's leader as a client would. A node with stale
// metadata may mistake a sealed section for the newest one; the reply of a sealed section never
// claims to be the end of the shard. The functions are thread-safe.

#include <optional>

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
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

// Returns a referral to Router::fitter_leader(), if there is one and Request.may_redirect is set.
[[nodiscard]] std::optional<ServiceReply> redirect_read(const Router& router,
                                                        const wire::Request& request);

}  // namespace lignum::server
