#include "server/access/access_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <initializer_list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/stream_route.h"
#include "net/wire/client_credentials.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/base/stream_validation.h"

namespace lignum::server {

namespace {

constexpr std::array<std::pair<Permission, std::string_view>, 6> kNames = {
    {{Permission::kRead, "read"},
     {Permission::kWrite, "write"},
     {Permission::kManage, "manage"},
     {Permission::kGroup, "group"},
     {Permission::kAdmin, "admin"},
     {Permission::kImpersonate, "impersonate"}}};

std::uint64_t index_prefix(const net::KeyHash& hash) {
  std::uint64_t prefix = 0;
  std::memcpy(&prefix, hash.data(), sizeof prefix);
  return prefix;
}

std::uint64_t index_prefix(const ExternalIdentity& identity) {
  return index_prefix(net::hash_key(identity.provider + ":" + identity.subject));
}

std::vector<std::uint64_t> index_prefixes(const User* user) {
  std::vector<std::uint64_t> prefixes;
  if (user == nullptr) return prefixes;
  prefixes.reserve(user->keys.size() + 1);
  for (const UserKey& key : user->keys) prefixes.push_back(index_prefix(key.hash));
  if (user->kind == UserKind::kExternal) prefixes.push_back(index_prefix(user->identity));
  return prefixes;
}

// Every name that the rule covers begins with the result.
std::string_view covered_prefix(const Rule* rule) {
  if (rule->permission == Permission::kAdmin || rule->permission == Permission::kImpersonate) {
    return {};
  }
  std::string_view names = rule->names;
  if (names.ends_with('*')) names.remove_suffix(1);
  return names;
}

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
  if (const std::string_view original = net::original_name(name); original != name) {
    TRY(check_user(user, Permission::kManage, original));
    return check_user(user, permission, original);
  }
  if (permission == Permission::kToken) return nodes_only_error();
  if (permission == Permission::kAdmin || permission == Permission::kChangeUsers) {
    return fail(
        Errc::kPermissionDenied,
        fmt::format("user '{}' is not an administrator; one can change that with: {} --admin",
                    user.name, user.grant_command()));
  }
  // The message quotes the name, so it must be validated first.
  if (permission == Permission::kGroup && !check_name("consumer group", name)) {
    return fail(Errc::kPermissionDenied,
                fmt::format("user '{}' may not use this consumer group; an administrator can allow "
                            "it with: {} --group 'PREFIX*'",
                            user.name, user.grant_command()));
  }
  TRY(check_stream_name(name));
  if (permission != Permission::kGroup && name == kAuditStream) {
    return fail(Errc::kPermissionDenied,
                fmt::format("user '{}' may not read the audit log; an administrator can allow it "
                            "with: {} --read {}",
                            user.name, user.grant_command(), name));
  }
  if (permission != Permission::kGroup && is_internal_stream(name)) {
    return fail(Errc::kPermissionDenied,
                fmt::format("'{}' is internal: only administrators may use it", name));
  }
  if (permission == Permission::kAnyPermission) {
    return fail(Errc::kPermissionDenied,
                fmt::format("user '{}' has no permission on {}; an administrator can grant one "
                            "with: {} --read '{}' (or --write)",
                            user.name, name, user.grant_command(), name));
  }
  return fail(
      Errc::kPermissionDenied,
      fmt::format(
          "user '{}' may not {} {}; an administrator can allow it with: {} --{} '{}'", user.name,
          permission == Permission::kGroup ? "use the consumer group" : permission_name(permission),
          name, user.grant_command(), permission_name(permission), name));
}

Result<void> check_login(const AccessTable& users, const net::Login& login, Permission permission,
                         std::string_view name) {
  const User* const user = find_user(users, login);
  if (user != nullptr) return check_user(*user, permission, name);
  if (!login.external_user.empty()) {
    return fail(
        Errc::kUnauthenticated,
        fmt::format("authentication failed: the access of '{}' was revoked", login.external_user));
  }
  if (login.user.empty()) {
    return fail(Errc::kUnauthenticated, "authentication failed: no user has this key");
  }
  return fail(Errc::kUnauthenticated,
              fmt::format("authentication failed: there is no user '{}' with this key. An "
                          "administrator can create a new key with: logctl users keys add {}",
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

bool Rule::reads_audit_log() const {
  return permission == Permission::kRead && names == kAuditStream;
}

bool Rule::allows(Permission wanted, std::string_view called) const {
  if (permission == Permission::kImpersonate || wanted == Permission::kImpersonate) {
    return wanted == permission;
  }
  if (permission == Permission::kAdmin) return wanted != Permission::kToken;
  const bool any = wanted == Permission::kAnyPermission && permission != Permission::kGroup;
  if (wanted != permission && !any) return false;
  if (reads_audit_log()) return called == names;
  if (permission != Permission::kGroup && is_internal_stream(called)) return false;
  if (!names.ends_with('*')) return names == called;
  return called.starts_with(std::string_view(names).substr(0, names.size() - 1));
}

void AccessRuleIndex::build(const std::vector<Rule>& rules) {
  sorted_.clear();
  sorted_.reserve(rules.size());
  for (const Rule& rule : rules) sorted_.push_back(&rule);
  std::ranges::sort(sorted_, {}, covered_prefix);
}

bool AccessRuleIndex::allows(Permission wanted, std::string_view called) const {
  std::string_view prefix = called;
  auto end = sorted_.end();
  while (true) {
    end = std::ranges::upper_bound(sorted_.begin(), end, prefix, {}, covered_prefix);
    if (end == sorted_.begin()) return false;
    const Rule* const rule = *--end;
    if (rule->allows(wanted, called)) return true;
    // A prefix of the name that sorts before this rule is also a prefix of the rule. For example,
    // if "app-web" finds the rule "app-db", the search continues with "app-".
    prefix = {prefix.begin(), std::ranges::mismatch(prefix, covered_prefix(rule)).in1};
  }
}

bool User::may(Permission permission, std::string_view called) const {
  if (permission == Permission::kNothing || permission == Permission::kLogin) return true;
  // A deleted stream is only for those who could undo its deletion.
  if (const std::string_view original = net::original_name(called); original != called)
    return may(Permission::kManage, original) && may(permission, original);
  if (!rule_index.empty()) return rule_index.allows(permission, called);
  return std::ranges::any_of(rules,
                             [&](const Rule& rule) { return rule.allows(permission, called); });
}

const UserKey* find_key(const User& user, const net::Login& login) {
  const auto found = std::ranges::find_if(
      user.keys, [&](const UserKey& key) { return net::is_same_key(key.hash, login.key); });
  return found == user.keys.end() ? nullptr : &*found;
}

std::string User::grant_command() const {
  if (kind == UserKind::kLocal) return "logctl users set " + name;
  if (kind == UserKind::kRole) return "logctl roles set " + name;
  return "logctl roles set " + (roles.size() == 1 ? roles.front() : "ROLE");
}

AccessTable::AccessTable(std::initializer_list<Entry> entries) {
  for (const Entry& entry : entries) put(entry.second);
}

std::size_t AccessTable::position_of(std::string_view name) const {
  const auto found = std::ranges::partition_point(
      entries_, [name](const auto& entry) { return entry->first < name; });
  return static_cast<std::size_t>(found - entries_.begin());
}

AccessTable::Iterator AccessTable::find(std::string_view name) const {
  const Iterator found(entries_.data() + position_of(name));
  return found != end() && found->first == name ? found : end();
}

AccessTable::Iterator AccessTable::upper_bound(std::string_view name) const {
  Iterator found(entries_.data() + position_of(name));
  return found != end() && found->first == name ? ++found : found;
}

const User& AccessTable::at(std::string_view name) const {
  const Iterator found = find(name);
  CHECK(found != end());
  return found->second;
}

const User* AccessTable::find_by_key(const net::KeyHash& key) const {
  const net::Login login{.user = {}, .key = key};
  for (const IndexEntry& entry :
       std::ranges::equal_range(index_, index_prefix(key), {}, &IndexEntry::prefix)) {
    if (find_key(*entry.user, login) != nullptr) return entry.user;
  }
  return nullptr;
}

const User* AccessTable::find_external(const ExternalIdentity& identity) const {
  for (const IndexEntry& entry :
       std::ranges::equal_range(index_, index_prefix(identity), {}, &IndexEntry::prefix)) {
    const ExternalIdentity& known = entry.user->identity;
    if (known.provider == identity.provider && known.subject == identity.subject) return entry.user;
  }
  return nullptr;
}

std::vector<Claim> AccessTable::matched_claims(const ExternalIdentity& identity) const {
  std::vector<Claim> claims;
  for (const User* const role : roles_) {
    for (const RoleMatch& match : role->matches) {
      if (const Claim* const claim = identity.find_claim(match)) claims.push_back(*claim);
    }
  }
  std::ranges::sort(claims);
  claims.erase(std::ranges::unique(claims).begin(), claims.end());
  return claims;
}

void AccessTable::put(User user) {
  std::string name = user.name;
  auto entry = std::make_shared<Entry>(std::move(name), std::move(user));
  entry->second.rule_index.build(entry->second.rules);
  const auto slot = entries_.begin() + static_cast<std::ptrdiff_t>(position_of(entry->first));
  const bool replaces = slot != entries_.end() && (*slot)->first == entry->first;
  reindex(replaces ? &(*slot)->second : nullptr, &entry->second);
  if (replaces) {
    *slot = std::move(entry);
  } else {
    entries_.insert(slot, std::move(entry));
  }
}

void AccessTable::erase(std::string_view name) {
  const auto slot = entries_.begin() + static_cast<std::ptrdiff_t>(position_of(name));
  if (slot == entries_.end() || (*slot)->first != name) return;
  reindex(&(*slot)->second, nullptr);
  entries_.erase(slot);
}

void AccessTable::reindex(const User* before, const User* after) {
  std::vector<std::uint64_t> added = index_prefixes(after);
  for (const std::uint64_t prefix : index_prefixes(before)) {
    const auto equal = std::ranges::equal_range(index_, prefix, {}, &IndexEntry::prefix);
    const auto entry = std::ranges::find(equal, before, &IndexEntry::user);
    CHECK(entry != equal.end());
    // Most changes keep the keys, and then move no other entries.
    const auto kept = std::ranges::find(added, prefix);
    if (kept == added.end()) {
      index_.erase(entry);
    } else {
      entry->user = after;
      added.erase(kept);
    }
  }
  for (const std::uint64_t prefix : added) {
    index_.insert(std::ranges::upper_bound(index_, prefix, {}, &IndexEntry::prefix),
                  {.prefix = prefix, .user = after});
  }
  if (before != nullptr && before->kind == UserKind::kRole) std::erase(roles_, before);
  if (after != nullptr && after->kind == UserKind::kRole) {
    roles_.insert(std::ranges::upper_bound(roles_, after->name, {}, &User::name), after);
  }
}

bool operator==(const AccessTable& left, const AccessTable& right) {
  const auto provider = [](const auto& entry) -> const Provider& { return *entry.second; };
  return std::ranges::equal(left, right) &&
         std::ranges::equal(left.providers_, right.providers_, {}, provider, provider);
}

const User* find_key_owner(const AccessTable& users, const net::Login& login) {
  if (login.jwt_expires) return nullptr;
  if (login.user.empty()) return users.find_by_key(login.key);
  const auto found = users.find(login.user);
  return found != users.end() && find_key(found->second, login) ? &found->second : nullptr;
}

const User* find_user(const AccessTable& users, const net::Login& login) {
  const User* const owner = find_key_owner(users, login);
  if (login.external_user.empty()) return owner;
  const bool is_proxy = owner != nullptr && owner->may(Permission::kImpersonate, {});
  if (!login.jwt_expires && !is_proxy) return nullptr;
  const auto found = users.find(login.external_user);
  const bool exists = found != users.end() && found->second.kind == UserKind::kExternal;
  return exists ? &found->second : nullptr;
}

std::optional<WallTime> expiry_of(const AccessTable& users, const net::Login& login) {
  if (login.jwt_expires && login.jwt_trusted_until != nullptr) {
    return std::min(*login.jwt_expires, login.jwt_trusted_until->load());
  }
  const User* const owner = find_key_owner(users, login);
  const auto* const key = owner == nullptr ? nullptr : find_key(*owner, login);
  return key == nullptr ? login.jwt_expires : key->expires;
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
  return user == nullptr ? Caller::kAnonymous : user->name;
}

bool is_internal_client(const AccessTable& users, const Caller& caller) {
  if (caller.acts_for_others) return caller.has_token;
  return (caller.has_token || users.empty()) && caller.protocol == "native" &&
         caller.name == Caller::node().name;
}

Result<void> check_protected_stream(const AccessTable& users, const Caller& caller,
                                    Permission permission, std::string_view name) {
  const bool modifies = permission == Permission::kWrite || permission == Permission::kManage;
  if (!modifies || (name != kAuditStream && name != kAlertsStream)) return {};
  const bool is_node = is_internal_client(users, caller) &&
                       (caller.acts_for == Caller::kNode || caller.acts_for.empty());
  if (is_node && (name == kAlertsStream || permission == Permission::kWrite)) return {};
  return fail(
      Errc::kPermissionDenied,
      fmt::format(
          "'{}' is written only by the nodes; it cannot be created, appended to, "
          "changed, trimmed, erased or deleted{}",
          name, name == kAuditStream ? ". To free its space, trim it with the cluster token" : ""));
}

Result<void> check_access(const AccessTable& users, const AccessPolicy& policy,
                          const Caller& caller, Permission permission, std::string_view name) {
  if (permission == Permission::kNothing) return {};
  TRY(check_protected_stream(users, caller, permission, name));
  if (caller.acts_for_others) {
    // Only holders of the token may act for others, and each request must name the user.
    if (!caller.has_token || caller.acts_for.empty()) {
      return fail(Errc::kPermissionDenied, "a request for another user does not name that user");
    }
    if (caller.acts_for == Caller::kNode) return {};
    const auto user = users.find(caller.acts_for);
    if (user != users.end()) return check_user(user->second, permission, name);
    if (caller.acts_for != Caller::kAnonymous) {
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
