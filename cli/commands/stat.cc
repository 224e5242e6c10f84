// `logctl stat`: shows the state of one node, its groups and its disk.

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <ranges>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/admin_json.h"
#include "net/client/admin/problems.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kStatHelp = R"(
Examples:
  logctl stat
  logctl stat -o json | jq '.groups[] | select(.corruption)'

Exit status 10 means that the node is unhealthy: its disk is full or unresponsive, a group is
corrupt, or the log of a group cannot grow. Indexes are positions in a group's Raft log, not
offsets. 'logctl status' lists the problems of the whole cluster.)";

struct StatOptions {
  ListFormat format = ListFormat::kTable;
};

namespace json = boost::json;

json::array json_nodes(const std::vector<NodeId>& nodes) {
  json::array out;
  for (const NodeId node : nodes) out.emplace_back(node.value());
  return out;
}

json::object json_group(const NodeGroupStat& group) {
  std::string role = group.role;
  std::ranges::replace(role, '-', '_');
  json::object out;
  out["group"] = group.group.value();
  out["role"] = role;
  out["term"] = group.term.value();
  out["commit_index"] = group.commit.value();
  out["applied_index"] = group.applied.value();
  out["durable_index"] = group.durable.value();
  out["first_index"] = group.first.value();
  out["last_index"] = group.last.value();
  out["log_bytes"] = group.log_bytes;
  out["live_bytes"] = group.live_bytes;
  out["disk_bytes"] = group.disk_bytes;
  out["search_index_bytes"] = group.search_index_bytes;
  out["segments"] = group.segments;
  out["waiting_segments"] = group.waiting_segments;
  out["unpurged_segments"] = group.unpurged_segments;
  out["shard_count"] = group.shards;
  out["voters"] = json_nodes(group.voters);
  out["learners"] = json_nodes(group.learners);
  if (!group.corruption.empty()) out["corruption"] = group.corruption;
  if (!group.error.empty()) out["error"] = group.error;
  return out;
}

std::string state_of(const NodeGroupStat& group) {
  if (!group.corruption.empty()) return group.corruption;
  return group.error.empty() ? "ok" : group.error;
}

// Returns a line such as "logs: 1.2 GiB on disk, 210.0 MiB of it search indexes; compression saves
// 8.3 GiB of 9.3 GiB".
std::string disk_line(const NodeStat& stat) {
  NodeGroupStat all;
  for (const NodeGroupStat& group : stat.groups) {
    all.log_bytes += group.log_bytes;
    all.disk_bytes += group.disk_bytes;
    all.search_index_bytes += group.search_index_bytes;
    all.waiting_segments += group.waiting_segments;
    all.unpurged_segments += group.unpurged_segments;
  }
  std::string line = fmt::format("logs: {} on disk", human_bytes(all.disk_bytes));
  if (all.search_index_bytes > 0)
    line += fmt::format(", {} of it search indexes", human_bytes(all.search_index_bytes));
  const std::uint64_t saved =
      all.log_bytes - std::min(all.log_bytes, all.disk_bytes - all.search_index_bytes);
  if (saved > 0) {
    line +=
        fmt::format("; compression saves {} of {}", human_bytes(saved), human_bytes(all.log_bytes));
  }
  if (all.waiting_segments > 0) {
    line += fmt::format("; {} segment{} for an idle CPU to be indexed or compressed",
                        all.waiting_segments, all.waiting_segments == 1 ? " waits" : "s wait");
  }
  if (all.unpurged_segments > 0) {
    line += fmt::format("; {} may still hold erased or deleted records",
                        with_count(all.unpurged_segments, "segment"));
  }
  if (const auto& accounts = stat.disk_accounts) {
    line += fmt::format(
        "\ndisk space: {} live, {} waiting for compression, {} reclaimable, {} temporary",
        human_bytes(accounts->live_bytes), human_bytes(accounts->backlog_bytes),
        human_bytes(accounts->reclaimable_bytes), human_bytes(accounts->temporary_bytes));
  }
  return line;
}

// Returns the line about limits.disk; none if the node has no limit.
std::string disk_limit_line(const NodeStat& stat) {
  if (!stat.disk_limit) return "";
  const NodeDiskLimitStat& limit = *stat.disk_limit;
  return fmt::format("disk limit: {} of {} used; {} records evicted since start\n",
                     human_bytes(limit.used_bytes), human_bytes(limit.limit_bytes),
                     grouped(stat.evicted_records));
}

// Returns no line for a node of version 1.0.0.
std::string retained_memory_line(const NodeStat& stat) {
  const auto& memory = stat.retained_memory;
  if (!memory) return "";
  return fmt::format("memory for retained data: {} for segments, {} for producers; room for {}\n",
                     human_bytes(memory->segment_bytes), human_bytes(memory->producer_bytes),
                     human_bytes(memory->limit_bytes));
}

json::object json_pool_with_accounts(const NodePoolStat& pool) {
  json::array largest;
  for (const NodePoolStat::Account& account : pool.largest) {
    json::object entry{{"account", nullptr}, {"use", account.use}, {"used", account.used}};
    if (!account.name.empty()) entry["account"] = account.name;
    largest.push_back(std::move(entry));
  }
  json::object out = json_pool(pool);
  out["largest"] = std::move(largest);
  return out;
}

std::string pool_table(const NodeStat& stat) {
  constexpr std::size_t kAccountsMax = 3;
  Table table({"POOL", "CAPACITY", "USED", "WAITING", "WAITS", "REFUSALS", "LARGEST ACCOUNTS"});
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
  out["feature_level"] = stat.feature_level.value();
  out["max_feature_level"] = stat.max_feature_level.value();
  out["uptime_ms"] = stat.uptime.count();
  out["data_directory"] = stat.data_directory;
  out["disk_free_bytes"] = stat.disk_free_bytes;
  out["disk_full"] = stat.disk_full;
  if (const auto& accounts = stat.disk_accounts) {
    out["disk_accounts"] = {{"live_bytes", accounts->live_bytes},
                            {"backlog_bytes", accounts->backlog_bytes},
                            {"reclaimable_bytes", accounts->reclaimable_bytes},
                            {"temporary_bytes", accounts->temporary_bytes}};
  }
  if (stat.disk_limit) {
    out["disk_limit"] = {{"limit_bytes", stat.disk_limit->limit_bytes},
                         {"used_bytes", stat.disk_limit->used_bytes}};
    if (!stat.disk_limit->warning.empty())
      out["disk_limit"].as_object()["warning"] = stat.disk_limit->warning;
  }
  out["evicted_records"] = stat.evicted_records;
  out["resident_bytes"] = stat.resident_bytes;
  if (const auto& memory = stat.retained_memory) {
    out["retained_memory"] = {{"segment_bytes", memory->segment_bytes},
                              {"producer_bytes", memory->producer_bytes},
                              {"limit_bytes", memory->limit_bytes}};
  }
  out["cpu_ms"] = to_millis(stat.cpu);
  out["connections"] = stat.connections;
  out["appended_records"] = stat.appended_records;
  out["appended_bytes"] = stat.appended_bytes;
  json::array pools;
  for (const NodePoolStat& pool : stat.pools) pools.push_back(json_pool_with_accounts(pool));
  out["pools"] = std::move(pools);
  json::array groups;
  for (const NodeGroupStat& group : stat.groups) groups.push_back(json_group(group));
  out["groups"] = std::move(groups);
  return out;
}

Outcome run_stat(Session& session, const StatOptions& options) {
  TRY_ASSIGN(stat, session.client.stat());
  const auto problems = find_storage_problems(
      {.member = {.node = stat.node, .address = {}, .zone = {}}, .stat = stat});
  const bool healthy = std::ranges::none_of(problems, &Problem::is_error);
  const ExitCode code = healthy ? ExitCode::kOk : ExitCode::kUnhealthy;
  if (options.format == ListFormat::kJson) {
    session.terminal.data(json::serialize(json_stat(stat)) + "\n");
    return code;
  }
  std::string out = fmt::format(
      "node {} of cluster {}, logd {}, up {}\n"
      "data {}, {} free\n"
      "{}\n{}"
      "memory {}, CPU {:.1f} s, {} connection{}\n"
      "since start: {} records, {} appended\n\n",
      stat.node.value(), stat.cluster_id, stat.version, human_duration(stat.uptime),
      stat.data_directory, human_bytes(stat.disk_free_bytes), disk_line(stat),
      disk_limit_line(stat) + retained_memory_line(stat), human_bytes(stat.resident_bytes),
      std::chrono::duration<double>(stat.cpu).count(), stat.connections,
      stat.connections == 1 ? "" : "s", stat.appended_records, human_bytes(stat.appended_bytes));
  for (const Problem& problem : problems) out += problem.text() + "\n\n";
  Table table({"GROUP", "ROLE", "TERM", "COMMIT", "APPLIED", "LOG", "SEGMENTS", "DISK",
               "UNCOMPRESSED", "LIVE", "SHARDS", "STATE"});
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

class StatCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* stat =
        app.add_subcommand("stat", "Show the state of a node, its groups and its disk");
    stat->footer(kStatHelp);
    stat->add_option("-o,--output", output_, "table or json [table]");
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    TRY_ASSIGN(format, parse_list_format(output_));
    return with_client(run_stat, StatOptions{.format = format});
  }

 private:
  std::string output_ = "table";
};

}  // namespace

std::unique_ptr<Command> make_stat_command() { return std::make_unique<StatCommand>(); }

}  // namespace lignum::cli
