#pragma once

// Users, and what they may do. One function decides for all protocols: check_access().
//
// Group 0 keeps the users. Its state machine publishes an immutable table of them, so a check takes
// no lock and less than a microsecond, and follows the newest rules that this node knows.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/login.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/access/caller.h"

namespace lignum::server {

// What a request needs. Those from kRead to kAdmin can be given to users; their numbers are stored.
enum class Permission : std::uint8_t {
  kNothing = 0,
  kLogin = 1,          // any user
  kAnyPermission = 2,  // a user with any right on the stream
  kRead = 3,           // records of a stream
  kWrite = 4,          // appends; makes streams with the default settings
  kManage = 5,         // settings of streams, trims, deletions
  kGroup = 6,          // positions of consumer groups
  kAdmin = 7,          // everything that users may do
  kChangeUsers = 8,    // kAdmin; without users, whoever may do everything, except with --insecure
  kToken = 9,          // the cluster's token: what nodes do among themselves
};

// "read", "write", "manage", "group" or "admin"; empty for the others.
[[nodiscard]] std::string_view permission_name(Permission permission);
[[nodiscard]] std::optional<Permission> parse_permission(std::string_view name);

// Allows `right` on a name, or on all names that begin as `names` says: "app-*".
struct Rule {
  Permission permission = Permission::kRead;
  std::string names;
  // True if the rule allows `wanted` on what is so called. Only kAdmin covers the internal
  // stream `__consumer_offsets`.
  [[nodiscard]] bool allows(Permission wanted, std::string_view called) const;
  friend bool operator==(const Rule&, const Rule&) = default;
};

struct UserKey {
  std::uint32_t number = 0;
  net::KeyHash hash{};
  TimeUs created = 0;
  TimeUs used = 0;  // to the hour; 0: never
  friend bool operator==(const UserKey&, const UserKey&) = default;
};

// The state machine of group 0 uses it, so a change needs a new net::kCommandVersion.
inline constexpr std::uint32_t kDefaultMaxShards = 10'000;

struct User {
  std::string name;
  std::vector<Rule> rules;
  std::vector<UserKey> keys;
  // Bytes per second on each node. 0: no limit.
  std::uint64_t write_rate = 0;
  std::uint64_t read_rate = 0;
  // CPU time for searches on each node, in percent of one core. 0: no limit.
  std::uint32_t search_cpu = 0;
  // Limit for the shards of the streams that it has created. Empty: kDefaultMaxShards.
  // Administrators have no limit.
  std::optional<std::uint32_t> max_shards{};
  // The number of the next key.
  std::uint32_t next_key = 1;
  [[nodiscard]] bool may(Permission permission, std::string_view called) const;
  friend bool operator==(const User&, const User&) = default;
};

// By name.
using AccessTable = std::map<std::string, User, std::less<>>;

// How a node treats callers without a login, and how long it trusts its users.
struct AccessPolicy {
  // Other machines can connect to it.
  bool reachable = false;
  // It serves everybody (--insecure).
  bool insecure = false;
  // How long the users stay trusted after group 0 has confirmed them, in µs. Empty: no limit.
  std::optional<std::int64_t> staleness_max_us{};
};

// What group 0 has recorded about a cluster token.
enum class TokenState : std::uint8_t {
  kNew,  // nothing yet
  kCurrent,
  kRetired,  // a rotation has replaced it
};

// Returns the user whose key the login has; null if there is none. Without a name, as in HTTP's
// "Bearer KEY", all keys are looked at: 10,000 of them take a tenth of a millisecond.
[[nodiscard]] const User* find_user(const AccessTable& users, const net::Login& login);

// Returns the key of `user` that the login shows; null if it is another one.
[[nodiscard]] const UserKey* find_key(const User& user, const net::Login& login);

// The user whose rules limit `caller`: the one that it acts for, or that of its login. Null if
// there is none.
[[nodiscard]] const User* acting_user(const AccessTable& users, const Caller& caller);

// The name of acting_user(); empty if there is none.
[[nodiscard]] std::string acting_user_name(const AccessTable& users, const Caller& caller);

// As whom a node's own client asks for the caller: kAnybody without a valid login.
[[nodiscard]] std::string name_to_act_for(const AccessTable& users, const Caller& caller);

// kUnauthenticated if the caller must log in first, or if its login is wrong. kPermissionDenied if
// it lacks `right` on `name`; the message says who would lack what, and which command allows it. It
// is the same whether `name` exists or not.
[[nodiscard]] Result<void> check_access(const AccessTable& users, const AccessPolicy& policy,
                                        const Caller& caller, Permission permission,
                                        std::string_view name);

}  // namespace lignum::server
