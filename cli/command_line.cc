#include "cli/command_line.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <CLI/Config.hpp>
#include <CLI/Error.hpp>
#include <CLI/Formatter.hpp>
#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/admin_arguments.h"
#include "cli/append_arguments.h"
#include "cli/bench_command.h"
#include "cli/config/completion.h"
#include "cli/config/flag_value.h"
#include "cli/config/global_flags.h"
#include "cli/help_texts.h"
#include "cli/options.h"
#include "cli/read_arguments.h"
#include "cli/output/terminal.h"
#include "cli/commands/verify.h"
#include "cli/config/suggestions.h"
#include "net/client/client.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

namespace {

using std::chrono::milliseconds;

// What the words said, still as text; made into options once parsing is done.
struct Words {
  GlobalWords global;

  AppendArguments append;
  FollowArguments follow;
  ReadArguments read;
  ReadArguments tail;
  CountArguments count;

  StreamsCreateOptions create;
  std::optional<std::string> shards;
  std::optional<std::string> retention;
  std::optional<std::string> retention_bytes;
  std::vector<std::string> config;
  StreamsDescribeOptions describe;
  StreamsSetOptions set;
  StreamsTrimOptions trim;
  std::string before;
  StreamsDeleteOptions remove;
  std::string output = "table";
  LogLevelOptions log_level;
  std::string node;
  bool node_dry_run = false;
  std::string groups;
  CompletionOptions completion;
  CompleteOptions complete;
  ContextOptions context_options;
  ConsumerArguments consumers;
  ShardArguments moves;
  UserArguments users;
  BackupArguments backup;
  BenchCommand bench;
  VerifyOptions verify;
  bool verify_cluster = false;
  bool watch_status = false;
};

void declare_global(CLI::App& app, Words& words) {
  words.global.declare(app);
  app.footer(help::kGlobal);
  app.require_subcommand(1);
  app.set_version_flag("--version", "logctl " LIGNUM_VERSION, "Print the version and end");
  // Global flags may stand behind the verb too.
  app.fallthrough();
}

void declare_streams(CLI::App& app, Words& words) {
  CLI::App* streams =
      app.add_subcommand("streams", "Create, list, describe, change, trim, delete streams");
  streams->require_subcommand(1);
  streams->footer(help::kStreams);
  const auto with_output = [&words](CLI::App* verb) {
    verb->add_option("-o,--output", words.output, "table or json [table]");
  };
  CLI::App* create = streams->add_subcommand("create", "Create a stream");
  create
      ->add_option("STREAM", words.create.stream,
                   "Its name: 1 to 249 of [A-Za-z0-9._-], not starting with '-'")
      ->required();
  create->add_option("-s,--shards", words.shards,
                     "Number of shards; it cannot change later [the node's default: 4]");
  create->add_option("--retention", words.retention,
                     "Keep records this long, or 'forever' [the node's default: 7d]");
  create->add_option("--retention-bytes", words.retention_bytes,
                     "Keep at most this much, or 'unlimited'");
  create
      ->add_option("--config", words.config,
                   "A Kafka topic setting, such as cleanup.policy=compact; may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  create->footer(help::kStreamsCreate);
  with_output(create);
  with_output(streams->add_subcommand("ls", "List streams"));
  CLI::App* set = streams->add_subcommand("set", "Change how long a stream keeps records");
  set->add_option("STREAM", words.set.stream, "The stream")->required();
  set->add_option("--retention", words.retention, "Keep records this long, or 'forever'");
  set->add_option("--retention-bytes", words.retention_bytes,
                  "Keep at most this much, or 'unlimited'");
  set->footer(help::kStreamsSet);
  with_output(set);
  CLI::App* describe =
      streams->add_subcommand("describe", "Show the shards of a stream, their offsets and sizes");
  describe->add_option("STREAM", words.describe.stream, "The stream")->required();
  with_output(describe);
  CLI::App* trim = streams->add_subcommand("trim", "Delete the oldest records");
  trim->add_option("STREAM", words.trim.stream, "The stream, or STREAM/SHARD")->required();
  trim->add_option(
          "--before", words.before,
          "Delete what was appended before this time; with STREAM/SHARD also: before this offset")
      ->required();
  trim->footer(help::kStreamsTrim);
  trim->add_flag("-y,--yes", words.trim.yes, "Do not ask for confirmation");
  trim->add_flag("--dry-run", words.trim.dry_run, "Only show what would be deleted");
  CLI::App* remove = streams->add_subcommand("delete", "Delete a stream and its records");
  remove->add_option("STREAM", words.remove.stream, "The stream")->required();
  remove->footer(help::kStreamsDelete);
  remove->add_flag("-y,--yes", words.remove.yes, "Do not ask for confirmation");
  remove->add_flag("--dry-run", words.remove.dry_run, "Only show what would be deleted");
}

void declare_context(CLI::App& app, Words& words) {
  ContextOptions& options = words.context_options;
  CLI::App* context =
      app.add_subcommand("context", "Name clusters, so that you need not write --endpoints");
  context->require_subcommand(1);
  context->footer(help::kContext);
  context->add_subcommand("ls", "List the contexts; * marks the current one")
      ->add_option("-o,--output", words.output, "table or json [table]");
  context->add_subcommand("use", "Choose the current context")
      ->add_option("NAME", options.name, "The context")
      ->required();
  CLI::App* add = context->add_subcommand("add", "Add or replace a context");
  add->add_option("NAME", options.name, "The context; the first one becomes current")->required();
  add->add_option("ENDPOINTS", options.endpoints, "HOST:PORT,... of its nodes")->required();
  context->add_subcommand("show", "Show the endpoints of a context")
      ->add_option("NAME", options.name, "The context [the current one]");
  context->add_subcommand("rm", "Remove a context")
      ->add_option("NAME", options.name, "The context")
      ->required();
}

void declare_rest(CLI::App& app, Words& words) {
  CLI::App* stat = app.add_subcommand("stat", "Show the state of a node, its groups and its disk");
  stat->footer(help::kStat);
  stat->add_option("-o,--output", words.output, "table or json [table]");
  CLI::App* cluster = app.add_subcommand("cluster", "The nodes of the cluster");
  cluster->require_subcommand(1);
  cluster->footer(help::kCluster);
  CLI::App* status =
      cluster->add_subcommand("status", "Who is there, who leads, and how many nodes may be lost");
  status->add_flag("-w,--watch", words.watch_status, "Show it every second until Ctrl-C");
  status->add_option("-o,--output", words.output, "table or json [table]");
  cluster->add_subcommand("watch", "A line for each change, until Ctrl-C")
      ->add_option("-o,--output", words.output, "table or json [table]");
  // It once printed the token; hidden.
  cluster->add_subcommand("token")->group("");
  cluster->add_subcommand("certificate", "The certificate that curl needs: --cacert ca.pem");
  cluster->add_subcommand("key", "The public key of the cluster, which ends login lines");
  CLI::App* verify = app.add_subcommand("verify", "Check a data directory, or the replicas");
  verify->footer(help::kVerify);
  verify->add_option("DIR", words.verify.directory, "The data directory of a stopped logd");
  verify->add_flag("--cluster", words.verify_cluster,
                   "Instead: whether all nodes of the cluster have the same records");
  verify->add_flag("--map", words.verify.map, "Also print what every byte is for");
  verify->add_option("-o,--output", words.output, "table or json [table]");
  app.add_subcommand("version", "Print the version of logctl")
      ->add_option("-o,--output", words.output, "table or json [table]");
  declare_context(app, words);
  words.users.declare(app);
  words.backup.declare(app);
  words.bench.declare(app);
  CLI::App* node = app.add_subcommand("node", "Drain or remove a node, or change its log level");
  node->require_subcommand(1);
  node->footer(help::kNode);
  node->add_subcommand("log-level", "Change the log level of a node until it restarts")
      ->add_option("LEVEL", words.log_level.level, "trace, debug, info, warn or error")
      ->required();
  for (const auto& [name, help] : {std::pair("drain", "Move the replicas of a node to other nodes"),
                                   std::pair("undrain", "Let a node have replicas again"),
                                   std::pair("remove", "Remove a stopped node from the cluster")}) {
    CLI::App* change = node->add_subcommand(name, help);
    change->add_option("NODE", words.node, "Its number in 'logctl cluster status'")->required();
    if (std::string_view(name) == "undrain") continue;
    change->add_flag("--dry-run", words.node_dry_run, "Only print which replicas would move");
  }
  CLI::App* groups = app.add_subcommand("groups", "Add data groups to the cluster");
  groups->require_subcommand(1);
  groups->footer(help::kGroups);
  groups->add_subcommand("add", "Add data groups, which then take their share of the load")
      ->add_option("COUNT", words.groups, "How many")
      ->required();
  CLI::App* completion =
      app.add_subcommand("completion", "Print a completion script for your shell");
  completion->footer(help::kCompletion);
  completion->add_option("SHELL", words.completion.shell, "bash, zsh or fish")->required();
}

void declare(CLI::App& app, Words& words) {
  declare_global(app, words);
  words.append.declare(app);
  words.follow.declare(app);
  words.read.declare(app);
  words.tail.is_tail = true;
  words.tail.declare(app);
  words.count.declare(app);
  declare_streams(app, words);
  words.consumers.declare(app);
  words.moves.declare(app);
  declare_rest(app, words);
}

Result<StreamChanges> retention_options(const Words& words) {
  StreamChanges changes;
  if (words.retention == "forever") {
    changes.retention = milliseconds(-1);
  } else if (words.retention) {
    TRY_ASSIGN(retention, flag_value("--retention", parse_duration(*words.retention)));
    changes.retention = std::chrono::ceil<milliseconds>(retention);
    if (retention.count() == 0) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("--retention: '{}' would keep nothing; write how long to keep records, "
                      "like 7d, or 'forever'",
                      *words.retention));
    }
  }
  if (words.retention_bytes == "unlimited") {
    changes.retention_bytes = -1;
  } else if (words.retention_bytes) {
    TRY_ASSIGN(bytes, flag_value("--retention-bytes", parse_size_limit(*words.retention_bytes)));
    changes.retention_bytes = static_cast<std::int64_t>(bytes);
    if (bytes == 0) {
      return fail(Errc::kInvalidArgument,
                  "--retention-bytes: 0 would keep nothing; write how much to keep, like 10GiB");
    }
  }
  return changes;
}

Result<Verb> create_options(const Words& words) {
  StreamsCreateOptions options = words.create;
  if (words.shards) {
    constexpr std::uint32_t kMost = std::numeric_limits<std::uint32_t>::max();
    TRY_ASSIGN(shards, flag_value("--shards", parse_whole_number(*words.shards, kMost)));
    options.settings.shards = static_cast<std::uint32_t>(shards);
  }
  TRY_ASSIGN(retention, retention_options(words));
  options.settings.retention = retention.retention;
  options.settings.retention_bytes = retention.retention_bytes;
  for (const std::string& setting : words.config) {
    const std::size_t equals = setting.find('=');
    if (equals == std::string::npos || equals == 0) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--config takes name=value, not '{}'", setting));
    }
    options.settings.config[setting.substr(0, equals)] = setting.substr(equals + 1);
  }
  TRY_ASSIGN(format, parse_list_format(words.output));
  options.format = format;
  return options;
}

Result<Verb> set_options(const Words& words) {
  StreamsSetOptions options = words.set;
  TRY_ASSIGN(changes, retention_options(words));
  if (!changes.retention && !changes.retention_bytes) {
    return fail(Errc::kInvalidArgument, "nothing to change: add --retention or --retention-bytes");
  }
  options.changes = changes;
  TRY_ASSIGN(format, parse_list_format(words.output));
  options.format = format;
  return options;
}

Result<Verb> trim_options(const Words& words, TimeUs now) {
  StreamsTrimOptions options = words.trim;
  if (words.before.find_first_not_of("0123456789") != std::string::npos) {
    TRY_ASSIGN(time, flag_value("--before", parse_time(words.before, now)));
    options.before_time = time;
    return options;
  }
  TRY_ASSIGN(before, flag_value("--before", parse_whole_number(words.before)));
  options.before = before;
  return options;
}

Result<Verb> streams_verb(const CLI::App& streams, const Words& words, TimeUs now) {
  const std::string& name = streams.get_subcommands().front()->get_name();
  if (name == "create") return create_options(words);
  if (name == "set") return set_options(words);
  if (name == "trim") return trim_options(words, now);
  if (name == "delete") return words.remove;
  TRY_ASSIGN(format, parse_list_format(words.output));
  if (name == "ls") return StreamsListOptions{.format = format};
  return StreamsDescribeOptions{.stream = words.describe.stream, .format = format};
}

Result<Verb> context_verb(const CLI::App& context, const Words& words) {
  ContextOptions options = words.context_options;
  const std::string& name = context.get_subcommands().front()->get_name();
  TRY_ASSIGN(format, parse_list_format(words.output));
  options.format = format;
  if (name == "use") options.action = ContextAction::kUse;
  if (name == "add") options.action = ContextAction::kAdd;
  if (name == "show") options.action = ContextAction::kShow;
  if (name == "rm") options.action = ContextAction::kRemove;
  return options;
}

Result<Verb> node_verb(const CLI::App& node, const Words& words) {
  const std::string& name = node.get_subcommands().front()->get_name();
  if (name == "log-level") return words.log_level;
  constexpr std::uint32_t kMost = std::numeric_limits<std::uint32_t>::max();
  TRY_ASSIGN(number, flag_value("NODE", parse_whole_number(words.node, kMost)));
  return NodeChangeOptions{.change = name == "drain"     ? NodeChange::kDrain
                                     : name == "undrain" ? NodeChange::kUndrain
                                                         : NodeChange::kRemove,
                           .node = static_cast<std::uint32_t>(number),
                           .dry_run = words.node_dry_run};
}

Result<Verb> groups_verb(const Words& words) {
  constexpr std::uint32_t kMost = 1000;
  TRY_ASSIGN(count, flag_value("COUNT", parse_whole_number(words.groups, kMost)));
  return GroupsAddOptions{.count = static_cast<std::uint32_t>(count)};
}

Result<Verb> cluster_verb(const CLI::App& cluster, const Words& words, ListFormat format) {
  const std::string& name = cluster.get_subcommands().front()->get_name();
  if (name == "watch") return ClusterWatchOptions{.format = format};
  if (name == "token") {
    return fail(Errc::kInvalidArgument,
                "nodes do not tell the cluster's token: copy the file 'token' from the data "
                "directory of a node, such as /var/lib/lignum/token");
  }
  if (name == "certificate") return ClusterKeyOptions{.what = ClusterKey::kCertificate};
  if (name == "key") return ClusterKeyOptions{.what = ClusterKey::kPublicKey};
  return ClusterStatusOptions{.format = format, .watch = words.watch_status};
}

Result<Verb> verify_verb(const Words& words, ListFormat format) {
  VerifyOptions options = words.verify;
  if (options.directory.empty() != words.verify_cluster) {
    return fail(Errc::kInvalidArgument, "verify needs either a data directory or --cluster");
  }
  if (!words.verify_cluster) {
    options.format = format;
    return options;
  }
  if (options.map) return fail(Errc::kInvalidArgument, "--map needs a data directory");
  return ClusterVerifyOptions{.format = format};
}

Result<Verb> chosen_verb(const CLI::App& app, const Words& words, TimeUs now) {
  const CLI::App& verb = *app.get_subcommands().front();
  const std::string& name = verb.get_name();
  if (name == "append") {
    TRY_ASSIGN(options, resolve(words.append));
    return options;
  }
  if (name == "follow") {
    TRY_ASSIGN(options, resolve(words.follow));
    return options;
  }
  if (name == "read" || name == "tail") {
    TRY_ASSIGN(options, resolve(name == "tail" ? words.tail : words.read, now));
    return options;
  }
  if (name == "count") {
    TRY_ASSIGN(options, words.count.options(now));
    return options;
  }
  if (name == "streams") return streams_verb(verb, words, now);
  if (name == "consumers") return words.consumers.verb(verb, now);
  if (name == "shards" || name == "balance") return words.moves.verb(verb);
  if (name == "node") return node_verb(verb, words);
  if (name == "groups") return groups_verb(words);
  if (name == "context") return context_verb(verb, words);
  if (name == "users" || name == "login" || name == "logout" || name == "whoami") {
    return words.users.verb(verb);
  }
  if (name == "backup") return words.backup.verb(verb);
  if (name == "bench") return words.bench.verb(verb);
  if (name == "completion") return words.completion;
  TRY_ASSIGN(format, parse_list_format(words.output));
  if (name == "stat") return StatOptions{.format = format};
  if (name == "cluster") return cluster_verb(verb, words, format);
  if (name == "verify") return verify_verb(words, format);
  return VersionOptions{.format = format};
}

bool asks_read_to_follow(const CLI::App& app, const std::vector<std::string>& words) {
  if (verb_place(app, words).verb->get_name() != "read") return false;
  const auto flags_end = std::ranges::find(words, "--");
  return std::any_of(words.begin(), flags_end,
                     [](const std::string& word) { return word == "-f" || word == "--follow"; });
}

}  // namespace

Result<std::variant<CommandLine, HelpText>> parse_command_line(
    const std::vector<std::string>& words, TimeUs now) {
  if (words.size() >= 1 && words.front() == "__complete") {
    CommandLine line;
    // A wrong variable only means that no names are offered.
    if (auto access = environment_access()) line.global.words = *std::move(access);
    CompleteOptions complete{.words = {words.begin() + 1, words.end()}};
    if (!complete.words.empty() && complete.words.front() == "--") {
      complete.words.erase(complete.words.begin());
    }
    line.verb = std::move(complete);
    return line;
  }
  if (!words.empty() && words.front() == "help") {
    std::vector<std::string> asked(words.begin() + 1, words.end());
    asked.emplace_back("--help");
    return parse_command_line(asked, now);
  }
  Words said;
  CLI::App app("Append to, read and manage the streams of a Lignum log.", "logctl");
  declare(app, said);
  std::vector<std::string> reversed(words.rbegin(), words.rend());
  try {
    app.parse(reversed);
  } catch (const CLI::CallForHelp&) {
    const auto [verb, next] = verb_place(app, words);
    if (next < words.size() && !names_of_verbs(*verb).empty()) {
      return std::unexpected(refuse_words(app, words, ""));
    }
    return HelpText{.text = app.help()};
  } catch (const CLI::CallForVersion& version) {
    return HelpText{.text = std::string(version.what()) + "\n"};
  } catch (const CLI::CallForAllHelp&) {
    return HelpText{.text = app.help("", CLI::AppFormatMode::All)};
  } catch (const CLI::ParseError& error) {
    if (asks_read_to_follow(app, words)) {
      return fail(Errc::kInvalidArgument, "read has no --follow; use 'logctl tail -f'");
    }
    return std::unexpected(refuse_words(app, words, error.what()));
  }
  CommandLine line;
  TRY_ASSIGN(global, said.global.options());
  line.global = std::move(global);
  TRY_ASSIGN(verb, chosen_verb(app, said, now));
  line.verb = std::move(verb);
  return line;
}

std::vector<std::string> complete_words(const std::vector<std::string>& words) {
  Words said;
  CLI::App app("", "logctl");
  declare(app, said);
  return words_at_end(app, words);
}

NameKind name_that_follows(const std::vector<std::string>& words) {
  Words said;
  CLI::App app("", "logctl");
  declare(app, said);
  return name_at_end(app, words);
}

}  // namespace lignum::cli
