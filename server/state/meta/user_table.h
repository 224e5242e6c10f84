#pragma once

// The users of the cluster, with their rules and the hashes of their keys.
//
// Part of group 0's state (meta_state.h): changed only by its commands, so every node has the same
// users. Each change is checked again when it is applied, because two administrators may change
// users at the same time.
//
// As soon as there are users, one of them is an administrator with a key. Otherwise only holders of
// the cluster's token could change anything.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/login.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class MetaCommand;
class UserSettings;
}  // namespace lignum::schema

namespace lignum::server {

inline constexpr std::size_t kUsersMax = 1000;
// Limit for the name and the rules of a user.
inline constexpr std::size_t kUserBytesMax = 4096;
inline constexpr std::size_t kKeysPerUserMax = 10;
// The times of last use are this exact.
inline constexpr TimeUs kKeyUseStepUs = TimeUs{3600} * 1'000'000;

// Checks the name, the rules and their size. Names of users follow those of new streams. A rule
// has a right that can be given to users and a name, or the beginning of names and '*'; `admin` has
// no name. kInvalidArgument says which rule is wrong.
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
  // Carries out one of the commands above; `now` is the append time of its entry. Changes nothing
  // if it fails. kInvalidArgument, kAlreadyExists, kNotFound; kOverloaded at a limit.
  Result<void> apply(const schema::MetaCommand& command, TimeUs now);

  // The newest snapshot; never null.
  [[nodiscard]] std::shared_ptr<const AccessTable> table() const;

  // The pairs of the state: "u" and the name -> UserRecord.
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each(
      const std::function<void(std::string_view key, std::string_view value)>& visit) const;
  // kCorrupt if the record cannot be read, or violates a limit.
  Result<void> restore(std::string_view key, std::string_view value);

 private:
  Result<void> add(const schema::UserSettings& settings, std::string_view key, TimeUs now);
  Result<void> set(const schema::UserSettings& settings);
  Result<void> remove(std::string_view name);
  Result<void> add_key(std::string_view name, std::string_view key, TimeUs now);
  Result<void> remove_key(std::string_view name, std::uint32_t number);
  Result<void> note_key_use(std::string_view name, std::uint32_t number, TimeUs now);
  [[nodiscard]] Result<User> find(std::string_view name) const;
  // Fails if nobody but `user` is an administrator with a key, and the user would no longer be one.
  [[nodiscard]] Result<void> check_last_administrator(const User& user, bool stays) const;
  void put(User user);

  AccessTable users_;
  // Names of users that were changed or removed since the last take_changes().
  std::set<std::string, std::less<>> changed_;
  // A copy of `users_`; null after a change.
  mutable std::shared_ptr<const AccessTable> table_;
};

}  // namespace lignum::server
