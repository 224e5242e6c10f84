#pragma once

// Describes a request for the access log and the audit log: its object, and the values that it
// changes. net/wire/operation.h names the action.

#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "server/access/access_table.h"

namespace lignum::server {

// A request that `changes` something
// and is not `frequent` always gets an audit event (server/audit/audit_log.h).
struct AuditedAction {
  std::string_view action;
  // The object of the action, such as a stream or a user.
  std::string name{};
  std::string detail{};
  // True if the request changes state other than by appending.
  bool changes = true;
  // Marks a change that clients make constantly. Its audit event is best effort, and identical
  // ones appear once a minute.
  bool frequent = false;
};

// `table` supplies the names of streams.
[[nodiscard]] AuditedAction audited_action_of(const wire::Request& request,
                                              const net::RoutingTable& table);

// Returns `summary`, the detail in the access log, followed by text such as "retention=1h (was
// 7d)". Old values are taken from `table` and `users`. The request has not been validated, so the
// caller must escape and truncate the result.
[[nodiscard]] std::string change_details(const wire::Request& request, std::string_view summary,
                                         const net::RoutingTable& table, const AccessTable& users);

}  // namespace lignum::server
