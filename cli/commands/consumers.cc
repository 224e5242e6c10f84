// `logctl consumers`: lists, describes, repositions and deletes consumer groups.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstddef>
#include <expected>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/read.h"
#include "cli/config/session.h"
#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr const char* kConsumersHelp = R"(
Kafka clients with the same group.id form a consumer group. They share the shards of their
streams and commit the offsets that they have consumed. 'logctl tail --group' and 'logctl read
--group' also commit offsets, but are not members.
LAG counts the records after the committed offsets; LAG TIME is the age of the oldest one.
'-' means that nothing was committed, '+' that some non-empty shards have no committed offset,
and '?' that a shard is unavailable (exit status 5, or 4 without a permission on its stream).

Examples:
  logctl consumers ls
  logctl consumers describe billing
  logctl consumers seek billing orders --since 2h   # reads the last two hours again
  logctl consumers rm billing)";

constexpr const char* kConsumersSeekHelp = R"(
Sets the committed offsets, and prints the old and new ones. Stop all members first. A consumer
group that does not exist is created. Times are append times, written as for 'logctl tail'.

Examples:
  logctl consumers seek billing orders --from start
  logctl consumers seek billing orders --from end            # skips all records
  logctl consumers seek billing orders --since 'yesterday 18:00' --dry-run
  logctl consumers seek billing orders/2 --from 1042         # an offset in shard 2)";

constexpr const char* kConsumersDeleteHelp = R"(
Permanently deletes the committed offsets; the records are kept. Stop all members first. Prompts
for the name of the consumer group. If standard input is not a terminal, --yes is required.

Example:
  logctl consumers rm billing --yes)";

struct ConsumersListOptions {
  ListFormat format = ListFormat::kTable;
};

struct ConsumersDescribeOptions {
  std::string name;
  ListFormat format = ListFormat::kTable;
};

struct ConsumersSeekOptions {
  ConsumerSeek seek;
  // Used if there is no cursor file.
  TailStart to;
  std::optional<std::string> cursor_file;
  ListFormat format = ListFormat::kTable;
};

struct ConsumersDeleteOptions {
  std::string name;
  bool yes = false;
  bool dry_run = false;
};

namespace json = boost::json;
using Shard = ConsumerGroup::Shard;

std::string cell(const std::string& text) { return text.empty() ? "-" : visible(text); }

std::string offset_cell(std::optional<Offset> offset) {
  return offset ? std::to_string(offset->value()) : "-";
}

std::string lag_cell(const ConsumerLag& lag, const std::string& value) {
  if (!lag.known()) return lag.unavailable ? "?" : "-";
  return lag.partial ? value + "+" : value;
}

std::string records_cell(const ConsumerLag& lag) { return lag_cell(lag, grouped(lag.records)); }

std::string time_cell(const ConsumerLag& lag) {
  using std::chrono::seconds;
  const std::chrono::milliseconds time = lag.time;
  return lag_cell(lag,
                  human_duration(time < seconds(1) ? time : std::chrono::floor<seconds>(time)));
}

// Prints why lags are unknown, once for each stream, and returns the exit code for that.
ExitCode report_unknown_lags(Terminal& terminal, std::span<const ConsumerGroup> groups) {
  ExitCode code = ExitCode::kOk;
  std::set<std::string> reported;
  for (const ConsumerGroup& group : groups) {
    for (const Shard& shard : group.shards) {
      if (!shard.unavailable || !reported.insert(shard.stream).second) continue;
      terminal.flush();
      terminal.error(fmt::format("the lag in {}/{} is unknown: {}", shard.stream,
                                 shard.number.value(), shard.unavailable->message()));
      code = exit_code(shard.unavailable->code());
    }
  }
  return code;
}

std::string headline(const ConsumerGroup& group, Zone zone) {
  std::string text = fmt::format("{}: {}, {}", visible(group.name), group.state,
                                 with_count(group.members.size(), "member"));
  if (!group.members.empty() && !group.protocol.empty()) {
    text += ", assigned by " + visible(group.protocol);
  }
  if (group.active != WallTime()) text += ", last active " + short_time(group.active, zone);
  return text + "\n";
}

std::string members_table(const ConsumerGroup& group) {
  Table table({"MEMBER", "CLIENT", "INSTANCE", "HOST", "SHARDS"});
  for (const ConsumerGroup::Member& member : group.members) {
    table.add({cell(member.id), cell(member.client), cell(member.instance), cell(member.host),
               std::to_string(std::ranges::count(group.shards, member.id, &Shard::member))});
  }
  return table.text();
}

std::string shards_table(const ConsumerGroup& group) {
  Table table({"STREAM", "SHARD", "COMMITTED", "END", "LAG", "LAG TIME", "MEMBER"});
  for (const Shard& shard : group.shards) {
    const ConsumerLag lag = lag_of({&shard, 1});
    table.add({shard.stream, std::to_string(shard.number.value()), offset_cell(shard.committed),
               shard.unavailable ? "?" : offset_cell(shard.next), records_cell(lag), time_cell(lag),
               cell(shard.member)});
  }
  return table.text();
}

// The lag counts only records that exist, so it does not show these cases.
void report_offsets_outside(Terminal& terminal, const ConsumerGroup& group) {
  for (const Shard& shard : group.shards) {
    if (shard.unavailable || !shard.committed) continue;
    if (*shard.committed < shard.start) {
      terminal.status(fmt::format("{}/{}: {} expired or got trimmed before being read",
                                  shard.stream, shard.number.value(),
                                  with_count(shard.start - *shard.committed, "record")));
    } else if (*shard.committed > shard.next) {
      terminal.status(fmt::format("{}/{}: the committed offset is past the end of the shard",
                                  shard.stream, shard.number.value()));
    }
  }
}

Result<ConsumerGroup> find_consumers(Client& client, const std::string& name) {
  auto found = client.list_consumers(name);
  if (found) return std::move(found->groups.front());
  if (found.error().code() != Errc::kNotFound) return std::unexpected(found.error());
  return fail(Errc::kNotFound, found.error().message() + "; 'logctl consumers ls' lists them");
}

Result<void> check_no_members(const ConsumerGroup& group) {
  if (group.members.empty()) return {};
  return fail(Errc::kConflict,
              fmt::format("consumer group '{}' has {}; stop its consumers first. One that was "
                          "killed remains a member until its session has timed out",
                          group.name, with_count(group.members.size(), "member")));
}

Result<TailStart> seek_target(const ConsumersSeekOptions& options) {
  if (!options.cursor_file) return options.to;
  TRY_ASSIGN(cursor, load_cursor(*options.cursor_file));
  if (!cursor) return fail(Errc::kIo, fmt::format("there is no file '{}'", *options.cursor_file));
  return TailStart{.kind = TailStart::Kind::kCursor, .cursor = *std::move(cursor)};
}

void print_moves(Terminal& terminal, const ConsumersSeekOptions& options,
                 const ConsumerGroup& before, const std::vector<ConsumerOffset>& offsets) {
  const std::string& stream = options.seek.stream;
  if (options.format == ListFormat::kJson) {
    for (const json::value& row : json_seek_offsets(before, stream, offsets)) {
      terminal.data(json::serialize(row) + "\n");
    }
    return;
  }
  const auto previous = committed_offsets_of(before, stream);
  Table table({"STREAM", "SHARD", "OLD", "NEW"});
  for (const ConsumerOffset& moved : offsets) {
    const auto old = previous.find(moved.shard);
    table.add({stream, std::to_string(moved.shard.value()),
               old == previous.end() ? "-" : offset_cell(old->second), offset_cell(moved.offset)});
  }
  terminal.data(table.text());
}

Outcome run_consumers_list(Session& session, const ConsumersListOptions& options) {
  TRY_ASSIGN(list, session.client.list_consumers({}));
  const std::vector<ConsumerGroup>& groups = list.groups;
  if (options.format == ListFormat::kJson) {
    for (const ConsumerGroup& group : groups) {
      session.terminal.data(json::serialize(json_consumer_summary(group)) + "\n");
    }
  } else if (groups.empty()) {
    if (!list.missing) {
      session.terminal.status(
          "no consumer groups, or none on which you have the permission 'group'");
    }
  } else {
    Table table({"CONSUMER GROUP", "STATE", "MEMBERS", "LAG", "LAG TIME", "STREAMS"});
    for (const ConsumerGroup& group : groups) {
      const ConsumerLag lag = lag_of(group.shards);
      table.add({visible(group.name), group.state, std::to_string(group.members.size()),
                 records_cell(lag), time_cell(lag),
                 cell(fmt::format("{}", fmt::join(streams_of(group), ", ")))});
    }
    session.terminal.data(table.text());
  }
  const ExitCode code = report_unknown_lags(session.terminal, groups);
  if (!list.missing) return code;
  session.terminal.flush();
  session.terminal.error(list.missing->message());
  return exit_code(list.missing->code());
}

Outcome run_consumers_describe(Session& session, const ConsumersDescribeOptions& options) {
  TRY_ASSIGN(group, find_consumers(session.client, options.name));
  Terminal& terminal = session.terminal;
  if (options.format == ListFormat::kJson) {
    terminal.data(json::serialize(json_consumer_details(group)) + "\n");
  } else {
    terminal.data(headline(group, session.global.zone));
    if (!group.members.empty()) terminal.data("\n" + members_table(group));
    if (!group.shards.empty()) terminal.data("\n" + shards_table(group));
    report_offsets_outside(terminal, group);
  }
  return report_unknown_lags(terminal, {&group, 1});
}

Outcome run_consumers_seek(Session& session, const ConsumersSeekOptions& options) {
  const ConsumerSeek& seek = options.seek;
  TRY_ASSIGN(to, seek_target(options));
  const auto found = find_consumers(session.client, seek.name);
  if (!found && found.error().code() != Errc::kNotFound) return std::unexpected(found.error());
  const ConsumerGroup before = found.value_or(ConsumerGroup());
  const Result<void> idle = check_no_members(before);
  if (!seek.dry_run) TRY(idle);
  const std::string what = fmt::format("consumer group '{}'", visible(seek.name));
  const auto offsets = session.client.seek_consumers(seek, to);
  if (!offsets) return explain(offsets.error(), {.what = what, .done = "moved"});
  print_moves(session.terminal, options, before, *offsets);
  const char* const done = found ? "moved" : "created with these offsets";
  session.terminal.status(seek.dry_run
                              ? fmt::format("{} would be {} (not done: --dry-run)", what, done)
                              : fmt::format("{} is {}", what, done));
  if (!idle) session.terminal.status("but " + visible(idle.error().message()));
  return ExitCode::kOk;
}

Outcome run_consumers_delete(Session& session, const ConsumersDeleteOptions& options) {
  TRY_ASSIGN(group, find_consumers(session.client, options.name));
  TRY(check_no_members(group));
  const std::string name = visible(group.name);
  const auto committed = std::ranges::count_if(
      group.shards, [](const Shard& shard) { return shard.committed.has_value(); });
  const std::string what =
      fmt::format("Deleting consumer group '{}' permanently deletes its offsets in {}", name,
                  with_count(static_cast<std::size_t>(committed), "shard"));
  if (options.dry_run) {
    session.terminal.status(what + " (not done: --dry-run)");
    return ExitCode::kOk;
  }
  if (!options.yes) TRY(confirm(session.terminal, what, name));
  if (const auto deleted = session.client.forget_consumers(group.name); !deleted) {
    return explain(deleted.error(), {.what = fmt::format("consumer group '{}'", name),
                                     .done = "deleted",
                                     .advice = "check with 'logctl consumers ls'"});
  }
  session.terminal.status(fmt::format("consumer group '{}' is deleted", name));
  return ExitCode::kOk;
}

class ConsumersCommand final : public Command {
 public:
  void declare(CLI::App& app) override;
  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override;

 private:
  [[nodiscard]] Result<Action> prepare_seek(ListFormat format, WallTime now) const;

  std::string name_;
  std::string stream_;  // or STREAM/SHARD
  // The positions of `logctl tail`.
  std::optional<std::string> from_, since_, lines_, cursor_file_;
  std::string output_ = "table";
  bool yes_ = false;
  bool dry_run_ = false;
};

Result<Action> ConsumersCommand::prepare_seek(ListFormat format, WallTime now) const {
  const std::array positions = {from_.has_value(), since_.has_value(), lines_.has_value(),
                                cursor_file_.has_value()};
  if (std::ranges::count(positions, true) != 1) {
    return fail(Errc::kInvalidArgument,
                "seek needs one position: --from (start, end, a time or an offset), --since, -n "
                "or --cursor-file");
  }
  TRY_ASSIGN(target, parse_shard_name(stream_));
  // A committed offset cannot skip individual records, so times are append times.
  ReadArguments tail;
  tail.positionals = {stream_};
  tail.is_tail = true;
  tail.range_by = "append-time";
  tail.from = from_;
  tail.since = since_;
  tail.lines = lines_;
  TRY_ASSIGN(read, resolve(std::move(tail), now));
  return with_client(run_consumers_seek, ConsumersSeekOptions{.seek = {.name = name_,
                                                                       .stream = target.stream,
                                                                       .shard = target.shard,
                                                                       .dry_run = dry_run_},
                                                              .to = read.start,
                                                              .cursor_file = cursor_file_,
                                                              .format = format});
}

void ConsumersCommand::declare(CLI::App& app) {
  CLI::App* consumers = app.add_subcommand("consumers", "List, move and remove consumer groups");
  consumers->require_subcommand(1);
  consumers->footer(kConsumersHelp);
  CLI::App* list = consumers->add_subcommand("ls", "List the consumer groups and their lag");
  CLI::App* describe =
      consumers->add_subcommand("describe", "Show the members, and offset and lag of each shard");
  CLI::App* seek = consumers->add_subcommand("seek", "Reset the offsets of a consumer group");
  CLI::App* remove = consumers->add_subcommand("rm", "Delete a consumer group and its offsets");
  for (CLI::App* command : {describe, seek, remove}) {
    command->add_option("NAME", name_, "The consumer group: a group.id, or the value of --group")
        ->required();
  }
  seek->add_option("STREAM", stream_, "The stream, or STREAM/SHARD")->required();
  seek->add_option("--from", from_, "Continue at start, end, a time, or an offset (STREAM/SHARD)");
  seek->add_option("-S,--since", since_, "Continue with the records appended from this time on");
  seek->add_option("-n,--lines", lines_, "Continue with the last N records of each shard");
  seek->add_option("--cursor-file", cursor_file_, "Continue after the cursor in this file");
  seek->add_flag("--dry-run", dry_run_, "Only show the old and new offsets");
  seek->footer(kConsumersSeekHelp);
  for (CLI::App* command : {list, describe, seek}) {
    command->add_option("-o,--output", output_, "table or json [table]");
  }
  remove->add_flag("-y,--yes", yes_, "Do not ask for confirmation");
  remove->add_flag("--dry-run", dry_run_, "Only show what would be deleted");
  remove->footer(kConsumersDeleteHelp);
}

Result<Action> ConsumersCommand::prepare(const CLI::App& parsed, WallTime now) const {
  TRY_ASSIGN(format, parse_list_format(output_));
  const std::string& action = parsed.get_subcommands().front()->get_name();
  if (action == "ls")
    return with_client(run_consumers_list, ConsumersListOptions{.format = format});
  if (name_.empty()) return fail(Errc::kInvalidArgument, "NAME must not be empty");
  if (action == "seek") return prepare_seek(format, now);
  if (action == "rm")
    return with_client(run_consumers_delete,
                       ConsumersDeleteOptions{.name = name_, .yes = yes_, .dry_run = dry_run_});
  return with_client(run_consumers_describe,
                     ConsumersDescribeOptions{.name = name_, .format = format});
}

}  // namespace

std::unique_ptr<Command> make_consumers_command() { return std::make_unique<ConsumersCommand>(); }

}  // namespace lignum::cli
