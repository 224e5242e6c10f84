// `logctl follow`: the flags of the log shipping agent, which is in cli/agent.

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/App.hpp>
#include <CLI/Option.hpp>
#include <algorithm>
#include <array>
#include <cstddef>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/agent/agent.h"
#include "cli/agent/agent_monitor.h"
#include "cli/agent/follow_options.h"
#include "cli/agent/input_supervisor.h"
#include "cli/agent/kubernetes_namespace.h"
#include "cli/commands/append.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/agent_config.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/input/multiline.h"
#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "net/ingest/record_parser.h"
#include "net/rpc/probe_server.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/spelling.h"
#include "storage/text/stream_template.h"

namespace lignum::cli {

namespace {

constexpr const char* kFollowHelp = R"(
Examples:
  logctl follow /var/log/app.log app
  logctl follow '/var/log/app/*.log' app         # quoted: also matches files created later
  logctl follow '/srv/**/*.log' app --exclude '*-debug.log'
  logctl follow /var/log/shop.json app --json    # members become fields
  logctl follow '/var/log/pods/*/*/*.log' apps   # the containers on a Kubernetes node
  logctl follow '/var/log/pods/*/*/*.log' 'k8s-{namespace}' --create
  logctl follow app.log app --record-starts '^\d{4}-'
  logctl follow app.log app --mask 'password=(\S+)'   # stores password=***
  logctl follow --journal hosts --unit nginx     # the systemd journal; omit --unit for all units
  logctl follow --config agent.toml              # several inputs, each with its own stream

Reads each file from the beginning, or from where the last run stopped, and handles rotation by
rename or by copy and truncate. Records get the fields host, file and file_position. A stack
trace is joined with the preceding line; see --multiline. The log formats of containerd, CRI-O
and Docker are unwrapped to the original output.
{namespace} in the stream name is replaced with each file's Kubernetes namespace, or with
'unknown' for other files and the journal. In a pod, --kubernetes-node adds the fields workload,
service_name, container_image and label.NAME, and skips pods with the annotation lignum/exclude.
Journal entries get the fields host, unit, syslog_identifier and pid, and the program's fields.
The file of --config has an [[input]] table for each input. Its keys are name, files, stream and
the flags above, as in from_end = true or exclude = ["*.tmp"].
While no node is reachable, follow waits. The files must remain until then; a renamed or deleted
file stays open. On SIGTERM or Ctrl-C, follow exits with status 0; the next run resumes there.)";

// The arguments of `follow` as text, and their conversion to options.

struct FollowArguments {
  // The files, then the stream.
  std::vector<std::string> positionals;
  bool from_journal = false;
  JournalOptions journal;
  // The flags shared with `append`.
  AppendArguments append;
  FollowOptions options;  // Options that need no conversion.

  // Adds the flags that describe one input to `command`, which keeps references to this object.
  void declare_flags(CLI::App* command);
};

// These flags do not apply, because an agent writes to one shard and never rejects a line.
constexpr std::array<const char*, 11> kOnlyForAppend = {
    "--null",       "--records", "--keep-shards", "--strict", "--key-field", "--expect-offset",
    "--batch-size", "--linger",  "--deadline",    "--tee",    "--output"};

// Adds the field `host`, which distinguishes the machines that append to a stream.
void add_host(ingest::InputOptions& input) {
  if (std::ranges::find(input.fields, "host", &Field::name) != input.fields.end()) return;
  std::array<char, 256> name{};
  if (::gethostname(name.data(), name.size() - 1) != 0) return;
  input.fields.push_back({.name = "host", .value = name.data()});
}

void FollowArguments::declare_flags(CLI::App* command) {
  append.declare_flags(command);
  for (const char* flag : kOnlyForAppend) command->remove_option(command->get_option(flag));
  append.join.declare(*command, "auto");
  command->add_flag("--journal", from_journal, "Also read the systemd journal; files are optional");
  command->add_option("--journal-dir", journal.directory,
                      "Read the journal in this directory and its subdirectories [system journal]");
  command
      ->add_option("-u,--unit", journal.units,
                   "Only the journal of this unit; a name or pattern, may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  command->add_flag("--all-fields", journal.all_fields,
                    "Include journal fields that rarely change, such as machine_id");
  command
      ->add_option("--exclude", options.excluded,
                   "Skip these files: a name ('*.tmp') or a path ('/srv/old/*'); may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  command->add_flag("--from-end", options.from_end,
                    "Skip what the files contain when they are followed for the first time");
  command->add_option("--kubernetes-node", options.kubernetes_node,
                      "Add the workload, image and labels of the pods on this Kubernetes node");
  command->add_option("--state-file", options.state_file,
                      "File that stores the positions [~/.local/state/logctl/follow-STREAM.json]");
}

Result<FollowOptions> follow_options(const FollowArguments& arguments) {
  FollowOptions options = arguments.options;
  const JournalOptions& journal = arguments.journal;
  const bool from_journal = arguments.from_journal || !journal.directory.empty();
  if (!from_journal && (!journal.units.empty() || journal.all_fields)) {
    return fail(Errc::kInvalidArgument, "--unit and --all-fields need --journal");
  }
  if (arguments.positionals.size() < (from_journal ? 1U : 2U)) {
    return fail(Errc::kInvalidArgument,
                "follow needs files and a stream: logctl follow FILE... STREAM; or the journal: "
                "logctl follow --journal STREAM");
  }
  options.stream = arguments.positionals.back();
  TRY_ASSIGN(name, parse_shard_name(options.stream));
  if (name.shard || options.stream.find('/') != std::string::npos) {
    return fail(Errc::kInvalidArgument, fmt::format("'{}' is not a stream; the last argument must "
                                                    "be the stream: logctl follow FILE... STREAM",
                                                    options.stream));
  }
  if (is_stream_template(options.stream))
    TRY(check_stream_template(options.stream, {kNamespacePlaceholder}));
  for (std::size_t i = 0; i + 1 < arguments.positionals.size(); ++i) {
    if (arguments.positionals[i] == "-") {
      return fail(Errc::kInvalidArgument,
                  "follow reads files; for standard input, use 'logctl append'");
    }
    options.patterns.push_back(
        std::filesystem::absolute(arguments.positionals[i]).lexically_normal());
  }
  // Those names lack the pod's UID, and so cannot tell a pod from its successor.
  const auto is_link = [](const std::string& pattern) {
    return pattern.contains("/log/containers/");
  };
  if (!options.kubernetes_node.empty() && std::ranges::any_of(options.patterns, is_link)) {
    return fail(Errc::kInvalidArgument,
                "--kubernetes-node needs the files '/var/log/pods/*/*/*.log' instead");
  }
  for (std::string& pattern : options.excluded) {
    if (pattern.contains('/')) pattern = std::filesystem::absolute(pattern).lexically_normal();
  }
  TRY_ASSIGN(shared, resolve(arguments.append, JoinRule::Kind::kAuto));
  options.input = std::move(shared.input);
  options.input.from_file = true;
  options.rule = std::move(shared.rule);
  options.compression = std::move(shared.compression);
  options.create = shared.create;
  if (from_journal) {
    options.journal = journal;
    // Copied before add_host(), because journal entries carry their own host.
    options.journal->input = options.input;
    options.journal->rule = options.rule;
  }
  add_host(options.input);
  return options;
}

// Passes a setting to the flag that has its name, with dashes for underscores.
Result<void> set_input_flag(CLI::App& flags, const InputSetting& setting) {
  std::string name = "--" + setting.key;
  std::ranges::replace(name, '_', '-');
  CLI::Option* const flag = flags.get_option_no_throw(name);
  if (flag == nullptr) {
    std::vector<std::string> keys;
    for (const CLI::Option* known : flags.get_options()) {
      std::ranges::replace(keys.emplace_back(known->get_single_name()), '-', '_');
    }
    const auto nearest = closest_match(setting.key, keys);
    return fail(Errc::kInvalidArgument,
                fmt::format("unknown key '{}'; {}", setting.key,
                            nearest ? fmt::format("did you mean '{}'?", *nearest)
                                    : "see 'logctl follow --help'"));
  }
  const auto invalid = [&setting](std::string_view why) {
    return fail(Errc::kInvalidArgument, fmt::format("'{}' {}", setting.key, why));
  };
  const bool is_switch = flag->get_expected_max() == 0;
  if (is_switch != (setting.type == InputSetting::Type::kBoolean)) {
    return invalid(is_switch ? "must be true or false" : "must be a string");
  }
  const bool repeats = flag->get_multi_option_policy() == CLI::MultiOptionPolicy::TakeAll;
  if (setting.type == InputSetting::Type::kList && !repeats) return invalid("cannot be a list");
  if (flag->count() > 0) return invalid("is given twice");
  if (std::ranges::count(setting.values, "") > 0) return invalid("cannot be empty");
  // CLI11 throws nothing here, because the type and the number of the values fit.
  if (!setting.values.empty()) flag->add_result(setting.values)->run_callback();
  return {};
}

// Converts a table with the code that converts a command line, so that the two cannot disagree.
Result<FollowOptions> configured_input(const InputTable& table) {
  FollowArguments arguments;
  std::string stream;
  std::string& name = arguments.options.name;
  CLI::App flags;
  flags.set_help_flag();
  arguments.declare_flags(&flags);
  flags.add_option("--name", name);
  flags.add_option("--stream", stream);
  flags.add_option("--files", arguments.positionals)->take_all()->allow_extra_args(false);
  for (const InputSetting& setting : table.settings) {
    TRY(flag_value(setting.location, set_input_flag(flags, setting)));
  }
  const auto invalid = [&table](std::string_view why) {
    return fail(Errc::kInvalidArgument, fmt::format("{}: {}", table.location, why));
  };
  // The name becomes part of the name of the state file.
  if (name.empty() || name.contains('/')) return invalid("the input needs a name, without a slash");
  if (stream.empty()) return invalid("the input needs a stream");
  if (arguments.positionals.empty() && !arguments.from_journal &&
      arguments.journal.directory.empty()) {
    return invalid("the input needs files, or journal = true");
  }
  // Otherwise the input would wait forever for a stream that cannot exist.
  TRY(flag_value(table.location, check_stream_template(stream, {kNamespacePlaceholder})));
  arguments.positionals.push_back(stream);
  return flag_value(table.location, follow_options(arguments));
}

Result<std::vector<FollowOptions>> configured_inputs(const std::string& path) {
  TRY_ASSIGN(tables, read_agent_config(path));
  std::vector<FollowOptions> inputs;
  // The location of the input that uses each name and each state file.
  std::map<std::string, std::string> used;
  for (const InputTable& table : tables) {
    TRY_ASSIGN(input, configured_input(table));
    TRY_ASSIGN(state, flag_value(table.location, state_path_of(input)));
    state = std::filesystem::absolute(state).lexically_normal();
    for (const std::string& what :
         {fmt::format("name '{}'", input.name), fmt::format("state file '{}'", state)}) {
      const auto [other, is_new] = used.emplace(what, table.location);
      if (is_new) continue;
      return fail(Errc::kInvalidArgument,
                  fmt::format("{}: the {} is already used at {}; each input needs its own",
                              table.location, what, other->second));
    }
    input.input_count = tables.size();
    inputs.push_back(std::move(input));
  }
  return inputs;
}

Result<std::shared_ptr<void>> serve_if_wanted(const std::optional<std::string>& listen,
                                              const FollowOptions& options) {
  if (!listen) return nullptr;
  return flag_value(
      "--metrics-listen",
      net::serve_probes(*listen, std::bind_front(&AgentMonitor::respond, options.monitor)));
}

class FollowCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* command =
        app.add_subcommand("follow", "Append log files and the journal to a stream as they grow");
    command->add_option("FILE", arguments_.positionals,
                        "Files or patterns ('/var/log/app/*.log'), followed by the stream");
    arguments_.declare_flags(command);
    input_flags_ = command->get_options();
    command->add_option("--config", config_, "Run the inputs that this TOML file describes");
    command->add_flag("--check", check_, "With --config: only validate the file");
    command->add_option("--metrics-listen", metrics_listen_,
                        "Serve /metrics and /readyz on this address, such as :7403");
    command->add_flag("--once", arguments_.options.once,
                      "Exit after reaching the end of all files");
    command->footer(kFollowHelp);
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    if (config_) return prepare_config(*config_);
    if (check_) return fail(Errc::kInvalidArgument, "--check needs --config");
    TRY_ASSIGN(options, follow_options(arguments_));
    return [options, listen = metrics_listen_](Runtime& runtime) -> Outcome {
      TRY_ASSIGN(server, serve_if_wanted(listen, options));
      return run_with_client(
          runtime, [&](Session& session) { return run_input(session, options); },
          [&](ClientOptions& client) { configure_follow(options, client); });
    };
  }

 private:
  [[nodiscard]] Result<Action> prepare_config(const std::string& path) const {
    for (const CLI::Option* flag : input_flags_) {
      if (flag->count() == 0) continue;
      return fail(Errc::kInvalidArgument,
                  fmt::format("{} cannot be used with --config; move it to an [[input]] table",
                              flag->get_name()));
    }
    return [path, check = check_, once = arguments_.options.once,
            listen = metrics_listen_](Runtime& runtime) -> Outcome {
      TRY_ASSIGN(inputs, configured_inputs(path));
      if (check) {
        runtime.terminal.status(path + " is valid");
        return ExitCode::kOk;
      }
      for (FollowOptions& input : inputs) {
        input.once = once;
        input.monitor = inputs.front().monitor;
      }
      TRY_ASSIGN(server, serve_if_wanted(listen, inputs.front()));
      TRY(load_access(runtime));
      return supervise_inputs(runtime.global, inputs, runtime.interrupted);
    };
  }

  FollowArguments arguments_;
  // The flags that a configuration file replaces.
  std::vector<CLI::Option*> input_flags_;
  std::optional<std::string> config_;
  std::optional<std::string> metrics_listen_;
  bool check_ = false;
};

}  // namespace

std::unique_ptr<Command> make_follow_command() { return std::make_unique<FollowCommand>(); }

}  // namespace lignum::cli
