#pragma once

// Routes each client request to its service with a deadline, if the caller is authorized
// (authorization.h) and within its quotas (quota.h). A service is the function that handles one
// kind of request (request_handlers.h). dispatch() runs on the connection's reactor; it never
// blocks or throws. An exception from a library becomes kInternal. Services may reply from any
// reactor.

#include <memory>
#include <optional>
#include <string>

#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/rate_limits.h"
#include "server/group/metadata_cache.h"
#include "server/group/node_resources.h"
#include "server/group/router.h"
#include "server/service/balancer.h"
#include "server/service/call.h"
#include "server/service/node_handlers.h"

namespace lignum::server {

class AuditLog;
class NodeIngestRules;

// The objects that services use. Must outlive all requests.
struct ServiceContext {
  // Gives access to the routing table and to the Raft groups on this node.
  const Router& router;
  // The users, the feature level and the other cluster metadata.
  const MetadataCache& metadata = router.metadata();
  const NodeResources& resources;
  NodeInfo info;
  // Returns the host:port at which clients reach a node, or nothing if it is unknown. Called for
  // each request, because the node's own port may be known only after the server listens. Called on
  // any reactor.
  CopyableFunction<std::optional<std::string>(NodeId)> address_of;
  // The node's settings for authentication and authorization.
  AccessPolicy access{};
  // The resource pools shared by all callers.
  net::Budgets budgets = net::unlimited_budgets();
  // Returns the CPU time of the calling thread. Simulations have none.
  CopyableFunction<Duration()> thread_cpu_time = [] { return Duration::zero(); };
  // Null in simulations, which keep no audit log.
  std::shared_ptr<AuditLog> audit{};
  // Null in simulations, which have no HTTP or syslog input.
  std::shared_ptr<NodeIngestRules> ingest_rules{};
  // Tracks each user's consumption against its quotas.
  std::shared_ptr<RateLimits> rates = std::make_shared<RateLimits>();
  // Moves shards between groups to even out the load.
  std::shared_ptr<Balancer> balancer = std::make_shared<Balancer>();
  // Serves requests about alert rules, on other threads (server/alerts). Null in simulations.
  CopyableFunction<void(Call, Respond)> serve_alerts = nullptr;
  // Divides among the data groups the half of Budgets::internal_memory that the nodes' own account
  // can hold. That account carries the batched HTTP appends of all users, so a slow group would
  // otherwise delay the writers of all other groups.
  net::Budget batched_appends = net::Budget({.name = "batched append",
                                             .units = budgets.internal_memory.options().units / 2,
                                             .bytes = true,
                                             .setting = "limits.memory"});
};

// Serves one request. `respond` is called exactly once.
void dispatch(const ServiceContext& context, Call call, Respond respond);

}  // namespace lignum::server
