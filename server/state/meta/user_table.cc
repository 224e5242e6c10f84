#include "server/state/meta/user_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/meta_state.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

constexpr char kUserKey = 'u';
constexpr std::string_view kRoleKeyPrefix = "sr";
// The accounted size of a rule, excluding its name.
constexpr std::size_t kRuleBytes = 8;
// A corrupt record must not cause a key number to be reused.
constexpr std::uint32_t kKeyNumbersMax = std::uint32_t{1} << 31U;

std::string bytes_of(const net::KeyHash& hash) {
  std::string bytes(hash.size(), '\0');
  std::memcpy(bytes.data(), hash.data(), hash.size());
  return bytes;
}

Result<net::KeyHash> read_hash(std::string_view bytes) {
  net::KeyHash hash{};
  if (bytes.size() != hash.size()) {
    return fail(Errc::kInvalidArgument, "the hash of a key has 32 bytes");
  }
  std::memcpy(hash.data(), bytes.data(), hash.size());
  return hash;
}

std::optional<WallTime> read_expiry(std::int64_t micros) {
  return micros == 0 ? std::nullopt : std::optional(wall_time(micros));
}

std::int64_t expiry_micros(std::optional<WallTime> expires) {
  return to_micros(expires.value_or(WallTime()));
}

void put_settings(const User& user, schema::UserSettings& out) {
  out.set_name(user.name);
  for (const Rule& rule : user.rules) {
    schema::AccessRuleRecord& record = *out.add_rules();
    record.set_permission(static_cast<std::uint32_t>(rule.permission));
    record.set_names(rule.names);
  }
  out.set_write_rate(user.write_rate);
  out.set_read_rate(user.read_rate);
  out.set_search_cpu(user.search_cpu);
  if (user.max_shards) out.set_max_shards(*user.max_shards);
  for (const RoleMatch& match : user.matches) out.add_matches(match.text());
}

User read_settings(const schema::UserSettings& settings) {
  User user{.name = settings.name(),
            .rules = {},
            .keys = {},
            .write_rate = settings.write_rate(),
            .read_rate = settings.read_rate(),
            .search_cpu = settings.search_cpu(),
            .max_shards =
                settings.has_max_shards() ? std::optional(settings.max_shards()) : std::nullopt};
  for (const schema::AccessRuleRecord& rule : settings.rules()) {
    // An out-of-range number becomes an invalid permission.
    const auto permission = static_cast<Permission>(std::min(rule.permission(), 255U));
    user.rules.push_back({.permission = permission, .names = rule.names()});
  }
  return user;
}

Result<User> read_role(const schema::UserSettings& settings) {
  User role = read_settings(settings);
  role.kind = UserKind::kRole;
  for (const std::string& text : settings.matches()) {
    TRY_ASSIGN(match, RoleMatch::parse(text));
    role.matches.push_back(std::move(match));
  }
  TRY(check_user(role));
  return role;
}

void drop_matching_claims(const User& role, ExternalIdentity& identity) {
  for (const RoleMatch& match : role.matches) {
    while (const Claim* const claim = identity.find_claim(match)) {
      identity.claims.erase(identity.claims.begin() + (claim - identity.claims.data()));
    }
  }
}

void put_identity(const ExternalIdentity& identity, schema::IdentityRecord& out) {
  out.set_provider(identity.provider);
  out.set_subject(identity.subject);
  out.set_display_name(identity.display_name);
  if (identity.issued) out.set_issued_us(to_micros(*identity.issued));
  const auto put_claims = [](const std::vector<Claim>& claims, auto& records) {
    for (const Claim& claim : claims) {
      schema::IdentityRecord::Claim& record = *records.Add();
      record.set_name(claim.name);
      record.set_value(claim.value);
    }
  };
  put_claims(identity.claims, *out.mutable_claims());
  put_claims(identity.newest_claims, *out.mutable_newest_claims());
}

ExternalIdentity read_identity(const schema::IdentityRecord& record) {
  ExternalIdentity identity{.provider = record.provider(),
                            .subject = record.subject(),
                            .display_name = record.display_name(),
                            .claims = {}};
  for (const auto& claim : record.claims()) {
    identity.claims.push_back({.name = claim.name(), .value = claim.value()});
  }
  std::ranges::sort(identity.claims);
  for (const auto& claim : record.newest_claims()) {
    identity.newest_claims.push_back({.name = claim.name(), .value = claim.value()});
  }
  std::ranges::sort(identity.newest_claims);
  if (record.has_issued_us()) identity.issued = wall_time(record.issued_us());
  return identity;
}

schema::ProviderRecord provider_record(const Provider& provider) {
  schema::ProviderRecord record;
  record.set_name(provider.name);
  record.set_issuer(provider.issuer);
  record.set_client_id(provider.client_id);
  record.set_client_secret(provider.client_secret);
  record.set_audience(provider.audience);
  record.set_scopes(provider.scopes);
  record.set_jwks(provider.jwks);
  record.set_label(provider.display_name);
  record.set_session_us(to_micros(provider.session));
  record.set_client_auth(provider.client_auth);
  record.set_device_client_id(provider.device_client_id);
  record.set_device_client_secret(provider.device_client_secret);
  return record;
}

Result<Provider> read_provider(const schema::ProviderRecord& record) {
  Provider provider{.name = record.name(),
                    .issuer = record.issuer(),
                    .client_id = record.client_id(),
                    .client_secret = record.client_secret(),
                    .audience = record.audience(),
                    .scopes = record.scopes(),
                    .jwks = record.jwks(),
                    .display_name = record.label(),
                    .session = Duration(record.session_us()),
                    .client_auth = record.client_auth(),
                    .device_client_id = record.device_client_id(),
                    .device_client_secret = record.device_client_secret()};
  TRY(check_provider(provider));
  return provider;
}

std::string user_pair_key(const User& user) {
  return user.kind == UserKind::kRole ? std::string(kRoleKeyPrefix) + user.name
                                      : kUserKey + user.name;
}

std::string user_record(const User& user) {
  schema::UserRecord record;
  if (user.kind == UserKind::kExternal) {
    record.mutable_settings()->set_name(user.name);
    put_identity(user.identity, *record.mutable_identity());
    record.set_last_login_us(to_micros(user.last_login));
  } else {
    put_settings(user, *record.mutable_settings());
  }
  for (const UserKey& key : user.keys) {
    schema::KeyRecord& out = *record.add_keys();
    out.set_number(key.number);
    out.set_hash(bytes_of(key.hash));
    out.set_created_us(to_micros(key.created));
    out.set_used_us(to_micros(key.used));
    out.set_expires_us(expiry_micros(key.expires));
  }
  record.set_next_key(user.next_key);
  return record.SerializeAsString();
}

Result<void> check_rule(const Rule& rule) {
  if (rule.permission == Permission::kAdmin) {
    if (rule.names.empty()) return {};
    return fail(Errc::kInvalidArgument,
                "the permission 'admin' covers everything; it takes no name");
  }
  if (rule.permission == Permission::kImpersonate) {
    if (rule.names.empty()) return {};
    return fail(Errc::kInvalidArgument, "the permission 'impersonate' takes no name");
  }
  if (permission_name(rule.permission).empty()) {
    return fail(Errc::kInvalidArgument,
                "a permission must be read, write, manage, group, admin or impersonate");
  }
  std::string name = rule.names;
  // "app." and the empty string are valid prefixes, although they are not valid names.
  if (name.ends_with('*')) name.back() = 'x';
  if (name.contains('*')) {
    return fail(Errc::kInvalidArgument, "in a rule, '*' may only be the last character of a name");
  }
  if (rule.permission != Permission::kGroup && is_internal_stream(rule.names) &&
      !rule.reads_audit_log()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is internal; only the permission 'admin' covers it", rule.names));
  }
  return check_name(rule.permission == Permission::kGroup ? "consumer group" : "stream", name);
}

bool is_administrator(const User& user) {
  return user.kind == UserKind::kLocal && user.may(Permission::kAdmin, {}) &&
         std::ranges::any_of(user.keys, [](const UserKey& key) { return !key.expires; });
}

bool is_expired_key(const UserKey& key, WallTime now) { return key.expires && *key.expires <= now; }

void drop_expired_keys(User& user, WallTime now) {
  std::erase_if(user.keys, [now](const UserKey& key) { return is_expired_key(key, now); });
}

// True for an external user with no valid key and no login for `period`.
bool is_idle_user(const User& user, WallTime now, Duration period) {
  return user.kind == UserKind::kExternal && user.last_login <= now - period &&
         std::ranges::all_of(user.keys,
                             [now](const UserKey& key) { return is_expired_key(key, now); });
}

bool role_matches(const User& role, const ExternalIdentity& identity) {
  return std::ranges::any_of(role.matches, [&identity](const RoleMatch& match) {
    return identity.find_claim(match) != nullptr;
  });
}

// Gives an external user the rules of all its roles, and the most generous of their quotas.
// `candidates` is sorted by name, and includes every role that matches.
void derive_from_roles(const std::vector<const User*>& candidates, User& user) {
  user.roles.clear();
  user.rules.clear();
  user.write_rate = user.read_rate = user.search_cpu = 0;
  user.max_shards.reset();
  for (const User* const role : candidates) {
    if (!role_matches(*role, user.identity)) continue;
    const bool first = user.roles.empty();
    const auto widen = [first](auto& quota, auto other) {
      quota = !first && (quota == 0 || other == 0) ? 0 : std::max(quota, other);
    };
    widen(user.write_rate, role->write_rate);
    widen(user.read_rate, role->read_rate);
    widen(user.search_cpu, role->search_cpu);
    if (first || role->max_shards.value_or(kDefaultMaxShards) >
                     user.max_shards.value_or(kDefaultMaxShards)) {
      user.max_shards = role->max_shards;
    }
    user.roles.push_back(role->name);
    user.rules.insert(user.rules.end(), role->rules.begin(), role->rules.end());
  }
  std::ranges::sort(user.rules, {},
                    [](const Rule& rule) { return std::tie(rule.permission, rule.names); });
  user.rules.erase(std::ranges::unique(user.rules).begin(), user.rules.end());
}

// Returns the roles that can match `user` after the role `changed` was added, set or removed.
// Matching all 1,000 roles again for each of 9,000 users would stall the reactor of every node.
std::vector<const User*> candidate_roles(const AccessTable& table, const User& user,
                                         std::string_view changed) {
  std::vector<const User*> roles;
  for (const std::string& name : user.roles) {
    if (name != changed) roles.push_back(&table.at(name));
  }
  if (table.contains(changed)) roles.push_back(&table.at(changed));
  std::ranges::sort(roles, {}, &User::name);
  return roles;
}

Result<void> require_local_user(const User& user) {
  if (user.kind == UserKind::kLocal) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("user '{}' logs in through '{}', and gets its permissions from roles: {}",
                          user.name, user.identity.provider, user.grant_command()));
}

std::unexpected<Error> no_users_error() {
  return fail(Errc::kInvalidArgument,
              "the cluster has no users yet; add an administrator first: logctl users add NAME "
              "--admin");
}

std::unexpected<Error> no_such_entry(std::string_view what, std::string_view name) {
  // The name may contain anything, so only a valid one is repeated.
  return fail(Errc::kNotFound, check_name(what, name)
                                   ? fmt::format("there is no {} '{}'", what, name)
                                   : fmt::format("there is no such {}", what));
}

}  // namespace

Result<void> check_user(const User& user) {
  const std::string_view what = user.kind == UserKind::kRole ? "role" : "user";
  TRY(check_new_name(what, user.name));
  // See Caller::kNode and Caller::kAnonymous.
  if (user.name.starts_with("__")) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("{} names that begin with '__' are reserved for Lignum itself; choose another",
                    what));
  }
  if (user.kind == UserKind::kRole && user.name.size() > kRoleNameBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a role name has at most {} characters", kRoleNameBytesMax));
  }
  if (user.kind == UserKind::kRole && user.may(Permission::kImpersonate, {})) {
    return fail(Errc::kInvalidArgument, "only a local user can have the permission 'impersonate'");
  }
  std::size_t bytes = user.name.size();
  for (const RoleMatch& match : user.matches) bytes += match.text().size() + kRuleBytes;
  if (user.kind == UserKind::kExternal) {
    for (const Claim& claim : user.identity.claims) {
      bytes += claim.name.size() + claim.value.size() + kRuleBytes;
    }
    if (bytes <= kUserBytesMax) return check_identity(user.identity);
    return fail(Errc::kPermissionDenied,
                fmt::format("the claims of '{}' that roles match take {} bytes; the limit is {}",
                            user.name, bytes, kUserBytesMax));
  }
  for (const Rule& rule : user.rules) {
    TRY(check_rule(rule));
    bytes += rule.names.size() + kRuleBytes;
  }
  if (bytes <= kUserBytesMax) return {};
  return fail(Errc::kInvalidArgument, fmt::format("the rules of {} '{}' take {} bytes; the limit "
                                                  "is {}. Use name prefixes, such as 'app-*'",
                                                  what, user.name, bytes, kUserBytesMax));
}

bool has_expired_state(const User& user, WallTime now) {
  return is_idle_user(user, now, kExternalUserRetention) ||
         std::ranges::any_of(user.keys, [now](const UserKey& key) {
           return is_expired_key(key, now - kExpiredKeyRetention);
         });
}

Error no_role_error(const ExternalIdentity& identity, std::string_view reason) {
  // The logs truncate long messages, so the reason precedes the advice.
  return {Errc::kPermissionDenied,
          fmt::format("'{}' (subject '{}') has no role in this cluster{}{}; an administrator can "
                      "grant one with: logctl roles set ROLE --match '{}:CLAIM=VALUE'",
                      identity.display_name, identity.subject, reason.empty() ? "" : ": ", reason,
                      identity.provider)};
}

bool is_superseded(const AccessTable& users, const ExternalIdentity& identity) {
  const User* const user = users.find_external(identity);
  return user != nullptr && identity.issued && identity.issued < user->identity.issued;
}

Result<ExternalIdentity> identity_after_login(const AccessTable& users, ExternalIdentity identity) {
  const User* const user = users.find_external(identity);
  if (user == nullptr || !is_superseded(users, identity)) return identity;
  // The pods of one service account present tokens of many ages, so age alone is no reason to
  // refuse.
  ExternalIdentity newest = user->identity;
  if (!newest.newest_claims.empty()) newest.claims = std::exchange(newest.newest_claims, {});
  bool has_all_roles = true;
  ExternalIdentity allowed = identity;
  for (const User* const role : users.roles()) {
    if (role_matches(*role, newest)) {
      has_all_roles = has_all_roles && role_matches(*role, identity);
    } else {
      drop_matching_claims(*role, allowed);
    }
  }
  if (!has_all_roles)
    newest.newest_claims = std::exchange(newest.claims, std::move(allowed.claims));
  if (!users.matched_claims(newest).empty()) return newest;
  return fail(
      Errc::kUnauthenticated,
      fmt::format(
          "a newer token or login has changed the roles of '{}'; get a new token from the provider",
          user->name));
}

Result<void> UserTable::apply(const schema::MetaCommand& command, WallTime now) {
  if (command.has_add_user()) return add(command.add_user(), now);
  if (command.has_set_user()) return set(command.set_user().user());
  if (command.has_remove_user()) return remove(command.remove_user().name());
  if (command.has_add_key()) return add_key(command.add_key(), now);
  if (command.has_remove_key()) {
    return remove_key(command.remove_key().user(), command.remove_key().number());
  }
  if (command.has_note_key_use()) {
    return note_key_use(command.note_key_use().user(), command.note_key_use().number(), now);
  }
  if (command.has_add_role()) return add_role(command.add_role(), now);
  if (command.has_set_role()) return set_role(command.set_role());
  if (command.has_remove_role()) return remove_role(command.remove_role());
  if (command.has_add_provider()) return add_provider(command.add_provider());
  if (command.has_set_provider()) return set_provider(command.set_provider());
  if (command.has_remove_provider()) return remove_provider(command.remove_provider());
  if (command.has_log_in()) return log_in(command.log_in(), now);
  if (command.has_remove_expired_us()) {
    return remove_expired(wall_time(std::max<std::int64_t>(command.remove_expired_us(), 0)));
  }
  return fail(Errc::kInternal, "the command is not about users");
}

Result<void> UserTable::add(const schema::AddUser& command, WallTime now) {
  User user = read_settings(command.user());
  TRY(check_user(user));
  TRY(check_name_is_free(user.name));
  TRY(check_proxy_name(user));
  TRY_ASSIGN(hash, read_hash(command.key_hash()));
  user.keys.push_back({.number = user.next_key++,
                       .hash = hash,
                       .created = now,
                       .expires = read_expiry(command.expires_us())});
  if (users_.empty() && !is_administrator(user)) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("the first user must be an administrator{}, because all clients must log "
                    "in from then on: logctl users add {} --admin",
                    command.expires_us() == 0 ? "" : " with a permanent key", user.name));
  }
  TRY(make_room(now));
  put(std::move(user));
  return {};
}

Result<void> UserTable::set(const schema::UserSettings& settings) {
  User user = read_settings(settings);
  TRY(check_user(user));
  TRY_ASSIGN(before, find(user.name));
  TRY(require_local_user(before));
  TRY(check_proxy_name(user));
  user.keys = std::move(before.keys);
  user.next_key = before.next_key;
  TRY(check_last_administrator(user, is_administrator(user)));
  if (is_proxy(user.name) && !user.may(Permission::kImpersonate, {})) remove_users_of(user.name);
  put(std::move(user));
  return {};
}

Result<void> UserTable::remove(std::string_view name) {
  TRY_ASSIGN(user, find(name));
  if (user.kind == UserKind::kLocal) TRY(check_last_administrator(user, false));
  if (is_proxy(name)) remove_users_of(name);
  erase(user);
  return {};
}

Result<void> UserTable::add_key(const schema::AddKey& command, WallTime now) {
  TRY_ASSIGN(user, find(command.user()));
  TRY(require_local_user(user));
  if (user.keys.size() >= kKeysPerUserMax) drop_expired_keys(user, now);
  if (user.keys.size() >= kKeysPerUserMax) {
    return fail(
        Errc::kOverloaded,
        fmt::format("user '{}' has {} keys; remove one first: logctl users keys rm {} NUMBER",
                    user.name, user.keys.size(), user.name));
  }
  TRY_ASSIGN(hash, read_hash(command.key_hash()));
  user.keys.push_back({.number = user.next_key++,
                       .hash = hash,
                       .created = now,
                       .expires = read_expiry(command.expires_us())});
  put(std::move(user));
  return {};
}

Result<void> UserTable::remove_key(std::string_view name, std::uint32_t number) {
  TRY_ASSIGN(user, find(name));
  if (std::erase_if(user.keys, [&](const UserKey& key) { return key.number == number; }) == 0) {
    return fail(Errc::kNotFound, fmt::format("user '{}' has no key {}", name, number));
  }
  if (user.kind == UserKind::kLocal) TRY(check_last_administrator(user, is_administrator(user)));
  put(std::move(user));
  return {};
}

Result<void> UserTable::note_key_use(std::string_view name, std::uint32_t number, WallTime now) {
  TRY_ASSIGN(user, find(name));
  const auto key = std::ranges::find(user.keys, number, &UserKey::number);
  const WallTime used = now - now.time_since_epoch() % kKeyUseStep;
  if (key == user.keys.end() || key->used >= used) return {};
  key->used = used;
  put(std::move(user));
  return {};
}

Result<void> UserTable::add_role(const schema::UserSettings& settings, WallTime now) {
  TRY_ASSIGN(role, read_role(settings));
  if (users_.empty()) return no_users_error();
  TRY(check_name_is_free(role.name));
  TRY(check_matches(role, {}));
  if (users_.roles().size() >= kRolesMax) {
    return fail(Errc::kOverloaded, fmt::format("role limit reached ({} roles)", kRolesMax));
  }
  TRY(make_room(now));
  put(role);
  update_members(role);
  return {};
}

Result<void> UserTable::set_role(const schema::UserSettings& settings) {
  TRY_ASSIGN(role, read_role(settings));
  TRY_ASSIGN(before, find_role(role.name));
  TRY(check_matches(role, before.matches));
  put(role);
  update_members(role);
  return {};
}

Result<void> UserTable::remove_role(std::string_view name) {
  TRY_ASSIGN(role, find_role(name));
  erase(role);
  update_members(role);
  return {};
}

Result<void> UserTable::add_provider(const schema::ProviderRecord& record) {
  TRY_ASSIGN(provider, read_provider(record));
  if (users_.empty()) return no_users_error();
  if (users_.providers().contains(provider.name)) {
    return fail(Errc::kAlreadyExists,
                fmt::format("provider '{0}' exists already; change it with: logctl sso set {0}",
                            provider.name));
  }
  if (is_proxy(provider.name)) {
    return fail(Errc::kAlreadyExists,
                fmt::format("'{}' is the name of a proxy; choose another", provider.name));
  }
  if (users_.providers().size() >= kProvidersMax) {
    return fail(Errc::kOverloaded,
                fmt::format("provider limit reached ({} providers)", kProvidersMax));
  }
  return put_provider(std::move(provider));
}

Result<void> UserTable::set_provider(const schema::ProviderRecord& record) {
  TRY_ASSIGN(provider, read_provider(record));
  const auto before = users_.providers().find(provider.name);
  if (before == users_.providers().end()) return no_such_entry("provider", provider.name);
  if (before->second->issuer == provider.issuer) return put_provider(std::move(provider));
  return fail(Errc::kInvalidArgument,
              "the issuer of a provider cannot change, because subjects are unique only within an "
              "issuer; remove the provider and add it again");
}

Result<void> UserTable::put_provider(Provider provider) {
  for (const auto& [name, other] : users_.providers()) {
    if (name == provider.name || provider.audience.empty()) continue;
    if (other->issuer != provider.issuer || other->audience != provider.audience) continue;
    return fail(Errc::kAlreadyExists,
                fmt::format("provider '{}' has the same issuer and audience", name));
  }
  const std::string name = provider.name;
  changed_.insert(std::string(kProviderKeyPrefix) + name);
  users_.providers()[name] = std::make_shared<const Provider>(std::move(provider));
  table_ = nullptr;
  return {};
}

Result<void> UserTable::remove_provider(std::string_view name) {
  if (users_.providers().erase(std::string(name)) == 0) return no_such_entry("provider", name);
  changed_.insert(std::string(kProviderKeyPrefix).append(name));
  table_ = nullptr;
  remove_users_of(name);
  return {};
}

Result<void> UserTable::log_in(const schema::LogIn& command, WallTime now) {
  ExternalIdentity identity = read_identity(command.identity());
  TRY(check_identity(identity));
  // The provider may have been replaced since the node verified the identity.
  const auto provider = users_.providers().find(identity.provider);
  const bool trusted = provider != users_.providers().end()
                           ? provider->second->issuer == command.issuer()
                           : command.issuer().empty() && is_proxy(identity.provider);
  if (!trusted) return fail(Errc::kUnauthenticated, "the provider or proxy has been removed");
  const User* const existing_user = users_.find_external(identity);
  const bool is_new = existing_user == nullptr;
  User user = is_new ? User{.name = identity.user_name(command.issuer()),
                            .rules = {},
                            .keys = {},
                            .kind = UserKind::kExternal}
                     : *existing_user;
  TRY_ASSIGN(stored, identity_after_login(users_, std::move(identity)));
  user.identity = std::move(stored);
  user.last_login = now;
  derive_from_roles(users_.roles(), user);
  if (!is_new && user.identity.issued && user.identity.claims.empty()) {
    // The user is kept for its time of issue, without which an older token would bring it back.
    user.keys.clear();
    put(std::move(user));
    return {};
  }
  if (user.roles.empty()) return std::unexpected(no_role_error(user.identity));
  TRY(check_user(user));
  if (!command.key_hash().empty()) {
    TRY_ASSIGN(hash, read_hash(command.key_hash()));
    drop_expired_keys(user, now);
    if (user.keys.size() >= kKeysPerUserMax) user.keys.erase(user.keys.begin());
    user.keys.push_back({.number = user.next_key++,
                         .hash = hash,
                         .created = now,
                         .expires = wall_time(command.expires_us())});
  }
  if (is_new) {
    TRY(check_name_is_free(user.name));
    TRY(make_room(now));
  }
  put(std::move(user));
  return {};
}

Result<void> UserTable::remove_expired(WallTime now) {
  // The snapshot keeps the users alive while the table changes.
  const auto before = table();
  for (const auto& [name, user] : *before) {
    if (is_idle_user(user, now, kExternalUserRetention)) {
      erase(user);
    } else if (has_expired_state(user, now)) {
      User changed = user;
      drop_expired_keys(changed, now - kExpiredKeyRetention);
      put(std::move(changed));
    }
  }
  return {};
}

void UserTable::update_members(const User& role) {
  const auto before = table();
  for (const auto& [name, user] : *before) {
    if (user.kind != UserKind::kExternal) continue;
    if (!role_matches(role, user.identity) && !std::ranges::binary_search(user.roles, role.name)) {
      continue;
    }
    User member = user;
    derive_from_roles(candidate_roles(users_, user, role.name), member);
    // Its stored pair is unchanged.
    users_.put(std::move(member));
    table_ = nullptr;
  }
}

void UserTable::remove_users_of(std::string_view provider) {
  const auto before = table();
  for (const auto& [name, user] : *before) {
    if (user.kind == UserKind::kExternal && user.identity.provider == provider) erase(user);
  }
}

Result<void> UserTable::make_room(WallTime now) {
  if (users_.size() < kUsersMax) return {};
  const User* oldest = nullptr;
  for (const auto& [name, user] : users_) {
    if (!is_idle_user(user, now, 2 * kLastLoginStep)) continue;
    if (oldest == nullptr || user.last_login < oldest->last_login) oldest = &user;
  }
  if (oldest == nullptr) {
    return fail(Errc::kOverloaded, fmt::format("user limit reached ({} users)", users_.size()));
  }
  erase(*oldest);
  return {};
}

Result<User> UserTable::find(std::string_view name) const {
  const auto found = users_.find(name);
  if (found == users_.end()) return no_such_entry("user", name);
  if (found->second.kind != UserKind::kRole) return found->second;
  return fail(Errc::kNotFound, fmt::format("'{}' is a role; see 'logctl roles --help'", name));
}

Result<User> UserTable::find_role(std::string_view name) const {
  const auto found = users_.find(name);
  if (found != users_.end() && found->second.kind == UserKind::kRole) return found->second;
  return no_such_entry("role", name);
}

bool UserTable::is_proxy(std::string_view name) const {
  const auto found = users_.find(name);
  return found != users_.end() && found->second.may(Permission::kImpersonate, {});
}

Result<void> UserTable::check_name_is_free(const std::string& name) const {
  const auto found = users_.find(name);
  if (found == users_.end()) return {};
  return fail(Errc::kAlreadyExists,
              fmt::format("{} '{}' exists already; change it with: {}",
                          found->second.kind == UserKind::kRole ? "role" : "user", name,
                          found->second.grant_command()));
}

Result<void> UserTable::check_proxy_name(const User& user) const {
  if (!user.may(Permission::kImpersonate, {})) return {};
  if (!users_.providers().contains(user.name) && user.name.size() <= kRoleNameBytesMax) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("the name of a user with the permission 'impersonate' must differ from "
                          "those of the providers, and have at most {} characters",
                          kRoleNameBytesMax));
}

Result<void> UserTable::check_matches(const User& role,
                                      const std::vector<RoleMatch>& before) const {
  for (const RoleMatch& match : role.matches) {
    if (users_.providers().contains(match.provider) || is_proxy(match.provider)) continue;
    if (std::ranges::find(before, match) != before.end()) continue;
    return fail(Errc::kNotFound,
                fmt::format("'{}' is neither a provider nor a user with the permission "
                            "'impersonate'; 'logctl sso ls' lists the providers",
                            match.provider));
  }
  return {};
}

Result<void> UserTable::check_last_administrator(const User& user, bool stays) const {
  const auto other = [&](const auto& each) {
    return each.first != user.name && is_administrator(each.second);
  };
  if (stays || std::ranges::any_of(users_, other)) return {};
  return fail(
      Errc::kInvalidArgument,
      fmt::format("user '{}' is the only administrator with a permanent key; create another one "
                  "first: logctl users add NAME --admin",
                  user.name));
}

void UserTable::put(User user) {
  changed_.insert(user_pair_key(user));
  users_.put(std::move(user));
  table_ = nullptr;
}

void UserTable::erase(const User& user) {
  changed_.insert(user_pair_key(user));
  users_.erase(user.name);
  table_ = nullptr;
}

std::shared_ptr<const AccessTable> UserTable::table() const {
  if (table_ == nullptr) table_ = std::make_shared<const AccessTable>(users_);
  return table_;
}

void UserTable::take_changes(std::vector<storage::StateWrite>& writes) {
  for (const std::string& key : std::exchange(changed_, {})) {
    const std::string_view name = std::string_view(key).substr(key.front() == kUserKey ? 1 : 2);
    std::optional<std::string> value;
    if (key.starts_with(kProviderKeyPrefix)) {
      const auto found = users_.providers().find(name);
      if (found != users_.providers().end()) {
        value = provider_record(*found->second).SerializeAsString();
      }
    } else if (const auto found = users_.find(name);
               found != users_.end() && user_pair_key(found->second) == key) {
      value = user_record(found->second);
    }
    writes.push_back({.key = key, .value = std::move(value)});
  }
}

void UserTable::for_each_sso(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  for (const auto& [name, provider] : users_.providers()) {
    visit(std::string(kProviderKeyPrefix) + name, provider_record(*provider).SerializeAsString());
  }
  for (const User* const role : users_.roles()) visit(user_pair_key(*role), user_record(*role));
}

void UserTable::for_each(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  for (const auto& [name, user] : users_) {
    if (user.kind != UserKind::kRole) visit(user_pair_key(user), user_record(user));
  }
}

Result<void> UserTable::restore_provider(std::string_view key, std::string_view value) {
  schema::ProviderRecord record;
  const bool parsed = parse_proto(record, value);
  auto provider = read_provider(record);
  if (!parsed || !provider || key.substr(kProviderKeyPrefix.size()) != record.name() ||
      users_.providers().contains(record.name()) || users_.providers().size() >= kProvidersMax) {
    return fail(Errc::kCorrupt, "the record of a provider cannot be read");
  }
  users_.providers()[record.name()] = std::make_shared<const Provider>(*std::move(provider));
  table_ = nullptr;
  return {};
}

Result<void> UserTable::restore(std::string_view key, std::string_view value) {
  if (key.starts_with(kProviderKeyPrefix)) return restore_provider(key, value);
  schema::UserRecord record;
  if (!parse_proto(record, value)) {
    return fail(Errc::kCorrupt, "the record of a user cannot be read");
  }
  User user = read_settings(record.settings());
  if (key.starts_with(kRoleKeyPrefix)) {
    auto role = read_role(record.settings());
    if (!role || !record.keys().empty() || users_.roles().size() >= kRolesMax) {
      return fail(Errc::kCorrupt, "the record of a role is out of bounds");
    }
    user = *std::move(role);
  } else if (record.has_identity()) {
    user.kind = UserKind::kExternal;
    user.identity = read_identity(record.identity());
    user.last_login = wall_time(record.last_login_us());
    // The keys of the roles sort first.
    derive_from_roles(users_.roles(), user);
  }
  user.next_key = record.next_key();
  bool valid = key == user_pair_key(user) && check_user(user) && !users_.contains(user.name) &&
               users_.size() < kUsersMax && user.next_key < kKeyNumbersMax &&
               record.keys().size() <= static_cast<int>(kKeysPerUserMax);
  for (const schema::KeyRecord& each : record.keys()) {
    const auto hash = read_hash(each.hash());
    valid = valid && hash && each.number() < user.next_key;
    if (!valid) break;
    user.keys.push_back({.number = each.number(),
                         .hash = *hash,
                         .created = wall_time(each.created_us()),
                         .used = wall_time(each.used_us()),
                         .expires = read_expiry(each.expires_us())});
  }
  if (!valid) return fail(Errc::kCorrupt, "the record of a user is out of bounds");
  users_.put(std::move(user));
  table_ = nullptr;
  return {};
}

Payload encode_add_user(const User& user, const net::KeyHash& first_key,
                        std::optional<WallTime> expires) {
  schema::MetaCommand out;
  put_settings(user, *out.mutable_add_user()->mutable_user());
  out.mutable_add_user()->set_key_hash(bytes_of(first_key));
  out.mutable_add_user()->set_expires_us(expiry_micros(expires));
  return payload_of(out);
}

Payload encode_set_user(const User& user) {
  schema::MetaCommand out;
  put_settings(user, *out.mutable_set_user()->mutable_user());
  return payload_of(out);
}

Payload encode_remove_user(std::string_view name) {
  schema::MetaCommand out;
  out.mutable_remove_user()->set_name(std::string(name));
  return payload_of(out);
}

Payload encode_add_key(std::string_view user, const net::KeyHash& key,
                       std::optional<WallTime> expires) {
  schema::MetaCommand out;
  out.mutable_add_key()->set_user(std::string(user));
  out.mutable_add_key()->set_key_hash(bytes_of(key));
  out.mutable_add_key()->set_expires_us(expiry_micros(expires));
  return payload_of(out);
}

Payload encode_remove_key(std::string_view user, std::uint32_t number) {
  schema::MetaCommand out;
  out.mutable_remove_key()->set_user(std::string(user));
  out.mutable_remove_key()->set_number(number);
  return payload_of(out);
}

Payload encode_note_key_use(std::string_view user, std::uint32_t number) {
  schema::MetaCommand out;
  out.mutable_note_key_use()->set_user(std::string(user));
  out.mutable_note_key_use()->set_number(number);
  return payload_of(out);
}

Payload encode_add_role(const User& role) {
  schema::MetaCommand out;
  put_settings(role, *out.mutable_add_role());
  return payload_of(out);
}

Payload encode_set_role(const User& role) {
  schema::MetaCommand out;
  put_settings(role, *out.mutable_set_role());
  return payload_of(out);
}

Payload encode_remove_role(std::string_view name) {
  schema::MetaCommand out;
  out.set_remove_role(std::string(name));
  return payload_of(out);
}

Payload encode_add_provider(const Provider& provider) {
  schema::MetaCommand out;
  *out.mutable_add_provider() = provider_record(provider);
  return payload_of(out);
}

Payload encode_set_provider(const Provider& provider) {
  schema::MetaCommand out;
  *out.mutable_set_provider() = provider_record(provider);
  return payload_of(out);
}

Payload encode_remove_provider(std::string_view name) {
  schema::MetaCommand out;
  out.set_remove_provider(std::string(name));
  return payload_of(out);
}

Payload encode_log_in(const ExternalIdentity& identity, std::string_view issuer,
                      const UserKey* key) {
  schema::MetaCommand out;
  schema::LogIn& body = *out.mutable_log_in();
  put_identity(identity, *body.mutable_identity());
  body.set_issuer(std::string(issuer));
  if (key == nullptr) return payload_of(out);
  body.set_key_hash(bytes_of(key->hash));
  body.set_expires_us(expiry_micros(key->expires));
  return payload_of(out);
}

Payload encode_remove_expired(WallTime now) {
  schema::MetaCommand out;
  out.set_remove_expired_us(to_micros(now));
  return payload_of(out);
}

}  // namespace lignum::server
