#include "net/client/admin/access_admin.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <expected>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/client.h"
#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/format/feature_level.h"

namespace lignum::net {

namespace {

Result<CallResult> call_sso(Client& client, wire::UsersRequest body) {
  auto* const admin = dynamic_cast<AdminClient*>(&client);
  if (admin == nullptr) return fail(Errc::kUnsupported, "this client cannot manage single sign-on");
  wire::Request request;
  const wire::Provider& provider =
      body.has_add_provider() ? body.add_provider() : body.set_provider();
  // Version 1.0 would ignore these settings, and report success.
  if (provider.has_client_auth() || provider.has_device_client_id() ||
      provider.has_device_client_secret()) {
    request.set_min_feature_level(kSsoExtensionsLevel.value());
  }
  if (body.has_key()) request.set_min_feature_level(kChosenKeysLevel.value());
  *request.mutable_users() = std::move(body);
  const Retry retry = operation_of(request).retry;
  CallResult result = admin->send_request_async(std::move(request), std::nullopt, retry, {}).get();
  if (result.error) return std::unexpected(*result.error);
  return result;
}

Result<wire::UsersReply> send_sso_request(Client& client, wire::UsersRequest body) {
  TRY_ASSIGN(result, call_sso(client, std::move(body)));
  return std::move(*result.response.mutable_users());
}

// Returns the warning in the reply's payload.
Result<std::string> send_provider_change(Client& client, wire::UsersRequest change) {
  TRY_ASSIGN(result, call_sso(client, std::move(change)));
  return std::string(as_text(result.payload.bytes()));
}

Result<void> send_sso_change(Client& client, wire::UsersRequest change) {
  TRY(send_sso_request(client, std::move(change)));
  return {};
}

Result<NewKey> request_expiring_key(Client& client, wire::UsersRequest change,
                                    std::chrono::milliseconds lifetime) {
  if (lifetime.count() <= 0)
    return fail(Errc::kInvalidArgument, "a key's lifetime must be positive");
  change.set_key_lifetime_ms(static_cast<std::uint64_t>(lifetime.count()));
  TRY_ASSIGN(reply, send_sso_request(client, std::move(change)));
  return key_of(reply);
}

wire::Provider encode_provider(const ProviderSettings& provider) {
  wire::Provider out;
  out.set_name(provider.name);
  if (provider.issuer) out.set_issuer(*provider.issuer);
  if (provider.client_id) out.set_client_id(*provider.client_id);
  if (provider.client_secret) out.set_client_secret(*provider.client_secret);
  if (provider.client_auth) out.set_client_auth(*provider.client_auth);
  if (provider.device_client_id) out.set_device_client_id(*provider.device_client_id);
  if (provider.device_client_secret) out.set_device_client_secret(*provider.device_client_secret);
  if (provider.audience) out.set_audience(*provider.audience);
  if (provider.scopes) out.set_scopes(*provider.scopes);
  if (provider.jwks) out.set_jwks(*provider.jwks);
  if (provider.display_name) out.set_label(*provider.display_name);
  if (provider.session) out.set_session_ms(static_cast<std::uint64_t>(provider.session->count()));
  return out;
}

}  // namespace

wire::User encode_user(const User& user) {
  wire::User out;
  out.set_name(user.name);
  for (const AccessRule& rule : user.rules) {
    wire::Rule& encoded = *out.add_rules();
    encoded.set_permission(rule.permission);
    encoded.set_names(rule.names);
  }
  out.set_write_rate(user.write_rate);
  out.set_read_rate(user.read_rate);
  out.set_search_cpu(user.search_cpu);
  if (user.max_shards) out.set_max_shards(*user.max_shards);
  for (const std::string& match : user.matches) out.add_matches(match);
  return out;
}

User decode_user(const wire::User& user) {
  User out{.name = user.name(),
           .rules = {},
           .write_rate = user.write_rate(),
           .read_rate = user.read_rate(),
           .search_cpu = user.search_cpu(),
           .max_shards = user.has_max_shards() ? std::optional(user.max_shards()) : std::nullopt,
           .keys = {}};
  for (const wire::Rule& rule : user.rules())
    out.rules.emplace_back(rule.permission(), rule.names());
  for (const wire::UserKey& key : user.keys()) {
    out.keys.push_back({.number = key.number(),
                        .created = wall_time(key.created_us()),
                        .used = wall_time(key.used_us()),
                        .fingerprint = key.fingerprint()});
    if (key.expires_us() != 0) out.keys.back().expires = wall_time(key.expires_us());
  }
  out.matches.assign(user.matches().begin(), user.matches().end());
  if (!user.has_external()) return out;
  const wire::ExternalUser& external = user.external();
  out.external = User::External{.provider = external.provider(),
                                .subject = external.subject(),
                                .display_name = external.display_name(),
                                .roles = {external.roles().begin(), external.roles().end()},
                                .last_login = wall_time(external.last_login_us())};
  return out;
}

NewKey key_of(const wire::UsersReply& reply) {
  NewKey made{.key = reply.key(), .cluster_key = reply.cluster_key()};
  if (reply.users_size() != 1) return made;
  // The new key is the last one.
  const User user = decode_user(reply.users(0));
  if (!user.keys.empty()) made.expires = user.keys.back().expires;
  return made;
}

Result<NewKey> add_expiring_user(Client& client, const User& user,
                                 std::chrono::milliseconds lifetime) {
  wire::UsersRequest change;
  *change.mutable_add() = encode_user(user);
  return request_expiring_key(client, std::move(change), lifetime);
}

Result<NewKey> add_expiring_key(Client& client, std::string_view user,
                                std::chrono::milliseconds lifetime) {
  wire::UsersRequest change;
  change.set_add_key(std::string(user));
  return request_expiring_key(client, std::move(change), lifetime);
}

KeyChanges key_changes(const std::vector<User::Key>& stored, const std::set<std::string>& keys) {
  KeyChanges changes{.added = keys, .revoked = {}};
  for (const User::Key& key : stored) {
    const auto is_same = [&key](const std::string& wanted) {
      return !key.expires && key_fingerprint(hash_key(wanted)) == key.fingerprint;
    };
    if (std::erase_if(changes.added, is_same) == 0) changes.revoked.push_back(key.number);
  }
  return changes;
}

Result<void> put_user_with_keys(Client& client, const User& user,
                                const std::set<std::string>& keys) {
  TRY_ASSIGN(users, client.list_users());
  const auto stored = std::ranges::find(users, user.name, &User::name);
  bool exists = stored != users.end();
  const KeyChanges changes = key_changes(exists ? stored->keys : std::vector<User::Key>(), keys);
  // Settings that are as wanted are not set again, which would fill the audit log.
  if (exists && encode_user(*stored).SerializeAsString() != encode_user(user).SerializeAsString())
    TRY(client.set_user(user));
  // Keys are added first, so that the user is never locked out.
  for (const std::string& key : changes.added) {
    wire::UsersRequest change;
    change.set_key(key);
    if (std::exchange(exists, true)) {
      change.set_add_key(user.name);
    } else {
      *change.mutable_add() = encode_user(user);
    }
    TRY(send_sso_change(client, std::move(change)));
  }
  for (const std::uint32_t number : changes.revoked) TRY(client.remove_key(user.name, number));
  return {};
}

Result<std::vector<User>> list_roles(Client& client) {
  std::vector<User> roles;
  wire::UsersRequest request;
  request.set_listing(wire::UsersRequest::ROLES);
  for (bool more = true; more;) {
    TRY_ASSIGN(reply, send_sso_request(client, request));
    for (const wire::User& role : reply.users()) {
      // A faulty server could otherwise keep this loop running forever.
      if (role.name() <= request.after()) return fail(Errc::kProtocol, "the roles are not sorted");
      request.set_after(role.name());
      roles.push_back(decode_user(role));
    }
    more = reply.more() && reply.users_size() > 0;
  }
  return roles;
}

Result<ProviderList> list_providers(Client& client) {
  wire::UsersRequest request;
  request.set_listing(wire::UsersRequest::PROVIDERS);
  TRY_ASSIGN(reply, send_sso_request(client, request));
  ProviderList list{.providers = {}, .cluster_key = reply.cluster_key()};
  for (const wire::Provider& provider : reply.providers()) {
    list.providers.push_back({.name = provider.name(),
                              .issuer = provider.issuer(),
                              .client_id = provider.client_id(),
                              .audience = provider.audience(),
                              .scopes = provider.scopes(),
                              .display_name = provider.label(),
                              .session = std::chrono::milliseconds(provider.session_ms()),
                              .confidential = provider.confidential(),
                              .static_keys = provider.static_keys(),
                              .client_auth = provider.client_auth(),
                              .device_client_id = provider.device_client_id(),
                              .device_confidential = provider.device_confidential()});
  }
  return list;
}

Result<void> add_role(Client& client, const User& role) {
  wire::UsersRequest change;
  *change.mutable_add_role() = encode_user(role);
  return send_sso_change(client, std::move(change));
}

Result<void> set_role(Client& client, const User& role) {
  wire::UsersRequest change;
  *change.mutable_set_role() = encode_user(role);
  return send_sso_change(client, std::move(change));
}

Result<void> remove_role(Client& client, std::string_view name) {
  wire::UsersRequest change;
  change.set_remove_role(std::string(name));
  return send_sso_change(client, std::move(change));
}

Result<std::string> add_provider(Client& client, const ProviderSettings& provider) {
  wire::UsersRequest change;
  *change.mutable_add_provider() = encode_provider(provider);
  return send_provider_change(client, std::move(change));
}

Result<std::string> set_provider(Client& client, const ProviderSettings& provider) {
  wire::UsersRequest change;
  *change.mutable_set_provider() = encode_provider(provider);
  return send_provider_change(client, std::move(change));
}

Result<void> remove_provider(Client& client, std::string_view name) {
  wire::UsersRequest change;
  change.set_remove_provider(std::string(name));
  return send_sso_change(client, std::move(change));
}

Result<void> end_session(Client& client) {
  wire::UsersRequest change;
  change.set_log_out(0);
  return send_sso_change(client, std::move(change));
}

}  // namespace lignum::net
