// `logctl shards` and `logctl balance`: show the load of shards, and move shards between groups.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value_from.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/admin_types.h"
#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kShardsHelp = R"(
A stream has shards. Each shard appends to one group, and one node leads that group.

Examples:
  logctl shards ls                    # the busiest first
  logctl shards move web/0 --to 7)";

constexpr const char* kShardsListHelp = R"(
Rates cover the last ten seconds. LEADER is the node that leads the group. OLDER lists the groups
that hold older records of a moved shard.

Examples:
  logctl shards ls
  logctl shards ls web -o json)";

constexpr const char* kShardsMoveHelp = R"(
Appends pause briefly and resume in the target group. Existing records are not moved, and readers
follow the shard transparently. Busy shards also move automatically: see 'logctl balance'.

Example:
  logctl shards move web/0 --to 7)";

constexpr const char* kBalanceHelp = R"(
The balancer moves shards from busy groups to idle ones, and replicas away from full disks.
The table shows each group, its LEADER, and its LOAD over the last minutes.

Examples:
  logctl balance              # completed and planned moves, with reasons
  logctl balance off
  logctl balance --dry-run    # all moves that it would make now
  logctl balance on)";

struct ShardsListOptions {
  // Empty: all streams.
  std::string stream;
  std::optional<ShardNumber> shard{};
  ListFormat format = ListFormat::kTable;
};

struct ShardsMoveOptions {
  std::string stream;
  ShardNumber shard;
  GroupId to;
};

struct BalanceOptions {
  // Empty: only show.
  std::optional<bool> on;
  bool dry_run = false;
  ListFormat format = ListFormat::kTable;
};

namespace json = boost::json;

// The number of moves of each kind that are shown without --dry-run.
constexpr std::size_t kMovesShown = 10;

std::string name_of(const std::string& stream, ShardNumber shard) {
  return fmt::format("{}/{}", stream, shard.value());
}

template <class Id>
std::vector<std::uint32_t> numbers_of(const std::vector<Id>& ids) {
  std::vector<std::uint32_t> numbers;
  numbers.reserve(ids.size());
  for (const Id id : ids) numbers.push_back(id.value());
  return numbers;
}

std::string per_second(double count) {
  if (count > 0 && count < 10) return fmt::format("{:.1f}", count);
  return grouped(static_cast<std::uint64_t>(count));
}

json::object json_load(const ShardLoad& shard) {
  json::object out = {{"stream", shard.stream},
                      {"shard", shard.shard.value()},
                      {"group", shard.group.value()},
                      {"bytes_per_second", shard.bytes},
                      {"records_per_second", shard.records},
                      {"batches_per_second", shard.batches},
                      {"older_groups", json::value_from(numbers_of(shard.older_groups))}};
  if (shard.leader) out["leader"] = shard.leader->value();
  if (shard.planned_group) out["planned_group"] = shard.planned_group->value();
  return out;
}

std::string load_table(const std::vector<ShardLoad>& shards) {
  std::vector<std::string> header = {"SHARD",   "GROUP",     "LEADER",
                                     "APPENDS", "RECORDS/S", "BATCHES/S"};
  if (std::ranges::any_of(shards,
                          [](const ShardLoad& each) { return !each.older_groups.empty(); })) {
    header.emplace_back("OLDER");
  }
  Table table(std::move(header));
  for (const ShardLoad& shard : shards) {
    std::string group = std::to_string(shard.group.value());
    if (shard.planned_group) group += fmt::format("->{}", shard.planned_group->value());
    std::vector<std::string> row = {name_of(shard.stream, shard.shard),
                                    std::move(group),
                                    shard.leader ? std::to_string(shard.leader->value()) : "-",
                                    human_bytes(shard.bytes) + "/s",
                                    per_second(shard.records),
                                    per_second(shard.batches)};
    if (!shard.older_groups.empty()) {
      row.push_back(fmt::format("{}", fmt::join(numbers_of(shard.older_groups), ",")));
    }
    table.add(std::move(row));
  }
  return table.text();
}

json::array json_moves(const std::vector<Balance::Move>& moves) {
  json::array all;
  for (const Balance::Move& move : moves) {
    json::object out = {{"stream", move.stream},
                        {"shard", move.shard.value()},
                        {"from", move.from.value()},
                        {"to", move.to.value()},
                        {"reason", move.reason}};
    if (move.time != WallTime()) out["time"] = rfc3339(move.time, Zone::kUtc);
    all.push_back(std::move(out));
  }
  return all;
}

json::array json_groups(const std::vector<Balance::Group>& groups) {
  json::array all;
  for (const Balance::Group& group : groups) {
    json::object out = {{"group", group.id.value()},
                        {"replicas", json::value_from(numbers_of(group.nodes))},
                        {"load_bytes_per_second", group.load}};
    if (group.leader) out["leader"] = group.leader->value();
    all.push_back(std::move(out));
  }
  return all;
}

std::string group_table(const std::vector<Balance::Group>& groups) {
  double average = 0;
  for (const Balance::Group& group : groups) {
    average += static_cast<double>(group.load) / static_cast<double>(groups.size());
  }
  Table table({"GROUP", "LEADER", "REPLICAS", "LOAD", "OF AVERAGE"});
  for (const Balance::Group& group : groups) {
    table.add(
        {std::to_string(group.id.value()),
         group.leader ? std::to_string(group.leader->value()) : "-",
         group.nodes.empty() ? "-" : fmt::format("{}", fmt::join(numbers_of(group.nodes), ",")),
         human_bytes(group.load) + "/s",
         average > 0 ? fmt::format("{:.1f}", static_cast<double>(group.load) / average) : "-"});
  }
  return table.text();
}

std::string move_lines(std::span<const Balance::Move> moves, const char* command, Zone zone) {
  std::string text;
  for (const Balance::Move& move : moves) {
    text += fmt::format("  {}{} {} from group {} to {}: {}\n",
                        move.time == WallTime() ? "" : short_time(move.time, zone) + "  ",
                        name_of(move.stream, move.shard), command, move.from.value(),
                        move.to.value(), move.reason);
  }
  return text;
}

std::string balance_text(const Balance& balance, bool dry_run, Zone zone) {
  std::string text = balance.on ? "rebalancing is on\n"
                                : "rebalancing is off; enable it with 'logctl balance on'\n";
  for (const std::string& remark : balance.warnings) text += remark + "\n";
  if (!balance.groups.empty()) text += "\n" + group_table(balance.groups);
  if (!balance.done.empty() && !dry_run) {
    const std::size_t shown = std::min(kMovesShown, balance.done.size());
    text += shown < balance.done.size() ? "\nthe last moves (-o json has more):\n"
                                        : "\nrecent moves:\n";
    text += move_lines(std::span(balance.done).last(shown), "moved", zone);
  }
  if (balance.next.empty()) return text;
  const std::size_t shown =
      dry_run ? balance.next.size() : std::min(kMovesShown, balance.next.size());
  text += balance.acts ? "\nplanned moves:\n" : "\nat the present load:\n";
  text +=
      move_lines(std::span(balance.next).first(shown), balance.acts ? "moves" : "would move", zone);
  if (shown < balance.next.size()) {
    text += fmt::format("  and {} more; --dry-run shows them\n", balance.next.size() - shown);
  }
  return text;
}

Outcome run_shards_list(Session& session, const ShardsListOptions& options) {
  TRY_ASSIGN(loads, session.client.shard_loads(options.stream));
  if (options.shard) {
    std::erase_if(loads.shards, [&](const ShardLoad& each) { return each.shard != options.shard; });
    if (loads.shards.empty()) {
      return fail(Errc::kNotFound, fmt::format("stream '{}' has no shard {}", options.stream,
                                               options.shard->value()));
    }
  }
  Terminal& terminal = session.terminal;
  if (options.format == ListFormat::kJson) {
    for (const ShardLoad& shard : loads.shards)
      terminal.data(json::serialize(json_load(shard)) + "\n");
  } else if (!loads.shards.empty()) {
    terminal.data(load_table(loads.shards));
  }
  terminal.flush();
  if (loads.more) {
    terminal.status(
        "these are the busiest shards; 'logctl shards ls STREAM' shows all of a stream");
  } else if (loads.shards.empty() && loads.missing.empty()) {
    terminal.status(
        "no shard had appends in the last ten seconds; 'logctl shards ls STREAM' shows idle ones, "
        "too");
  }
  for (const std::string& node : loads.missing) {
    terminal.error(node + ", so its appends are not counted");
  }
  return loads.missing.empty() ? ExitCode::kOk : exit_code(Errc::kUnavailable);
}

Outcome run_shards_move(Session& session, const ShardsMoveOptions& options) {
  const std::string name = name_of(options.stream, options.shard);
  const auto done = session.client.move_shard(options.stream, options.shard, options.to);
  if (!done) return explain(done.error(), {.what = name, .done = "moved"});
  if (done->moved) {
    session.terminal.status(
        fmt::format("{} continues in group {} from offset {}. Appends paused for about {} ms", name,
                    options.to.value(), done->first.value(),
                    std::max<std::int64_t>(
                        1, std::chrono::ceil<std::chrono::milliseconds>(done->paused).count())));
  } else if (done->withdrawn) {
    session.terminal.status(
        fmt::format("the planned move of {} is canceled. If it has already started, it will "
                    "complete: see 'logctl shards ls {}'",
                    name, options.stream));
  } else {
    session.terminal.status(fmt::format("{} is in group {} already", name, options.to.value()));
  }
  return ExitCode::kOk;
}

Outcome run_balance(Session& session, const BalanceOptions& options) {
  const auto balance = session.client.balance(options.on);
  if (!balance && options.on)
    return explain(balance.error(), {.what = "rebalancing", .done = "switched"});
  TRY(balance);
  if (options.format == ListFormat::kJson) {
    const json::object out = {{"enabled", balance->on},
                              {"active", balance->acts},
                              {"warnings", json::value_from(balance->warnings)},
                              {"groups", json_groups(balance->groups)},
                              {"recent_moves", json_moves(balance->done)},
                              {"planned_moves", json_moves(balance->next)}};
    session.terminal.data(json::serialize(out) + "\n");
  } else {
    session.terminal.data(balance_text(*balance, options.dry_run, session.global.zone));
  }
  return ExitCode::kOk;
}

// `logctl shards ...` and `logctl balance`.
class ShardsCommand final : public Command {
 public:
  void declare(CLI::App& app) override;
  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override;

 private:
  std::string stream_;  // for a move: STREAM/SHARD
  std::string to_;
  std::string state_;
  std::string output_ = "table";
  bool dry_run_ = false;
};

void ShardsCommand::declare(CLI::App& app) {
  CLI::App* shards = app.add_subcommand("shards", "List the busiest shards, or move one");
  shards->require_subcommand(1);
  shards->footer(kShardsHelp);
  CLI::App* list = shards->add_subcommand("ls", "Show the load and location of shards");
  list->add_option("STREAM", stream_,
                   "Show all shards of this stream, also idle ones; or STREAM/SHARD");
  list->footer(kShardsListHelp);
  CLI::App* move = shards->add_subcommand("move", "Move a shard to another group");
  move->add_option("SHARD", stream_, "The shard, as STREAM/SHARD")->required();
  move->add_option("--to", to_, "The ID of the target group")->required();
  move->footer(kShardsMoveHelp);
  CLI::App* balance = app.add_subcommand("balance", "Show or control automatic rebalancing");
  balance->add_option("STATE", state_, "Turn rebalancing on or off");
  balance->add_flag("--dry-run", dry_run_, "Show all planned moves, even while rebalancing is off");
  balance->footer(kBalanceHelp);
  for (CLI::App* command : {list, balance})
    command->add_option("-o,--output", output_, "table or json [table]");
}

Result<Action> ShardsCommand::prepare(const CLI::App& parsed, WallTime /*now*/) const {
  TRY_ASSIGN(format, parse_list_format(output_));
  if (parsed.get_name() == "balance") {
    if (!state_.empty() && state_ != "on" && state_ != "off") {
      return fail(Errc::kInvalidArgument, "balance takes 'on' or 'off', not '" + state_ + "'");
    }
    if (!state_.empty() && dry_run_) {
      return fail(Errc::kInvalidArgument,
                  "--dry-run cannot be used with " + state_ + "; omit one of the two");
    }
    BalanceOptions options{.on = std::nullopt, .dry_run = dry_run_, .format = format};
    if (!state_.empty()) options.on = state_ == "on";
    return with_client(run_balance, options);
  }
  const bool lists = parsed.get_subcommands().front()->get_name() == "ls";
  if (lists && stream_.empty())
    return with_client(run_shards_list, ShardsListOptions{.stream = {}, .format = format});
  TRY_ASSIGN(name, parse_shard_name(stream_));
  if (lists)
    return with_client(
        run_shards_list,
        ShardsListOptions{.stream = name.stream, .shard = name.shard, .format = format});
  if (!name.shard) {
    return fail(Errc::kInvalidArgument, "name one shard, such as " + name.stream +
                                            "/0; 'logctl shards ls " + name.stream +
                                            "' lists them");
  }
  TRY_ASSIGN(group, flag_value("--to", parse_whole_number(to_, UINT32_MAX)));
  return with_client(run_shards_move,
                     ShardsMoveOptions{.stream = name.stream,
                                       .shard = *name.shard,
                                       .to = GroupId(static_cast<std::uint32_t>(group))});
}

}  // namespace

std::unique_ptr<Command> make_shards_command() { return std::make_unique<ShardsCommand>(); }

}  // namespace lignum::cli
