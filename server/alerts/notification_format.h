#pragma once

// Turns a notification into the HTTP requests that its receiver expects (docs/alerts.md).

#include <cstddef>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/process/outbound_http.h"

namespace lignum::server::alerts {

// The label with the name of the rule, if `alertname` is something else.
inline constexpr std::string_view kRuleLabel = "lignum_rule";
// The alert of `logctl receivers test`.
inline constexpr std::string_view kTestAlertName = "LignumTest";

// The templates of an alert's labels may grow by this much in all, and so may its annotations.
inline constexpr std::size_t kTemplateGrowthMax = 4096;
// A request takes no further alert once it has this size. Proxies often refuse more than 1 MB.
inline constexpr std::size_t kNotificationRequestBytes = std::size_t{512} << 10;

// Replaces {{ $labels.NAME }} and {{ $value }}, but stops once the result exceeds `bytes_max`.
// Fails with kInvalidArgument for other actions, and for $value if there is none.
[[nodiscard]] Result<std::string> expand_template(std::string_view text, const Labels& labels,
                                                  std::optional<double> value,
                                                  std::size_t bytes_max = std::string::npos);

struct SendOptions {
  // The address of the web UI, or empty.
  std::string_view public_url;
  WallTime now{};
  // Is charged for the alerts and the requests.
  net::Grant memory = {};
  // Sends one request, and returns its outcome as DeliveryResult::error.
  std::function<Result<void>(OutboundRequest)> send;
};
// Builds and sends the requests of a delivery, one at a time. There are several if it is large, or
// concerns two groups of a webhook, and none if the receiver would see no change. Fails with the
// error of a request, or with kUnavailable for lack of memory.
[[nodiscard]] Result<void> send_notification(const Delivery& delivery, SendOptions options);

// Returns the error for an HTTP status, as DeliveryResult::error.
[[nodiscard]] Result<void> check_delivery_status(int status);

}  // namespace lignum::server::alerts
