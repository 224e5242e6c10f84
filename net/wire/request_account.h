#pragma once

// Tells the sender and the receiver of an internal request which account pays for it. An internal
// request is one that a node sends to a node, possibly itself, over a connection that it shares
// among all its users. Accounts are described in resource_budget.h.

#include <string>

#include "net/proto/client.pb.h"

namespace lignum::net {

// The name of a node's internal client, which has no credentials while the cluster has no users.
inline constexpr const char* kInternalClientName = "logd";

// Returns the name of the account of an internal request, valid as long as `request`.
//
// A request that acts for a user is charged to that user, whatever Request.account says, because a
// node of version 1.0.0 forwards that field as its client has set it. Request.account applies if
// the request acts for a pseudo-user: for the node, or for a client without a login.
[[nodiscard]] inline const std::string& account_of(const wire::Request& request) {
  const std::string& user = request.acts_for();
  const bool is_user = !user.empty() && !user.starts_with("__");
  return is_user || request.account().empty() ? user : request.account();
}

// False for the node's own requests, such as its batched appends, which serve many users at once.
[[nodiscard]] inline bool is_client_account(const std::string& name) {
  return !name.empty() && !name.starts_with("__");
}

}  // namespace lignum::net
