#include "jepsen/live/live_cluster.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/fault_shim_control.h"
#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "jepsen/live/sandbox.h"
#include "raft/base/check.h"

namespace lignum::jepsen::live {

namespace {

using std::chrono::milliseconds;

constexpr milliseconds kStartTimeout{60000};
constexpr milliseconds kStartPause{500};
constexpr milliseconds kStopTimeout{20000};
// How much of the end of a node's log is shown.
constexpr std::size_t kLogBytes = 2000;
// logd failed to start for a possibly transient reason, such as an unreachable cluster.
constexpr int kTryAgain = 5;

std::string cluster_token() { return std::string(64, 'a'); }

FaultShimControl* map_page(const std::filesystem::path& path) {
  cluster::write_file(path, std::string(sizeof(FaultShimControl), '\0'));
  const cluster::Handle file(::open(path.c_str(), O_RDWR | O_CLOEXEC));
  void* const memory =
      ::mmap(nullptr, sizeof(FaultShimControl), PROT_READ | PROT_WRITE, MAP_SHARED, file.get(), 0);
  CHECK(memory != MAP_FAILED);
  return static_cast<FaultShimControl*>(memory);
}

}  // namespace

LiveCluster::LiveCluster(const Sandbox& sandbox, const Options& options)
    : sandbox_(sandbox), options_(options) {
  const std::uint32_t nodes = options.nodes;
  if (sandbox.kind != Sandbox::Kind::kPlain) network_ = std::make_unique<Network>(nodes);
  // Nodes on different addresses use it to authenticate each other.
  cluster::write_file(token_file(), cluster_token() + "\n");
  if (options.backups) {
    const std::filesystem::path mount_point = backup_directory().parent_path();
    std::filesystem::create_directories(mount_point);
    // The sandbox's own directory is in memory.
    if (sandbox.disks()) backup_disk_.emplace(sandbox.disk_directory, mount_point);
    std::filesystem::create_directory(backup_directory());
  }
  slots_.reserve(nodes);
  for (std::uint32_t number = 1; number <= nodes; ++number) slots_.push_back(make_slot(number));
}

LiveCluster::NodeSlot LiveCluster::make_slot(std::uint32_t number) {
  NodeSlot slot;
  const std::filesystem::path directory = sandbox_.directory / fmt::format("node-{}", number);
  const std::filesystem::path page = sandbox_.directory / fmt::format("faults-{}", number);
  slot.page = map_page(page);
  if (sandbox_.disks()) slot.disk = std::make_unique<Disk>(sandbox_.disk_directory, directory);
  cluster::Node::Options options{.data = directory / "data"};
  if (secure()) options.logctl_flags = {"--token-file", token_file()};
  if (network_) {
    options.under = Network::inside(number);
    options.host = Network::address(number);
    options.port = Network::kNodePort;
  }
  options.under.insert(
      options.under.end(),
      {"/usr/bin/env", fmt::format("{}={}", kFaultShimVariable, page.string()),
       "LD_PRELOAD=" + (cluster::program_directory() / "liblignum_faults.so").string()});
  slot.node = std::make_unique<cluster::Node>(std::move(options));
  return slot;
}

std::vector<std::string> LiveCluster::flags(std::optional<std::uint32_t> join) const {
  std::vector<std::string> flags = {"--token-file", token_file()};
  if (network_ && !secure()) flags.emplace_back("--insecure");
  if (options_.webhooks) flags.insert(flags.end(), {"--outbound-allow", harness_address()});
  if (options_.disk_limit) {
    // Each group requires 16 MiB of the limit, and a short run could not fill that of eight.
    flags.insert(flags.end(),
                 {"--groups", "4", "--limits-disk", fmt::format("{}MiB", kDiskLimitBytes >> 20)});
  }
  if (options_.backups) {
    flags.insert(flags.end(), {"--backup-url", backup_directory(), "--backup-interval", "5s",
                               "--backup-retention", "1min"});
  }
  if (options_.steady)
    flags.insert(flags.end(), {"--access-max-staleness=10s", "--shutdown-delay=3s"});
  // Ignored by a node that has its data.
  if (join) flags.insert(flags.end(), {"--join", slots_.at(*join - 1).node->endpoint()});
  return flags;
}

void LiveCluster::begin() {
  for (std::uint32_t number = 1; number <= size(); ++number) {
    slots_.at(number - 1).must_run = true;
    node(number).set_flags(flags(number == 1 ? std::nullopt : std::optional(1U)));
    if (!node(number).start()) {
      give_up(fmt::format("node {} did not start:\n{}", number, node(number).errors()));
    }
    if (page(number).loaded == 0) {
      give_up(
          "logd did not load liblignum_faults.so, so disk and clock faults would have no effect. "
          "Put that library and a dynamically linked logd next to jepsen, as './dev build' does");
    }
  }
  if (size() >= 3 && !wait_until_redundant(kStartTimeout)) {
    give_up("the nodes did not form a cluster");
  }
}

std::vector<std::string> LiveCluster::endpoints() const {
  std::vector<std::string> endpoints;
  endpoints.reserve(slots_.size());
  for (const NodeSlot& slot : slots_) endpoints.push_back(slot.node->endpoint());
  return endpoints;
}

std::string LiveCluster::harness_address() const {
  return network_ ? Network::kBridgeAddress : "127.0.0.1";
}

std::string LiveCluster::token() const { return secure() ? cluster_token() : ""; }

void LiveCluster::record_node_error(std::uint32_t number, std::string_view what) {
  const std::string log = node(number).errors();
  node_errors_.push_back(fmt::format("node {} {}:\n{}", number, what,
                                     log.substr(log.size() - std::min(log.size(), kLogBytes))));
}

void LiveCluster::check_runs(std::uint32_t number) {
  bool& must_run = slots_.at(number - 1).must_run;
  if (must_run && node(number).process().wait(milliseconds(0))) {
    record_node_error(number, "exited unexpectedly");
  }
  must_run = false;
}

void LiveCluster::kill(const Nodes& nodes) {
  for (const std::uint32_t each : nodes) check_runs(each);
  for (const std::uint32_t each : nodes) node(each).process().send_signal(SIGKILL);
  for (const std::uint32_t each : nodes) CHECK(node(each).process().wait());
}

void LiveCluster::terminate(std::uint32_t number) {
  check_runs(number);
  if (node(number).terminate(kStopTimeout)) return;
  record_node_error(number, "did not stop after SIGTERM");
  kill({number});
}

bool LiveCluster::start_one(std::uint32_t number) {
  const auto deadline = std::chrono::steady_clock::now() + kStartTimeout;
  std::uint32_t other = number;
  while (true) {
    other = other % size() + 1;
    if (other == number && size() > 1) continue;
    node(number).set_flags(flags(size() > 1 ? std::optional(other) : std::nullopt));
    if (node(number).start()) return true;
    const auto ending = node(number).process().wait(kStartPause);
    const bool again = ending && ending->exit_code == kTryAgain;
    if (!again || std::chrono::steady_clock::now() > deadline) return false;
  }
}

void LiveCluster::start() {
  std::map<std::uint32_t, std::future<bool>> started;
  for (std::uint32_t number = 1; number <= size(); ++number) {
    if (failed(number) || !node(number).process().wait(milliseconds(0))) continue;
    check_runs(number);
    started[number] = std::async(std::launch::async, &LiveCluster::start_one, this, number);
  }
  for (auto& [number, outcome] : started) {
    NodeSlot& slot = slots_.at(number - 1);
    slot.must_run = outcome.get();
    slot.failed = !slot.must_run;
    if (slot.failed) record_node_error(number, "did not start");
  }
}

bool LiveCluster::wait_until_redundant(milliseconds timeout, bool despite_errors) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  while (std::chrono::steady_clock::now() < deadline) {
    const cluster::RunResult status = node(1).logctl({"cluster", "status", "-o", "json"});
    // The tolerance is negative if a quorum is lost.
    const bool has_spare = status.out.contains("\"failure_tolerance\":") &&
                           !status.out.contains("\"failure_tolerance\":0,") &&
                           !status.out.contains("\"failure_tolerance\":-");
    if (has_spare && (despite_errors || status.exit_code == 0)) return true;
  }
  return false;
}

}  // namespace lignum::jepsen::live
