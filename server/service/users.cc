
#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include <fmt/format.h>
#include <set>
#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/base/stream_validation.h"
#include "server/group/meta/meta_group.h"
#include "server/group/metadata_cache.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/node_handlers.h"
#include "server/service/request_handlers.h"
#include "server/sso/jwt.h"
#include "server/state/meta/user_table.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

namespace {

// Bytes of users in one reply, whose header has 256 KiB.
constexpr std::size_t kPageBytesMax = std::size_t{128} << 10;
constexpr Duration kKeyLifetimeMax = 3650 * kDay;

void encode_user(const User& user, wire::User& out) {
  out.set_name(user.name);
  for (const Rule& rule : user.rules) {
    wire::Rule& encoded = *out.add_rules();
    encoded.set_permission(std::string(permission_name(rule.permission)));
    encoded.set_names(rule.names);
  }
  for (const UserKey& key : user.keys) {
    wire::UserKey& encoded = *out.add_keys();
    encoded.set_number(key.number);
    encoded.set_created_us(to_micros(key.created));
    encoded.set_used_us(to_micros(key.used));
    encoded.set_fingerprint(net::key_fingerprint(key.hash));
    if (key.expires) encoded.set_expires_us(to_micros(*key.expires));
  }
  out.set_write_rate(user.write_rate);
  out.set_read_rate(user.read_rate);
  out.set_search_cpu(user.search_cpu);
  if (user.max_shards) out.set_max_shards(*user.max_shards);
  for (const RoleMatch& match : user.matches) out.add_matches(match.text());
  if (user.kind != UserKind::kExternal) return;
  // The rules of many roles may not fit into a reply.
  if (out.ByteSizeLong() > kPageBytesMax / 2) out.clear_rules();
  wire::ExternalUser& external = *out.mutable_external();
  external.set_provider(user.identity.provider);
  external.set_subject(user.identity.subject);
  external.set_display_name(user.identity.display_name);
  for (const std::string& role : user.roles) external.add_roles(role);
  external.set_last_login_us(to_micros(user.last_login));
}

void encode_provider(const Provider& provider, wire::Provider& out) {
  out.set_name(provider.name);
  out.set_issuer(provider.issuer);
  out.set_client_id(provider.client_id);
  out.set_audience(provider.audience);
  out.set_scopes(provider.scopes);
  out.set_label(provider.display_name);
  out.set_session_ms(static_cast<std::uint64_t>(to_millis(provider.session)));
  out.set_confidential(!provider.client_secret.empty());
  out.set_static_keys(!provider.jwks.empty());
  out.set_client_auth(provider.client_auth);
  out.set_device_client_id(provider.device_client_id);
  out.set_device_confidential(!provider.device_client_secret.empty());
}

// Returns `provider` with the settings that are present in `given`.
Result<Provider> decode_provider(const wire::Provider& given, Provider provider) {
  provider.name = given.name();
  if (given.has_issuer()) provider.issuer = given.issuer();
  if (given.has_client_id()) provider.client_id = given.client_id();
  if (given.has_client_secret()) provider.client_secret = given.client_secret();
  if (given.has_audience()) provider.audience = given.audience();
  if (given.has_scopes()) provider.scopes = given.scopes();
  if (given.has_jwks()) provider.jwks = given.jwks();
  if (given.has_label()) provider.display_name = given.label();
  if (given.has_client_auth()) provider.client_auth = given.client_auth();
  if (given.has_device_client_id()) provider.device_client_id = given.device_client_id();
  if (given.has_device_client_secret())
    provider.device_client_secret = given.device_client_secret();
  if (given.has_session_ms()) {
    const auto too_long = static_cast<std::uint64_t>(to_millis(kSessionMax)) + 1;
    provider.session = std::chrono::milliseconds(std::min(given.session_ms(), too_long));
  }
  TRY(check_provider(provider));
  if (!given.jwks().empty()) TRY(sso::KeySet::parse(given.jwks()));
  return provider;
}

Result<User> decode_user(const wire::User& user, UserKind kind = UserKind::kLocal) {
  User out{.name = user.name(),
           .rules = {},
           .keys = {},
           .write_rate = user.write_rate(),
           .read_rate = user.read_rate(),
           .search_cpu = user.search_cpu(),
           .max_shards = user.has_max_shards() ? std::optional(user.max_shards()) : std::nullopt,
           .kind = kind};
  if (kind != UserKind::kRole && !user.matches().empty()) {
    return fail(Errc::kInvalidArgument, "only a role can have matches");
  }
  for (const std::string& text : user.matches()) {
    TRY_ASSIGN(match, RoleMatch::parse(text));
    out.matches.push_back(std::move(match));
  }
  std::set<std::pair<Permission, std::string_view>> seen;
  for (const wire::Rule& encoded : user.rules()) {
    const auto permission = parse_permission(encoded.permission());
    if (!permission) {
      return fail(Errc::kInvalidArgument,
                  "a permission must be read, write, manage, group, admin or impersonate");
    }
    Rule rule{.permission = *permission, .names = encoded.names()};
    // A rule that is given twice counts once.
    if (seen.emplace(*permission, encoded.names()).second) out.rules.push_back(std::move(rule));
  }
  TRY(check_user(out));
  return out;
}

// What a request changes: the command, the user whose state the reply shows, and the new key.
struct Change {
  Payload command;
  std::string user;
  std::string key{};
  // Replaces `user` for a login, because the name of a new external user is not known yet.
  std::optional<ExternalIdentity> identity{};
};

Result<std::optional<WallTime>> key_expiry(const wire::UsersRequest& request,
                                           const Router& router) {
  if (request.key_lifetime_ms() == 0) return std::nullopt;
  if (request.key_lifetime_ms() > static_cast<std::uint64_t>(to_millis(kKeyLifetimeMax))) {
    return fail(Errc::kInvalidArgument, "a key that expires lasts at most 3650d");
  }
  return router.now().wall + static_cast<std::int64_t>(request.key_lifetime_ms()) * kMillisecond;
}

// Returns the request's key for `user`, or else a generated one.
Result<std::string> new_key(const ServiceContext& context, const wire::UsersRequest& request,
                            std::string_view user) {
  if (!request.has_key()) return context.info.make_user_key();
  TRY(net::check_chosen_key(request.key()));
  // HTTP clients present only the key, so it must identify one user.
  const auto users = context.metadata.users();
  const User* const owner = users->find_by_key(net::hash_key(request.key()));
  if (owner == nullptr || owner->name == user) return request.key();
  return fail(Errc::kInvalidArgument,
              fmt::format("user '{}' already has this key; give each user its own", owner->name));
}

Result<Change> role_change(const wire::UsersRequest& request, const Router& router) {
  if (request.has_remove_role()) {
    TRY(check_name("role", request.remove_role()));
    return Change{.command = encode_remove_role(request.remove_role()), .user = {}};
  }
  const bool adds = request.has_add_role();
  TRY_ASSIGN(role, decode_user(adds ? request.add_role() : request.set_role(), UserKind::kRole));
  if (std::ranges::any_of(role.matches, &RoleMatch::is_domain)) {
    TRY(router.metadata().require_feature_level(kSsoExtensionsLevel, "a match of a domain"));
  }
  return Change{.command = adds ? encode_add_role(role) : encode_set_role(role), .user = role.name};
}

Result<Change> provider_change(const wire::UsersRequest& request, const Router& router) {
  if (request.has_remove_provider()) {
    TRY(check_name("provider", request.remove_provider()));
    return Change{.command = encode_remove_provider(request.remove_provider()), .user = {}};
  }
  const wire::Provider& given =
      request.has_add_provider() ? request.add_provider() : request.set_provider();
  if (!given.client_auth().empty() || !given.device_client_id().empty()) {
    TRY(router.metadata().require_feature_level(kSsoExtensionsLevel,
                                                "--client-auth or --device-client-id"));
  }
  if (request.has_add_provider()) {
    TRY_ASSIGN(provider, decode_provider(given, {}));
    return Change{.command = encode_add_provider(provider), .user = {}};
  }
  const std::string& name = given.name();
  TRY(check_name("provider", name));
  const auto users = router.metadata().users();
  const auto before = users->providers().find(name);
  if (before == users->providers().end()) {
    return fail(Errc::kNotFound, fmt::format("there is no provider '{}'", name));
  }
  TRY_ASSIGN(provider, decode_provider(given, *before->second));
  return Change{.command = encode_set_provider(provider), .user = {}};
}

// Ends the sessions of a user whose latest login has matched no role.
Result<Change> demotion_change(const wire::ExternalLogin& login, const ExternalIdentity& identity,
                               const AccessTable& users) {
  const User* const user = users.find_external(identity);
  const auto provider = users.providers().find(identity.provider);
  const std::string issuer = provider == users.providers().end() ? "" : provider->second->issuer;
  if (user == nullptr || issuer != login.issuer()) return std::unexpected(no_role_error(identity));
  if (identity.issued)
    return Change{.command = encode_log_in(identity, issuer, nullptr), .user = {}};
  // Feature level 1 can only remove the user, and cannot tell whether a JWT predates its sessions.
  if (!login.wants_key() && !user->keys.empty()) return std::unexpected(no_role_error(identity));
  return Change{.command = encode_remove_user(user->name), .user = {}};
}

Result<Change> login_change(const wire::ExternalLogin& login, const ServiceContext& context) {
  ExternalIdentity identity{.provider = login.provider(),
                            .subject = login.subject(),
                            .display_name = login.display_name(),
                            .claims = {}};
  TRY(check_identity(identity));
  for (const auto& claim : login.claims()) {
    identity.claims.push_back({.name = claim.name(), .value = claim.value()});
  }
  std::ranges::sort(identity.claims);
  const auto users = context.metadata.users();
  if (context.metadata.feature_level() >= kSsoExtensionsLevel) {
    identity.issued = wall_time(login.issued_us());
    // A person's claims have just come from the provider, so they are the newest whatever its clock
    // says. With an equal time, the token that has set the stored claims could restore them.
    const User* const known = users->find_external(identity);
    if (login.wants_key() && known != nullptr && known->identity.issued >= identity.issued) {
      identity.issued = known->identity.issued.value_or(WallTime()) + kMillisecond;
    }
  }
  if (login.claims().empty()) return demotion_change(login, identity, *users);
  identity.claims = users->matched_claims(identity);
  // Everyone who has an account at the provider gets here, and must not cause a write.
  if (identity.claims.empty()) return std::unexpected(no_role_error(identity));
  const auto provider = users->providers().find(identity.provider);
  if (!login.wants_key() || provider == users->providers().end()) {
    return Change{.command = encode_log_in(identity, login.issuer(), nullptr),
                  .user = {},
                  .identity = identity};
  }
  std::string secret = context.info.make_user_key();
  const UserKey key{.hash = net::hash_key(secret),
                    .expires = context.router.now().wall + provider->second->session};
  return Change{.command = encode_log_in(identity, login.issuer(), &key),
                .user = {},
                .key = std::move(secret),
                .identity = identity};
}

// Returns the number of the key with which `user` has sent the request, or 0.
std::uint32_t key_of_call(const Call& call, const User& user) {
  if (call.caller.acts_for_others) return call.request.origin().key();
  const UserKey* const key = call.caller.login ? find_key(user, *call.caller.login) : nullptr;
  return key != nullptr ? key->number : 0;
}

Result<Change> logout_change(const Call& call, const AccessTable& users) {
  const User* const user = acting_user(users, call.caller);
  std::uint32_t number = call.request.users().log_out();
  if (number == 0 && user != nullptr) number = key_of_call(call, *user);
  if (user == nullptr || user->kind != UserKind::kExternal ||
      std::ranges::count(user->keys, number, &UserKey::number) == 0) {
    return fail(Errc::kNotFound, "the caller has no such session");
  }
  return Change{.command = encode_remove_key(user->name, number), .user = user->name};
}

Result<Change> change_of(const ServiceContext& context, const Call& call) {
  const wire::UsersRequest& request = call.request.users();
  TRY_ASSIGN(expires, key_expiry(request, context.router));
  using Body = wire::UsersRequest::ChangeCase;
  switch (request.change_case()) {
    case Body::kAdd: {
      TRY_ASSIGN(user, decode_user(request.add()));
      TRY_ASSIGN(key, new_key(context, request, user.name));
      return Change{.command = encode_add_user(user, net::hash_key(key), expires),
                    .user = user.name,
                    .key = std::move(key)};
    }
    case Body::kSet: {
      TRY_ASSIGN(user, decode_user(request.set()));
      return Change{.command = encode_set_user(user), .user = user.name};
    }
    case Body::kRemove:
      TRY(check_name("user", request.remove()));
      return Change{.command = encode_remove_user(request.remove()), .user = request.remove()};
    case Body::kAddKey: {
      TRY(check_name("user", request.add_key()));
      TRY_ASSIGN(key, new_key(context, request, request.add_key()));
      return Change{.command = encode_add_key(request.add_key(), net::hash_key(key), expires),
                    .user = request.add_key(),
                    .key = std::move(key)};
    }
    case Body::kRemoveKey: {
      const wire::KeyOfUser& key = request.remove_key();
      TRY(check_name("user", key.user()));
      return Change{.command = encode_remove_key(key.user(), key.number()), .user = key.user()};
    }
    case Body::kAddRole:
    case Body::kSetRole:
    case Body::kRemoveRole:
      return role_change(request, context.router);
    case Body::kAddProvider:
    case Body::kSetProvider:
    case Body::kRemoveProvider:
      return provider_change(request, context.router);
    case Body::kLogIn:
      return login_change(request.log_in(), context);
    case Body::kLogOut:
      return logout_change(call, *context.metadata.users());
    case Body::CHANGE_NOT_SET:
      break;
  }
  return fail(Errc::kUnsupported, "this node does not support the requested user change");
}

// Administrators see all users; others see only themselves and their own permissions.
ServiceReply list_of(const ServiceContext& context, const Caller& caller,
                     const wire::UsersRequest& request) {
  const std::string& after = request.after();
  ServiceReply result;
  wire::UsersReply& reply = *result.response.mutable_users();
  const auto table = context.metadata.users();
  const AccessTable& users = *table;
  const auto all = check_access(users, context.access, caller, Permission::kChangeUsers, {});
  if (!all) {
    const User* const self = acting_user(users, caller);
    if (self == nullptr || request.listing() != wire::UsersRequest::USERS)
      return failure(all.error());
    if (self->name > after) encode_user(*self, *reply.add_users());
    return result;
  }
  if (request.listing() == wire::UsersRequest::PROVIDERS) {
    for (const auto& [name, provider] : users.providers()) {
      encode_provider(*provider, *reply.add_providers());
    }
    reply.set_cluster_key(context.info.cluster_key());
    return result;
  }
  const bool lists_roles = request.listing() == wire::UsersRequest::ROLES;
  std::size_t bytes = 0;
  for (auto next = users.upper_bound(after); next != users.end(); ++next) {
    if ((next->second.kind == UserKind::kRole) != lists_roles) continue;
    wire::User& user = *reply.add_users();
    encode_user(next->second, user);
    bytes += user.ByteSizeLong();
    if (bytes <= kPageBytesMax || reply.users_size() == 1) continue;
    reply.mutable_users()->RemoveLast();
    reply.set_more(true);
    break;
  }
  return result;
}

void list_users(const ServiceContext& context, const Call& call, Respond respond) {
  context.router.when_current(
      call.deadline, [&context, caller = call.caller, request = call.request.users(),
                      respond = std::move(respond)](const Result<void>& current) mutable {
        respond(current ? list_of(context, caller, request) : failure(current.error()));
      });
}

ServiceReply preview_user_change(const ServiceContext& context, const wire::UsersRequest& request) {
  if (!request.has_set() && !request.has_set_role()) {
    return failure(Errc::kInvalidArgument, "only `set` and `set_role` have a dry run");
  }
  const Result<User> user = request.has_set() ? decode_user(request.set())
                                              : decode_user(request.set_role(), UserKind::kRole);
  if (!user) return failure(user.error());
  if (const auto key = new_key(context, request, user->name); !key) return failure(key.error());
  ServiceReply result;
  encode_user(*user, *result.response.mutable_users()->add_users());
  return result;
}

ServiceReply encode_changed(const Change& change, const std::string& cluster_key,
                            const MetadataCache::UsersPtr& users) {
  ServiceReply result;
  wire::UsersReply& reply = *result.response.mutable_users();
  const User* const external = change.identity ? users->find_external(*change.identity) : nullptr;
  const auto user = users->find(external != nullptr ? external->name : change.user);
  if (user != users->end()) encode_user(user->second, *reply.add_users());
  reply.set_key(change.key);
  reply.set_cluster_key(cluster_key);
  return result;
}

void propose_user_change(const ServiceContext& context, const Call& call, Respond respond) {
  auto change = change_of(context, call);
  if (!change) return respond(failure(change.error()));
  Payload command = std::move(change->command);
  auto reply = reply_with<MetadataCache::UsersPtr>(
      std::move(respond),
      std::bind_front(encode_changed, *std::move(change), context.info.cluster_key()));
  context.router.on_meta(call.audit, [command = std::move(command), deadline = call.deadline,
                                      reply = std::move(reply)](MetaGroup& meta) mutable {
    meta.change_users(std::move(command), deadline, std::move(reply));
  });
}

}  // namespace

void serve_users(const ServiceContext& context, const Call& call, Respond respond) {
  const wire::UsersRequest& request = call.request.users();
  if (request.change_case() == wire::UsersRequest::CHANGE_NOT_SET) {
    return list_users(context, call, std::move(respond));
  }
  if (request.dry_run()) return respond(preview_user_change(context, request));
  if (!request.has_set_provider() && !request.has_log_in() && !request.has_log_out() &&
      !request.has_key()) {
    return propose_user_change(context, call, std::move(respond));
  }
  // These commands are derived from the table, so it must be current.
  context.router.when_current(call.deadline, [&context, call, respond = std::move(respond)](
                                                 const Result<void>& current) mutable {
    if (!current) return respond(failure(current.error()));
    propose_user_change(context, call, std::move(respond));
  });
}

void remove_expired_users(const Router& router) {
  const WallTime now = router.now().wall;
  const auto users = router.metadata().users();
  const auto is_due = [now](const auto& entry) { return has_expired_state(entry.second, now); };
  if (std::ranges::none_of(*users, is_due)) return;
  // A follower refuses the command, and the next call repeats one that has failed.
  router.on_meta([now, deadline = router.now().monotonic + kDefaultDeadline](MetaGroup& meta) {
    meta.change_users(encode_remove_expired(now), deadline,
                      [](const std::expected<MetadataCache::UsersPtr, Refusal>& /*users*/) {});
  });
}

}  // namespace lignum::server
