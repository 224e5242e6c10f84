#pragma once

// Determines the permission that each request requires, and checks whether the caller has it.
//
// Used by dispatch() and the services. Users and their rules are stored in the metadata group. Each
// node checks requests against its own copy, which it reaches through the Router, and regularly has
// that group confirm that the copy is current. A key is a user's secret credential.

#include <optional>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/group/router.h"

namespace lignum::server {

// The permission that a request needs, and the object on which it needs it.
struct Requirement {
  Permission permission = Permission::kNothing;
  // The name of the stream or consumer group.
  std::string name{};
  // The request names the stream by this id.
  std::optional<StreamId> id{};
  // The reply contains only the status of nodes and groups. Operators need that most when the
  // metadata group is down, so a stale user table is acceptable.
  bool status_only = false;
};

// True if the request trims the audit log, which only a holder of the token may do.
[[nodiscard]] bool trims_audit_log(const wire::Request& request, const net::RoutingTable& table);

// Maximum number of names that one `resolve` looks up, because each takes many times its wire size
// in memory. The client requests the rest again.
inline constexpr int kResolveNamesMax = 256;

// Returns what `request` requires. Fails with kNotFound if the request names a stream by an id that
// `table` does not have.
[[nodiscard]] Result<Requirement> requirement_of(const wire::Request& request,
                                                 const net::RoutingTable& table);

// Checks that `caller` meets `requirement`, by calling check_access() with the rules that this node
// currently knows. Costs a few map lookups. Thread-safe. Fails with kUnauthenticated if the login
// has expired by this node's clock, and with kUnavailable if the metadata group has not confirmed
// the users since startup, or within AccessPolicy::staleness_max. If `requirement` has an id, a
// refusal reveals the stream's name only to a user with another permission on it.
[[nodiscard]] Result<void> check_requirement(const Router& router, const AccessPolicy& policy,
                                             const Caller& caller, const Requirement& requirement);
// Fails with kPermissionDenied if the settings of a stream or a policy could give the cluster its
// first tiered stream, and `caller` is no administrator. That changes all backups for good.
[[nodiscard]] Result<void> check_may_tier(const Router& router, const AccessPolicy& policy,
                                          const Caller& caller,
                                          const net::StreamSettings& settings);
// Like check_requirement(), for a request. Also returns the errors of requirement_of().
[[nodiscard]] Result<void> check_request(const Router& router, const AccessPolicy& policy,
                                         const Caller& caller, const wire::Request& request);

// Returns the name of the net::Account that is charged for a caller's requests: the user, or the
// user that a node acts for. For a caller without a verified key it is the IP address.
[[nodiscard]] std::string account_name(const Router& router, const Caller& caller);

// Returns true if unauthenticated clients have no access.
[[nodiscard]] bool requires_login(const Router& router, const AccessPolicy& policy);
// Identifies the client of a connection, using the users that this node currently knows.
[[nodiscard]] net::Identity identify(const Router& router, const AccessPolicy& policy,
                                     const Caller& caller);

// Records the hour of a key's last use, if an update is due. check_request() does this for its
// caller. Thread-safe.
void note_key_use(const Router& router, const AccessTable& users, const net::Login& login);

// True if the key of `login` does not exist (any more), or the login has expired. May be called
// from any thread.
[[nodiscard]] bool is_revoked(const Router& router, const net::Login& login);

// False if the users were confirmed too long ago (AccessPolicy::staleness_max).
[[nodiscard]] bool trusts_users(const Router& router, const AccessPolicy& policy);

// Repeats an access check, after the rules were refreshed.
using Check = MoveOnlyFunction<Result<void>()>;
using AuthorizationCallback = MoveOnlyFunction<void(Result<void>)>;

// This node's rules may be stale, so before refusing a request it fetches the newest ones from the
// metadata group and checks again. `refusal` is the result of the first check. Fails with
// kUnavailable if there is no reply. Thread-safe; `decided` is called once, on this thread or on
// the metadata group's reactor.
void confirm_refusal(const Router& router, const Caller& caller, Error refusal,
                     MonotonicTime deadline, Check check, AuthorizationCallback decided);

// Decides whether `caller` meets `requirement`, using check_access() and confirm_refusal().
void authorize(const Router& router, const AccessPolicy& policy, const Caller& caller,
               const Requirement& requirement, MonotonicTime deadline,
               AuthorizationCallback decided);

// Authorizes a client's hello, the first message on a connection. Permissions are checked per
// request, so this rejects only clients that have no access at all, and remote clients that would
// send credentials or records in plain text.
void authorize_hello(const Router& router, const AccessPolicy& policy, const Caller& caller,
                     AuthorizationCallback decided);

// Selects the streams that a listing shows: those on which the caller has `permission`.
using StreamFilter = CopyableFunction<bool(std::string_view name)>;
[[nodiscard]] StreamFilter visible_streams(const Router& router, const AccessPolicy& policy,
                                           const Caller& caller,
                                           Permission permission = Permission::kAnyPermission);

}  // namespace lignum::server
