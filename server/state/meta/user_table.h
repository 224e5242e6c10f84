#pragma once

// The users of the cluster, with their access rules and key hashes. A key is a secret with which a
// user logs in; a user may have several, identified by number.
//
// Part of the cluster metadata (meta_state.h) and changed only by its commands, so every node has
// the same users. Each change is validated again when it is applied, because administrators may
// change users concurrently.
//
// If there are any users, at least one is an administrator with a key. Otherwise only holders of
// the cluster token, the nodes' shared secret, could change anything.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class MetaCommand;
class UserSettings;
}  // namespace lignum::schema

namespace lignum::server {

inline constexpr std::size_t kUsersMax = 1000;
// Maximum total size of a user's name and rules.
inline constexpr std::size_t kUserBytesMax = 4096;
inline constexpr std::size_t kKeysPerUserMax = 10;
// The granularity with which the time of a key's last use is recorded.
inline constexpr Duration kKeyUseStep = kHour;

// Validates the name, the rules and their size. User names follow the syntax of new stream names. A
// rule has a grantable permission and either a name or a prefix followed by '*'; `admin` has no
// name. The kInvalidArgument message identifies the invalid rule.
[[nodiscard]] Result<void> check_user(const User& user);

// Payloads of kCommand entries. Keys of `user` are ignored.
[[nodiscard]] Payload encode_add_user(const User& user, const net::KeyHash& first_key);
[[nodiscard]] Payload encode_set_user(const User& user);
[[nodiscard]] Payload encode_remove_user(std::string_view name);
[[nodiscard]] Payload encode_add_key(std::string_view user, const net::KeyHash& key);
[[nodiscard]] Payload encode_remove_key(std::string_view user, std::uint32_t number);
[[nodiscard]] Payload encode_note_key_use(std::string_view user, std::uint32_t number);

class UserTable {
 public:
  // Applies one of the commands above; `now` is the append time of its entry. Changes nothing on
  // failure: kInvalidArgument, kAlreadyExists, kNotFound, or kOverloaded at a limit.
  Result<void> apply(const schema::MetaCommand& command, WallTime now);

  // The newest snapshot; never null.
  [[nodiscard]] std::shared_ptr<const AccessTable> table() const;

  // The table is saved as key-value pairs: "u" name -> UserRecord. take_changes() appends the pairs
  // that changed since its last call, for_each() visits all pairs, and restore() loads one.
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each(
      const std::function<void(std::string_view key, std::string_view value)>& visit) const;
  // kCorrupt if the record cannot be read, or violates a limit.
  Result<void> restore(std::string_view key, std::string_view value);

 private:
  Result<void> add(const schema::UserSettings& settings, std::string_view key, WallTime now);
  Result<void> set(const schema::UserSettings& settings);
  Result<void> remove(std::string_view name);
  Result<void> add_key(std::string_view name, std::string_view key, WallTime now);
  Result<void> remove_key(std::string_view name, std::uint32_t number);
  Result<void> note_key_use(std::string_view name, std::uint32_t number, WallTime now);
  [[nodiscard]] Result<User> find(std::string_view name) const;
  // Fails if `user` is the only administrator with a key and would no longer be one.
  [[nodiscard]] Result<void> check_last_administrator(const User& user, bool stays) const;
  void put(User user);

  AccessTable users_;
  // Names of users that were changed or removed since the last take_changes().
  std::set<std::string, std::less<>> changed_;
  // A copy of `users_`; null after a change.
  mutable std::shared_ptr<const AccessTable> table_;
};

}  // namespace lignum::server
