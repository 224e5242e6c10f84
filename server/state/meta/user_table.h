#pragma once

// The users of the cluster, with their access rules and key hashes. A key is a secret with which a
// user logs in; a user may have several, identified by number.
//
// Part of the cluster metadata (meta_state.h) and changed only by its commands, so every node has
// the same users. Each change is validated again when it is applied, because administrators may
// change users concurrently.
//
// If there are any users, at least one is an administrator with a permanent key. Otherwise only
// holders of the cluster token, the nodes' shared secret, could change anything.
//
// The table also has the providers, roles and external users of single sign-on
// (server/access/external_identity.h). Roles and users share one namespace.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class AddKey;
class AddUser;
class LogIn;
class MetaCommand;
class ProviderRecord;
class UserSettings;
}  // namespace lignum::schema

namespace lignum::server {

// Includes roles and external users.
inline constexpr std::size_t kUsersMax = 10'000;
inline constexpr std::size_t kRolesMax = 1000;
inline constexpr std::size_t kProvidersMax = 16;
// The start of the keys under which providers are saved.
inline constexpr std::string_view kProviderKeyPrefix = "sp";
// Maximum total size of a user's name, rules, matches and claims.
inline constexpr std::size_t kUserBytesMax = 4096;
inline constexpr std::size_t kKeysPerUserMax = 10;
// The granularity with which the time of a key's last use is recorded.
inline constexpr Duration kKeyUseStep = kHour;
// An expired key is kept for this long, so that its user learns why it is refused.
inline constexpr Duration kExpiredKeyRetention = kDay;
// An external user without keys is kept for this long after its last login.
inline constexpr Duration kExternalUserRetention = 30 * kDay;
// The last login of an external user who keeps using JWTs or a proxy is recorded this often.
inline constexpr Duration kLastLoginStep = kDay;

// Validates the name, the rules and their size. User names follow the syntax of new stream names. A
// rule has a grantable permission and either a name or a prefix followed by '*'; `admin` has no
// name. The kInvalidArgument message identifies the invalid rule.
[[nodiscard]] Result<void> check_user(const User& user);

// Payloads of kCommand entries. Keys of `user` are ignored.
[[nodiscard]] Payload encode_add_user(const User& user, const net::KeyHash& first_key,
                                      std::optional<WallTime> expires = std::nullopt);
[[nodiscard]] Payload encode_set_user(const User& user);
[[nodiscard]] Payload encode_remove_user(std::string_view name);
[[nodiscard]] Payload encode_add_key(std::string_view user, const net::KeyHash& key,
                                     std::optional<WallTime> expires = std::nullopt);
[[nodiscard]] Payload encode_remove_key(std::string_view user, std::uint32_t number);
[[nodiscard]] Payload encode_note_key_use(std::string_view user, std::uint32_t number);
[[nodiscard]] Payload encode_add_role(const User& role);
[[nodiscard]] Payload encode_set_role(const User& role);
[[nodiscard]] Payload encode_remove_role(std::string_view name);
[[nodiscard]] Payload encode_add_provider(const Provider& provider);
[[nodiscard]] Payload encode_set_provider(const Provider& provider);
// Also removes the provider's users.
[[nodiscard]] Payload encode_remove_provider(std::string_view name);
// Creates or updates an external user, and gives it `key` unless that is null. `issuer` is empty
// for a proxy.
[[nodiscard]] Payload encode_log_in(const ExternalIdentity& identity, std::string_view issuer,
                                    const UserKey* key);
[[nodiscard]] Payload encode_remove_expired(WallTime now);

// True if encode_remove_expired() would remove the user or one of its keys.
[[nodiscard]] bool has_expired_state(const User& user, WallTime now);

// The error of a login that matches no role. `reason` describes the claims, and may be empty.
[[nodiscard]] Error no_role_error(const ExternalIdentity& identity, std::string_view reason = {});

// Returns true if the user of a JWT has claims that were issued later than `identity`.
[[nodiscard]] bool is_superseded(const AccessTable& users, const ExternalIdentity& identity);

// Returns what a login with `identity` stores. That is `identity` itself unless it is superseded,
// in which case it gets only roles that the newest claims grant too. Fails with kUnauthenticated if
// that leaves none.
[[nodiscard]] Result<ExternalIdentity> identity_after_login(const AccessTable& users,
                                                            ExternalIdentity identity);

class UserTable {
 public:
  // Applies one of the commands above; `now` is the append time of its entry. Changes nothing on
  // failure: kInvalidArgument, kAlreadyExists, kNotFound, or kOverloaded at a limit.
  Result<void> apply(const schema::MetaCommand& command, WallTime now);

  // The newest snapshot; never null.
  [[nodiscard]] std::shared_ptr<const AccessTable> table() const;

  // The table is saved as key-value pairs (meta_state.h). take_changes() appends the pairs that
  // changed since its last call, and restore() loads one. for_each_sso() visits the pairs whose
  // keys begin with "s", and for_each() those that begin with "u".
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each_sso(
      const CopyableFunction<void(std::string_view key, std::string_view value)>& visit) const;
  void for_each(
      const CopyableFunction<void(std::string_view key, std::string_view value)>& visit) const;
  // kCorrupt if the record cannot be read, or violates a limit.
  Result<void> restore(std::string_view key, std::string_view value);

 private:
  Result<void> add(const schema::AddUser& command, WallTime now);
  Result<void> set(const schema::UserSettings& settings);
  Result<void> remove(std::string_view name);
  Result<void> add_key(const schema::AddKey& command, WallTime now);
  Result<void> remove_key(std::string_view name, std::uint32_t number);
  Result<void> note_key_use(std::string_view name, std::uint32_t number, WallTime now);
  Result<void> add_role(const schema::UserSettings& settings, WallTime now);
  Result<void> set_role(const schema::UserSettings& settings);
  Result<void> remove_role(std::string_view name);
  Result<void> add_provider(const schema::ProviderRecord& record);
  Result<void> set_provider(const schema::ProviderRecord& record);
  Result<void> remove_provider(std::string_view name);
  Result<void> log_in(const schema::LogIn& command, WallTime now);
  Result<void> remove_expired(WallTime now);
  Result<void> restore_provider(std::string_view key, std::string_view value);

  // Finds a local or an external user.
  [[nodiscard]] Result<User> find(std::string_view name) const;
  [[nodiscard]] Result<User> find_role(std::string_view name) const;
  [[nodiscard]] bool is_proxy(std::string_view name) const;
  [[nodiscard]] Result<void> check_name_is_free(const std::string& name) const;
  // Matches name providers and proxies alike, so a proxy must not have the name of a provider.
  [[nodiscard]] Result<void> check_proxy_name(const User& user) const;
  // Fails if a match that `before` lacks names neither a provider nor a proxy.
  [[nodiscard]] Result<void> check_matches(const User& role,
                                           const std::vector<RoleMatch>& before) const;
  // Fails if `user` is the only administrator with a permanent key and would no longer be one.
  [[nodiscard]] Result<void> check_last_administrator(const User& user, bool stays) const;
  // In a full table, evicts the external user that has been idle longest, or fails. It must be the
  // last step of a command that can fail.
  Result<void> make_room(WallTime now);
  Result<void> put_provider(Provider provider);
  // Derives the roles again for the external users that `role` has or had as members.
  void update_members(const User& role);
  void remove_users_of(std::string_view provider);
  void put(User user);
  void erase(const User& user);

  AccessTable users_;
  // The keys of the pairs that were changed or removed since the last take_changes().
  std::set<std::string, std::less<>> changed_;
  // A copy of `users_`; null after a change.
  mutable std::shared_ptr<const AccessTable> table_;
};

}  // namespace lignum::server
