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
#include "cli/commands/append.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/session.h"
#include "cli/input/multiline.h"
#include "net/client/client.h"
#include "net/client/ingest/record_parser.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

namespace {

constexpr const char* kFollowHelp = R"(
Examples:
  logctl follow /var/log/app.log app
  logctl follow '/var/log/app/*.log' app         # quoted: finds files that appear later, too
  logctl follow '/srv/**/*.log' app --exclude '*-debug.log'
  logctl follow /var/log/shop.json app --json    # members become fields
  logctl follow '/var/log/pods/*/*/*.log' apps   # the containers of a node of Kubernetes
  logctl follow app.log app --record-starts '^\d{4}-'
  logctl follow --journal hosts --unit nginx     # the journal of systemd; without --unit all of it

Reads each file from its beginning, or from where the last run stopped, and continues after it was
rotated by renaming, or by copying and truncating. Records get the fields host, file and
file_position. A stack trace is one record with the line before it; see --multiline. Log files of
containerd, CRI-O and Docker are read as the programs wrote them.
Entries of the journal have the fields host, unit, syslog_identifier, pid and those of the program.
While no node answers, follow waits. The files must exist until then; a renamed or deleted file
stays open. SIGTERM or Ctrl-C ends it with 0; the next start continues there.)";

// The arguments of `follow` as text, and their conversion to options.

struct FollowArguments {
  // The files, then the stream.
  std::vector<std::string> positionals;
  bool from_journal = false;
  JournalOptions journal;
  // Those that `append` has, too.
  AppendArguments append;
  FollowOptions options;  // those that need no conversion

  // Adds the verb to `app`, which keeps references to this object.
  void declare(CLI::App& app);
};

// The records of an agent are in one shard, and each is kept whatever it looks like.
constexpr std::array<const char*, 11> kOnlyForAppend = {
    "--null",  "--records", "--keep-shards", "--strict", "--key-field", "--expect-offset",
    "--batch", "--linger",  "--deadline",    "--tee",    "--output"};

// So that one can tell the machines apart that append to a stream.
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
                   "Files or patterns ('/var/log/app/*.log'), and as the last word the stream")
      ->required();
  append.declare_flags(command);
  for (const char* flag : kOnlyForAppend) command->remove_option(command->get_option(flag));
  append.join.declare(*command, "auto");
  command->add_flag("--journal", from_journal,
                    "Also read the journal of systemd; files are optional");
  command->add_option("--journal-directory", journal.directory,
                      "Read the journal in this directory and those in it [that of this machine]");
  command
      ->add_option("-u,--unit", journal.units,
                   "Only the journal of this unit; a name or pattern, may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  command->add_flag("--all-fields", journal.all_fields,
                    "Also the journal's fields that hardly ever change, such as machine_id");
  command
      ->add_option("--exclude", options.excluded,
                   "Skip these files: a name ('*.tmp') or a path ('/srv/old/*'); may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
  command->add_flag("--from-end", options.from_end,
                    "Skip what the files contain when they are followed for the first time");
  command->add_flag("--once", options.once, "End at the ends of the files");
  command->add_option("--state", options.state_file,
                      "File for the positions [~/.local/state/logctl/follow-STREAM.json]");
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
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not a stream; the last word names the stream: logctl follow "
                            "FILE... STREAM",
                            options.stream));
  }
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
    // Its entries say which host they are from.
    options.journal->input = options.input;
    options.journal->rule = options.rule;
  }
  add_host(options.input);
  return options;
}

class FollowCommand final : public Command {
 public:
  void declare(CLI::App& app) override { arguments_.declare(app); }

  Result<Action> prepare(const CLI::App& /*parsed*/, TimeUs /*now*/) const override {
    TRY_ASSIGN(options, follow_options(arguments_));
    return [options](Runtime& runtime) {
      return run_with_client(
          runtime, [&](Session& session) { return run_follow(session, options); },
          [&](ClientOptions& client) { configure_follow(options, client); });
    };
  }

 private:
  FollowArguments arguments_;
};

}  // namespace

std::unique_ptr<Command> make_follow_command() { return std::make_unique<FollowCommand>(); }

}  // namespace lignum::cli
