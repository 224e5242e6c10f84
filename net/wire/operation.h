#pragma once

// Describes each request of the client protocol once, for the client's routing and retries and for
// the node's access log and audit log. Permissions are deliberately separate, so that they can be
// reviewed in one place (server/service/authorization.cc). All functions are pure.

#include <optional>
#include <string_view>

#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/types.h"

namespace lignum::net {

// The action of a login through single sign-on.
inline constexpr std::string_view kCreateSessionAction = "create session";

struct Operation {
  // The name in the access log and the audit log, such as "delete stream". A string literal.
  std::string_view action;
  // True if the request changes state, so that a lost reply leaves its outcome unknown.
  bool changes = false;
  // The group whose leader must serve the request. Empty if any node can, or if a shard decides.
  std::optional<GroupId> leader{};
  // kUnlessStarted if a second execution would fail or would change the state again.
  Retry retry = Retry::kIdempotent;
};

[[nodiscard]] Operation operation_of(const wire::Request& request);
[[nodiscard]] Operation operation_of(const wire::AlertsRequest& alerts);

// Returns the shard of an append, a read, an offsets request, a trim or an erasure. For any other
// request the stream ID is 0, which no stream has.
[[nodiscard]] ShardKey shard_named_by(const wire::Request& request);
// Returns the name of the user, role or provider that the request changes. It points into `users`,
// and is empty for a listing or a logout.
[[nodiscard]] std::string_view subject_of(const wire::UsersRequest& users);

}  // namespace lignum::net
