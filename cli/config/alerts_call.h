#pragma once

// The requests about alerts that several commands send. They block until the node replies.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <string>

#include "cli/config/session.h"
#include "net/proto/alerts.pb.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Sends the request, and returns the JSON object of its reply.
[[nodiscard]] Result<boost::json::value> call_alerts(Session& session,
                                                     const wire::AlertsRequest& body);

// Returns all metrics, or all alerts, that the user may see.
[[nodiscard]] Result<boost::json::array> list_rules(Session& session, bool metric);

// Validates an alert from a rule file of Loki, and returns the reply to CHECK_ONLY. Removes `every`
// from `settings` if the node refuses it.
[[nodiscard]] Result<boost::json::value> check_loki_rule(Session& session, const std::string& name,
                                                         boost::json::object& settings);

}  // namespace lignum::cli
