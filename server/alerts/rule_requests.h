#pragma once

// Serves the requests about alert rules, metrics and receivers (net/proto/alerts.proto). dispatch()
// has checked that the caller is logged in, and is an administrator for changes of receivers. This
// file checks who may see and change a rule.

#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/alerts/cluster_records.h"
#include "server/alerts/cluster_store.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/rule_plan.h"
#include "server/process/outbound_http.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server::alerts {

struct RequestDeps {
  const ServiceContext& node;
  ClusterStore& store;
  ClusterRecords& records;
  CopyableFunction<EvaluatorStatus()> status;
  const OutboundPolicy& outbound;
  // Sends a notification, and waits for the response.
  CopyableFunction<Result<void>(const Delivery&)> deliver;
  // Calls Evaluator::erase(), and waits for its result.
  CopyableFunction<Result<void>(const std::string& text)> erase_from_states;
  // Fails once the caller has gone, the time is up, or the node stops.
  Check check;
};

// Returns the JSON of the reply. Blocks.
[[nodiscard]] Result<std::string> serve_rule_request(const RequestDeps& deps, const Call& call);

}  // namespace lignum::server::alerts
