// `logctl users` and `logctl roles`: manage users and roles, their permissions, quotas and keys.

#include "cli/commands/access_rule_printer.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "cli/apply/kinds.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/json_command.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/access_admin.h"
#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/encoding.h"
#include "storage/text/spelling.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kUsersHelp = R"(
Once a user exists, all clients must authenticate. The cluster token grants full access without a
login; it is in the file 'token' in each data directory.

Examples:
  sudo logctl --token-file /var/lib/lignum/token users add ada --admin   # the first user
  logctl users add shop --write 'shop-*'
  logctl users set shop --read 'shop-*' --write-rate 10MiB/s
  logctl users ls
  logctl users rm shop)";

constexpr const char* kUsersAddHelp = R"(
Prints the user's connection string, which is secret and cannot be shown again. Pass it to
'logctl login' or to the client library.
A permission applies to the specified names or name prefixes. The streams need not exist yet.

Examples:
  logctl users add bob --read '*'
  logctl users add shop --write 'shop-*' --read shop-orders,shop-users
  logctl users add billing --read shop-orders > billing.login
  logctl users add audit --read 'shop-*' --group 'audit-*'   # a Kafka consumer)";

constexpr const char* kUsersSetHelp = R"(
Changes only the specified settings: permissions are added, and --revoke removes one. Changes
apply to open connections immediately.

Examples:
  logctl users set shop --read 'app-*'
  logctl users set shop --revoke 'read app-*' --write-rate unlimited
  logctl users set ada --revoke admin)";

constexpr const char* kUsersKeyHelp = R"(
A user can have several keys, such as one per machine or team member. To rotate a key without
downtime, add a new one, deploy it, and remove the old one when it is no longer used.

Examples:
  logctl users keys add shop > shop.login
  logctl users keys add ci --expires 90d
  logctl users keys rm shop 1)";

constexpr const char* kRolesHelp = R"(
A role grants its permissions to the people and programs of a provider ('logctl sso') who satisfy
any of its matches. A match is PROVIDER:CLAIM=VALUE, and VALUE may end with '*' or be '*@DOMAIN'.
Changes to the permissions apply immediately; a new match may apply only from the next login on.

Examples:
  logctl roles add shop-devs --read 'shop-*' --match 'corp:groups=shop-devs'
  logctl roles add agents --write 'k8s-*' --match 'k8s:sub=system:serviceaccount:logs:*'
  logctl roles set shop-devs --match 'corp:email=ada@example.com' --revoke 'read shop-*'
  logctl roles ls)";

// The access rules and quotas of a user. An absent quota is left unchanged; 0 means unlimited.
struct UserSettings {
  std::vector<AccessRule> rules;
  std::optional<std::uint64_t> write_rate;
  std::optional<std::uint64_t> read_rate;
  // As in User.
  std::optional<std::uint32_t> search_cpu;
  std::optional<std::uint32_t> max_shards;
};

struct UsersAddOptions {
  std::string user;
  UserSettings settings;
  std::optional<std::chrono::milliseconds> expires{};
};

struct UsersSetOptions {
  std::string user;
  UserSettings settings;
  // The rules to revoke.
  std::vector<AccessRule> revoked;
};

struct RoleOptions {
  // The role's name and the changes to its rules and quotas.
  UsersSetOptions changes;
  std::vector<std::string> matches;
  std::vector<std::string> unmatches;
};

struct UsersListOptions {
  ListFormat format = ListFormat::kTable;
};

struct UsersRemoveOptions {
  std::string user;
  bool yes = false;
};

struct KeyListOptions {
  std::string user;
  ListFormat format = ListFormat::kTable;
};

struct KeyAddOptions {
  std::string user;
  std::optional<std::chrono::milliseconds> expires{};
};

struct KeyRemoveOptions {
  std::string user;
  std::uint32_t number = 0;
  bool yes = false;
};

namespace json = boost::json;

// `what` is "user" or "role".
Result<User> find_user(const std::vector<User>& users, const std::string& name,
                       std::string_view what = "user") {
  const auto found = std::ranges::find(users, name, &User::name);
  if (found != users.end()) return *found;
  std::vector<std::string> names;
  names.reserve(users.size());
  for (const User& user : users) names.push_back(user.name);
  const auto nearest = closest_match(name, names);
  return fail(Errc::kNotFound,
              fmt::format("there is no {0} '{1}'{2}; 'logctl {0}s ls' lists them", what, name,
                          nearest ? fmt::format("; did you mean '{}'?", *nearest) : ""));
}

Change change_of(const std::string& user, std::string done) {
  return {.what = fmt::format("user '{}'", user),
          .done = std::move(done),
          .advice = "check with 'logctl users ls'"};
}

bool covers(const AccessRule& rule, std::string_view stream) {
  if (!rule.names.ends_with('*')) return rule.names == stream;
  return stream.starts_with(std::string_view(rule.names).substr(0, rule.names.size() - 1));
}

// Permissions may be granted before the streams exist, so this is only a hint.
void hint_at_missing_streams(Session& session, const std::vector<AccessRule>& rules) {
  const auto streams = session.client.list_streams();
  if (!streams) return;
  std::vector<std::string> names;
  for (const StreamDescription& stream : *streams) names.push_back(stream.name);
  for (const AccessRule& rule : rules) {
    const bool of_streams = !rule.names.empty() && rule.permission != "group";
    const bool known =
        std::ranges::any_of(names, [&](const auto& name) { return covers(rule, name); });
    // Lists omit the audit log.
    if (!of_streams || known || rule.names == "*" || rule.names == "__audit") continue;
    const auto nearest = closest_match(rule.names, names);
    session.terminal.status(
        fmt::format("no stream matches '{}' yet{}", rule.names,
                    nearest ? fmt::format("; did you mean '{}'?", *nearest) : ""));
  }
}

// Formats the expiry of a key, to the minute: "2027-03-29 10:00".
std::string time_of_expiry(std::optional<WallTime> expires, Zone zone) {
  constexpr std::size_t kMinutes = 16;
  if (!expires) return "never";
  std::string text = rfc3339(*expires, zone).substr(0, kMinutes);
  std::ranges::replace(text, 'T', ' ');
  return text;
}

// Prints the connection string, which holds the only copy of the key, and how to use it.
Outcome tell_key(Session& session, const std::string& user, const NewKey& made) {
  ConnectionString line{.user = user, .key = made.key, .endpoints = {}, .cluster_keys = {}};
  if (made.cluster_key.empty()) {
    return fail(Errc::kUnavailable,
                fmt::format("user '{0}' has a new key, but the node that made it does not know the "
                            "public key of the cluster yet; try: logctl users keys add {0}",
                            user));
  }
  line.cluster_keys.push_back(made.cluster_key);
  if (const auto members = session.client.members()) {
    for (const ClusterMember& member : *members) {
      if (!member.address.empty()) line.endpoints.push_back(member.address);
    }
  }
  if (line.endpoints.empty()) line.endpoints = session.global.access.endpoints;
  session.terminal.data(format_connection_string(line) + "\n");
  session.terminal.status(
      fmt::format("The connection string of {} is secret and will not be shown again.\n"
                  "Paste it into 'logctl login', pass it to the client library, or set "
                  "LOGCTL_LOGIN for logctl.",
                  user));
  if (made.expires) {
    session.terminal.status(
        fmt::format("The key expires at {}.", time_of_expiry(made.expires, session.global.zone)));
  }
  return ExitCode::kOk;
}

std::string rate_text(std::uint64_t rate) { return rate == 0 ? "-" : human_bytes(rate) + "/s"; }

std::string describe(const User& user, std::string_view what = "user") {
  std::string text = fmt::format("{} {}: {}", what, user.name, print_rules(user.rules));
  if (user.rules.empty()) text = fmt::format("{} {} has no permissions", what, user.name);
  if (user.write_rate > 0) text += "; writes at most " + rate_text(user.write_rate);
  if (user.read_rate > 0) text += "; reads at most " + rate_text(user.read_rate);
  if (user.search_cpu > 0) text += fmt::format("; searches with {}% of a core", user.search_cpu);
  const bool is_admin = std::ranges::count(user.rules, "admin", &AccessRule::permission) > 0;
  if (user.max_shards && !is_admin)
    text += fmt::format("; creates at most {} shards", *user.max_shards);
  return text;
}

// Formats the last use of a key, which nodes track to the hour: "Nov 23 10:00".
std::string time_of_use(const User::Key& key, Zone zone) {
  constexpr std::size_t kMinutes = 12;
  return key.used == WallTime() ? "never" : short_time(key.used, zone).substr(0, kMinutes);
}

// Returns the permissions, followed by the quotas that have no column.
std::string permissions_text(const User& user) {
  std::string text = print_rules(user.rules);
  if (user.search_cpu > 0) text += fmt::format("; search-cpu {}%", user.search_cpu);
  if (user.max_shards) text += fmt::format("; max-shards {}", *user.max_shards);
  if (!user.external) return text;
  return fmt::format("{} (roles: {})", text,
                     user.external->roles.empty()
                         ? "none"
                         : fmt::to_string(fmt::join(user.external->roles, ", ")));
}

// Returns one row per key. The permissions come last, because they can be long.
std::string table_of(const std::vector<User>& users, Zone zone) {
  const bool any_expires = std::ranges::any_of(users, [](const User& user) {
    return std::ranges::any_of(user.keys,
                               [](const User::Key& key) { return key.expires.has_value(); });
  });
  // Inserts the column EXPIRES, which most clusters do not need.
  const auto row = [any_expires](std::vector<std::string> cells, std::string expires) {
    if (any_expires) cells.insert(cells.begin() + 3, std::move(expires));
    return cells;
  };
  Table table(row({"USER", "KEY", "LAST USED", "WRITES", "READS", "PERMISSIONS"}, "EXPIRES"));
  for (const User& user : users) {
    const bool locked_out = user.keys.empty();
    table.add(row({user.name, locked_out ? "none" : std::to_string(user.keys.front().number),
                   locked_out ? "-" : time_of_use(user.keys.front(), zone),
                   rate_text(user.write_rate), rate_text(user.read_rate), permissions_text(user)},
                  locked_out ? "-" : time_of_expiry(user.keys.front().expires, zone)));
    for (const User::Key& key : user.keys | std::views::drop(1)) {
      table.add(row({"", std::to_string(key.number), time_of_use(key, zone)},
                    time_of_expiry(key.expires, zone)));
    }
  }
  return table.text();
}

// Explains what changes when a cluster gets its first user.
std::string_view first_user_notice(Session& session) {
  const auto stat = session.client.stat();
  if (!stat || !stat->insecure) {
    return "All clients must now authenticate to this cluster. Log in with 'logctl login'.";
  }
  return "The nodes still accept unauthenticated clients, because they run with --insecure. Give "
         "each program its connection string, then restart the nodes without that flag "
         "(docs/operating/cluster.md).";
}

Outcome run_users_add(Session& session, const UsersAddOptions& options) {
  const UserSettings& settings = options.settings;
  const User user{.name = options.user,
                  .rules = settings.rules,
                  .write_rate = settings.write_rate.value_or(0),
                  .read_rate = settings.read_rate.value_or(0),
                  .search_cpu = settings.search_cpu.value_or(0),
                  .max_shards = settings.max_shards,
                  .keys = {}};
  TRY_ASSIGN(users, session.client.list_users());
  const auto made = options.expires ? net::add_expiring_user(session.client, user, *options.expires)
                                    : session.client.add_user(user);
  if (!made) return explain(made.error(), change_of(options.user, "added"));
  session.terminal.status(describe(user));
  const Outcome told = tell_key(session, options.user, *made);
  if (users.empty()) session.terminal.status(first_user_notice(session));
  hint_at_missing_streams(session, user.rules);
  return told;
}

// Returns a user or a role with the changes in `options`.
Result<User> with_changes(User user, const UsersSetOptions& options, std::string_view what) {
  for (const AccessRule& rule : options.revoked) {
    if (std::erase(user.rules, rule) > 0) continue;
    return fail(Errc::kNotFound,
                fmt::format("{} '{}' has no permission '{}'; nothing was changed. It has: {}", what,
                            user.name, print_rules({rule}), print_rules(user.rules)));
  }
  for (const AccessRule& rule : options.settings.rules) {
    if (std::ranges::find(user.rules, rule) == user.rules.end()) user.rules.push_back(rule);
  }
  // Rules with the same permission are printed together.
  std::ranges::sort(user.rules, {},
                    [](const AccessRule& rule) { return std::tie(rule.permission, rule.names); });
  user.write_rate = options.settings.write_rate.value_or(user.write_rate);
  user.read_rate = options.settings.read_rate.value_or(user.read_rate);
  user.search_cpu = options.settings.search_cpu.value_or(user.search_cpu);
  if (options.settings.max_shards) user.max_shards = options.settings.max_shards;
  return user;
}

Outcome run_users_set(Session& session, const UsersSetOptions& options) {
  TRY_ASSIGN(users, session.client.list_users());
  TRY_ASSIGN(before, find_user(users, options.user));
  TRY_ASSIGN(user, with_changes(before, options, "user"));
  if (const auto changed = session.client.set_user(user); !changed) {
    return explain(changed.error(), change_of(user.name, "changed"));
  }
  session.terminal.status(describe(user));
  note_if_managed(session, "users", user.name);
  hint_at_missing_streams(session, options.settings.rules);
  return ExitCode::kOk;
}

Result<json::array> users_as_json(Session& session) {
  TRY_ASSIGN(users, session.client.list_users());
  json::array out;
  for (const User& user : users) out.emplace_back(json_user(user));
  return out;
}

Outcome run_users_list(Session& session, const UsersListOptions& options) {
  TRY_ASSIGN(users, session.client.list_users());
  if (options.format == ListFormat::kJson) {
    for (const User& user : users) {
      session.terminal.data(json::serialize(json_user(user)) + "\n");
    }
  } else if (users.empty()) {
    session.terminal.status("no users yet; see 'logctl users --help'");
  } else {
    session.terminal.data(table_of(users, session.global.zone));
  }
  return ExitCode::kOk;
}

Outcome run_users_remove(Session& session, const UsersRemoveOptions& options) {
  TRY_ASSIGN(users, session.client.list_users());
  TRY_ASSIGN(user, find_user(users, options.user));
  const std::string what =
      fmt::format("Removing user {} permanently invalidates its {}, and deletes its saved searches",
                  user.name, with_count(user.keys.size(), "key"));
  if (!options.yes) TRY(confirm(session.terminal, what, user.name));
  if (const auto removed = session.client.remove_user(user.name); !removed) {
    return explain(removed.error(), change_of(user.name, "removed"));
  }
  session.terminal.status(fmt::format("user {} is removed", user.name));
  if (user.external) {
    session.terminal.status("it can log in again as long as it matches a role");
  }
  return ExitCode::kOk;
}

Outcome run_key_add(Session& session, const KeyAddOptions& options) {
  const auto made = options.expires
                        ? net::add_expiring_key(session.client, options.user, *options.expires)
                        : session.client.add_key(options.user);
  if (made) return tell_key(session, options.user, *made);
  return explain(made.error(), {.what = fmt::format("a key of user '{}'", options.user),
                                .done = "created",
                                .advice = "check with 'logctl users ls'"});
}

Outcome run_key_list(Session& session, const KeyListOptions& options) {
  TRY_ASSIGN(users, session.client.list_users());
  TRY_ASSIGN(user, find_user(users, options.user));
  if (options.format == ListFormat::kJson) {
    print_json_lines(session.terminal, array_in(json_user(user), "keys"));
  } else {
    session.terminal.data(table_of({user}, session.global.zone));
  }
  return ExitCode::kOk;
}

Outcome run_key_remove(Session& session, const KeyRemoveOptions& options) {
  TRY_ASSIGN(users, session.client.list_users());
  TRY_ASSIGN(user, find_user(users, options.user));
  const auto key = std::ranges::find(user.keys, options.number, &User::Key::number);
  if (key == user.keys.end()) {
    return fail(Errc::kNotFound,
                fmt::format("user '{}' has no key {}; 'logctl users ls' shows the numbers",
                            user.name, options.number));
  }
  const std::string what =
      fmt::format("Removing key {} of user {} permanently invalidates it (last use: {})",
                  options.number, user.name, time_of_use(*key, session.global.zone));
  if (!options.yes) TRY(confirm(session.terminal, what, user.name));
  if (const auto removed = session.client.remove_key(user.name, options.number); !removed) {
    return explain(removed.error(),
                   {.what = fmt::format("key {} of user '{}'", options.number, user.name),
                    .done = "removed",
                    .advice = "check with 'logctl users ls'"});
  }
  session.terminal.status(fmt::format("key {} of user {} is removed", options.number, user.name));
  return ExitCode::kOk;
}

Change role_change_of(const std::string& role, std::string done) {
  return {.what = fmt::format("role '{}'", role),
          .done = std::move(done),
          .advice = "check with 'logctl roles ls'"};
}

// Returns `role` with the changes in `options`.
Result<User> with_changes(const User& role, const RoleOptions& options) {
  TRY_ASSIGN(changed, with_changes(role, options.changes, "role"));
  for (const std::string& match : options.unmatches) {
    if (std::erase(changed.matches, match) > 0) continue;
    return fail(Errc::kNotFound,
                fmt::format("role '{}' has no match '{}'; nothing was changed", role.name, match));
  }
  for (const std::string& match : options.matches) {
    if (std::ranges::count(changed.matches, match) == 0) changed.matches.push_back(match);
  }
  return changed;
}

Outcome tell_role(Session& session, const User& role, const RoleOptions& options) {
  session.terminal.status(
      fmt::format("{}; {}", describe(role, "role"),
                  role.matches.empty() ? "it has no members until you add a --match"
                                       : fmt::format("for {}", fmt::join(role.matches, " or "))));
  hint_at_missing_streams(session, options.changes.settings.rules);
  return ExitCode::kOk;
}

Outcome run_roles_add(Session& session, const RoleOptions& options) {
  TRY_ASSIGN(role, with_changes({.name = options.changes.user, .rules = {}, .keys = {}}, options));
  if (const auto added = net::add_role(session.client, role); !added) {
    return explain(added.error(), role_change_of(role.name, "added"));
  }
  return tell_role(session, role, options);
}

Outcome run_roles_set(Session& session, const RoleOptions& options) {
  TRY_ASSIGN(roles, net::list_roles(session.client));
  TRY_ASSIGN(before, find_user(roles, options.changes.user, "role"));
  TRY_ASSIGN(role, with_changes(before, options));
  if (const auto changed = net::set_role(session.client, role); !changed) {
    return explain(changed.error(), role_change_of(role.name, "changed"));
  }
  const Outcome told = tell_role(session, role, options);
  note_if_managed(session, "roles", role.name);
  return told;
}

json::object json_of_role(const User& role) {
  json::object out = json_user(role);
  out.erase("keys");
  out["matches"] = json::array(role.matches.begin(), role.matches.end());
  return out;
}

Result<json::array> roles_as_json(Session& session) {
  TRY_ASSIGN(roles, net::list_roles(session.client));
  json::array out;
  for (const User& role : roles) out.emplace_back(json_of_role(role));
  return out;
}

Outcome run_roles_list(Session& session, const UsersListOptions& options) {
  TRY_ASSIGN(roles, net::list_roles(session.client));
  Table table({"ROLE", "MATCHES", "WRITES", "READS", "PERMISSIONS"});
  for (const User& role : roles) {
    if (options.format == ListFormat::kJson) {
      session.terminal.data(json::serialize(json_of_role(role)) + "\n");
    }
    table.add({role.name, role.matches.empty() ? "-" : role.matches.front(),
               rate_text(role.write_rate), rate_text(role.read_rate), permissions_text(role)});
    for (const std::string& match : role.matches | std::views::drop(1)) table.add({"", match});
  }
  if (options.format == ListFormat::kJson) return ExitCode::kOk;
  if (roles.empty()) {
    session.terminal.status("no roles yet; see 'logctl roles --help'");
  } else {
    session.terminal.data(table.text());
  }
  return ExitCode::kOk;
}

Outcome run_roles_remove(Session& session, const UsersRemoveOptions& options) {
  TRY_ASSIGN(roles, net::list_roles(session.client));
  TRY_ASSIGN(role, find_user(roles, options.user, "role"));
  const std::string what = fmt::format(
      "The members of role {} immediately lose its permissions, and its saved searches are deleted",
      role.name);
  if (!options.yes) TRY(confirm(session.terminal, what, role.name));
  if (const auto removed = net::remove_role(session.client, role.name); !removed) {
    return explain(removed.error(), role_change_of(role.name, "removed"));
  }
  session.terminal.status(fmt::format("role {} is removed", role.name));
  return ExitCode::kOk;
}

// Holds the arguments of one command line between declare() and prepare().
struct UserArguments {
  std::string user;
  bool admin = false;
  bool impersonate = false;
  std::optional<std::string> expires;
  std::vector<std::string> matches, unmatches;
  std::vector<std::string> read, write, manage, group;
  std::vector<std::string> revoked;
  std::optional<std::string> write_rate, read_rate, search_cpu, max_shards;
  std::string key;
  bool yes = false;
  std::string output = "table";

  // Adds the commands to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  void declare_roles(CLI::App& app);
  // Returns the action after `app` has parsed `command`. kInvalidArgument
  // names the wrong flag.
  [[nodiscard]] Result<Action> prepare(const CLI::App& command) const;
};

constexpr std::array<std::string_view, 4> kPermissions = {"read", "write", "manage", "group"};

// Names have no commas, so "app,web" means both. The node checks the names.
void add_rules(std::string_view permission, const std::vector<std::string>& lists,
               std::vector<AccessRule>& rules) {
  for (const std::string& list : lists) {
    for (const auto name : std::views::split(list, ',')) {
      const AccessRule rule{.permission = std::string(permission),
                            .names = std::string(std::string_view(name))};
      if (std::ranges::find(rules, rule) == rules.end()) rules.push_back(rule);
    }
  }
}

// "read app-*" or "admin".
Result<AccessRule> parse_rule(std::string_view text) {
  const std::size_t space = std::min(text.find(' '), text.size());
  const std::string permission(text.substr(0, space));
  const std::size_t names = std::min(text.find_first_not_of(' ', space), text.size());
  std::vector<std::string> known(kPermissions.begin(), kPermissions.end());
  known.emplace_back("admin");
  known.emplace_back("impersonate");
  const bool is_known = std::ranges::find(known, permission) != known.end();
  if (is_known &&
      (permission == "admin" || permission == "impersonate") == (names == text.size())) {
    return AccessRule{.permission = permission, .names = std::string(text.substr(names))};
  }
  const auto nearest = is_known ? std::nullopt : closest_match(permission, known);
  return fail(
      Errc::kInvalidArgument,
      fmt::format("--revoke: '{}' is not a permission followed by names, like 'read app-*'{}", text,
                  nearest ? fmt::format("; did you mean '{}'?", *nearest) : ""));
}

// Adds a flag that takes one value, and may be repeated.
void add_repeated(CLI::App* command, const char* flag, std::vector<std::string>& values,
                  const char* help) {
  command->add_option(flag, values, help)->expected(1)->allow_extra_args(false)->take_all();
}

void declare_settings(CLI::App* command, UserArguments& arguments) {
  if (command->get_parent()->get_name() == "roles") {
    command->add_option("ROLE", arguments.user, "The name of the role")->required();
  } else {
    command->add_option("USER", arguments.user, "The name of the user")->required();
    command->add_flag("--impersonate", arguments.impersonate,
                      "Trust this proxy's X-Forwarded-User and X-Forwarded-Groups");
  }
  command->add_flag("--admin", arguments.admin,
                    "Allow all operations on all streams, and managing users");
  add_repeated(command, "--read", arguments.read,
               "Read these streams: NAME, or a prefix followed by '*'");
  add_repeated(command, "--write", arguments.write, "Append to these streams, and create them");
  add_repeated(command, "--manage", arguments.manage,
               "Create, change, trim and delete these streams");
  add_repeated(command, "--group", arguments.group,
               "Use, reposition and delete these consumer groups");
  command->add_option("--write-rate", arguments.write_rate,
                      "Write quota per node, such as 10MiB/s, or 'unlimited'");
  command->add_option("--read-rate", arguments.read_rate,
                      "Read quota per node, such as 10MiB/s, or 'unlimited'");
  command->add_option("--search-cpu", arguments.search_cpu,
                      "CPU for searches on each node: 50% (of a core), or 'unlimited'");
  command->add_option("--max-shards", arguments.max_shards,
                      "Shards in all streams that the user creates (default: 10000)");
}

// Returns percent of one core for "50%", and 0 for "unlimited".
Result<std::uint32_t> parse_search_cpu(std::string_view text) {
  if (text == "unlimited") return 0;
  const auto percent = parse_integer<std::uint32_t>(text.substr(0, text.size() - 1));
  if (text.ends_with('%') && percent && *percent > 0) return *percent;
  return fail(Errc::kInvalidArgument,
              fmt::format("--search-cpu: '{}' must be a share of one core such as 50% or 200%, or "
                          "'unlimited'",
                          text));
}

Result<UserSettings> settings_of(const UserArguments& arguments) {
  UserSettings settings;
  if (arguments.admin) settings.rules.push_back({.permission = "admin", .names = {}});
  if (arguments.impersonate) settings.rules.push_back({.permission = "impersonate", .names = {}});
  add_rules("read", arguments.read, settings.rules);
  add_rules("write", arguments.write, settings.rules);
  add_rules("manage", arguments.manage, settings.rules);
  add_rules("group", arguments.group, settings.rules);
  TRY_ASSIGN(write_rate, rate_flag("--write-rate", arguments.write_rate));
  TRY_ASSIGN(read_rate, rate_flag("--read-rate", arguments.read_rate));
  settings.write_rate = write_rate;
  settings.read_rate = read_rate;
  if (arguments.search_cpu) {
    TRY_ASSIGN(percent, parse_search_cpu(*arguments.search_cpu));
    settings.search_cpu = percent;
  }
  if (arguments.max_shards)
    settings.max_shards = parse_integer<std::uint32_t>(*arguments.max_shards);
  if (arguments.max_shards && !settings.max_shards) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("--max-shards: '{}' must be a number, such as 500", *arguments.max_shards));
  }
  return settings;
}

Result<std::optional<std::chrono::milliseconds>> key_lifetime_of(const UserArguments& arguments) {
  if (!arguments.expires) return std::nullopt;
  TRY_ASSIGN(lifetime, flag_value("--expires", parse_wait(*arguments.expires)));
  return lifetime;
}

// Fails if the arguments change nothing.
Result<UsersSetOptions> changes_of(const UserArguments& arguments, UserSettings settings) {
  UsersSetOptions options{.user = arguments.user, .settings = std::move(settings), .revoked = {}};
  for (const std::string& text : arguments.revoked) {
    TRY_ASSIGN(rule, parse_rule(text));
    add_rules(rule.permission, {rule.names}, options.revoked);
    // "admin" has no names.
    if (rule.names.empty()) options.revoked.push_back(std::move(rule));
  }
  const bool changes = !options.settings.rules.empty() || !options.revoked.empty() ||
                       options.settings.write_rate || options.settings.read_rate ||
                       options.settings.search_cpu || options.settings.max_shards ||
                       !arguments.matches.empty() || !arguments.unmatches.empty();
  if (changes) return options;
  return fail(Errc::kInvalidArgument,
              "nothing to change: add a permission (--read, --write, --manage, --group, --admin), "
              "--revoke or a quota");
}

Result<Action> prepare_key(const CLI::App& key, const UserArguments& arguments) {
  const std::string& name = key.get_subcommands().front()->get_name();
  if (name == "ls") {
    TRY_ASSIGN(format, parse_list_format(arguments.output));
    return with_client(run_key_list, KeyListOptions{.user = arguments.user, .format = format});
  }
  if (name == "add") {
    TRY_ASSIGN(expires, key_lifetime_of(arguments));
    return with_client(run_key_add, KeyAddOptions{.user = arguments.user, .expires = expires});
  }
  constexpr std::uint32_t kMost = std::numeric_limits<std::uint32_t>::max();
  TRY_ASSIGN(number, flag_value("NUMBER", parse_whole_number(arguments.key, kMost)));
  return with_client(run_key_remove, KeyRemoveOptions{.user = arguments.user,
                                                      .number = static_cast<std::uint32_t>(number),
                                                      .yes = arguments.yes});
}

void UserArguments::declare(CLI::App& app) {
  CLI::App* users = app.add_subcommand("users", "Add, list, change and remove users");
  users->require_subcommand(1);
  users->footer(kUsersHelp);
  CLI::App* add = users->add_subcommand("add", "Add a user and print its connection string");
  declare_settings(add, *this);
  constexpr const char* kExpiresHelp = "The key expires after this time, such as 90d [never]";
  add->add_option("--expires", expires, kExpiresHelp);
  add->footer(kUsersAddHelp);
  CLI::App* set = users->add_subcommand("set", "Change the permissions and quotas of a user");
  declare_settings(set, *this);
  add_repeated(set, "--revoke", revoked,
               "Revoke a permission, such as 'read app-*' (see 'users ls')");
  set->footer(kUsersSetHelp);
  users->add_subcommand("ls", "List users with their permissions and keys")
      ->add_option("-o,--output", output, "table or json [table]");
  declare_describe(*users, "USER", "Show the permissions, quotas and keys of a user");
  CLI::App* remove = users->add_subcommand("rm", "Remove a user and its keys");
  remove->add_option("USER", user, "The user")->required();
  remove->add_flag("-y,--yes", yes, "Do not ask for confirmation");
  CLI::App* keys = users->add_subcommand("keys", "Add, list and remove the keys of a user");
  keys->require_subcommand(1);
  keys->footer(kUsersKeyHelp);
  CLI::App* add_key = keys->add_subcommand("add", "Add a key and print its connection string");
  add_key->add_option("USER", user, "The user")->required();
  add_key->add_option("--expires", expires, kExpiresHelp);
  CLI::App* list_keys = keys->add_subcommand("ls", "List the keys of a user");
  list_keys->add_option("USER", user, "The user")->required();
  list_keys->add_option("-o,--output", output, "table or json [table]");
  CLI::App* drop = keys->add_subcommand("rm", "Remove a key");
  drop->add_option("USER", user, "The user")->required();
  drop->add_option("NUMBER", key, "The number of the key in 'logctl users ls'")->required();
  drop->add_flag("-y,--yes", yes, "Do not ask for confirmation");
}

void UserArguments::declare_roles(CLI::App& app) {
  CLI::App* roles = app.add_subcommand("roles", "Grant permissions to the users of single sign-on");
  roles->require_subcommand(1);
  roles->footer(kRolesHelp);
  CLI::App* add = roles->add_subcommand("add", "Add a role");
  CLI::App* set =
      roles->add_subcommand("set", "Change the permissions, quotas and matches of a role");
  for (CLI::App* const command : {add, set}) {
    declare_settings(command, *this);
    add_repeated(command, "--match", matches, "Who has the role: PROVIDER:CLAIM=VALUE");
  }
  add_repeated(set, "--revoke", revoked,
               "Revoke a permission, such as 'read app-*' (see 'roles ls')");
  add_repeated(set, "--unmatch", unmatches, "Remove a match");
  roles->add_subcommand("ls", "List roles with their matches and permissions")
      ->add_option("-o,--output", output, "table or json [table]");
  declare_describe(*roles, "ROLE", "Show the permissions, quotas and matches of a role");
  CLI::App* remove = roles->add_subcommand("rm", "Remove a role");
  remove->add_option("ROLE", user, "The role")->required();
  remove->add_flag("-y,--yes", yes, "Do not ask for confirmation");
}

Result<Action> UserArguments::prepare(const CLI::App& command) const {
  const CLI::App& change = *command.get_subcommands().front();
  const std::string& name = change.get_name();
  const bool of_role = command.get_name() == "roles";
  if (name == "keys") return prepare_key(change, *this);
  if (name == "describe") return prepare_describe(change, of_role ? roles_as_json : users_as_json);
  if (name == "rm")
    return with_client(of_role ? run_roles_remove : run_users_remove,
                       UsersRemoveOptions{.user = user, .yes = yes});
  if (name == "ls") {
    TRY_ASSIGN(format, parse_list_format(output));
    return with_client(of_role ? run_roles_list : run_users_list,
                       UsersListOptions{.format = format});
  }
  TRY_ASSIGN(settings, settings_of(*this));
  if (name == "set") {
    TRY_ASSIGN(changes, changes_of(*this, std::move(settings)));
    if (!of_role) return with_client(run_users_set, changes);
    return with_client(run_roles_set,
                       RoleOptions{.changes = changes, .matches = matches, .unmatches = unmatches});
  }
  if (of_role) {
    return with_client(run_roles_add,
                       RoleOptions{.changes = {.user = user, .settings = settings, .revoked = {}},
                                   .matches = matches,
                                   .unmatches = {}});
  }
  TRY_ASSIGN(lifetime, key_lifetime_of(*this));
  return with_client(
      run_users_add,
      UsersAddOptions{.user = user, .settings = std::move(settings), .expires = lifetime});
}

class UsersCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    arguments_.declare(app);
    arguments_.declare_roles(app);
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    return arguments_.prepare(parsed);
  }

 private:
  UserArguments arguments_;
};

}  // namespace

std::string print_rules(const std::vector<AccessRule>& rules) {
  std::string text;
  std::string_view last;
  for (const AccessRule& rule : rules) {
    if (!text.empty()) text += rule.permission == last ? ", " : "; ";
    if (rule.permission != last)
      text += rule.names.empty() ? rule.permission : rule.permission + " ";
    text += rule.names;
    last = rule.permission;
  }
  return text.empty() ? "-" : text;
}

std::unique_ptr<Command> make_users_command() { return std::make_unique<UsersCommand>(); }

}  // namespace lignum::cli
