// `logctl nodes` lists the nodes, cordons, drains or removes one, or changes its log level.
// `logctl groups` lists and adds Raft groups.

#include "cli/commands/nodes.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/json_command.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/cluster_view.h"
#include "net/client/admin/problems.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/io/sleep.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kNodesHelp = R"(
Examples:
  logctl nodes ls
  logctl nodes log-level debug          # until the node restarts
  logctl nodes cordon 2                 # other nodes lead its groups; no data moves
  logctl nodes drain 2 --dry-run        # what would move
  logctl nodes drain 2                  # waits until node 2 is empty; of two nodes, one remains
  logctl nodes rm 2                     # node 2 is stopped, or permanently lost)";

constexpr const char* kGroupsHelp = R"(
A group is replicated on three nodes, and cannot be removed. The cluster adds groups by itself
unless a node has the setting 'groups'. Shards move to them automatically: see 'logctl balance'.

Examples:
  logctl groups add 8)";

struct LogLevelOptions {
  std::string level;
};

enum class NodeChange : std::uint8_t { kCordon, kUncordon, kDrain, kUndrain, kRemove };

struct NodeSubcommand {
  const char* name;
  NodeChange change;
  const char* help;
};

// NOLINTBEGIN(modernize-use-designated-initializers): a table
constexpr std::array<NodeSubcommand, 5> kNodeSubcommands = {{
    {"cordon", NodeChange::kCordon, "Let other nodes lead the groups of a node"},
    {"uncordon", NodeChange::kUncordon, "Let a cordoned node lead groups again"},
    {"drain", NodeChange::kDrain, "Move the replicas of a node to other nodes"},
    {"undrain", NodeChange::kUndrain, "Allow replicas on a drained node again"},
    {"rm", NodeChange::kRemove, "Remove a stopped node from the cluster"},
}};
// NOLINTEND(modernize-use-designated-initializers)

struct NodeChangeOptions {
  NodeChange change = NodeChange::kDrain;
  std::uint32_t node = 0;
  // Only print what would move.
  bool dry_run = false;
  // Do not ask before a removal.
  bool yes = false;
};

struct GroupsAddOptions {
  std::uint32_t count = 0;
};

Result<std::vector<NodeView>> query_members(Session& session) {
  TRY_ASSIGN(members, session.client.members());
  TRY_ASSIGN(own, session.client.stat());
  return query_all_nodes(members, own.cluster_id, session.global.access.client());
}

Result<boost::json::array> nodes_as_json(Session& session) {
  TRY_ASSIGN(nodes, query_members(session));
  return array_in(json_status(nodes, find_problems(nodes)), "nodes");
}

// Unlike `status`, this succeeds whatever the state of the nodes is.
Outcome run_nodes_list(Session& session, const ListFormat& format) {
  TRY_ASSIGN(nodes, query_members(session));
  const std::vector<Problem> problems = find_problems(nodes);
  if (format == ListFormat::kJson) {
    print_json_lines(session.terminal, array_in(json_status(nodes, problems), "nodes"));
  } else {
    session.terminal.data(nodes_table(nodes, problems));
  }
  return ExitCode::kOk;
}

Outcome run_groups_list(Session& session, const ListFormat& format) {
  TRY_ASSIGN(nodes, query_members(session));
  const boost::json::array groups = array_in(json_cluster(nodes, groups_of(nodes)), "groups");
  if (format == ListFormat::kJson) {
    print_json_lines(session.terminal, groups);
    return ExitCode::kOk;
  }
  Table table({"GROUP", "LEADER", "VOTERS", "REACHABLE"});
  for (const auto& group : groups) {
    table.add({cell_in(group, "group"), cell_in(group, "leader"), cell_in(group, "voter_count"),
               cell_in(group, "reachable_voters")});
  }
  session.terminal.data(table.text());
  return ExitCode::kOk;
}

Outcome run_log_level(Session& session, const LogLevelOptions& options) {
  const auto previous = session.client.set_log_level(options.level);
  if (!previous) {
    return explain(previous.error(),
                   {.what = "the log level", .done = fmt::format("set to {}", options.level)});
  }
  session.terminal.status(fmt::format("log level is {} (was {})", options.level, *previous));
  return ExitCode::kOk;
}

constexpr std::chrono::milliseconds kNodePollInterval{500};
// Exceeds the election timeout, after which a node counts as unreachable.
constexpr std::chrono::seconds kSilence{3};
// A drain that makes no progress for this long reports what blocks it.
constexpr std::chrono::seconds kExplainAfter{3};
// How long to wait for new groups, which normally start within two seconds. A timeout is not an
// error.
constexpr std::chrono::seconds kStartWithin{15};

void print_moves(Terminal& terminal, const std::vector<ReplicaMove>& moves) {
  for (const ReplicaMove& move : moves) {
    terminal.data(fmt::format("group {}: from node {} to node {}\n", move.group.value(),
                              move.from.value(), move.to.value()));
  }
}

// Retries the removal, because a node that has just stopped still counts as running briefly.
Result<void> remove_when_silent(Session& session, NodeId node) {
  const auto end = std::chrono::steady_clock::now() + kSilence;
  while (true) {
    Result<void> removed = session.client.remove_node(node);
    const bool answers = !removed && removed.error().code() == Errc::kConflict;
    if (!answers || std::chrono::steady_clock::now() > end) return removed;
    interruptible_sleep(kNodePollInterval);
  }
}

void tell_drained(Terminal& terminal, std::vector<ClusterMember> members, NodeId node) {
  std::erase_if(members, [](const ClusterMember& member) { return member.draining; });
  if (members.size() == 1) {
    terminal.status(
        fmt::format("node {} now has the only copy of the records", members.front().node.value()));
  }
  terminal.status(
      fmt::format("node {0} is drained: stop it, then run 'logctl nodes rm {0}'", node.value()));
}

std::vector<Problem> obstacles_to_drain(const std::vector<NodeView>& nodes) {
  std::vector<Problem> problems = find_problems(nodes);
  std::erase_if(problems, [](const Problem& each) {
    return !each.is_error() && each.code != "replica_moving";
  });
  return problems;
}

Outcome wait_until_drained(Session& session, NodeId node) {
  std::optional<std::size_t> before;
  std::set<std::string> told;
  auto progress_at = std::chrono::steady_clock::now();
  TRY_ASSIGN(own, session.client.stat());
  while (!session.interrupted) {
    TRY_ASSIGN(members, session.client.members());
    const std::vector<NodeView> nodes =
        query_all_nodes(members, own.cluster_id, session.global.access.client());
    const std::vector<GroupView> groups = groups_of(nodes);
    const std::size_t left = groups_left(nodes, groups, node);
    if (left == 0) {
      tell_drained(session.terminal, std::move(members), node);
      return ExitCode::kOk;
    }
    const auto now = std::chrono::steady_clock::now();
    if (std::exchange(before, left) != left) {
      session.terminal.status(
          fmt::format("node {}: {} left to move", node.value(), with_count(left, "group")));
      progress_at = now;
    } else if (now - progress_at >= kExplainAfter) {
      for (const Problem& problem : obstacles_to_drain(nodes)) {
        if (told.insert(problem.message).second) session.terminal.status(problem.message);
      }
    }
    interruptible_sleep(kNodePollInterval);
  }
  session.terminal.status(
      fmt::format("node {0} is not drained yet, and stays marked for it: 'logctl cluster status' "
                  "shows what the drain waits for, 'logctl nodes undrain {0}' cancels it",
                  node.value()));
  return ExitCode::kInterrupted;
}

// True once every data group has a leader, so that streams can use all of them.
bool all_started(const Session& session, const std::vector<ClusterMember>& members,
                 const std::string& cluster_id, std::uint32_t data_groups) {
  const std::vector<GroupView> groups =
      groups_of(query_all_nodes(members, cluster_id, session.global.access.client()));
  const auto led = std::ranges::count_if(groups, [](const GroupView& group) {
    return group.group != kMetaGroup && group.leader && !group.starting;
  });
  return static_cast<std::uint32_t>(led) >= data_groups;
}

Outcome run_cordon(Session& session, const NodeChangeOptions& options) {
  const bool cordons = options.change == NodeChange::kCordon;
  const std::string node = fmt::format("node {}", options.node);
  if (const auto done = session.client.set_cordoned(NodeId(options.node), cordons); !done) {
    return explain(done.error(), {.what = node, .done = cordons ? "cordoned" : "uncordoned"});
  }
  session.terminal.status(node + (cordons ? " is cordoned: it hands its groups to healthy nodes"
                                          : " may lead groups again"));
  return ExitCode::kOk;
}

Outcome run_node_change(Session& session, const NodeChangeOptions& options) {
  const NodeId node(options.node);
  const auto explained = [&](const Error& error, const char* done) {
    return explain(error, {.what = fmt::format("node {}", options.node), .done = done});
  };
  if (options.dry_run) {
    const auto moves = session.client.drain_node(node, true);
    if (!moves) return explained(moves.error(), "drained");
    print_moves(session.terminal, *moves);
    if (moves->empty()) session.terminal.status("no replica has to move");
    return ExitCode::kOk;
  }
  switch (options.change) {
    case NodeChange::kCordon:
    case NodeChange::kUncordon:
      return run_cordon(session, options);
    case NodeChange::kDrain:
      if (const auto moves = session.client.drain_node(node, false); !moves) {
        return explained(moves.error(), "drained");
      }
      return wait_until_drained(session, node);
    case NodeChange::kUndrain:
      if (const auto done = session.client.undrain_node(node); !done) {
        return explained(done.error(), "changed");
      }
      session.terminal.status(fmt::format("node {} accepts replicas again", options.node));
      return ExitCode::kOk;
    case NodeChange::kRemove:
      if (!options.yes) {
        TRY(confirm(session.terminal,
                    fmt::format("This permanently removes node {} from the cluster", options.node),
                    std::to_string(options.node)));
      }
      if (const auto removed = remove_when_silent(session, node); !removed) {
        return explained(removed.error(), "removed");
      }
      session.terminal.status(
          fmt::format("node {} is removed. Its disk still has the cluster's token: erase it, or "
                      "rotate the token (docs/operating/access.md)",
                      options.node));
      return ExitCode::kOk;
  }
  return ExitCode::kOk;
}

Outcome run_groups_add(Session& session, const GroupsAddOptions& options) {
  TRY_ASSIGN(own, session.client.stat());
  const auto groups = session.client.add_groups(options.count);
  if (!groups) return explain(groups.error(), {.what = "groups", .done = "added"});
  const auto end = std::chrono::steady_clock::now() + kStartWithin;
  while (!session.interrupted && std::chrono::steady_clock::now() < end) {
    TRY_ASSIGN(members, session.client.members());
    if (all_started(session, members, own.cluster_id, *groups)) break;
    interruptible_sleep(kNodePollInterval);
  }
  session.terminal.status(
      fmt::format("the cluster has {} data groups now; new streams use all of them, and busy "
                  "shards move there ('logctl balance')",
                  *groups));
  return ExitCode::kOk;
}

class NodesCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* nodes = app.add_subcommand("nodes", "List, cordon, drain and remove nodes");
    nodes->require_subcommand(1);
    nodes->footer(kNodesHelp);
    add_list_format(*nodes->add_subcommand("ls", "List the nodes with their state"));
    declare_describe(*nodes, "NODE", "Show the state of a node");
    nodes->add_subcommand("log-level", "Change the log level of a node until it restarts")
        ->add_option("LEVEL", log_level_.level, "trace, debug, info, warn or error")
        ->required();
    for (const NodeSubcommand& each : kNodeSubcommands) {
      CLI::App* change = nodes->add_subcommand(each.name, each.help);
      change->add_option("NODE", node_, "The node ID, as shown by 'logctl nodes ls'")->required();
    }
    nodes->get_subcommand("drain")->add_flag("--dry-run", dry_run_,
                                             "Only print which replicas would move");
    nodes->get_subcommand("rm")->add_flag("-y,--yes", yes_, "Do not ask for confirmation");
    CLI::App* groups = app.add_subcommand("groups", "List the Raft groups, or add data groups");
    groups->require_subcommand(1);
    groups->footer(kGroupsHelp);
    add_list_format(*groups->add_subcommand("ls", "List the groups with their leaders"));
    groups->add_subcommand("add", "Add data groups, which then take their share of the load")
        ->add_option("COUNT", groups_, "Number of groups to add")
        ->required();
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    const CLI::App& command = *parsed.get_subcommands().front();
    const std::string& name = command.get_name();
    const bool of_groups = parsed.get_name() == "groups";
    TRY_ASSIGN(format, parse_list_format(value_given(command, "--output").value_or("table")));
    if (name == "ls") return with_client(of_groups ? run_groups_list : run_nodes_list, format);
    if (of_groups) return prepare_groups();
    if (name == "describe") return prepare_describe(command, nodes_as_json, "node");
    if (name == "log-level") return with_client(run_log_level, log_level_);
    constexpr std::uint32_t kMost = std::numeric_limits<std::uint32_t>::max();
    TRY_ASSIGN(number, flag_value("NODE", parse_whole_number(node_, kMost)));
    const NodeChange change =
        std::ranges::find(kNodeSubcommands, name, &NodeSubcommand::name)->change;
    return with_client(run_node_change,
                       NodeChangeOptions{.change = change,
                                         .node = static_cast<std::uint32_t>(number),
                                         .dry_run = dry_run_,
                                         .yes = yes_});
  }

 private:
  [[nodiscard]] Result<Action> prepare_groups() const {
    constexpr std::uint32_t kMost = 1000;
    TRY_ASSIGN(count, flag_value("COUNT", parse_whole_number(groups_, kMost)));
    return with_client(run_groups_add,
                       GroupsAddOptions{.count = static_cast<std::uint32_t>(count)});
  }

  LogLevelOptions log_level_;
  std::string node_;
  bool dry_run_ = false;
  bool yes_ = false;
  std::string groups_;
};

}  // namespace

std::string nodes_table(const std::vector<NodeView>& nodes, const std::vector<Problem>& problems) {
  const std::vector<GroupView> groups = groups_of(nodes);
  Table table(
      {"NODE", "ADDRESS", "STATE", "GROUPS", "LEADERS", "LAG", "DISK FREE", "UP", "VERSION"});
  for (const NodeView& node : nodes) {
    const std::string id = std::to_string(node.member.node.value());
    const std::string state = node_state(node, nodes, problems);
    if (!node.stat) {
      table.add({id, node.member.address, state, "-", "-", "-", "-", "-", "-"});
      continue;
    }
    const NodeStat& stat = *node.stat;
    table.add({id, node.member.address, state, std::to_string(groups_held(node)),
               std::to_string(groups_led(node, groups)),
               std::to_string(entries_behind(node, nodes)), human_bytes(stat.disk_free_bytes),
               human_duration(stat.uptime), stat.version});
  }
  return table.text();
}

std::unique_ptr<Command> make_nodes_command() { return std::make_unique<NodesCommand>(); }

}  // namespace lignum::cli
