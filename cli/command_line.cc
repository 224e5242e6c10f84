#include "cli/command_line.h"

#include <CLI/App.hpp>
#include <CLI/Config.hpp>
#include <CLI/Error.hpp>
#include <CLI/Formatter.hpp>
#include <algorithm>
#include <array>
#include <expected>
#include <map>
#include <memory>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/completion.h"
#include "cli/config/completion.h"
#include "cli/config/global_flags.h"
#include "cli/config/old_spellings.h"
#include "cli/config/usage_errors.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

namespace {

constexpr const char* kGlobalHelp = R"(
Streams, users, alerts and the other nouns share the subcommands add, ls, describe, set and rm.
Offsets are per shard: use STREAM/SHARD wherever an offset is required.
Exit status: 0 ok, 1 failed, 2 usage, 3 not found, 4 permission denied, 5 unavailable or timeout
(nothing was changed), 6 conflict, 7 local I/O error or corruption, 8 outcome unknown (the change
may have been applied), 9 partial result, 10 unhealthy, 130 interrupted.
Endpoints, in order of precedence: --endpoints, --login-file, --context, LOGCTL_ENDPOINTS,
LOGCTL_LOGIN, LOGCTL_CONTEXT, the current context ('logctl contexts use'), 127.0.0.1:7400.
Credentials, in order of precedence: --token-file, --login-file or --jwt-file, --context,
LOGCTL_LOGIN (a connection string), LOGCTL_JWT_FILE, LOGCTL_CONTEXT, the current context
('logctl login').)";

// The commands under one heading of `logctl --help`, separated by spaces.
struct CommandGroup {
  const char* heading;
  std::string_view commands;
};

// CLI11 prints the headings, and the commands under each, in the order of command_list.h.
// NOLINTBEGIN(modernize-use-designated-initializers): a table
constexpr std::array<CommandGroup, 9> kCommandGroups = {{
    {"Input commands", "append follow"},
    {"Search commands", "read tail count searches"},
    {"Stream commands", "streams policies consumers ingest-rules erase"},
    {"Alerting commands", "alerts receivers metrics"},
    {"Access commands", "login logout whoami contexts users roles sso audit"},
    {"Configuration commands", "apply export settings"},
    {"Cluster commands", "cluster nodes groups shards balance backups"},
    {"Diagnostic commands", "status ready stat verify bench"},
    {"Other commands", "kubernetes completion version"},
}};
// NOLINTEND(modernize-use-designated-initializers)

// The parser for one command line, with the global flags and all commands declared.
class CommandTree {
 public:
  CommandTree() {
    global_.declare(app_);
    app_.footer(kGlobalHelp);
    app_.require_subcommand(1);
    app_.set_version_flag("--version", "logctl " LIGNUM_VERSION, "Print the version and exit");
    // Global flags may also follow the command.
    app_.fallthrough();
#define LOGCTL_ADD_COMMAND(factory) add(factory());
    LOGCTL_COMMANDS(LOGCTL_ADD_COMMAND)
#undef LOGCTL_ADD_COMMAND
    for (const CommandGroup& group : kCommandGroups) {
      for (const auto name : std::views::split(group.commands, ' ')) {
        app_.get_subcommand(std::string(name.begin(), name.end()))->group(group.heading);
      }
    }
  }

  [[nodiscard]] CLI::App& app() { return app_; }

  // Validates the flags after app() has parsed the arguments.
  [[nodiscard]] Result<CommandLine> prepare(WallTime now) const {
    TRY_ASSIGN(global, global_.options());
    const CLI::App* parsed = app_.get_subcommands().front();
    TRY_ASSIGN(action, owners_.at(parsed)->prepare(*parsed, now));
    return CommandLine{.global = std::move(global), .action = std::move(action)};
  }

 private:
  void add(const std::shared_ptr<Command>& command) {
    command->declare(app_);
    for (const CLI::App* declared : app_.get_subcommands([](CLI::App*) { return true; })) {
      owners_.try_emplace(declared, command);
    }
  }

  GlobalFlags global_;
  // The object that declared each top-level command.
  std::map<const CLI::App*, std::shared_ptr<Command>> owners_;
  CLI::App app_{"Append to, read and manage the streams of a Lignum log.", "logctl"};
};

bool asks_read_to_follow(const CLI::App& app, const std::vector<std::string>& arguments) {
  if (find_command(app, arguments).command->get_name() != "read") return false;
  const auto flags_end = std::ranges::find(arguments, "--");
  return std::any_of(arguments.begin(), flags_end, [](const std::string& argument) {
    return argument == "-f" || argument == "--follow";
  });
}

// The last argument is unfinished, so it is not translated: "create" may become "create-key".
std::vector<std::string> to_complete(const CLI::App& app, const std::vector<std::string>& typed) {
  if (typed.empty()) return typed;
  std::vector<std::string> listed = with_listed_spellings(app, {typed.begin(), typed.end() - 1});
  listed.push_back(typed.back());
  return listed;
}

}  // namespace

Result<std::variant<CommandLine, HelpText>> parse_command_line(
    const std::vector<std::string>& arguments, WallTime now) {
  if (arguments.size() >= 1 && arguments.front() == "__complete") {
    CommandLine line;
    // An invalid environment variable only means that no names are offered.
    if (auto access = environment_access()) line.global.access_flags = *std::move(access);
    auto first = arguments.begin() + 1;
    if (first != arguments.end() && *first == "--") ++first;
    CommandTree tree;
    line.action = print_completions(tree.app(), to_complete(tree.app(), {first, arguments.end()}));
    return line;
  }
  if (!arguments.empty() && arguments.front() == "help") {
    std::vector<std::string> asked(arguments.begin() + 1, arguments.end());
    asked.emplace_back("--help");
    return parse_command_line(asked, now);
  }
  CommandTree tree;
  CLI::App& app = tree.app();
  const std::vector<std::string> listed = with_listed_spellings(app, arguments);
  std::vector<std::string> reversed(listed.rbegin(), listed.rend());
  try {
    app.parse(reversed);
  } catch (const CLI::CallForHelp&) {
    const auto [command, next] = find_command(app, listed);
    if (next < listed.size() && !command_names(*command).empty()) {
      return std::unexpected(usage_error(app, listed, ""));
    }
    return HelpText{.text = app.help()};
  } catch (const CLI::CallForVersion& version) {
    return HelpText{.text = std::string(version.what()) + "\n"};
  } catch (const CLI::CallForAllHelp&) {
    return HelpText{.text = app.help("", CLI::AppFormatMode::All)};
  } catch (const CLI::ParseError& error) {
    if (asks_read_to_follow(app, listed)) {
      return fail(Errc::kInvalidArgument, "read has no --follow; use 'logctl tail -f'");
    }
    return std::unexpected(usage_error(app, listed, error.what()));
  }
  return tree.prepare(now);
}

std::vector<std::string> complete_arguments(const std::vector<std::string>& arguments) {
  CommandTree tree;
  return completions_at_end(tree.app(), to_complete(tree.app(), arguments));
}

NameKind name_that_follows(const std::vector<std::string>& arguments) {
  CommandTree tree;
  return name_at_end(tree.app(), to_complete(tree.app(), arguments));
}

}  // namespace lignum::cli
