#pragma once

// The part of `logctl alerts` that other commands use.

#include <boost/json/value.hpp>

#include "cli/config/session.h"
#include "net/proto/alerts.pb.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Sends the request, and returns the JSON object of its reply.
[[nodiscard]] Result<boost::json::value> call_alerts(Session& session,
                                                     const wire::AlertsRequest& body);

}  // namespace lignum::cli
