#pragma once

// Forwards requests for clients that cannot reach the node that must serve them, for example
// through a tunnel to a single node (docs/design/0014-http.md).

#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// True if Request.forward_to names another address than that of this node.
[[nodiscard]] bool is_for_another_node(const ServiceContext& context, const Call& call);

// Sends the request once, on the caller's behalf, to the member at Request.forward_to, and relays
// its response. The caller's permissions must have been checked; the other node checks them again.
// Without a response, the error is kUnknownOutcome for a change and kUnavailable for a read. If the
// request was not sent, it is kNotLeader, or kOverloaded or kTooLarge if the request exceeds the
// caller's share or the size limit of the connection to that node. Thread-safe.
void forward_request(const ServiceContext& context, Call call, Respond respond);

}  // namespace lignum::server
