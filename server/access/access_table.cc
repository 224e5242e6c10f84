#include "server/access/access_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "server/access/caller.h"
#include "server/base/stream_validation.h"

namespace lignum::server {

namespace {

constexpr std::array<std::pair<Permission, std::string_view>, 5> kNames = {
    {{Permission::kRead, "read"},
     {Permission::kWrite, "write"},
     {Permission::kManage, "manage"},
     {Permission::kGroup, "group"},
     {Permission::kAdmin, "admin"}}};

std::unexpected<Error> nodes_only_error() {
  return fail(Errc::kPermissionDenied,
              "this operation requires the cluster token; pass it with --token-file");
}

// Checks a client without a login.
Result<void> check_unauthenticated(const AccessTable& users, const AccessPolicy& policy,
                                   Permission permission) {
  if (policy.insecure && permission != Permission::kChangeUsers) return {};
  if (!users.empty()) {
    return fail(
        Errc::kUnauthenticated,
        "log in first: pass the connection string printed by 'logctl users add' to 'logctl login'");
  }
  if (!policy.reachable && !policy.insecure) return {};
  return fail(Errc::kUnauthenticated,
              "this cluster has no users yet. On the machine of a node run: logctl --token-file "
              "DATA-DIRECTORY/token users add NAME --admin");
}

Result<void> check_user(const User& user, Permission permission, std::string_view name) {
  if (user.may(permission, name)) return {};
  if (permission == Permission::kToken) return nodes_only_error();
  if (permission == Permission::kAdmin || permission == Permission::kChangeUsers) {
    return fail(Errc::kPermissionDenied,
                fmt::format("user '{}' is not an administrator; one can change that with: logctl "
                            "users set {} --admin",
                            user.name, user.name));
  }
  // The message quotes the name, so it must be validated first.
  if (permission == Permission::kGroup && !check_name("consumer group", name)) {
    return fail(Errc::kPermissionDenied,
                fmt::format("user '{}' may not use this consumer group; an administrator can allow "
                            "it with: logctl users set {} --group 'PREFIX*'",
                            user.name, user.name));
  }
  TRY(check_stream_name(name));
  if (permission != Permission::kGroup && is_internal_stream(name)) {
    return fail(Errc::kPermissionDenied,
                fmt::format("'{}' is internal: only administrators may use it", name));
  }
  if (permission == Permission::kAnyPermission) {
    return fail(Errc::kPermissionDenied,
                fmt::format("user '{}' has no permission on {}; an administrator can grant one "
                            "with: logctl users set {} --read '{}' (or --write)",
                            user.name, name, user.name, name));
  }
  return fail(Errc::kPermissionDenied,
              fmt::format("user '{}' may not {} {}; an administrator can allow it with: logctl "
                          "users set {} --{} '{}'",
                          user.name,
                          permission == Permission::kGroup ? "use the consumer group"
                                                           : permission_name(permission),
                          name, user.name, permission_name(permission), name));
}

Result<void> check_login(const AccessTable& users, const net::Login& login, Permission permission,
                         std::string_view name) {
  const User* const user = find_user(users, login);
  if (user != nullptr) return check_user(*user, permission, name);
  if (login.user.empty()) {
    return fail(Errc::kUnauthenticated, "authentication failed: no user has this key");
  }
  return fail(Errc::kUnauthenticated,
              fmt::format("authentication failed: there is no user '{}' with this key. An "
                          "administrator can create a new key with: logctl users key add {}",
                          login.user, login.user));
}

}  // namespace

std::string_view permission_name(Permission permission) {
  const auto* const found =
      std::ranges::find(kNames, permission, &std::pair<Permission, std::string_view>::first);
  return found == kNames.end() ? std::string_view() : found->second;
}

std::optional<Permission> parse_permission(std::string_view name) {
  const auto* const found =
      std::ranges::find(kNames, name, &std::pair<Permission, std::string_view>::second);
  return found == kNames.end() ? std::nullopt : std::optional(found->first);
}

bool Rule::allows(Permission wanted, std::string_view called) const {
  if (permission == Permission::kAdmin) return wanted != Permission::kToken;
  const bool any = wanted == Permission::kAnyPermission && permission != Permission::kGroup;
  if (wanted != permission && !any) return false;
  if (permission != Permission::kGroup && is_internal_stream(called)) return false;
  if (!names.ends_with('*')) return names == called;
  return called.starts_with(std::string_view(names).substr(0, names.size() - 1));
}

bool User::may(Permission permission, std::string_view called) const {
  if (permission == Permission::kNothing || permission == Permission::kLogin) return true;
  return std::ranges::any_of(rules,
                             [&](const Rule& rule) { return rule.allows(permission, called); });
}

const UserKey* find_key(const User& user, const net::Login& login) {
  const auto found = std::ranges::find_if(
      user.keys, [&](const UserKey& key) { return net::is_same_key(key.hash, login.key); });
  return found == user.keys.end() ? nullptr : &*found;
}

const User* find_user(const AccessTable& users, const net::Login& login) {
  if (login.user.empty()) {
    const auto owner = std::ranges::find_if(
        users, [&login](const auto& user) { return find_key(user.second, login) != nullptr; });
    return owner == users.end() ? nullptr : &owner->second;
  }
  const auto found = users.find(login.user);
  return found != users.end() && find_key(found->second, login) ? &found->second : nullptr;
}

const User* acting_user(const AccessTable& users, const Caller& caller) {
  if (caller.acts_for_others) {
    const auto user = users.find(caller.acts_for);
    return user == users.end() ? nullptr : &user->second;
  }
  return caller.login == nullptr ? nullptr : find_user(users, *caller.login);
}

std::string acting_user_name(const AccessTable& users, const Caller& caller) {
  const User* const user = acting_user(users, caller);
  return user == nullptr ? std::string() : user->name;
}

std::string name_to_act_for(const AccessTable& users, const Caller& caller) {
  const User* const user = caller.login ? find_user(users, *caller.login) : nullptr;
  return user == nullptr ? Caller::kAnybody : user->name;
}

Result<void> check_access(const AccessTable& users, const AccessPolicy& policy,
                          const Caller& caller, Permission permission, std::string_view name) {
  if (permission == Permission::kNothing) return {};
  if (caller.acts_for_others) {
    // Only holders of the token may act for others, and each request must name the user.
    if (!caller.has_token || caller.acts_for.empty()) {
      return fail(Errc::kPermissionDenied, "a request for another user does not name that user");
    }
    if (caller.acts_for == Caller::kNode) return {};
    const auto user = users.find(caller.acts_for);
    if (user != users.end()) return check_user(user->second, permission, name);
    if (caller.acts_for != Caller::kAnybody) {
      return fail(Errc::kUnauthenticated, fmt::format("there is no user '{}'", caller.acts_for));
    }
  } else if (caller.has_token) {
    return {};
  }
  if (permission == Permission::kToken) {
    // In a single-machine trial cluster, the nodes get the token from each other.
    if (users.empty() && !policy.reachable && caller.local) return {};
    return nodes_only_error();
  }
  if (caller.login != nullptr) {
    return check_login(users, *caller.login, permission, name);
  }
  return check_unauthenticated(users, policy, permission);
}

}  // namespace lignum::server
