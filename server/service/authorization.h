#pragma once

// Which right each request needs, and whether its caller has it.

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/session_account.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/group/router.h"

namespace lignum::server {

struct Requirement {
  Permission permission = Permission::kNothing;
  // Of the stream or the consumer group.
  std::string name{};
  // The request names the stream by this id.
  std::optional<StreamId> id{};
  // The reply has only the state of nodes and groups. Operators need that most when group 0 is
  // down, so a stale user table may decide.
  bool status_only = false;
};

// Names that one `resolve` looks up: in memory each takes many times the bytes that it took on the
// wire. The rest is left to the next request.
inline constexpr int kResolveNamesMax = 256;

// kNotFound if the request names a stream by an id that `table` does not have.
[[nodiscard]] Result<Requirement> requirement_of(const wire::Request& request,
                                                 const net::RoutingTable& table);

// Decides with the rules that this node knows now, by check_access(). Takes no longer than a few
// look-ups in maps. May be called from any thread. kUnavailable: group 0 has not confirmed the
// users since the start, or within AccessPolicy::staleness_max_us. If `need` has an id, a refusal
// names the stream only to a user with another right on it.
[[nodiscard]] Result<void> check_requirement(const Router& router, const AccessPolicy& policy,
                                             const Caller& caller, const Requirement& requirement);
// The same for a request. Also returns the errors of requirement_of().
[[nodiscard]] Result<void> check_request(const Router& router, const AccessPolicy& policy,
                                         const Caller& caller, const wire::Request& request);

// Returns the name of the net::Account that is charged for a caller's requests: the user, or the
// user that a node acts for. For a caller without a verified key it is the IP address.
[[nodiscard]] std::string account_name(const Router& router, const Caller& caller);

// True if a client without a login may do nothing.
[[nodiscard]] bool requires_login(const Router& router, const AccessPolicy& policy);
// Says who is on a connection, by the users that this node knows now.
[[nodiscard]] net::Identity identify(const Router& router, const AccessPolicy& policy,
                                     const Caller& caller);

// Has the hour of the last use of a key recorded, if that is due. check_request() does it for its
// caller. May be called from any thread.
void note_key_use(const Router& router, const AccessTable& users, const net::Login& login);

// Asks group 0 to confirm that this node's users are current, and returns at once. Called about
// once a second, so that requests need not wait for a confirmation. May be called from any thread.
void refresh_users(const Router& router);

// True if the key of `login` does not exist (any more). May be called from any thread.
[[nodiscard]] bool is_revoked(const Router& router, const net::Login& login);

// False if the users were confirmed too long ago (AccessPolicy::staleness_max_us).
[[nodiscard]] bool trusts_users(const Router& router, const AccessPolicy& policy);

using Check = std::move_only_function<Result<void>()>;
using AuthorizationCallback = std::move_only_function<void(Result<void>)>;

// The rules that this node knows may be old. So before it refuses a request, it asks group 0 for
// the newest ones and checks again. `refusal` is the result of the first check. kUnavailable if
// there is no answer. May be called from any thread; `decided` is called once, on this thread or
// the lane of group 0.
void confirm_refusal(const Router& router, const Caller& caller, Error refusal,
                     std::int64_t deadline_monotonic_us, Check check,
                     AuthorizationCallback decided);

// Decides whether `caller` has what it needs, by check_access() and confirm_refusal().
void authorize(const Router& router, const AccessPolicy& policy, const Caller& caller,
               const Requirement& requirement, std::int64_t deadline_monotonic_us,
               AuthorizationCallback decided);

// Decides about the hello of a client. The rights are checked with each request, so this only turns
// away clients that could do nothing, and those that would send their login or their records in
// plain text from another machine.
void authorize_hello(const Router& router, const AccessPolicy& policy, const Caller& caller,
                     AuthorizationCallback decided);

// Returns which streams a list shows to the caller: those on which it has `right`.
using StreamFilter = std::function<bool(std::string_view name)>;
[[nodiscard]] StreamFilter visible_streams(const Router& router, const AccessPolicy& policy,
                                           const Caller& caller,
                                           Permission permission = Permission::kAnyPermission);

}  // namespace lignum::server
