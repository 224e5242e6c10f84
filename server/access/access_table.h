#pragma once

// Users and their permissions. check_access() makes the decision for all protocols.
//
// The metadata group (the Raft group that stores the cluster metadata) stores the users. Its state
// machine publishes the users as an immutable table, so a check takes no lock, needs less than a
// microsecond, and uses the newest rules that this node knows.
//
// A user logs in with a key, a random secret of which only the hash is stored. The cluster token is
// the secret that the nodes share; it grants full access. A caller (caller.h) is the sender of a
// request, with the credentials (the login) that it presented. Streams and shards are Kafka's
// topics and partitions.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/caller.h"

namespace lignum::server {

// The permission that a request requires. kRead through kAdmin can be granted to users; their
// numeric values are stored.
enum class Permission : std::uint8_t {
  kNothing = 0,        // any caller, even without a login
  kLogin = 1,          // any user
  kAnyPermission = 2,  // a user with any permission on the stream
  kRead = 3,           // read the records of a stream
  kWrite = 4,          // append; create streams with default settings
  kManage = 5,         // configure, trim and delete streams
  kGroup = 6,          // use a consumer group and its offsets
  kAdmin = 7,          // everything that users may do
  kChangeUsers = 8,    // like kAdmin, but --insecure does not grant it to anonymous callers
  kToken = 9,          // the cluster token: operations between nodes
};

// Returns "read", "write", "manage", "group" or "admin", or an empty string for a permission that
// cannot be granted.
[[nodiscard]] std::string_view permission_name(Permission permission);
// The inverse of permission_name(). Returns nullopt for any other name.
[[nodiscard]] std::optional<Permission> parse_permission(std::string_view name);

// Grants `permission` on the streams (for kGroup, the consumer groups) that `names` matches.
// `names` is one exact name, or a prefix followed by '*', such as "app-*".
struct Rule {
  Permission permission = Permission::kRead;
  std::string names;
  // Returns true if the rule grants `wanted` on the stream or consumer group named `called`. Only
  // kAdmin covers the internal streams, such as `__consumer_offsets`.
  [[nodiscard]] bool allows(Permission wanted, std::string_view called) const;
  friend bool operator==(const Rule&, const Rule&) = default;
};

// One of a user's keys. `number` identifies it among the keys of that user.
struct UserKey {
  std::uint32_t number = 0;
  net::KeyHash hash{};
  WallTime created{};
  WallTime used{};  // last use, to the hour; 0: never
  friend bool operator==(const UserKey&, const UserKey&) = default;
};

// The default of User::max_shards. The metadata state machine uses this value, so a change needs a
// new net::kCommandVersion.
inline constexpr std::uint32_t kDefaultMaxShards = 10'000;

struct User {
  std::string name;
  std::vector<Rule> rules;
  std::vector<UserKey> keys;
  // The user's quotas for appends and reads, in bytes per second on each node. 0 means no limit.
  std::uint64_t write_rate = 0;
  std::uint64_t read_rate = 0;
  // The user's quota of CPU time for searches on each node, in percent of one CPU core. 0 means no
  // limit.
  std::uint32_t search_cpu = 0;
  // Maximum total number of shards in the streams that the user has created. Nullopt means
  // kDefaultMaxShards. Administrators have no limit.
  std::optional<std::uint32_t> max_shards{};
  // The UserKey::number that the user's next key will get.
  std::uint32_t next_key = 1;
  // Returns true if the user has `permission` on the stream or consumer group named `called`.
  [[nodiscard]] bool may(Permission permission, std::string_view called) const;
  friend bool operator==(const User&, const User&) = default;
};

// Keyed by user name.
using AccessTable = std::map<std::string, User, std::less<>>;

// How a node treats unauthenticated callers, and how long it trusts its user table.
struct AccessPolicy {
  // True if other machines can connect to the node. If false, a cluster without users serves
  // unauthenticated callers.
  bool reachable = false;
  // True if the node serves unauthenticated callers (--insecure).
  bool insecure = false;
  // How long the user table stays trusted after the metadata group has confirmed that the table is
  // current. Nullopt means no limit.
  std::optional<Duration> staleness_max{};
};

// What the metadata group has recorded about a cluster token.
enum class TokenState : std::uint8_t {
  kNew,  // not recorded yet
  kCurrent,
  kRetired,  // a rotation has replaced it
};

// Returns the user who owns the login's key, or null. A login without a name, such as HTTP's
// "Bearer KEY", is compared with all keys, which takes about 0.1 ms for 10,000 keys.
[[nodiscard]] const User* find_user(const AccessTable& users, const net::Login& login);

// Returns the key of `user` that matches the login, or null.
[[nodiscard]] const UserKey* find_key(const User& user, const net::Login& login);

// Returns the user whose rules apply to `caller`: the user on whose behalf another node sends the
// request (Caller::acts_for), or else the user of the caller's login. Returns null if there is
// none.
[[nodiscard]] const User* acting_user(const AccessTable& users, const Caller& caller);

// Returns the name of acting_user(), or an empty string if there is none.
[[nodiscard]] std::string acting_user_name(const AccessTable& users, const Caller& caller);

// Returns the user name that the node puts in Caller::acts_for when it sends requests on behalf of
// `caller`; Caller::kAnybody if the caller has no valid login.
[[nodiscard]] std::string name_to_act_for(const AccessTable& users, const Caller& caller);

// Checks that `caller` has `permission` on the stream or consumer group `name`. Fails with
// kUnauthenticated if the caller must log in first or its login is invalid. Fails with
// kPermissionDenied if the caller lacks the permission; the message names the user, the permission
// and the command that grants it. The result does not reveal whether `name` exists.
[[nodiscard]] Result<void> check_access(const AccessTable& users, const AccessPolicy& policy,
                                        const Caller& caller, Permission permission,
                                        std::string_view name);

}  // namespace lignum::server
