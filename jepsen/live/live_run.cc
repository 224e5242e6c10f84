#include "jepsen/live/live_run.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "jepsen/check/availability_checker.h"
#include "jepsen/check/history.h"
#include "jepsen/check/history_text.h"
#include "jepsen/check/linearizability_checker.h"
#include "jepsen/check/violation.h"
#include "jepsen/live/availability_probes.h"
#include "jepsen/live/fault.h"
#include "jepsen/live/fault_plan.h"
#include "jepsen/live/features/feature.h"
#include "jepsen/live/final_reads.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/live_nemesis.h"
#include "jepsen/live/logd_process.h"
#include "jepsen/live/operator.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/report.h"
#include "jepsen/live/sandbox.h"
#include "jepsen/live/timeline.h"
#include "jepsen/live/workload.h"
#include "raft/base/error.h"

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

// Adds each node's local log to the history.
Result<void> read_final_logs(const LiveCluster& live_cluster, const AuditedStream& stream,
                             Recorder& recorder) {
  return read_replicas(live_cluster, stream, [&](const Replica& replica) -> Result<void> {
    TRY_ASSIGN(log, read_log(replica.client, stream, replica.shard));
    recorder.add_log({.stream = stream.id, .shard = replica.shard},
                     {.replica = replica.node, .start = log.start}, log.values);
    return {};
  });
}

using std::chrono::milliseconds;

constexpr int kBroken = 3;
constexpr int kNotRecovered = 4;
constexpr int kCrashed = 5;
constexpr int kCannotReport = 7;
constexpr std::uint32_t kShards = 4;
// After all faults have ended.
constexpr milliseconds kRecovery{10000};
constexpr milliseconds kLateRecovery{60000};

bool uses(const LiveOptions& options, std::string_view feature) {
  return std::ranges::count(options.features, feature, &FeatureKind::name) > 0;
}

// One run, from the start of the nodes to the verdict.
class Run {
 public:
  Run(const LiveOptions& options, const Sandbox& sandbox)
      : options_(options),
        sandbox_(sandbox),
        cluster_(sandbox, {.nodes = options.nodes,
                           .secure = options.steady || uses(options, "users"),
                           .webhooks = uses(options, "alerts"),
                           .disk_limit = uses(options, "disk-limit"),
                           .backups = uses(options, "tier"),
                           .steady = options.steady}) {}

  int run() {
    cluster_.begin();
    const Operator admin(cluster_);
    const Workload::Options work{
        .endpoints = cluster_.endpoints(),
        .login = admin.add_user("workload", {"--write", "audited,piped", "--read", "audited"}),
        .stream = admin.create_stream("audited", kShards),
        .piped = admin.create_stream("piped", 1),
        .seed = options_.seed};
    FeatureRunner features(options_.features, {.live_cluster = cluster_,
                                               .admin = admin,
                                               .recorder = recorder_,
                                               .work = work,
                                               .sandbox = sandbox_,
                                               .directory = sandbox_.directory / "features"});
    Workload workload(work, recorder_);
    workload.start();
    features.start();
    const auto probes =
        options_.steady ? std::make_unique<AvailabilityProbes>(cluster_, admin, recorder_, workload)
                        : nullptr;
    int code = break_cluster(work, probes.get());
    if (code != 0) save_state(cluster_, options_.evidence);
    // A late recovery fails the run, but a lost record would be the more important finding.
    const bool late = code != 0 && probe_shards(work, recorder_, kLateRecovery);
    if (late) timeline_.recovered_at = recorder_.seconds();
    if (code == 0 || late) print_result("every shard takes appends again; the clients finish");
    workload.stop();
    features.stop();
    if (code == 0 || late) code = verify(work, features);
    if (code == 0 && late) {
      code = conclude(kNotRecovered,
                      "appends resumed more than 10 s after the last fault; " + timeline_.verdict);
    }
    std::ranges::move(features.summaries(), std::back_inserter(timeline_.features));
    if (code != 0 || options_.keep) {
      save_run(cluster_, options_.plan, recorder_.history(), options_.evidence);
      features.save(options_.evidence);
      fmt::print("logs, data and history are in {}\n", options_.evidence.string());
    }
    return report(code);
  }

 private:
  void print_result(const std::string& what) const { print_progress(recorder_.seconds(), what); }

  // Returns 0 if every shard takes appends again after the last fault. `probes` may be null.
  int break_cluster(const Workload::Options& work, AvailabilityProbes* probes) {
    const Observer observer(cluster_, recorder_);
    print_result(fmt::format("{} nodes serve; the faults begin", cluster_.size()));
    LiveNemesis nemesis(cluster_, recorder_, observer, options_.seed);
    const auto judge = [&](const FaultKind& kind, const Nodes& nodes, double from) {
      const AvailabilityReport judged = probes->judge(kind, nodes, from, observer.leaders());
      timeline_.features.push_back({.name = std::string(kind.name), .counts = judged.summary});
      outages_.insert(outages_.end(), judged.violations.begin(), judged.violations.end());
    };
    if (probes != nullptr) {
      nemesis.inject_in_sequence(options_.plan, judge);
    } else {
      nemesis.inject(options_.plan, options_.seconds);
    }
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

  // Checks that the nodes themselves consider their replicas equal.
  void verify_copies() {
    const cluster::RunResult verified = cluster_.node(1).logctl({"verify", "--cluster"});
    if (verified.exit_code == 0) return;
    timeline_.violations.push_back("logctl verify --cluster: " + verified.out + verified.err);
  }

  int verify(const Workload::Options& work, FeatureRunner& features) {
    for (const AuditedStream& stream : {work.stream, work.piped}) {
      const auto read = read_final_logs(cluster_, stream, recorder_);
      if (!read) return conclude(kNotRecovered, read.error().describe());
    }
    const std::vector<std::string> not_working = features.verify();
    const CheckReport checked = check_history(recorder_.history());
    timeline_.violations = recorder_.violations();
    for (const Violation& violation : checked.violations.kept()) {
      timeline_.violations.push_back(violation.describe());
    }
    if (options_.nodes > 1 && cluster_.node_errors().empty()) verify_copies();
    const bool broken = !timeline_.violations.empty();
    timeline_.violations.insert(timeline_.violations.end(), not_working.begin(), not_working.end());
    if (broken) return conclude(kBroken, "a guarantee was broken");
    if (!cluster_.node_errors().empty())
      return conclude(kCrashed, "a node failed; no record is lost");
    if (!outages_.empty())
      return conclude(kNotRecovered, "a fault was not handled in time; no record is lost");
    if (!not_working.empty()) return conclude(kNotRecovered, "a feature does not work");
    return conclude(
        0, fmt::format("no record is lost, duplicated, changed or out of order; {} checked",
                       checked.records));
  }

  int conclude(int code, const std::string& verdict) {
    timeline_.verdict = verdict;
    timeline_.clean = code == 0;
    std::ranges::move(std::exchange(outages_, {}), std::back_inserter(timeline_.violations));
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
    for (const FeatureSummary& feature : timeline_.features) {
      fmt::print("{}: {}\n", feature.name, feature.counts);
    }
    fmt::print("seed {}: {}; {} records acknowledged, {} faults in {:.0f} s; see {}\n",
               options_.seed, timeline_.verdict, recorder_.acked(), timeline_.faults.size(),
               timeline_.duration, options_.report.string());
    return code == 0 && !written ? kCannotReport : code;
  }

  const LiveOptions& options_;
  const Sandbox& sandbox_;
  Recorder recorder_;
  LiveCluster cluster_;
  Timeline timeline_;
  // What the availability probes have found.
  std::vector<std::string> outages_;
};

}  // namespace

int live_run(const LiveOptions& options, const Sandbox& sandbox) {
  return Run(options, sandbox).run();
}

}  // namespace lignum::jepsen::live
