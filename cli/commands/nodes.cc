// The verbs for nodes and groups: `logctl stat`, `node ...` and `groups add`.

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cli/output/exit_code.h"
#include "cli/options.h"
#include "cli/output/terminal.h"
#include "cli/verbs.h"
#include "net/client/client.h"
#include "net/cluster/cluster_view.h"
#include "net/reading/pause.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

json::array json_nodes(const std::vector<NodeId>& nodes) {
  json::array out;
  for (const NodeId node : nodes) out.emplace_back(node.value());
  return out;
}

json::object json_group(const NodeGroupStat& group) {
  json::object out;
  out["group"] = group.group.value();
  out["role"] = group.role;
  out["term"] = group.term.value();
  out["commit"] = group.commit.value();
  out["applied"] = group.applied.value();
  out["durable"] = group.durable.value();
  out["log_first"] = group.first.value();
  out["log_last"] = group.last.value();
  out["log_bytes"] = group.log_bytes;
  out["live_bytes"] = group.live_bytes;
  out["disk_bytes"] = group.disk_bytes;
  out["finder_bytes"] = group.finder_bytes;
  out["segments"] = group.segments;
  out["waiting_segments"] = group.waiting_segments;
  out["shards"] = group.shards;
  out["voters"] = json_nodes(group.voters);
  out["learners"] = json_nodes(group.learners);
  if (!group.damage.empty()) out["damage"] = group.damage;
  if (!group.trouble.empty()) out["trouble"] = group.trouble;
  return out;
}

std::string state_of(const NodeGroupStat& group) {
  if (!group.damage.empty()) return group.damage;
  return group.trouble.empty() ? "ok" : group.trouble;
}

// "logs: 1.2 GiB on disk, 210.0 MiB of it finders; packing saves 8.3 GiB of 9.3 GiB"
std::string disk_line(const NodeStat& stat) {
  NodeGroupStat all;
  for (const NodeGroupStat& group : stat.groups) {
    all.log_bytes += group.log_bytes;
    all.disk_bytes += group.disk_bytes;
    all.finder_bytes += group.finder_bytes;
    all.waiting_segments += group.waiting_segments;
  }
  std::string line = fmt::format("logs: {} on disk", human_bytes(all.disk_bytes));
  if (all.finder_bytes > 0)
    line += fmt::format(", {} of it finders", human_bytes(all.finder_bytes));
  const std::uint64_t saved = all.log_bytes + all.finder_bytes - all.disk_bytes;
  if (saved > 0) {
    line += fmt::format("; packing saves {} of {}", human_bytes(saved), human_bytes(all.log_bytes));
  }
  if (all.waiting_segments > 0) {
    line += fmt::format("; {} segment{} for a free core", all.waiting_segments,
                        all.waiting_segments == 1 ? " waits" : "s wait");
  }
  return line;
}

json::object json_pool(const NodePoolStat& pool) {
  json::array largest;
  for (const NodePoolStat::Account& account : pool.largest) {
    json::object entry{{"account", nullptr}, {"use", account.use}, {"used", account.used}};
    if (!account.name.empty()) entry["account"] = account.name;
    largest.push_back(std::move(entry));
  }
  return {{"pool", pool.name},
          {"size", pool.size},
          {"used", pool.used},
          {"waiting", pool.waiting},
          {"waits", pool.waits},
          {"refusals", pool.refusals},
          {"largest", std::move(largest)}};
}

std::string pool_table(const NodeStat& stat) {
  constexpr std::size_t kAccountsMax = 3;
  Table table({"POOL", "SIZE", "USED", "WAITING", "WAITS", "REFUSALS", "LARGEST ACCOUNTS"});
  for (const NodePoolStat& pool : stat.pools) {
    const auto amount = [&pool](std::uint64_t units) {
      return pool.in_bytes ? human_bytes(units) : std::to_string(units);
    };
    std::string largest;
    for (const NodePoolStat::Account& account : pool.largest | std::views::take(kAccountsMax)) {
      largest += fmt::format("{}{} ({}) {}", largest.empty() ? "" : ", ",
                             account.name.empty() ? "hidden" : account.name, account.use,
                             amount(account.used));
    }
    table.add({pool.name, amount(pool.size), amount(pool.used), std::to_string(pool.waiting),
               std::to_string(pool.waits), std::to_string(pool.refusals),
               largest.empty() ? "-" : largest});
  }
  return table.text();
}

json::object json_stat(const NodeStat& stat) {
  json::object out;
  out["cluster"] = stat.cluster_id;
  out["node"] = stat.node.value();
  out["version"] = stat.version;
  out["uptime_ms"] = stat.uptime.count();
  out["data_directory"] = stat.data_directory;
  out["disk_free_bytes"] = stat.disk_free_bytes;
  out["disk_full"] = stat.disk_full;
  out["resident_bytes"] = stat.resident_bytes;
  out["cpu_us"] = stat.cpu.count();
  out["connections"] = stat.connections;
  out["appended_records"] = stat.appended_records;
  out["appended_bytes"] = stat.appended_bytes;
  json::array pools;
  for (const NodePoolStat& pool : stat.pools) pools.push_back(json_pool(pool));
  out["pools"] = std::move(pools);
  json::array groups;
  for (const NodeGroupStat& group : stat.groups) groups.push_back(json_group(group));
  out["groups"] = std::move(groups);
  return out;
}

}  // namespace

Outcome run_stat(Session& session, const StatOptions& options) {
  TRY_ASSIGN(stat, session.client.stat());
  bool healthy = !stat.disk_full;
  for (const NodeGroupStat& group : stat.groups) healthy = healthy && state_of(group) == "ok";
  const ExitCode code = healthy ? ExitCode::kOk : ExitCode::kUnhealthy;
  if (options.format == ListFormat::kJson) {
    session.terminal.data(json::serialize(json_stat(stat)) + "\n");
    return code;
  }
  std::string out = fmt::format(
      "node {} of cluster {}, logd {}, up {}\n"
      "data {}, {} free{}\n"
      "{}\n"
      "memory {}, CPU {:.1f} s, {} connection{}\n"
      "since start: {} records, {} appended\n\n",
      stat.node.value(), stat.cluster_id, stat.version, human_duration(stat.uptime),
      stat.data_directory, human_bytes(stat.disk_free_bytes),
      stat.disk_full ? " - DISK FULL: appends are refused" : "", disk_line(stat),
      human_bytes(stat.resident_bytes), std::chrono::duration<double>(stat.cpu).count(),
      stat.connections, stat.connections == 1 ? "" : "s", stat.appended_records,
      human_bytes(stat.appended_bytes));
  Table table({"GROUP", "ROLE", "TERM", "COMMIT", "APPLIED", "LOG", "SEGMENTS", "DISK", "UNPACKED",
               "LIVE", "SHARDS", "STATE"});
  for (const NodeGroupStat& group : stat.groups) {
    table.add({std::to_string(group.group.value()), group.role, std::to_string(group.term.value()),
               std::to_string(group.commit.value()), std::to_string(group.applied.value()),
               fmt::format("{}-{}", group.first.value(), group.last.value()),
               std::to_string(group.segments), human_bytes(group.disk_bytes),
               human_bytes(group.log_bytes), human_bytes(group.live_bytes),
               std::to_string(group.shards), state_of(group)});
  }
  session.terminal.data(out + pool_table(stat) + "\n" + table.text());
  return code;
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

namespace {

// `logctl node drain`, `undrain` and `remove` change which nodes belong to the cluster and have
// replicas; `logctl groups add` adds data groups.

constexpr std::chrono::milliseconds kPause{500};
// Longer than an election timeout, after which a node counts as silent.
constexpr std::chrono::seconds kSilence{3};
// A drain that makes no progress for this long says what it waits for.
constexpr std::chrono::seconds kExplainAfter{3};
// New groups begin within a second or two. They exist in any case.
constexpr std::chrono::seconds kStartWithin{15};

void print_moves(Terminal& terminal, const std::vector<ReplicaMove>& moves) {
  for (const ReplicaMove& move : moves) {
    terminal.data(fmt::format("group {}: from node {} to node {}\n", move.group.value(),
                              move.from.value(), move.to.value()));
  }
}

// A node that has just been stopped counts as running for another moment.
Result<void> remove_when_silent(Session& session, NodeId node) {
  const auto end = std::chrono::steady_clock::now() + kSilence;
  while (true) {
    Result<void> removed = session.client.remove_node(node);
    const bool answers = !removed && removed.error().code() == Errc::kInvalidArgument;
    if (!answers || std::chrono::steady_clock::now() > end) return removed;
    pause_for(kPause);
  }
}

void tell_drained(Terminal& terminal, std::vector<ClusterMember> members, NodeId node) {
  std::erase_if(members, [](const ClusterMember& member) { return member.draining; });
  if (members.size() == 1) {
    terminal.status(
        fmt::format("node {} now has the only copy of the records", members.front().node.value()));
  }
  terminal.status(
      fmt::format("node {0} is drained: stop it, then 'logctl node remove {0}'", node.value()));
}

Outcome wait_until_drained(Session& session, NodeId node) {
  std::optional<std::size_t> before;
  std::set<std::string> told;
  auto progress_at = std::chrono::steady_clock::now();
  while (!session.interrupted) {
    TRY_ASSIGN(members, session.client.members());
    const std::vector<NodeView> nodes = ask_all(members, session.global.access.client());
    const std::vector<GroupView> groups = groups_of(nodes);
    const std::size_t left = groups_left(nodes, groups, node);
    if (left == 0) {
      tell_drained(session.terminal, std::move(members), node);
      return ExitCode::kOk;
    }
    const auto now = std::chrono::steady_clock::now();
    if (std::exchange(before, left) != left) {
      session.terminal.status(fmt::format("node {}: {} group{} left to move", node.value(), left,
                                          left == 1 ? "" : "s"));
      progress_at = now;
    } else if (now - progress_at >= kExplainAfter) {
      for (const std::string& reason : wait_reasons(nodes, groups)) {
        if (told.insert(reason).second) session.terminal.status(reason);
      }
    }
    pause_for(kPause);
  }
  session.terminal.status(
      fmt::format("node {0} is not drained yet, and stays marked for it: 'logctl cluster status' "
                  "shows what the drain waits for, 'logctl node undrain {0}' cancels it",
                  node.value()));
  return ExitCode::kInterrupted;
}

// True once every data group has a leader, so that streams can use all of them.
bool all_started(const Session& session, const std::vector<ClusterMember>& members,
                 std::uint32_t data_groups) {
  const std::vector<GroupView> groups = groups_of(ask_all(members, session.global.access.client()));
  const auto led = std::ranges::count_if(groups, [](const GroupView& group) {
    return group.group != kMetaGroup && group.leader && !group.starting;
  });
  return static_cast<std::uint32_t>(led) >= data_groups;
}

}  // namespace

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
    case NodeChange::kDrain:
      if (const auto moves = session.client.drain_node(node, false); !moves) {
        return explained(moves.error(), "drained");
      }
      return wait_until_drained(session, node);
    case NodeChange::kUndrain:
      if (const auto done = session.client.undrain_node(node); !done) {
        return explained(done.error(), "changed");
      }
      session.terminal.status(fmt::format("node {} gets replicas again", options.node));
      return ExitCode::kOk;
    case NodeChange::kRemove:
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
  const auto groups = session.client.add_groups(options.count);
  if (!groups) return explain(groups.error(), {.what = "groups", .done = "added"});
  const auto end = std::chrono::steady_clock::now() + kStartWithin;
  while (!session.interrupted && std::chrono::steady_clock::now() < end) {
    TRY_ASSIGN(members, session.client.members());
    if (all_started(session, members, *groups)) break;
    pause_for(kPause);
  }
  session.terminal.status(
      fmt::format("the cluster has {} data groups now; new streams use all of them, and busy "
                  "shards move there ('logctl balance')",
                  *groups));
  return ExitCode::kOk;
}

}  // namespace lignum::cli
