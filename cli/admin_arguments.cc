#include "cli/admin_arguments.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/config/flag_value.h"
#include "cli/help_texts.h"
#include "cli/options.h"
#include "cli/read_arguments.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/reading/stream_choice.h"
#include "net/text/nearest_word.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

namespace {

constexpr std::array<std::string_view, 4> kRights = {"read", "write", "manage", "group"};

// Names have no commas, so "app,web" means both. The node checks the names.
void add_rules(std::string_view right, const std::vector<std::string>& lists,
               std::vector<AccessRule>& rules) {
  for (const std::string& list : lists) {
    for (const auto name : std::views::split(list, ',')) {
      const AccessRule rule{.right = std::string(right),
                            .names = std::string(std::string_view(name))};
      if (std::ranges::find(rules, rule) == rules.end()) rules.push_back(rule);
    }
  }
}

// "read app-*" or "admin".
Result<AccessRule> parse_rule(std::string_view text) {
  const std::size_t space = std::min(text.find(' '), text.size());
  const std::string right(text.substr(0, space));
  const std::size_t names = std::min(text.find_first_not_of(' ', space), text.size());
  std::vector<std::string> known(kRights.begin(), kRights.end());
  known.emplace_back("admin");
  const bool is_known = std::ranges::find(known, right) != known.end();
  if (is_known && (right == "admin") == (names == text.size())) {
    return AccessRule{.right = right, .names = std::string(text.substr(names))};
  }
  const auto nearest = is_known ? std::nullopt : nearest_word(right, known);
  return fail(Errc::kInvalidArgument,
              fmt::format("--revoke: '{}' is not a right and its names, like 'read app-*'{}", text,
                          nearest ? fmt::format("; did you mean '{}'?", *nearest) : ""));
}

void declare_settings(CLI::App* verb, UserArguments& words) {
  verb->add_option("USER", words.user, "The name of the user")->required();
  verb->add_flag("--admin", words.admin, "Everything, on all streams; also changes users");
  const auto rule = [verb](const char* flag, std::vector<std::string>& names, const char* help) {
    verb->add_option(flag, names, help)->expected(1)->allow_extra_args(false)->take_all();
  };
  rule("--read", words.read, "Read these streams: NAME, or the beginning of names and '*'");
  rule("--write", words.write, "Append to these streams, and create them");
  rule("--manage", words.manage, "Create, change, trim and delete these streams");
  rule("--group", words.group, "Use, move and delete these consumer groups of Kafka clients");
  verb->add_option("--write-rate", words.write_rate,
                   "Limit on each node, such as 10MiB/s, or 'unlimited'");
  verb->add_option("--read-rate", words.read_rate, "The same for reading");
  verb->add_option("--search-cpu", words.search_cpu,
                   "CPU for searches on each node: 50% (of a core), or 'unlimited'");
  verb->add_option("--max-shards", words.max_shards,
                   "Shards in all streams that the user creates (default: 10000)");
}

std::optional<std::uint32_t> whole_number(std::string_view text) {
  std::uint32_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return number;
}

// Returns percent of one core for "50%", and 0 for "unlimited".
Result<std::uint32_t> parse_search_cpu(std::string_view text) {
  if (text == "unlimited") return 0;
  const auto percent = whole_number(text.substr(0, text.size() - 1));
  if (text.ends_with('%') && percent && *percent > 0) return *percent;
  return fail(Errc::kInvalidArgument,
              fmt::format("--search-cpu: '{}' must be a share of one core such as 50% or 200%, or "
                          "'unlimited'",
                          text));
}

Result<UserSettings> settings_of(const UserArguments& words) {
  UserSettings settings;
  if (words.admin) settings.rules.push_back({.right = "admin", .names = {}});
  add_rules("read", words.read, settings.rules);
  add_rules("write", words.write, settings.rules);
  add_rules("manage", words.manage, settings.rules);
  add_rules("group", words.group, settings.rules);
  TRY_ASSIGN(write_rate, rate_flag("--write-rate", words.write_rate));
  TRY_ASSIGN(read_rate, rate_flag("--read-rate", words.read_rate));
  settings.write_rate = write_rate;
  settings.read_rate = read_rate;
  if (words.search_cpu) {
    TRY_ASSIGN(percent, parse_search_cpu(*words.search_cpu));
    settings.search_cpu = percent;
  }
  if (words.max_shards) settings.max_shards = whole_number(*words.max_shards);
  if (words.max_shards && !settings.max_shards) {
    return fail(Errc::kInvalidArgument,
                fmt::format("--max-shards: '{}' must be a number, such as 500", *words.max_shards));
  }
  return settings;
}

Result<Verb> set_options(const UserArguments& words, UserSettings settings) {
  UsersSetOptions options{.user = words.user, .settings = std::move(settings), .revoked = {}};
  for (const std::string& text : words.revoked) {
    TRY_ASSIGN(rule, parse_rule(text));
    options.revoked.push_back(std::move(rule));
  }
  const bool changes = !options.settings.rules.empty() || !options.revoked.empty() ||
                       options.settings.write_rate || options.settings.read_rate ||
                       options.settings.search_cpu || options.settings.max_shards;
  if (changes) return options;
  return fail(Errc::kInvalidArgument,
              "nothing to change: add a right (--read, --write, --manage, --group, --admin), "
              "--revoke or a limit");
}

Result<Verb> key_verb(const CLI::App& key, const UserArguments& words) {
  if (key.get_subcommands().front()->get_name() == "add") return KeyAddOptions{.user = words.user};
  constexpr std::uint32_t kMost = std::numeric_limits<std::uint32_t>::max();
  TRY_ASSIGN(number, flag_value("NUMBER", parse_whole_number(words.key, kMost)));
  return KeyRemoveOptions{
      .user = words.user, .number = static_cast<std::uint32_t>(number), .yes = words.yes};
}

Result<Verb> seek_options(const ConsumerArguments& words, ListFormat format, TimeUs now) {
  const std::array positions = {words.from.has_value(), words.since.has_value(),
                                words.lines.has_value(), words.cursor_file.has_value()};
  if (std::ranges::count(positions, true) != 1) {
    return fail(Errc::kInvalidArgument,
                "seek needs one position: --from (start, end, a time or an offset), --since, -n "
                "or --cursor-file");
  }
  if (words.shard && words.stream.contains('/')) {
    return fail(Errc::kInvalidArgument, "--shard and STREAM/SHARD both name a shard; use only one");
  }
  const std::string place = words.shard ? words.stream + "/" + *words.shard : words.stream;
  TRY_ASSIGN(name, parse_shard_name(place));
  // An offset cannot leave out single records, so times are append times.
  ReadArguments tail;
  tail.words = {place};
  tail.is_tail = true;
  tail.by = "append";
  tail.from = words.from;
  tail.since = words.since;
  tail.lines = words.lines;
  TRY_ASSIGN(read, resolve(std::move(tail), now));
  return ConsumersSeekOptions{.seek = {.name = words.name,
                                       .stream = name.stream,
                                       .shard = name.shard,
                                       .dry_run = words.dry_run},
                              .to = read.start,
                              .cursor_file = words.cursor_file,
                              .format = format};
}

}  // namespace

void UserArguments::declare(CLI::App& app) {
  CLI::App* users = app.add_subcommand("users", "Add, list, change and remove users");
  users->require_subcommand(1);
  users->footer(help::kUsers);
  CLI::App* add = users->add_subcommand("add", "Add a user and print its login line");
  declare_settings(add, *this);
  add->footer(help::kUsersAdd);
  CLI::App* set = users->add_subcommand("set", "Give rights to a user, take them, limit its rate");
  declare_settings(set, *this);
  set->add_option("--revoke", revoked, "Take a right away: 'read app-*', as 'users ls' shows it")
      ->expected(1)
      ->allow_extra_args(false)
      ->take_all();
  set->footer(help::kUsersSet);
  users->add_subcommand("ls", "List the users, their rights and keys")
      ->add_option("-o,--output", output, "table or json [table]");
  CLI::App* remove = users->add_subcommand("rm", "Remove a user and its keys");
  remove->add_option("USER", user, "The user")->required();
  remove->add_flag("-y,--yes", yes, "Do not ask for confirmation");
  CLI::App* keys = users->add_subcommand("key", "Make or remove a key of a user");
  keys->require_subcommand(1);
  keys->footer(help::kUsersKey);
  keys->add_subcommand("add", "Make another key and print its login line")
      ->add_option("USER", user, "The user")
      ->required();
  CLI::App* drop = keys->add_subcommand("rm", "Remove a key");
  drop->add_option("USER", user, "The user")->required();
  drop->add_option("NUMBER", key, "The number of the key in 'logctl users ls'")->required();
  drop->add_flag("-y,--yes", yes, "Do not ask for confirmation");

  CLI::App* login = app.add_subcommand("login", "Log in with the line that 'users add' printed");
  login->add_option("CONTEXT", context, "A name for the cluster [the current context]");
  login->footer(help::kLogin);
  CLI::App* logout = app.add_subcommand("logout", "Remove a login from this machine");
  logout->add_option("CONTEXT", context, "The context [the current one]");
  app.add_subcommand("whoami", "Show who you are for the cluster");
}

Result<Verb> UserArguments::verb(const CLI::App& verb) const {
  if (verb.get_name() == "login") return LoginOptions{.context = context};
  if (verb.get_name() == "logout") return LogoutOptions{.context = context};
  if (verb.get_name() == "whoami") return WhoamiOptions{};
  const CLI::App& change = *verb.get_subcommands().front();
  const std::string& name = change.get_name();
  if (name == "key") return key_verb(change, *this);
  if (name == "rm") return UsersRemoveOptions{.user = user, .yes = yes};
  if (name == "ls") {
    TRY_ASSIGN(format, parse_list_format(output));
    return UsersListOptions{.format = format};
  }
  TRY_ASSIGN(settings, settings_of(*this));
  if (name == "set") return set_options(*this, std::move(settings));
  return UsersAddOptions{.user = user, .settings = std::move(settings)};
}

std::string print_rules(const std::vector<AccessRule>& rules) {
  std::string text;
  std::string_view last;
  for (const AccessRule& rule : rules) {
    if (!text.empty()) text += rule.right == last ? ", " : "; ";
    if (rule.right != last) text += rule.names.empty() ? rule.right : rule.right + " ";
    text += rule.names;
    last = rule.right;
  }
  return text.empty() ? "-" : text;
}

void BackupArguments::declare(CLI::App& app) {
  CLI::App* backup =
      app.add_subcommand("backup", "Make, list, check and delete backups of the cluster");
  backup->require_subcommand(1);
  backup->footer(help::kBackup);
  const auto add_verb = [&](const char* name, const char* help) {
    CLI::App* verb = backup->add_subcommand(name, help);
    verb->add_option("URL", url,
                     "Where the backups are: a directory that exists, or s3://BUCKET/PATH")
        ->required();
    return verb;
  };
  CLI::App* create = add_verb("create", "Copy what is new since the last backup");
  create->add_option("--rate", rate, "Read at most so much in a second, or 'unlimited' [20MiB/s]");
  create->add_option("--keep", keep,
                     "Then delete the backups that are older than this, such as 30d");
  for (CLI::App* verb :
       {create, add_verb("ls", "List the backups: when, how large, complete or not"),
        add_verb("verify", "Read every backup and check that it can be restored")}) {
    verb->add_option("-o,--output", output, "table or json [table]");
    verb->add_option("--key-file", keys.key_file, "File with backup keys; the first one encrypts")
        // An unset shell variable must not turn encryption off.
        ->check([](const std::string& path) { return path.empty() ? "it is empty" : ""; });
    if (verb == create) continue;
    verb->add_option("--cluster-key", keys.clusters,
                     "Also trust backups that this public key signed; may be repeated")
        ->allow_extra_args(false);
  }
  backup->add_subcommand("key", "Print a new key for encrypting backups");
  CLI::App* remove = add_verb("rm", "Delete all backups of one cluster");
  remove->add_option("CLUSTER", cluster, "Its id, as 'logctl backup ls' shows it")->required();
  remove->add_flag("-y,--yes", yes, "Do not ask for confirmation");
}

Result<Verb> BackupArguments::verb(const CLI::App& backup) const {
  TRY_ASSIGN(format, parse_list_format(output));
  const std::string& name = backup.get_subcommands().front()->get_name();
  if (name == "ls") return BackupListOptions{.url = url, .keys = keys, .format = format};
  if (name == "verify") return BackupVerifyOptions{.url = url, .keys = keys, .format = format};
  if (name == "key") return BackupKeyOptions{};
  if (name == "rm") return BackupRemoveOptions{.url = url, .cluster = cluster, .yes = yes};
  TRY_ASSIGN(bytes, rate_flag("--rate", rate));
  BackupCreateOptions options{
      .url = url, .key_file = keys.key_file, .rate = bytes, .keep = {}, .format = format};
  if (keep) {
    TRY_ASSIGN(duration, flag_value("--keep", parse_wait(*keep)));
    options.keep = duration;
  }
  return options;
}

void ConsumerArguments::declare(CLI::App& app) {
  CLI::App* consumers =
      app.add_subcommand("consumers", "List, describe, move, delete Kafka consumer groups");
  consumers->require_subcommand(1);
  consumers->footer(help::kConsumers);
  CLI::App* list = consumers->add_subcommand("ls", "List the consumer groups and their lag");
  CLI::App* describe =
      consumers->add_subcommand("describe", "Show the members, and offset and lag of each shard");
  CLI::App* seek = consumers->add_subcommand("seek", "Set where a consumer group continues");
  CLI::App* remove = consumers->add_subcommand("delete", "Delete a consumer group and its offsets");
  for (CLI::App* verb : {describe, seek, remove}) {
    verb->add_option("NAME", name, "The consumer group: the group.id of its clients")->required();
  }
  seek->add_option("STREAM", stream, "The stream, or STREAM/SHARD")->required();
  seek->add_option("--from", from, "Continue at start, end, a time, or an offset (STREAM/SHARD)");
  seek->add_option("-S,--since", since, "Continue with the records appended from this time on");
  seek->add_option("-n,--lines", lines, "Continue with the last N records of each shard");
  seek->add_option("--cursor-file", cursor_file, "Continue after the cursor in this file");
  seek->add_option("--shard", shard, "Only this shard; the same as STREAM/SHARD");
  seek->add_flag("--dry-run", dry_run, "Only show the old and new offsets");
  seek->footer(help::kConsumersSeek);
  for (CLI::App* verb : {list, describe, seek}) {
    verb->add_option("-o,--output", output, "table or json [table]");
  }
  remove->add_flag("-y,--yes", yes, "Do not ask for confirmation");
  remove->add_flag("--dry-run", dry_run, "Only show what would be deleted");
  remove->footer(help::kConsumersDelete);
}

Result<Verb> ConsumerArguments::verb(const CLI::App& consumers, TimeUs now) const {
  TRY_ASSIGN(format, parse_list_format(output));
  const std::string& action = consumers.get_subcommands().front()->get_name();
  if (action == "ls") return ConsumersListOptions{.format = format};
  if (name.empty()) return fail(Errc::kInvalidArgument, "NAME must not be empty");
  if (action == "seek") return seek_options(*this, format, now);
  if (action == "delete")
    return ConsumersDeleteOptions{.name = name, .yes = yes, .dry_run = dry_run};
  return ConsumersDescribeOptions{.name = name, .format = format};
}

void ShardArguments::declare(CLI::App& app) {
  CLI::App* shards = app.add_subcommand("shards", "List the busiest shards, or move one");
  shards->require_subcommand(1);
  shards->footer(help::kShards);
  CLI::App* list = shards->add_subcommand("ls", "Show what is busy, and where");
  list->add_option("STREAM", stream,
                   "Show all shards of this stream, also idle ones; or STREAM/SHARD");
  list->footer(help::kShardsList);
  CLI::App* move = shards->add_subcommand("move", "Let a shard continue in another group");
  move->add_option("SHARD", stream, "The shard, as STREAM/SHARD")->required();
  move->add_option("--to", to, "The number of the group")->required();
  move->footer(help::kShardsMove);
  CLI::App* balance =
      app.add_subcommand("balance", "Show what the cluster moves by itself, and why");
  balance->add_option("STATE", state, "Switch it on or off");
  balance->add_flag("--dry-run", dry_run,
                    "Show all moves that it would make, even while it is off");
  balance->footer(help::kBalance);
  for (CLI::App* verb : {list, balance})
    verb->add_option("-o,--output", output, "table or json [table]");
}

Result<Verb> ShardArguments::verb(const CLI::App& parsed) const {
  TRY_ASSIGN(format, parse_list_format(output));
  if (parsed.get_name() == "balance") {
    if (!state.empty() && state != "on" && state != "off") {
      return fail(Errc::kInvalidArgument, "balance takes 'on' or 'off', not '" + state + "'");
    }
    if (!state.empty() && dry_run) {
      return fail(Errc::kInvalidArgument,
                  "--dry-run switches nothing " + state + "; leave out one of the two");
    }
    BalanceOptions options{.on = std::nullopt, .dry_run = dry_run, .format = format};
    if (!state.empty()) options.on = state == "on";
    return options;
  }
  const bool lists = parsed.get_subcommands().front()->get_name() == "ls";
  if (lists && stream.empty()) return ShardsListOptions{.stream = {}, .format = format};
  TRY_ASSIGN(name, parse_shard_name(stream));
  if (lists) return ShardsListOptions{.stream = name.stream, .shard = name.shard, .format = format};
  if (!name.shard) {
    return fail(Errc::kInvalidArgument, "name one shard, such as " + name.stream +
                                            "/0; 'logctl shards ls " + name.stream +
                                            "' lists them");
  }
  TRY_ASSIGN(group, flag_value("--to", parse_whole_number(to, UINT32_MAX)));
  return ShardsMoveOptions{.stream = name.stream,
                           .shard = *name.shard,
                           .to = GroupId(static_cast<std::uint32_t>(group))};
}

}  // namespace lignum::cli
