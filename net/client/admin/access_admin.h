#pragma once

// Manages keys that expire, roles and identity providers (docs/operating/sso.md).
//
// The functions block, and need an administrator. `client` must come from Client::connect(), or be
// another AdminClient. Changes may fail with kUnknownOutcome.

#include <chrono>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"

namespace lignum::wire {
class User;
class UsersReply;
}  // namespace lignum::wire

namespace lignum::net {

// Like Client::add_user() and Client::add_key(), but the key expires after `lifetime`.
[[nodiscard]] Result<NewKey> add_expiring_user(Client& client, const User& user,
                                               std::chrono::milliseconds lifetime);
[[nodiscard]] Result<NewKey> add_expiring_key(Client& client, std::string_view user,
                                              std::chrono::milliseconds lifetime);

// What turns the `stored` keys of a user into exactly `keys`, none of which expires.
struct KeyChanges {
  std::set<std::string> added;
  // The values of User::Key::number.
  std::vector<std::uint32_t> revoked;
};
[[nodiscard]] KeyChanges key_changes(const std::vector<User::Key>& stored,
                                     const std::set<std::string>& keys);
// Creates `user` or replaces its settings, and makes `keys`, which must not be empty, its only
// keys. This takes several requests; after a failure, the same call completes the change. Fails
// with kInvalidArgument for a weak key, and with kUnsupported on version 1.0.
[[nodiscard]] Result<void> put_user_with_keys(Client& client, const User& user,
                                              const std::set<std::string>& keys);

// A role is a User with `matches` and without keys. set_role() replaces its rules, quotas and
// matches.
[[nodiscard]] Result<std::vector<User>> list_roles(Client& client);
[[nodiscard]] Result<void> add_role(Client& client, const User& role);
[[nodiscard]] Result<void> set_role(Client& client, const User& role);
[[nodiscard]] Result<void> remove_role(Client& client, std::string_view name);

// An OpenID Connect provider. set_provider() leaves absent settings unchanged, and an empty string
// clears one.
struct ProviderSettings {
  std::string name;
  std::optional<std::string> issuer{}, client_id{}, audience{}, scopes{}, display_name{};
  // Never returned by list_providers(). `jwks` is the text of a JWK Set.
  std::optional<std::string> client_secret{}, jwks{};
  std::optional<std::chrono::milliseconds> session{};
  // Set only by list_providers(): whether the provider has a client secret, and a JWK Set.
  bool confidential = false, static_keys = false;
  // These need feature level 2. `client_auth` is "basic" or "post". The other two replace
  // `client_id` and `client_secret` in the device flow.
  std::optional<std::string> client_auth{}, device_client_id{}, device_client_secret{};
  // Set by list_providers() instead of `device_client_secret`.
  bool device_confidential = false;
};

struct ProviderList {
  std::vector<ProviderSettings> providers;
  // The value for ClientOptions::cluster_keys.
  std::string cluster_key;
};

[[nodiscard]] Result<ProviderList> list_providers(Client& client);
// These return why the node may not connect to the provider, or an empty string.
[[nodiscard]] Result<std::string> add_provider(Client& client, const ProviderSettings& provider);
[[nodiscard]] Result<std::string> set_provider(Client& client, const ProviderSettings& provider);
// Also removes the provider's users, which ends their sessions.
[[nodiscard]] Result<void> remove_provider(Client& client, std::string_view name);

// Removes the key with which an external user has connected. Needs no administrator. Fails with
// kNotFound for other callers.
[[nodiscard]] Result<void> end_session(Client& client);

// Conversions that AdminClient shares with these functions.
[[nodiscard]] wire::User encode_user(const User& user);
[[nodiscard]] User decode_user(const wire::User& user);
[[nodiscard]] NewKey key_of(const wire::UsersReply& reply);

}  // namespace lignum::net
