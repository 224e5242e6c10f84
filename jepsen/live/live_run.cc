#include "jepsen/live/live_run.h"

#include <fmt/format.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/history_text.h"
#include "jepsen/check/linearizability_checker.h"
#include "jepsen/check/violation.h"
#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/fault_plan.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/live_nemesis.h"
#include "jepsen/live/logctl_append_client.h"
#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/report.h"
#include "jepsen/live/sandbox.h"
#include "jepsen/live/timeline.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

// Copies the evidence of a run from the sandbox to a persistent directory.

namespace fs = std::filesystem;

// Writes the current status of each node.
void save_state(const LiveCluster& live_cluster, const fs::path& directory) {
  fs::create_directories(directory);
  for (std::uint32_t number = 1; number <= live_cluster.size(); ++number) {
    const cluster::RunResult stat = live_cluster.node(number).logctl({"--timeout", "2s", "stat"});
    cluster::write_file(directory / fmt::format("node-{}.stat", number), stat.out + stat.err);
  }
}

// Writes the faults as a script and the history as text, kills the nodes, and copies their logs and
// data directories.
void save_run(LiveCluster& live_cluster, const std::vector<PlannedFault>& plan,
              const History& history, const fs::path& directory) {
  fs::create_directories(directory);
  std::string script;
  for (const PlannedFault& fault : plan) script += script_line(fault) + "\n";
  cluster::write_file(directory / "script", script);
  std::ofstream text(directory / "history");
  write_history(text, history);
  for (std::uint32_t number = 1; number <= live_cluster.size(); ++number) {
    const std::string name = fmt::format("node-{}", number);
    cluster::Node& node = live_cluster.node(number);
    node.kill();
    cluster::write_file(directory / (name + ".log"), node.errors());
    std::error_code ignored;
    fs::copy(node.data(), directory / name,
             fs::copy_options::recursive | fs::copy_options::overwrite_existing, ignored);
  }
}

using std::chrono::milliseconds;

constexpr milliseconds kAgreementTimeout{60000};
constexpr milliseconds kAgreementPause{100};
constexpr milliseconds kFinalReadTimeout{10000};

using Ends = std::map<ShardNumber, Offset>;

// Returns the node's end offset for each shard, or nullopt if any is unavailable.
std::optional<Ends> ends_of(Client& node, const AuditedStream& stream) {
  const auto described = node.describe_stream(stream.name);
  if (!described) return std::nullopt;
  Ends ends;
  for (const StreamDescription::Shard& shard : described->shards) {
    if (shard.elsewhere) continue;
    if (shard.unavailable) return std::nullopt;
    ends[shard.number] = shard.next;
  }
  return ends;
}

struct AuditedNode {
  std::uint32_t number = 0;
  std::unique_ptr<Client> client;
};

// Indexed by node. Returns nullopt if the nodes disagree on the end of a shard, or one does not
// reply.
std::optional<std::vector<Ends>> agreed_ends(const std::vector<AuditedNode>& nodes,
                                             const AuditedStream& stream) {
  std::vector<Ends> all;
  Ends common;
  for (const AuditedNode& node : nodes) {
    const auto ends = ends_of(*node.client, stream);
    if (!ends) return std::nullopt;
    for (const auto& [shard, end] : *ends) {
      if (common.try_emplace(shard, end).first->second != end) return std::nullopt;
    }
    all.push_back(*ends);
  }
  return common.size() == stream.shards ? std::optional(std::move(all)) : std::nullopt;
}

struct RetainedLog {
  Offset start;
  std::vector<Value> values;
};

// Trims leave records in each shard, so the first record tells where the log starts.
Result<RetainedLog> read_log(Client& node, const AuditedStream& stream, ShardNumber shard) {
  TRY_ASSIGN(tail, node.tail({.streams = {stream.name},
                              .shard = shard,
                              .start = {.kind = TailStart::Kind::kEarliest}}));
  RetainedLog log;
  while (true) {
    TRY_ASSIGN(item, tail->next(kFinalReadTimeout));
    if (std::holds_alternative<::lignum::Tail::End>(item)) return log;
    if (const auto* const record = std::get_if<ReadRecord>(&item)) {
      if (log.values.empty()) log.start = record->offset;
      const bool next = record->offset == log.start + log.values.size();
      log.values.push_back(next ? value_in(record->value) : Value::unreadable());
    }
  }
}

// Waits until all nodes have the same end for each shard, then reads each node's local log and adds
// it to the history. Nodes that did not start are skipped. Fails with kTimeout if the nodes do not
// converge or a log cannot be read, which means that the cluster has not recovered. No append may
// be in progress.
Result<void> read_final_logs(const LiveCluster& live_cluster, const AuditedStream& stream,
                             Recorder& recorder) {
  std::vector<AuditedNode> nodes;
  for (std::uint32_t number = 1; number <= live_cluster.size(); ++number) {
    if (live_cluster.failed(number)) continue;
    TRY_ASSIGN(client, Client::connect({.endpoints = {live_cluster.node(number).endpoint()},
                                        .insecure = true,
                                        .name = "judge",
                                        .only_endpoints = true,
                                        .connect_later = true}));
    nodes.push_back({.number = number, .client = std::move(client)});
  }
  const auto deadline = std::chrono::steady_clock::now() + kAgreementTimeout;
  StopSignal never;
  auto ends = agreed_ends(nodes, stream);
  while (!ends) {
    if (std::chrono::steady_clock::now() > deadline) {
      return fail(Errc::kTimeout, "the nodes do not have the same records after a minute of rest");
    }
    static_cast<void>(never.wait_for(kAgreementPause));
    ends = agreed_ends(nodes, stream);
  }
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    for (const auto& [shard, end] : (*ends)[i]) {
      auto log = read_log(*nodes[i].client, stream, shard);
      // A read may detect corruption, which the node then repairs.
      while (!log && std::chrono::steady_clock::now() < deadline) {
        static_cast<void>(never.wait_for(kAgreementPause));
        log = read_log(*nodes[i].client, stream, shard);
      }
      if (!log) {
        return fail(log.error().code(), fmt::format("the log of node {} cannot be read: {}",
                                                    nodes[i].number, log.error().describe()));
      }
      recorder.add_log({.stream = stream.id, .shard = shard},
                       {.replica = nodes[i].number, .start = log->start}, log->values);
    }
  }
  return {};
}

using std::chrono::milliseconds;

constexpr int kBroken = 3;
constexpr int kNotRecovered = 4;
constexpr int kCrashed = 5;
constexpr int kCannotReport = 7;
constexpr std::uint32_t kShards = 4;
// After all faults have ended.
constexpr milliseconds kRecovery{10000};

// One run, from the start of the nodes to the verdict.
class Run {
 public:
  Run(const LiveOptions& options, const Sandbox& sandbox)
      : options_(options), cluster_(sandbox, options.nodes) {}

  int run() {
    cluster_.begin();
    const Workload::Options work{.endpoints = cluster_.endpoints(),
                                 .stream = create_stream("audited", kShards),
                                 .piped = create_stream("piped", 1),
                                 .seed = options_.seed};
    Workload workload(work, recorder_);
    workload.start();
    int code = break_cluster(work);
    if (code != 0) save_state(cluster_, options_.evidence);
    if (code == 0) print_result("every shard takes appends again; the clients finish");
    workload.stop();
    if (code == 0) code = verify(work);
    if (code != 0 || options_.keep) {
      save_run(cluster_, options_.plan, recorder_.history(), options_.evidence);
      fmt::print("logs, data and history are in {}\n", options_.evidence.string());
    }
    return report(code);
  }

 private:
  void print_result(const std::string& what) const { print_progress(recorder_.seconds(), what); }

  // Returns 0 if every shard takes appends again after the last fault.
  int break_cluster(const Workload::Options& work) {
    const Observer observer(cluster_.endpoints(), recorder_);
    print_result(fmt::format("{} nodes serve; the faults begin", cluster_.size()));
    LiveNemesis nemesis(cluster_, recorder_, observer, options_.seed);
    nemesis.inject(options_.plan, options_.seconds);
    timeline_.healed_at = recorder_.seconds();
    bool recovered = probe_shards(work, recorder_, kRecovery);
    const auto stalls = observer.stalls();
    for (const FaultInterval& each : stalls) {
      print_result(
          fmt::format("note: this machine stalled from {:.1f} s to {:.1f} s", each.from, each.to));
    }
    // Time during which the whole machine was stalled does not count.
    if (!recovered && !stalls.empty() && stalls.back().to > timeline_.healed_at) {
      recovered = probe_shards(work, recorder_, kRecovery);
    }
    if (recovered) timeline_.recovered_at = recorder_.seconds();
    timeline_.leaders = observer.leaders();
    timeline_.faults = nemesis.faults();
    timeline_.faults.insert(timeline_.faults.end(), stalls.begin(), stalls.end());
    if (recovered) return 0;
    return conclude(kNotRecovered, "a shard takes no appends 10 s after the last fault");
  }

  AuditedStream create_stream(const std::string& name, std::uint32_t shards) {
    auto client =
        Client::connect({.endpoints = cluster_.endpoints(), .insecure = true, .name = "jepsen"});
    if (!client) give_up(client.error().describe());
    const auto stream =
        (*client)->create_stream(name, {.shards = shards, .retention = milliseconds(-1)});
    if (!stream) give_up(stream.error().describe());
    return {.name = name, .id = stream->id, .shards = shards};
  }

  // Checks that the nodes themselves consider their replicas equal.
  void verify_copies() {
    const cluster::RunResult verified = cluster_.node(1).logctl({"verify", "--cluster"});
    if (verified.exit_code == 0) return;
    timeline_.violations.push_back("logctl verify --cluster: " + verified.out + verified.err);
  }

  int verify(const Workload::Options& work) {
    for (const AuditedStream& stream : {work.stream, work.piped}) {
      const auto read = read_final_logs(cluster_, stream, recorder_);
      if (!read) return conclude(kNotRecovered, read.error().describe());
    }
    const CheckReport checked = check_history(recorder_.history());
    timeline_.violations = recorder_.violations();
    for (const Violation& violation : checked.violations.kept()) {
      timeline_.violations.push_back(violation.describe());
    }
    if (options_.nodes > 1 && cluster_.node_errors().empty()) verify_copies();
    if (!timeline_.violations.empty()) return conclude(kBroken, "a guarantee was broken");
    if (!cluster_.node_errors().empty())
      return conclude(kCrashed, "a node failed; no record is lost");
    return conclude(
        0, fmt::format("no record is lost, duplicated, changed or out of order; {} checked",
                       checked.records));
  }

  int conclude(int code, const std::string& verdict) {
    timeline_.verdict = verdict;
    timeline_.clean = code == 0;
    for (const std::string& error : cluster_.node_errors()) timeline_.violations.push_back(error);
    for (const std::string& violation : timeline_.violations) fmt::print("{}\n", violation);
    return code;
  }

  int report(int code) {
    timeline_.command = options_.command;
    timeline_.seed = options_.seed;
    timeline_.nodes = options_.nodes;
    timeline_.duration = recorder_.seconds();
    recorder_.report(timeline_);
    const auto written = write_report(timeline_, options_.report);
    if (!written) fmt::print(stderr, "jepsen live: {}\n", written.error().message());
    fmt::print("seed {}: {}; {} records acknowledged, {} faults in {:.0f} s; see {}\n",
               options_.seed, timeline_.verdict, recorder_.acked(), timeline_.faults.size(),
               timeline_.duration, options_.report.string());
    return code == 0 && !written ? kCannotReport : code;
  }

  const LiveOptions& options_;
  Recorder recorder_;
  LiveCluster cluster_;
  Timeline timeline_;
};

}  // namespace

int live_run(const LiveOptions& options, const Sandbox& sandbox) {
  return Run(options, sandbox).run();
}

}  // namespace lignum::jepsen::live
