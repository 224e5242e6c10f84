// `logctl follow`: the flags of the log shipping agent, which is in cli/agent.

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <cstddef>
#include <filesystem>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "cli/agent/agent.h"
#include "cli/agent/follow_options.h"
#include "cli/agent/kubernetes_namespace.h"
#include "cli/agent/namespace_supervisor.h"
#include "cli/commands/append.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/session.h"
#include "cli/input/multiline.h"
#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "net/ingest/record_parser.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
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

Reads each file from the beginning, or from where the last run stopped, and handles rotation by
rename or by copy and truncate. Records get the fields host, file and file_position. A stack
trace is joined with the preceding line; see --multiline. The log formats of containerd, CRI-O
and Docker are unwrapped to the original output.
{namespace} in the stream name is replaced with each file's Kubernetes namespace, or with
'unknown' for other files and the journal.
Journal entries get the fields host, unit, syslog_identifier and pid, and the program's fields.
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

  // Adds the command to `app`, which keeps references to this object.
  void declare(CLI::App& app);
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

void FollowArguments::declare(CLI::App& app) {
  CLI::App* command =
      app.add_subcommand("follow", "Append log files and the journal to a stream as they grow");
  command
      ->add_option("FILE", positionals,
                   "Files or patterns ('/var/log/app/*.log'), followed by the stream")
      ->required();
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
  command->add_flag("--once", options.once, "Exit after reaching the end of all files");
  command->add_option("--state-file", options.state_file,
                      "File that stores the positions [~/.local/state/logctl/follow-STREAM.json]");
  command->footer(kFollowHelp);
}

Result<FollowOptions> follow_options(const FollowArguments& arguments) {
  FollowOptions options = arguments.options;
  const JournalOptions& journal = arguments.journal;
  const bool from_journal = arguments.from_journal || !journal.directory.empty();
  if (!from_journal && (!journal.units.empty() || journal.all_fields)) {
    return fail(Errc::kInvalidArgument, "--unit and --all-fields need --journal");
  }
  if (arguments.positionals.size() < 2 && !from_journal) {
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

class FollowCommand final : public Command {
 public:
  void declare(CLI::App& app) override { arguments_.declare(app); }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    TRY_ASSIGN(options, follow_options(arguments_));
    return [options](Runtime& runtime) {
      const auto run = is_stream_template(options.stream) ? run_follow_by_namespace : run_follow;
      return run_with_client(
          runtime, [&](Session& session) { return run(session, options); },
          [&](ClientOptions& client) { configure_follow(options, client); });
    };
  }

 private:
  FollowArguments arguments_;
};

}  // namespace

std::unique_ptr<Command> make_follow_command() { return std::make_unique<FollowCommand>(); }

}  // namespace lignum::cli
