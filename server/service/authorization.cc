#include "server/service/authorization.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/client_credentials.h"
#include "net/wire/operation.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/group/host/hosted_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/service/position_read.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/user_table.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

// Timeout for a confirmation from the metadata group.
constexpr Duration kConfirm = 2 * kSecond;

Result<Requirement> stream_requirement(Permission permission, const wire::Request& request,
                                       const net::RoutingTable& table) {
  const std::uint64_t id = net::shard_named_by(request).stream.value();
  const bool include_deleted = request.include_deleted() && !request.has_append();
  const net::StreamRoute* const stream =
      include_deleted ? table.find(StreamId(id)) : table.find_live(StreamId(id));
  if (stream == nullptr) return fail(Errc::kNotFound, fmt::format("stream {} does not exist", id));
  return Requirement{.permission = permission, .name = stream->name, .id = stream->id};
}

Result<void> check_token(const Router& router, const Caller& caller) {
  if (!caller.has_token || !router.metadata().rejects_token()) return {};
  // The users of an internal client are not at fault, and may try another node.
  return fail(caller.acts_for_others ? Errc::kUnavailable : Errc::kUnauthenticated,
              "the cluster's token was rotated, and this node still has the old one; copy the file "
              "'token' from another node to its data directory, and restart it");
}

// A connection is closed within 10 s after its JWT has expired, and the client then connects with
// a new one. Its requests must not fail meanwhile.
constexpr Duration kJwtGrace = 15 * kSecond;

Result<void> check_expiry(const Router& router, const AccessTable& users, const Caller& caller) {
  if (caller.login == nullptr || caller.has_token) return {};
  const std::optional<WallTime> expires = expiry_of(users, *caller.login);
  const Duration grace = caller.login->jwt_expires ? kJwtGrace : Duration::zero();
  if (!expires || router.now().wall - grace < *expires) return {};
  const std::string when = rfc3339(*expires, Zone::kUtc);
  const User* const owner = find_key_owner(users, *caller.login);
  if (owner == nullptr && expires != caller.login->jwt_expires) {
    return fail(
        Errc::kUnauthenticated,
        fmt::format(
            "the signing key or the audience of the JWT was withdrawn at {}; get a new token",
            when));
  }
  if (owner == nullptr) return fail(Errc::kUnauthenticated, "the JWT expired at " + when);
  if (owner->kind == UserKind::kExternal) {
    return fail(Errc::kUnauthenticated,
                fmt::format("the session expired at {}; log in again (in a terminal: logctl login "
                            "--sso ADDRESS)",
                            when));
  }
  return fail(
      Errc::kUnauthenticated,
      fmt::format("this key of user '{0}' expired at {1}. An administrator can create a new "
                  "key with: logctl users keys add {0}",
                  owner->name, when));
}

// Such a user could not log in, so it must not keep what every login allows, such as the metrics.
bool has_lost_all_roles(const User* user) {
  return user != nullptr && user->kind == UserKind::kExternal && user->roles.empty();
}

Result<void> check_has_role(const AccessTable& users, const Caller& caller) {
  if (caller.login == nullptr || caller.has_token) return {};
  const User* const user = find_user(users, *caller.login);
  if (!has_lost_all_roles(user)) return {};
  return fail(Errc::kUnauthenticated, no_role_error(user->identity).message());
}

// Checks that this node knows enough about the token and the users to decide about the caller.
Result<void> check_current(const Router& router, const AccessPolicy& policy,
                           const AccessTable& users, const Caller& caller,
                           const Requirement& requirement) {
  if (requirement.permission == Permission::kNothing) return {};
  const bool is_node = caller.acts_for_others && caller.acts_for == Caller::kNode;
  // Health probes call in this way, without a connection.
  if (is_node && caller.address.empty() && requirement.status_only) return {};
  TRY(check_token(router, caller));
  TRY(check_expiry(router, users, caller));
  TRY(check_has_role(users, caller));
  if (policy.insecure || (caller.has_token && !caller.acts_for_others)) return {};
  if (users.empty()) {
    // The checkpoint of a node that has just started may predate the first user. The node must not
    // serve streams to all local clients in that state.
    if (requirement.permission == Permission::kLogin || router.metadata().knows_users()) return {};
    return fail(Errc::kUnavailable, "this node has not loaded the users yet; retry");
  }
  const bool anonymous = caller.login == nullptr && !caller.acts_for_others;
  if (anonymous || is_node || requirement.status_only || trusts_users(router, policy)) return {};
  return fail(
      Errc::kUnavailable,
      fmt::format(
          "this node serves no users, because it has not reached a quorum of the metadata group {} "
          "and may have missed a revocation (access.max_staleness); retry, or use another node",
          router.metadata().knows_users() ? "for too long" : "since its start"));
}

// Ids can be guessed, so a refusal does not name a stream on which the user has no permission at
// all.
Result<void> check_permission(const AccessTable& users, const AccessPolicy& policy,
                              const Caller& caller, const Requirement& requirement) {
  auto checked = check_access(users, policy, caller, requirement.permission, requirement.name);
  if (checked || !requirement.id || checked.error().code() != Errc::kPermissionDenied)
    return checked;
  const User* const user = acting_user(users, caller);
  if (user == nullptr || user->may(Permission::kAnyPermission, requirement.name)) return checked;
  const std::string_view missing = permission_name(
      requirement.permission == Permission::kAnyPermission ? Permission::kRead
                                                           : requirement.permission);
  return fail(Errc::kPermissionDenied,
              fmt::format("user '{}' may not {} this stream; an administrator can allow it with: "
                          "{} --{} STREAM",
                          user->name, missing, user->grant_command(), missing));
}

// A writer may create a stream only with the default settings.
Requirement create_requirement(const wire::CreateStreamRequest& create) {
  // The first condition avoids decoding a long list for a caller who may be refused.
  const bool plain = create.config().empty() && net::settings_of(create) == net::StreamSettings();
  return Requirement{.permission = plain ? Permission::kWrite : Permission::kManage,
                     .name = create.name()};
}

Requirement users_requirement(const wire::UsersRequest& request) {
  if (request.has_log_in()) return Requirement{.permission = Permission::kToken};
  // Every user may see their own permissions, and end their own session.
  const bool is_own =
      request.has_log_out() || (request.change_case() == wire::UsersRequest::CHANGE_NOT_SET &&
                                request.listing() == wire::UsersRequest::USERS);
  return Requirement{.permission = is_own ? Permission::kLogin : Permission::kChangeUsers};
}

// The service checks who owns a rule, and who may read its streams.
Requirement alerts_requirement(const wire::AlertsRequest& request) {
  const bool of_receivers = request.action() > wire::AlertsRequest::LIST_RECEIVERS;
  return Requirement{.permission = of_receivers ? Permission::kAdmin : Permission::kLogin};
}

Requirement shards_requirement(const wire::ShardsRequest& request) {
  if (!request.has_load()) return Requirement{.permission = Permission::kAdmin};
  const std::string& name = request.load().stream();
  // A listing omits entries on which the user has no permission.
  return Requirement{.permission = name.empty() ? Permission::kLogin : Permission::kAnyPermission,
                     .name = name};
}

Requirement consumers_requirement(const std::string& name) {
  // A listing omits entries on which the user has no permission.
  return name.empty() ? Requirement{.permission = Permission::kLogin}
                      : Requirement{.permission = Permission::kGroup, .name = name};
}

}  // namespace

bool trusts_users(const Router& router, const AccessPolicy& policy) {
  // Without other nodes, the users cannot change elsewhere.
  if (!policy.staleness_max || (router.metadata().alone() && router.metadata().knows_users()))
    return true;
  return router.metadata().knows_users_within(*policy.staleness_max, router.now().monotonic);
}

bool is_revoked(const Router& router, const net::Login& login) {
  const auto users = router.metadata().users();
  const std::optional<WallTime> expires = expiry_of(*users, login);
  if (expires && router.now().wall >= *expires) return true;
  const User* const user = find_user(*users, login);
  return router.metadata().knows_users() && (user == nullptr || has_lost_all_roles(user));
}

bool requires_login(const Router& router, const AccessPolicy& policy) {
  return !policy.insecure && (policy.reachable || !router.metadata().users()->empty());
}

std::string account_name(const Router& router, const Caller& caller) {
  if (caller.acts_for_others) return caller.acts_for;
  if (caller.has_token) return Caller::kNode;
  if (caller.login != nullptr) {
    const auto users = router.metadata().users();
    if (const User* const user = find_user(*users, *caller.login)) return user->name;
  }
  return caller.address.substr(0, caller.address.rfind(':'));
}

net::Identity identify(const Router& router, const AccessPolicy& policy, const Caller& caller) {
  using Kind = net::Identity::Kind;
  if (caller.has_token) {
    return {.kind = caller.acts_for_others ? Kind::kInternal : Kind::kToken, .name = Caller::kNode};
  }
  const auto users = router.metadata().users();
  if (const User* const user = caller.login ? find_user(*users, *caller.login) : nullptr) {
    return {.kind = Kind::kUser, .name = user->name};
  }
  if (requires_login(router, policy)) return {.kind = Kind::kUnauthenticated};
  // Without users, internal clients do not authenticate, and every client has full access.
  if (users->empty() && caller.name == Caller::node().name) {
    return {.kind = Kind::kInternal, .name = Caller::kNode};
  }
  return {.kind = Kind::kAnonymous, .name = account_name(router, caller)};
}

void note_key_use(const Router& router, const AccessTable& users, const net::Login& login) {
  const User* const user = find_key_owner(users, login);
  const UserKey* const key = user == nullptr ? nullptr : find_key(*user, login);
  const Now now = router.now();
  const bool due = key != nullptr && now.wall - key->used >= kKeyUseStep;
  if (!due || !router.metadata().may_report_key_use(now.monotonic)) return;
  router.on_meta([name = user->name, number = key->number](MetaGroup& meta) {
    meta.note_key_use(name, number);
  });
}

bool trims_audit_log(const wire::Request& request, const net::RoutingTable& table) {
  if (!request.has_trim()) return false;
  const net::StreamRoute* const stream = table.find(StreamId(request.trim().stream()));
  return stream != nullptr && stream->name == kAuditStream;
}

Permission permission_for(const wire::ReadRequest& read) {
  return is_position_read(read) ? Permission::kWrite : Permission::kRead;
}

Result<Requirement> requirement_of(const wire::Request& request, const net::RoutingTable& table) {
  using Body = wire::Request::BodyCase;
  const bool of_shard =
      request.has_read() || request.has_offsets() || request.has_trim() || request.has_erase();
  if (of_shard && request.has_group()) return Requirement{.permission = Permission::kAdmin};
  switch (request.body_case()) {
    case Body::kHello:
    case Body::kPing:
    case Body::kCancel:
    case Body::BODY_NOT_SET:
      return Requirement{};
    case Body::kRouting:
    case Body::kCluster:
    case Body::kStat:
      return Requirement{.permission = Permission::kLogin, .status_only = true};
    case Body::kDocuments:  // See server/service/document_requests.h.
    case Body::kInitProducer:
    // These omit streams on which the user has no permission.
    case Body::kBulk:
    case Body::kWatch:
    case Body::kListStreams:
    case Body::kResolve:
      return Requirement{.permission = Permission::kLogin};
    case Body::kDescribeStream:
      return Requirement{.permission = Permission::kAnyPermission,
                         .name = request.describe_stream().name()};
    case Body::kOffsets:
      return stream_requirement(Permission::kAnyPermission, request, table);
    case Body::kRead:
      return stream_requirement(permission_for(request.read()), request, table);
    case Body::kAppend:
      return stream_requirement(Permission::kWrite, request, table);
    case Body::kCreateStream:
      return create_requirement(request.create_stream());
    case Body::kChangeStream:
      return Requirement{.permission = Permission::kManage, .name = request.change_stream().name()};
    case Body::kDeleteStream:
      return Requirement{.permission = Permission::kManage, .name = request.delete_stream().name()};
    case Body::kUndoStream:
      return Requirement{.permission = Permission::kManage, .name = request.undo_stream().name()};
    case Body::kTrim:
    case Body::kErase:
      return stream_requirement(Permission::kManage, request, table);
    case Body::kRemoveNode:
    case Body::kDrainNode:
    case Body::kCordonNode:
    case Body::kAddGroups:
    case Body::kFinalize:
    case Body::kSetLogLevel:
    case Body::kReadGroup:
    // See check_request().
    case Body::kSection:
      return Requirement{.permission = Permission::kAdmin};
    case Body::kAudit:
      // See check_request().
      if (request.audit().has_events()) return Requirement{.permission = Permission::kAdmin};
      return Requirement{.permission = Permission::kRead, .name = std::string(kAuditStream)};
    case Body::kShards:
      return shards_requirement(request.shards());
    case Body::kAlerts:
      return alerts_requirement(request.alerts());
    case Body::kUsers:
      return users_requirement(request.users());
    case Body::kConsumers:
      return consumers_requirement(request.consumers().name());
    case Body::kJoin:
      return Requirement{.permission = Permission::kToken};
  }
  return Requirement{.permission = Permission::kToken};
}

Result<void> check_requirement(const Router& router, const AccessPolicy& policy,
                               const Caller& caller, const Requirement& requirement) {
  const auto users = router.metadata().users();
  TRY(check_current(router, policy, *users, caller, requirement));
  return check_permission(*users, policy, caller, requirement);
}

Result<void> check_may_tier(const Router& router, const AccessPolicy& policy, const Caller& caller,
                            const net::StreamSettings& settings) {
  const auto table = router.table();
  if (!requests_tiering(settings) ||
      check_access(*router.metadata().users(), policy, caller, Permission::kAdmin, {}) ||
      std::ranges::any_of(table->streams(),
                          [](const auto* stream) { return is_tiered(*stream); })) {
    return {};
  }
  return fail(Errc::kPermissionDenied,
              "the first tiered stream changes the format of the cluster's backups; ask an "
              "administrator to set this local retention");
}

Result<void> check_request(const Router& router, const AccessPolicy& policy, const Caller& caller,
                           const wire::Request& request) {
  const auto users = router.metadata().users();
  const auto table = router.table();
  auto requirement = requirement_of(request, *table);
  // Without users, internal clients may have no token.
  if ((request.has_section() || request.audit().has_events()) && !users->empty())
    requirement = Requirement{.permission = Permission::kToken};
  const bool of_streams = !requirement || request.has_bulk() || request.has_watch();
  const Requirement any_stream{.permission = Permission::kAnyPermission};
  TRY(check_current(router, policy, *users, caller, of_streams ? any_stream : *requirement));
  const auto& names = request.resolve().names();
  for (int i = 0; i < std::min(names.size(), kResolveNamesMax); ++i) {
    TRY(check_access(*users, policy, caller, Permission::kAnyPermission, names[i]));
  }
  if (!requirement) {
    // Unauthenticated clients must not learn which ids exist.
    TRY(check_access(*users, policy, caller, Permission::kLogin, {}));
    // Only administrators reach the service, which reports the error: it may know the stream a
    // moment later.
    if (check_access(*users, policy, caller, Permission::kAdmin, {})) return {};
    return std::unexpected(requirement.error());
  }
  // This is the remedy for an audit log that fills the disk. An administrator's key is not enough,
  // because the log must hold administrators to account.
  if (trims_audit_log(request, *table) &&
      check_access(*users, policy, caller, Permission::kToken, {})) {
    return {};
  }
  TRY(check_permission(*users, policy, caller, *requirement));
  if (request.has_create_stream())
    TRY(check_may_tier(router, policy, caller, net::settings_of(request.create_stream())));
  if (request.has_change_stream())
    TRY(check_may_tier(router, policy, caller, net::settings_of(request.change_stream())));
  // The requirement of a request for one section names no stream.
  if (request.has_group() && (request.has_trim() || request.has_erase())) {
    const StreamId id = net::shard_named_by(request).stream;
    if (const net::StreamRoute* const stream = table->find(id)) {
      TRY(check_protected_stream(*users, caller, Permission::kManage, stream->name));
    }
  }
  if (caller.login != nullptr) note_key_use(router, *users, *caller.login);
  return {};
}

void confirm_refusal(const Router& router, const Caller& caller, Error refusal,
                     MonotonicTime deadline, Check check, AuthorizationCallback decided) {
  // Newer metadata cannot admit a client without credentials, because a cluster that has users
  // never loses all of them.
  const bool unauthenticated = refusal.code() == Errc::kUnauthenticated &&
                               caller.login == nullptr && caller.acts_for.empty() &&
                               !router.metadata().users()->empty();
  if (unauthenticated || !check_token(router, caller))
    return decided(std::unexpected(std::move(refusal)));
  if (router.hosted_group(kMetaGroup)->group() == nullptr) {
    return decided(fail(Errc::kUnavailable, "this node has not loaded the users yet; retry"));
  }
  // The client may have waited for records until its deadline.
  const MonotonicTime requested = router.now().monotonic;
  const MonotonicTime until = std::max(deadline, requested + kConfirm);
  const bool stale = refusal.code() == Errc::kUnavailable && !router.metadata().users()->empty();
  auto confirmed = [stale, refusal = std::move(refusal), check = std::move(check),
                    decided = std::move(decided)](const Result<void>& current) mutable {
    if (current) return decided(check());
    if (stale) return decided(std::unexpected(std::move(refusal)));
    decided(fail(Errc::kUnavailable, fmt::format("the metadata group cannot confirm permissions "
                                                 "now, so only holders of the token are served: {}",
                                                 current.error().message())));
  };
  router.on_meta([requested, until, confirmed = std::move(confirmed)](MetaGroup& meta) mutable {
    meta.confirm_users(requested, until, std::move(confirmed));
  });
}

void authorize(const Router& router, const AccessPolicy& policy, const Caller& caller,
               const Requirement& requirement, MonotonicTime deadline,
               AuthorizationCallback decided) {
  Check check = [&router, policy, caller, requirement] {
    return check_requirement(router, policy, caller, requirement);
  };
  auto checked = check();
  if (checked) return decided({});
  confirm_refusal(router, caller, std::move(checked).error(), deadline, std::move(check),
                  std::move(decided));
}

void authorize_hello(const Router& router, const AccessPolicy& policy, const Caller& caller,
                     AuthorizationCallback decided) {
  // Each request of an internal client is checked separately, and gets an error that its user can
  // retry.
  if (caller.has_token && caller.acts_for_others) return decided({});
  if (caller.has_token) return decided(check_token(router, caller));
  if (caller.acts_for_others) {
    return decided(fail(Errc::kPermissionDenied,
                        "only a client that presents the cluster token may act for others"));
  }
  if (!caller.encrypted && !caller.local && !policy.insecure) {
    return decided(
        fail(Errc::kUnauthenticated,
             "this node accepts only encrypted connections from other machines: log in with the "
             "connection string printed by 'logctl users add', or use --token-file"));
  }
  // Requests without a login are checked individually, because some need none.
  if (caller.login == nullptr) return decided({});
  authorize(router, policy, caller, {.permission = Permission::kLogin, .status_only = true},
            router.now().monotonic + kConfirm,
            [decided = std::move(decided)](Result<void> checked) mutable {
              // Each request is checked again, and by then the metadata group may have a leader.
              const bool unknown = !checked && checked.error().code() == Errc::kUnavailable;
              decided(unknown ? Result<void>() : std::move(checked));
            });
}

StreamFilter visible_streams(const Router& router, const AccessPolicy& policy, const Caller& caller,
                             Permission permission) {
  auto users = router.metadata().users();
  if (check_access(*users, policy, caller, Permission::kAdmin, {})) {
    return [](std::string_view) { return true; };
  }
  const User* const user = acting_user(*users, caller);
  return [users = std::move(users), user, permission](std::string_view name) {
    return user != nullptr && user->may(permission, name);
  };
}

}  // namespace lignum::server
