#pragma once

// Turns a notification into the HTTP request that its receiver expects (docs/alerts.md).

#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/process/outbound_http.h"

namespace lignum::server::alerts {

// The label with the name of the rule, if `alertname` is something else.
inline constexpr std::string_view kRuleLabel = "lignum_rule";

// Replaces {{ $labels.NAME }} and {{ $value }}. Fails with kInvalidArgument for other actions, and
// for $value if there is none.
[[nodiscard]] Result<std::string> expand_template(std::string_view text, const Labels& labels,
                                                  std::optional<double> value);

// `public_url` is the address of the web UI, or empty.
[[nodiscard]] OutboundRequest notification_request(const Delivery& delivery,
                                                   std::string_view public_url, WallTime now);

// Returns the error for an HTTP status, as DeliveryResult::error.
[[nodiscard]] Result<void> check_delivery_status(int status);

}  // namespace lignum::server::alerts
