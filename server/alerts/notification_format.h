#pragma once

// Turns a notification into the HTTP requests that its receiver expects (docs/alerts.md).

#include <cstddef>
#include <memory>
#include <string_view>

#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/alerts/alert_templates.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/process/outbound_http.h"

namespace lignum::server::alerts {

// The label with the name of the rule, if `alertname` is something else.
inline constexpr std::string_view kRuleLabel = "lignum_rule";
// The alert of `logctl receivers test`.
inline constexpr std::string_view kTestAlertName = "LignumTest";

// A request takes no further alert once it has this size. Proxies often refuse more than 1 MB.
inline constexpr std::size_t kNotificationRequestBytes = std::size_t{512} << 10;

// What the requests of a delivery need of its rule.
struct CompiledRule {
  // Covers the templates.
  net::Grant memory = {};
  AlertTemplates labels = {};
  AlertTemplates annotations = {};
  // If null, the links open the rule instead of a search.
  std::shared_ptr<const RulePlan> plan = nullptr;
};
struct CompileOptions {
  net::Grant template_memory = {};
  // If the query does not fit, the result has no plan.
  net::Grant plan_memory = {};
  // If false, the result has no plan, and a template with a regular expression is an error.
  bool has_cpu_quota = true;
};
// False if compile_rule() is sure to be quick, because the rule has no regular expression.
[[nodiscard]] bool may_have_patterns(const schema::AlertRule& rule);
// Can take seconds. Fails with kUnavailable. `rule` must outlive the result.
[[nodiscard]] Result<CompiledRule> compile_rule(const schema::AlertRule& rule,
                                                CompileOptions options);

struct SendOptions {
  // The setting http_public_url, or empty.
  std::string_view public_url;
  // The address of this node's web UI, which is used without that setting. May be empty.
  std::string_view node_url = {};
  WallTime now{};
  // Is charged for the alerts and the requests.
  net::Grant memory = {};
  // Sends one request, and returns its outcome as DeliveryResult::error.
  CopyableFunction<Result<void>(OutboundRequest)> send;
};
// Builds and sends the requests of a delivery, one at a time. There are several if it is large, or
// concerns two groups of a webhook, and none if the receiver would see no change. Fails with the
// error of a request, or with kUnavailable for lack of memory.
[[nodiscard]] Result<void> send_notification(const Delivery& delivery, const CompiledRule& compiled,
                                             SendOptions options);

// Returns the error for an HTTP status, as DeliveryResult::error.
[[nodiscard]] Result<void> check_delivery_status(int status);

}  // namespace lignum::server::alerts
