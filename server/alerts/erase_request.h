#pragma once

// Serves the request that erases a text from alerts and metrics (docs/design/0041-alerts.md).

#include <string>

#include "raft/base/error.h"
#include "server/alerts/rule_requests.h"
#include "server/service/call.h"

namespace lignum::server::alerts {

// Returns the JSON of the reply, which docs/internals/wire_protocol.md describes. Blocks. No error
// contains the text.
[[nodiscard]] Result<std::string> serve_erase_request(const RequestDeps& deps, const Call& call);

}  // namespace lignum::server::alerts
