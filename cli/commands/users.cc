// `logctl users ...`: who may use the cluster, and for what.

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <ranges>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "cli/admin_arguments.h"
#include "cli/output/exit_code.h"
#include "cli/options.h"
#include "cli/output/terminal.h"
#include "cli/verbs.h"
#include "net/client/client.h"
#include "net/client/client_access.h"
#include "net/text/nearest_word.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

Result<User> find_user(const std::vector<User>& users, const std::string& name) {
  const auto found = std::ranges::find(users, name, &User::name);
  if (found != users.end()) return *found;
  std::vector<std::string> names;
  names.reserve(users.size());
  for (const User& user : users) names.push_back(user.name);
  const auto nearest = nearest_word(name, names);
  return fail(Errc::kNotFound,
              fmt::format("there is no user '{}'{}; 'logctl users ls' lists them", name,
                          nearest ? fmt::format("; did you mean '{}'?", *nearest) : ""));
}

Change change_of(const std::string& user, std::string done) {
  return {.what = fmt::format("user '{}'", user),
          .done = std::move(done),
          .advice = "see with 'logctl users ls'"};
}

bool covers(const AccessRule& rule, std::string_view stream) {
  if (!rule.names.ends_with('*')) return rule.names == stream;
  return stream.starts_with(std::string_view(rule.names).substr(0, rule.names.size() - 1));
}

// Rights may be given before the streams exist, so this is only a hint.
void hint_at_missing_streams(Session& session, const std::vector<AccessRule>& rules) {
  const auto streams = session.client.list_streams();
  if (!streams) return;
  std::vector<std::string> names;
  for (const StreamDescription& stream : *streams) names.push_back(stream.name);
  for (const AccessRule& rule : rules) {
    const bool of_streams = rule.right != "admin" && rule.right != "group";
    const bool known =
        std::ranges::any_of(names, [&](const auto& name) { return covers(rule, name); });
    if (!of_streams || known || rule.names == "*") continue;
    const auto nearest = nearest_word(rule.names, names);
    session.terminal.status(
        fmt::format("no stream matches '{}' yet{}", rule.names,
                    nearest ? fmt::format("; did you mean '{}'?", *nearest) : ""));
  }
}

// Prints the only copy of the key, and what it is for.
Outcome tell_key(Session& session, const std::string& user, const NewKey& made) {
  LoginLine line{.user = user, .key = made.key, .endpoints = {}, .cluster_keys = {}};
  if (made.cluster_key.empty()) {
    return fail(Errc::kUnavailable,
                fmt::format("user '{0}' has a new key, but the node that made it does not know the "
                            "public key of the cluster yet; try: logctl users key add {0}",
                            user));
  }
  line.cluster_keys.push_back(made.cluster_key);
  if (const auto members = session.client.members()) {
    for (const ClusterMember& member : *members) {
      if (!member.address.empty()) line.endpoints.push_back(member.address);
    }
  }
  if (line.endpoints.empty()) line.endpoints = session.global.access.endpoints;
  session.terminal.data(print_login_line(line) + "\n");
  session.terminal.status(fmt::format(
      "The login line of {} is a secret, and is not shown again.\n"
      "People paste it after 'logctl login'. Programs pass it to the client library, or "
      "to logctl in LOGCTL_LOGIN.",
      user));
  return ExitCode::kOk;
}

std::string rate_text(std::uint64_t rate) { return rate == 0 ? "-" : human_bytes(rate) + "/s"; }

std::string describe(const User& user) {
  std::string text = fmt::format("user {}: {}", user.name, print_rules(user.rules));
  if (user.rules.empty()) text = fmt::format("user {} has no rights", user.name);
  if (user.write_rate > 0) text += "; writes at most " + rate_text(user.write_rate);
  if (user.read_rate > 0) text += "; reads at most " + rate_text(user.read_rate);
  if (user.search_cpu > 0) text += fmt::format("; searches with {}% of a core", user.search_cpu);
  const bool is_admin = std::ranges::count(user.rules, "admin", &AccessRule::right) > 0;
  if (user.max_shards && !is_admin)
    text += fmt::format("; creates at most {} shards", *user.max_shards);
  return text;
}

json::object json_user(const User& user) {
  json::array rules;
  for (const AccessRule& rule : user.rules) {
    json::object out = {{"right", json::string(rule.right)}};
    if (!rule.names.empty()) out["names"] = json::string(rule.names);
    rules.push_back(std::move(out));
  }
  json::array keys;
  for (const User::Key& key : user.keys) {
    json::object out = {{"number", key.number}, {"created", rfc3339(key.created, Zone::kUtc)}};
    if (key.used != 0) out["used"] = rfc3339(key.used, Zone::kUtc);
    keys.push_back(std::move(out));
  }
  json::object out = {{"name", json::string(user.name)}, {"rights", std::move(rules)}};
  if (user.write_rate > 0) out["write_rate"] = user.write_rate;
  if (user.read_rate > 0) out["read_rate"] = user.read_rate;
  if (user.search_cpu > 0) out["search_cpu"] = user.search_cpu;
  if (user.max_shards) out["max_shards"] = *user.max_shards;
  out["keys"] = std::move(keys);
  return out;
}

// To the hour, as nodes keep it: "Nov 23 10:00".
std::string time_of_use(const User::Key& key, Zone zone) {
  constexpr std::size_t kMinutes = 12;
  return key.used == 0 ? "never" : short_time(key.used, zone).substr(0, kMinutes);
}

// The rights, and then the limits that have no column.
std::string rights_text(const User& user) {
  std::string text = print_rules(user.rules);
  if (user.search_cpu > 0) text += fmt::format("; search-cpu {}%", user.search_cpu);
  if (user.max_shards) text += fmt::format("; max-shards {}", *user.max_shards);
  return text;
}

// A row for each key; the rights come last, because they can be long.
std::string table_of(const std::vector<User>& users, Zone zone) {
  Table table({"USER", "KEY", "LAST USED", "WRITES", "READS", "RIGHTS"});
  for (const User& user : users) {
    const bool locked_out = user.keys.empty();
    table.add({user.name, locked_out ? "none" : std::to_string(user.keys.front().number),
               locked_out ? "-" : time_of_use(user.keys.front(), zone), rate_text(user.write_rate),
               rate_text(user.read_rate), rights_text(user)});
    for (const User::Key& key : user.keys | std::views::drop(1)) {
      table.add({"", std::to_string(key.number), time_of_use(key, zone)});
    }
  }
  return table.text();
}

// What changes when a cluster gets its first user.
std::string_view news_of_first_user(Session& session) {
  const auto stat = session.client.stat();
  if (!stat || !stat->insecure) {
    return "From now on everybody has to log in to this cluster. Log in yourself with 'logctl "
           "login'.";
  }
  return "The nodes still serve everybody, because they run with --insecure. Give each program its "
         "login, then restart them without it (docs/operating/cluster.md).";
}

}  // namespace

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
  const auto made = session.client.add_user(user);
  if (!made) return explain(made.error(), change_of(options.user, "added"));
  session.terminal.status(describe(user));
  const Outcome told = tell_key(session, options.user, *made);
  if (users.empty()) session.terminal.status(news_of_first_user(session));
  hint_at_missing_streams(session, user.rules);
  return told;
}

Outcome run_users_set(Session& session, const UsersSetOptions& options) {
  TRY_ASSIGN(users, session.client.list_users());
  TRY_ASSIGN(user, find_user(users, options.user));
  for (const AccessRule& rule : options.revoked) {
    if (std::erase(user.rules, rule) > 0) continue;
    return fail(Errc::kNotFound,
                fmt::format("user '{}' has no right '{}'; nothing was changed. It has: {}",
                            user.name, print_rules({rule}), print_rules(user.rules)));
  }
  for (const AccessRule& rule : options.settings.rules) {
    if (std::ranges::find(user.rules, rule) == user.rules.end()) user.rules.push_back(rule);
  }
  // Rules with the same right are printed together.
  std::ranges::sort(user.rules, {},
                    [](const AccessRule& rule) { return std::tie(rule.right, rule.names); });
  user.write_rate = options.settings.write_rate.value_or(user.write_rate);
  user.read_rate = options.settings.read_rate.value_or(user.read_rate);
  user.search_cpu = options.settings.search_cpu.value_or(user.search_cpu);
  if (options.settings.max_shards) user.max_shards = options.settings.max_shards;
  if (const auto changed = session.client.set_user(user); !changed) {
    return explain(changed.error(), change_of(user.name, "changed"));
  }
  session.terminal.status(describe(user));
  hint_at_missing_streams(session, options.settings.rules);
  return ExitCode::kOk;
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
      fmt::format("Removing user {} makes its {} key{} invalid for good", user.name,
                  user.keys.size(), user.keys.size() == 1 ? "" : "s");
  if (!options.yes) TRY(confirm(session.terminal, what, user.name));
  if (const auto removed = session.client.remove_user(user.name); !removed) {
    return explain(removed.error(), change_of(user.name, "removed"));
  }
  session.terminal.status(fmt::format("user {} is removed", user.name));
  return ExitCode::kOk;
}

Outcome run_key_add(Session& session, const KeyAddOptions& options) {
  const auto made = session.client.add_key(options.user);
  if (made) return tell_key(session, options.user, *made);
  return explain(made.error(), {.what = fmt::format("a key of user '{}'", options.user),
                                .done = "made",
                                .advice = "see with 'logctl users ls'"});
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
      fmt::format("Removing key {} of user {} makes it invalid for good (last use: {})",
                  options.number, user.name, time_of_use(*key, session.global.zone));
  if (!options.yes) TRY(confirm(session.terminal, what, user.name));
  if (const auto removed = session.client.remove_key(user.name, options.number); !removed) {
    return explain(removed.error(),
                   {.what = fmt::format("key {} of user '{}'", options.number, user.name),
                    .done = "removed",
                    .advice = "see with 'logctl users ls'"});
  }
  session.terminal.status(fmt::format("key {} of user {} is removed", options.number, user.name));
  return ExitCode::kOk;
}

}  // namespace lignum::cli
