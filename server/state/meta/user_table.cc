#include "server/state/meta/user_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/meta_state.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

constexpr char kUserKey = 'u';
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

void put_settings(const User& user, schema::UserSettings& out) {
  out.set_name(user.name);
  for (const Rule& rule : user.rules) {
    schema::RuleRecord& record = *out.add_rules();
    record.set_permission(static_cast<std::uint32_t>(rule.permission));
    record.set_names(rule.names);
  }
  out.set_write_rate(user.write_rate);
  out.set_read_rate(user.read_rate);
  out.set_search_cpu(user.search_cpu);
  if (user.max_shards) out.set_max_shards(*user.max_shards);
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
  for (const schema::RuleRecord& rule : settings.rules()) {
    // An out-of-range number becomes an invalid permission.
    const auto permission = static_cast<Permission>(std::min(rule.permission(), 255U));
    user.rules.push_back({.permission = permission, .names = rule.names()});
  }
  return user;
}

std::string user_record(const User& user) {
  schema::UserRecord record;
  put_settings(user, *record.mutable_settings());
  for (const UserKey& key : user.keys) {
    schema::KeyRecord& out = *record.add_keys();
    out.set_number(key.number);
    out.set_hash(bytes_of(key.hash));
    out.set_created_us(to_micros(key.created));
    out.set_used_us(to_micros(key.used));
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
  if (permission_name(rule.permission).empty()) {
    return fail(Errc::kInvalidArgument, "a permission must be read, write, manage, group or admin");
  }
  std::string name = rule.names;
  // "app." and the empty string are valid prefixes, although they are not valid names.
  if (name.ends_with('*')) name.back() = 'x';
  if (name.contains('*')) {
    return fail(Errc::kInvalidArgument, "in a rule, '*' may only be the last character of a name");
  }
  if (rule.permission != Permission::kGroup && is_internal_stream(rule.names)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is internal; only the permission 'admin' covers it", rule.names));
  }
  return check_name(rule.permission == Permission::kGroup ? "consumer group" : "stream", name);
}

bool is_administrator(const User& user) {
  return !user.keys.empty() && user.may(Permission::kAdmin, {});
}

}  // namespace

Result<void> check_user(const User& user) {
  TRY(check_new_name("user", user.name));
  // See Caller::kNode and Caller::kAnybody.
  if (user.name.starts_with("__")) {
    return fail(Errc::kInvalidArgument,
                "user names that begin with '__' are reserved for Lignum itself; choose another");
  }
  std::size_t bytes = user.name.size();
  for (const Rule& rule : user.rules) {
    TRY(check_rule(rule));
    bytes += rule.names.size() + kRuleBytes;
  }
  if (bytes <= kUserBytesMax) return {};
  return fail(Errc::kInvalidArgument, fmt::format("the rules of user '{}' take {} bytes; the limit "
                                                  "is {}. Use name prefixes, such as 'app-*'",
                                                  user.name, bytes, kUserBytesMax));
}

Result<void> UserTable::apply(const schema::MetaCommand& command, WallTime now) {
  if (command.has_add_user()) {
    return add(command.add_user().user(), command.add_user().key_hash(), now);
  }
  if (command.has_set_user()) return set(command.set_user().user());
  if (command.has_remove_user()) return remove(command.remove_user().name());
  if (command.has_add_key()) {
    return add_key(command.add_key().user(), command.add_key().key_hash(), now);
  }
  if (command.has_remove_key()) {
    return remove_key(command.remove_key().user(), command.remove_key().number());
  }
  if (command.has_note_key_use()) {
    return note_key_use(command.note_key_use().user(), command.note_key_use().number(), now);
  }
  return fail(Errc::kInternal, "the command is not about users");
}

Result<void> UserTable::add(const schema::UserSettings& settings, std::string_view key,
                            WallTime now) {
  User user = read_settings(settings);
  TRY(check_user(user));
  if (users_.contains(user.name)) {
    return fail(Errc::kAlreadyExists,
                fmt::format("user '{}' exists already; change it with: logctl users set {}",
                            user.name, user.name));
  }
  if (users_.size() >= kUsersMax) {
    return fail(Errc::kOverloaded, fmt::format("user limit reached ({} users)", users_.size()));
  }
  TRY_ASSIGN(hash, read_hash(key));
  user.keys.push_back({.number = user.next_key++, .hash = hash, .created = now});
  if (users_.empty() && !is_administrator(user)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the first user must be an administrator, because all clients must log "
                            "in from then on: logctl users add {} --admin",
                            user.name));
  }
  put(std::move(user));
  return {};
}

Result<void> UserTable::set(const schema::UserSettings& settings) {
  User user = read_settings(settings);
  TRY(check_user(user));
  TRY_ASSIGN(before, find(user.name));
  user.keys = std::move(before.keys);
  user.next_key = before.next_key;
  TRY(check_last_administrator(user, is_administrator(user)));
  put(std::move(user));
  return {};
}

Result<void> UserTable::remove(std::string_view name) {
  TRY_ASSIGN(user, find(name));
  TRY(check_last_administrator(user, false));
  changed_.insert(user.name);
  users_.erase(user.name);
  table_ = nullptr;
  return {};
}

Result<void> UserTable::add_key(std::string_view name, std::string_view key, WallTime now) {
  TRY_ASSIGN(user, find(name));
  if (user.keys.size() >= kKeysPerUserMax) {
    return fail(
        Errc::kOverloaded,
        fmt::format("user '{}' has {} keys; remove one first: logctl users key rm {} NUMBER", name,
                    user.keys.size(), name));
  }
  TRY_ASSIGN(hash, read_hash(key));
  user.keys.push_back({.number = user.next_key++, .hash = hash, .created = now});
  put(std::move(user));
  return {};
}

Result<void> UserTable::remove_key(std::string_view name, std::uint32_t number) {
  TRY_ASSIGN(user, find(name));
  if (std::erase_if(user.keys, [&](const UserKey& key) { return key.number == number; }) == 0) {
    return fail(Errc::kNotFound, fmt::format("user '{}' has no key {}", name, number));
  }
  TRY(check_last_administrator(user, is_administrator(user)));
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

Result<User> UserTable::find(std::string_view name) const {
  const auto found = users_.find(name);
  if (found != users_.end()) return found->second;
  // A command of an older leader may contain anything.
  return fail(Errc::kNotFound, check_name("user", name) ? fmt::format("there is no user '{}'", name)
                                                        : "there is no such user");
}

Result<void> UserTable::check_last_administrator(const User& user, bool stays) const {
  const auto other = [&](const auto& each) {
    return each.first != user.name && is_administrator(each.second);
  };
  if (stays || std::ranges::any_of(users_, other)) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("user '{}' is the only administrator who can log in; create another one "
                          "first: logctl users add NAME --admin",
                          user.name));
}

void UserTable::put(User user) {
  changed_.insert(user.name);
  std::string name = user.name;
  users_.insert_or_assign(std::move(name), std::move(user));
  table_ = nullptr;
}

std::shared_ptr<const AccessTable> UserTable::table() const {
  if (table_ == nullptr) table_ = std::make_shared<const AccessTable>(users_);
  return table_;
}

void UserTable::take_changes(std::vector<storage::StateWrite>& writes) {
  for (const std::string& name : std::exchange(changed_, {})) {
    const auto found = users_.find(name);
    writes.push_back({.key = kUserKey + name,
                      .value = found == users_.end() ? std::nullopt
                                                     : std::optional(user_record(found->second))});
  }
}

void UserTable::for_each(
    const std::function<void(std::string_view, std::string_view)>& visit) const {
  for (const auto& [name, user] : users_) visit(kUserKey + name, user_record(user));
}

Result<void> UserTable::restore(std::string_view key, std::string_view value) {
  schema::UserRecord record;
  if (!record.ParseFromArray(value.data(), static_cast<int>(value.size()))) {
    return fail(Errc::kCorrupt, "the record of a user cannot be read");
  }
  User user = read_settings(record.settings());
  user.next_key = record.next_key();
  bool valid = key.substr(1) == user.name && check_user(user) && !users_.contains(user.name) &&
               users_.size() < kUsersMax && user.next_key < kKeyNumbersMax &&
               record.keys().size() <= static_cast<int>(kKeysPerUserMax);
  for (const schema::KeyRecord& each : record.keys()) {
    const auto hash = read_hash(each.hash());
    valid = valid && hash && each.number() < user.next_key;
    if (!valid) break;
    user.keys.push_back({.number = each.number(),
                         .hash = *hash,
                         .created = wall_time(each.created_us()),
                         .used = wall_time(each.used_us())});
  }
  if (!valid) return fail(Errc::kCorrupt, "the record of a user is out of bounds");
  std::string name = user.name;
  users_.emplace(std::move(name), std::move(user));
  table_ = nullptr;
  return {};
}

Payload encode_add_user(const User& user, const net::KeyHash& first_key) {
  schema::MetaCommand out;
  put_settings(user, *out.mutable_add_user()->mutable_user());
  out.mutable_add_user()->set_key_hash(bytes_of(first_key));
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

Payload encode_add_key(std::string_view user, const net::KeyHash& key) {
  schema::MetaCommand out;
  out.mutable_add_key()->set_user(std::string(user));
  out.mutable_add_key()->set_key_hash(bytes_of(key));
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

}  // namespace lignum::server
