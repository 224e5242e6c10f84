#include "jepsen/live/live_command.h"

#include <CLI/CLI.hpp>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/live/fault.h"
#include "jepsen/live/fault_plan.h"
#include "jepsen/live/features/feature.h"
#include "jepsen/live/live_run.h"
#include "jepsen/live/process.h"
#include "jepsen/live/sandbox.h"
#include "raft/base/function.h"
#include "storage/text/units.h"

namespace lignum::jepsen::live {

namespace {

constexpr int kUsage = 2;
constexpr std::uint32_t kNodesMax = 9;

struct Words {
  std::uint32_t nodes = 3;
  std::string time = "1m";
  std::vector<std::string> faults;
  std::vector<std::string> features;
  std::optional<std::uint64_t> seed;
  std::string script;
  std::string report = "report.html";
  bool steady = false;
  bool keep = false;
};

int refuse(const std::string& why) {
  fmt::print(stderr, "jepsen: {}\n", why);
  return kUsage;
}

bool wanted(const FaultKind& kind, const Words& words) {
  if (!words.faults.empty()) return std::ranges::count(words.faults, kind.name) > 0;
  return words.steady ? kind.steady != FaultKind::Steady::kNo
                      : kind.needs != FaultKind::Needs::kRequest;
}

std::vector<PlannedFault> draw_plan(const Words& words, double seconds, std::uint64_t seed) {
  PlanOptions options{.seed = seed, .nodes = words.nodes, .seconds = seconds};
  for (const FaultKind& kind : fault_kinds()) {
    if (wanted(kind, words)) options.kinds.push_back(&kind);
  }
  return words.steady ? draw_steady_plan(options) : draw_plan(options);
}

// Removes what this machine does not allow, and prints it.
void remove_unsupported(std::vector<PlannedFault>& plan, const Sandbox& sandbox,
                        std::uint32_t nodes) {
  std::set<std::string_view> left_out;
  std::erase_if(plan, [&](const PlannedFault& fault) {
    const bool out = !possible(*fault.kind, sandbox, nodes);
    if (out) left_out.insert(fault.kind->name);
    return out;
  });
  if (left_out.empty()) return;
  fmt::print("skipped, not supported by this machine or number of nodes: {}\n",
             fmt::join(left_out, ", "));
}

std::vector<const FeatureKind*> chosen_features(const std::vector<std::string>& names) {
  std::vector<const FeatureKind*> chosen;
  for (const FeatureKind& kind : feature_kinds()) {
    const auto selects = [&](const std::string& name) {
      return name == "all" || name == kind.name;
    };
    if (std::ranges::any_of(names, selects)) chosen.push_back(&kind);
  }
  return chosen;
}

int run_supported(LiveOptions options, const Sandbox& sandbox) {
  if (options.steady && (options.nodes < 3 || sandbox.kind == Sandbox::Kind::kPlain))
    return refuse("--steady needs at least three nodes, and the permission to create namespaces");
  for (const PlannedFault& fault : options.plan) {
    if (!options.steady || fault.kind->steady != FaultKind::Steady::kNo) continue;
    return refuse(fmt::format("--steady does not support the fault '{}'; see 'jepsen live --help'",
                              fault.kind->name));
  }
  fmt::print("seed {}\n", options.seed);
  remove_unsupported(options.plan, sandbox, options.nodes);
  return live_run(options, sandbox);
}

int run(const Words& words, std::string command) {
  for (const std::string& name : words.faults) {
    if (find_fault(name) == nullptr) {
      return refuse(fmt::format("unknown fault '{}'; see 'jepsen live --help'", name));
    }
  }
  for (const std::string& name : words.features) {
    if (chosen_features({name}).empty()) {
      return refuse(fmt::format("unknown feature '{}'; see 'jepsen live --help'", name));
    }
  }
  const auto time = parse_wait(words.time);
  if (!time) return refuse(fmt::format("--time: {}", time.error().message()));
  const double seconds = std::chrono::duration<double>(*time).count();
  const std::uint64_t seed = words.seed.value_or(std::random_device()());
  if (!words.seed) command += fmt::format(" --seed {}", seed);
  LiveOptions options{.command = std::move(command),
                      .report = std::filesystem::absolute(words.report),
                      .seed = seed,
                      .nodes = words.nodes,
                      .seconds = seconds,
                      .steady = words.steady,
                      .features = chosen_features(words.features),
                      .evidence = std::filesystem::absolute(fmt::format("jepsen-live-{}", seed)),
                      .keep = words.keep};
  if (words.script.empty()) {
    options.plan = draw_plan(words, seconds, seed);
  } else {
    auto plan = parse_script(cluster::read_file(words.script), words.nodes);
    if (!plan) return refuse(plan.error().message());
    options.plan = std::move(*plan);
    options.seconds = 0;
    for (const PlannedFault& fault : options.plan) {
      options.seconds = std::max(options.seconds, fault.at + fault.length);
    }
  }
  return run_in_sandbox([&](const Sandbox& sandbox) { return run_supported(options, sandbox); });
}

// The kinds of faults, the features and some examples.
std::string footer() {
  std::string text = "\nFaults (* also with --steady):\n";
  for (const FaultKind& kind : fault_kinds()) {
    text += fmt::format("{} {:<16} nodes are {}\n",
                        kind.steady == FaultKind::Steady::kNo ? ' ' : '*', kind.name, kind.begins);
  }
  text += "\nFeatures:\n";
  for (const FeatureKind& kind : feature_kinds()) {
    text += fmt::format("  {:<16} {}\n", kind.name, kind.description);
  }
  text += R"(
Examples:
  jepsen live                                # a minute with all kinds of faults
  jepsen live --nodes 5 --time 2h --report night.html
  jepsen live --faults kill,partition --time 5m
  jepsen live --features all --time 1h       # also users, Kafka clients, backups and more
  jepsen live --steady --time 30s            # the longest pause during each fault
  jepsen live --seed 7 --keep                # repeat a run and keep the nodes' data
  jepsen live --script faults                # one fault per line: '12.5 kill leader for 4'

logd, logctl and liblignum_faults.so must be in the same directory as jepsen. Everything runs in
separate namespaces and exits with this program. When run as root, each node also gets its own disk.
If the run fails, the nodes' logs and data, the fault script and the history are saved in the
directory jepsen-live-SEED.
Exit status: 0 clean, 1 setup failed, 2 usage, 3 a guarantee was violated, 4 the cluster did not
recover, a feature did no work or a check of --steady failed, 5 a node exited unexpectedly, 7 the
report could not be written, 130 interrupted.
)";
  return text;
}

}  // namespace

CopyableFunction<int()> add_live_command(CLI::App& app, const std::string& command) {
  const auto words = std::make_shared<Words>();
  CLI::App* const live = app.add_subcommand(
      "live",
      "Injects faults into a cluster of real processes, and checks that no acknowledged record is "
      "lost.");
  live->footer(footer());
  live->add_option("--nodes", words->nodes, "Number of nodes, up to 9 [3]")
      ->check(CLI::Range(1U, kNodesMax))
      ->option_text("N");
  live->add_option("--time", words->time, "How long faults are injected, such as 2m30s or 2h [1m]")
      ->option_text("TIME");
  live->add_option("--faults", words->faults, "Inject only these kinds of faults")
      ->delimiter(',')
      ->option_text("KIND,...");
  live->add_option("--features", words->features, "Also use and check these features, or 'all'")
      ->delimiter(',')
      ->option_text("NAME,...");
  live->add_flag("--steady", words->steady,
                 "Inject one fault at a time, each for --time, and check availability meanwhile");
  live->add_option("--seed", words->seed, "Seed for the fault schedule")->option_text("N");
  live->add_option("--script", words->script, "Inject the faults that are listed in this file")
      ->option_text("FILE");
  live->add_option("--report", words->report, "Path of the HTML report [report.html]")
      ->option_text("FILE");
  live->add_flag("--keep", words->keep,
                 "Keep the nodes' logs and data and the history, even after a clean run");
  return [words, command] { return run(*words, command); };
}

}  // namespace lignum::jepsen::live
