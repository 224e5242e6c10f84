#pragma once

// Users and their permissions. check_access() makes the decision for all protocols.
//
// The metadata group stores the users. Its state machine publishes the users as an immutable table,
// so a check takes no lock, needs less than a microsecond, and uses the newest rules that this node
// knows.
//
// A user logs in with a key, a random secret of which only the hash is stored. The cluster token is
// the secret that the nodes share; it grants full access. A caller (caller.h) is the sender of a
// request, with the credentials (the login) that it presented. Streams and shards are Kafka's
// topics and partitions.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"

namespace lignum::server {

// The permission that a request requires. kRead through kAdmin and kImpersonate can be granted to
// users; their numeric values are stored.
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
  kImpersonate = 10,   // name another user in an HTTP request; kAdmin does not include it
};

// Returns "read", "write", "manage", "group", "admin" or "impersonate", or an empty string for a
// permission that cannot be granted.
[[nodiscard]] std::string_view permission_name(Permission permission);
// The inverse of permission_name(). Returns nullopt for any other name.
[[nodiscard]] std::optional<Permission> parse_permission(std::string_view name);

// Grants `permission` on the streams (for kGroup, the consumer groups) that `names` matches.
// `names` is one exact name, or a prefix followed by '*', such as "app-*".
struct Rule {
  Permission permission = Permission::kRead;
  std::string names;
  // Returns true if the rule grants `wanted` on the stream or consumer group named `called`. Only
  // kAdmin covers the internal streams, such as `__consumer_offsets`, except for reads_audit_log().
  [[nodiscard]] bool allows(Permission wanted, std::string_view called) const;
  // True if the rule grants kRead on the audit stream by its exact name.
  [[nodiscard]] bool reads_audit_log() const;
  friend bool operator==(const Rule&, const Rule&) = default;
};

// Finds the rules that apply to a name by binary search. One request can name 50,000 streams, and
// a user can have hundreds of rules from each of its roles, so a scan of the rules for each name
// would stall the reactor.
//
// The index points into its user's rules, and is not part of the user's value. A copy is therefore
// empty, so that the copy of a user can be changed freely.
class AccessRuleIndex {
 public:
  AccessRuleIndex() = default;
  ~AccessRuleIndex() = default;
  AccessRuleIndex(const AccessRuleIndex& /*other*/) noexcept {}
  AccessRuleIndex(AccessRuleIndex&&) noexcept = default;
  AccessRuleIndex& operator=(const AccessRuleIndex& other) {
    if (this != &other) sorted_.clear();
    return *this;
  }
  AccessRuleIndex& operator=(AccessRuleIndex&&) noexcept = default;
  bool operator==(const AccessRuleIndex& /*other*/) const { return true; }

  // `rules` must not change afterwards.
  void build(const std::vector<Rule>& rules);
  [[nodiscard]] bool empty() const { return sorted_.empty(); }
  // Returns true if Rule::allows() does for any of the rules.
  [[nodiscard]] bool allows(Permission wanted, std::string_view called) const;

 private:
  std::vector<const Rule*> sorted_;
};

// One of a user's keys. `number` identifies it among the keys of that user.
struct UserKey {
  std::uint32_t number = 0;
  net::KeyHash hash{};
  WallTime created{};
  WallTime used{};  // last use, to the hour; 0: never
  std::optional<WallTime> expires{};
  friend bool operator==(const UserKey&, const UserKey&) = default;
};

// The default of User::max_shards. The metadata state machine uses this value, so a change needs a
// new feature level.
inline constexpr std::uint32_t kDefaultMaxShards = 10'000;

enum class UserKind : std::uint8_t {
  kLocal,
  kRole,      // has no keys
  kExternal,  // has the rules and quotas of its roles (external_identity.h)
};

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
  UserKind kind = UserKind::kLocal;
  // Only a role has matches. An external user gets the role by satisfying one of them.
  std::vector<RoleMatch> matches{};
  // An external user has the identity of its last login, with only the claims that a role matched
  // then, and the sorted names of the roles that match these claims now.
  ExternalIdentity identity{};
  WallTime last_login{};
  std::vector<std::string> roles{};
  // Built by AccessTable, whose users are immutable. Without it, may() scans the rules.
  AccessRuleIndex rule_index{};
  // Returns the start of the command that grants this user a permission: "logctl users set ada".
  [[nodiscard]] std::string grant_command() const;
  // Returns true if the user has `permission` on the stream or consumer group named `called`.
  [[nodiscard]] bool may(Permission permission, std::string_view called) const;
  friend bool operator==(const User&, const User&) = default;
};

// The users, roles and providers of a cluster. Reads like a std::map from name to User.
//
// Copies share their users, so publishing a table after each change copies only pointers. A change
// invalidates iterators, and pointers to the changed user.
class AccessTable {
 public:
  using Entry = std::pair<const std::string, User>;
  using Providers = std::map<std::string, std::shared_ptr<const Provider>, std::less<>>;

  class Iterator {
   public:
    // NOLINTBEGIN(readability-identifier-naming): the standard library requires these names
    using value_type = Entry;
    using difference_type = std::ptrdiff_t;
    using iterator_category = std::forward_iterator_tag;
    // NOLINTEND(readability-identifier-naming)

    Iterator() = default;
    explicit Iterator(const std::shared_ptr<const Entry>* at) : at_(at) {}
    const Entry& operator*() const { return **at_; }
    const Entry* operator->() const { return at_->get(); }
    Iterator& operator++() {
      ++at_;
      return *this;
    }
    Iterator operator++(int) { return Iterator(at_++); }
    friend bool operator==(const Iterator&, const Iterator&) = default;

   private:
    const std::shared_ptr<const Entry>* at_ = nullptr;
  };

  AccessTable() = default;
  AccessTable(std::initializer_list<Entry> entries);

  [[nodiscard]] Iterator begin() const { return Iterator(entries_.data()); }
  [[nodiscard]] Iterator end() const { return Iterator(entries_.data() + entries_.size()); }
  [[nodiscard]] bool empty() const { return entries_.empty(); }
  [[nodiscard]] std::size_t size() const { return entries_.size(); }
  [[nodiscard]] Iterator find(std::string_view name) const;
  [[nodiscard]] Iterator upper_bound(std::string_view name) const;
  [[nodiscard]] bool contains(std::string_view name) const { return find(name) != end(); }
  // The user must exist (CHECKed).
  [[nodiscard]] const User& at(std::string_view name) const;

  // These use an index, and return null if there is no such user.
  [[nodiscard]] const User* find_by_key(const net::KeyHash& key) const;
  [[nodiscard]] const User* find_external(const ExternalIdentity& identity) const;
  // In the order of their names.
  [[nodiscard]] const std::vector<const User*>& roles() const { return roles_; }
  // Returns the claims that decide which roles `identity` has: one for each satisfied match,
  // sorted. Empty if it has no role.
  [[nodiscard]] std::vector<Claim> matched_claims(const ExternalIdentity& identity) const;
  [[nodiscard]] const Providers& providers() const { return providers_; }

  // Adds a user, or replaces the one with the same name.
  void put(User user);
  void erase(std::string_view name);
  [[nodiscard]] Providers& providers() { return providers_; }

  friend bool operator==(const AccessTable& left, const AccessTable& right);

 private:
  // The first bytes of the hash of a key or an external identity.
  struct IndexEntry {
    std::uint64_t prefix = 0;
    const User* user = nullptr;
  };

  // Returns the position of the first entry whose name is not less than `name`.
  [[nodiscard]] std::size_t position_of(std::string_view name) const;
  // Replaces `before` by `after` in `index_` and `roles_`. Either may be null.
  void reindex(const User* before, const User* after);

  // All three are sorted.
  std::vector<std::shared_ptr<const Entry>> entries_;
  std::vector<IndexEntry> index_;
  std::vector<const User*> roles_;
  Providers providers_;
};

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

// Returns the user who owns the login's key, or null. A login may lack the user's name, as HTTP's
// "Bearer KEY" does.
[[nodiscard]] const User* find_key_owner(const AccessTable& users, const net::Login& login);

// Returns the user that the login identifies, or null: its external user if it has one, or else
// the owner of its key. Like all functions here, it ignores expiry; check_requirement() and
// check_request() (server/service/authorization.h) enforce that.
[[nodiscard]] const User* find_user(const AccessTable& users, const net::Login& login);

// Returns when the login's key or JWT expires; nullopt if it is permanent or unknown.
[[nodiscard]] std::optional<WallTime> expiry_of(const AccessTable& users, const net::Login& login);

// Returns the key of `user` that matches the login, or null.
[[nodiscard]] const UserKey* find_key(const User& user, const net::Login& login);

// Returns the user whose rules apply to `caller`: the user on whose behalf another node sends the
// request (Caller::acts_for), or else the user of the caller's login. Returns null if there is
// none.
[[nodiscard]] const User* acting_user(const AccessTable& users, const Caller& caller);

// Returns the name of acting_user(), or an empty string if there is none.
[[nodiscard]] std::string acting_user_name(const AccessTable& users, const Caller& caller);

// Returns the user name that the node puts in Caller::acts_for when it sends requests on behalf of
// `caller`; Caller::kAnonymous if the caller has no valid login.
[[nodiscard]] std::string name_to_act_for(const AccessTable& users, const Caller& caller);

// True if `caller` is an internal client of a node. One that does not act for others is recognized
// by its name, and needs the token once there are users.
[[nodiscard]] bool is_internal_client(const AccessTable& users, const Caller& caller);

// Protects the audit log and the alert history from every client, including holders of the token.
// Fails with kPermissionDenied if `permission` is kWrite or kManage and `name` is one of these
// streams, unless a node acts for itself. Even a node may only append to the audit log.
// check_request() makes one exception: a holder of the token may trim the audit log.
[[nodiscard]] Result<void> check_protected_stream(const AccessTable& users, const Caller& caller,
                                                  Permission permission, std::string_view name);

// Checks that `caller` has `permission` on the stream or consumer group `name`. Fails with
// kUnauthenticated if the caller must log in first or its login is invalid. Fails with
// kPermissionDenied if the caller lacks the permission; the message names the user, the permission
// and the command that grants it. The result does not reveal whether `name` exists.
[[nodiscard]] Result<void> check_access(const AccessTable& users, const AccessPolicy& policy,
                                        const Caller& caller, Permission permission,
                                        std::string_view name);

}  // namespace lignum::server
