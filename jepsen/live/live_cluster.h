#pragma once

// The cluster of real logd processes that `jepsen live` injects faults into. It runs in a sandbox,
// an isolated environment that, given enough privileges, provides each node with its own network
// namespace and disk.

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/fault_shim_control.h"
#include "jepsen/live/logd_process.h"
#include "jepsen/live/sandbox.h"

namespace lignum::jepsen::live {

// Numbers of nodes, from 1.
using Nodes = std::set<std::uint32_t>;

// The nodes of a run and everything that faults act on: processes, network, disks and clocks.
//
// The processes are controlled by one thread. network(), disk() and page() may be used from other
// threads.
class LiveCluster {
 public:
  struct Options {
    std::uint32_t nodes = 3;
    // The nodes run without --insecure, so clients on other addresses need TLS and credentials.
    bool secure = false;
    // The nodes may send notifications to harness_address().
    bool webhooks = false;
    // The nodes run with limits.disk set to kDiskLimitBytes.
    bool disk_limit = false;
    // The nodes back up to backup_directory() every 5 seconds.
    bool backups = false;
    // The nodes drain before they stop, and their lease on the users is shorter than a fault.
    bool steady = false;
  };
  static constexpr std::uint64_t kDiskLimitBytes = std::uint64_t{64} << 20;

  LiveCluster(const Sandbox& sandbox, const Options& options);

  // Starts all nodes as one new cluster, and waits until the cluster can tolerate the loss of a
  // node.
  void begin();

  [[nodiscard]] std::uint32_t size() const { return static_cast<std::uint32_t>(slots_.size()); }
  [[nodiscard]] cluster::Node& node(std::uint32_t number) { return *slots_.at(number - 1).node; }
  [[nodiscard]] const cluster::Node& node(std::uint32_t number) const {
    return *slots_.at(number - 1).node;
  }
  // Requires a sandbox with namespaces.
  [[nodiscard]] Network& network() { return *network_; }
  // Requires a sandbox with disks.
  [[nodiscard]] Disk& disk(std::uint32_t number) { return *slots_.at(number - 1).disk; }
  // Returns the shared memory that controls the node's fault shim, a preloaded library that shifts
  // the node's clock and delays or fails its writes and syncs.
  [[nodiscard]] FaultShimControl& page(std::uint32_t number) { return *slots_.at(number - 1).page; }
  [[nodiscard]] std::vector<std::string> endpoints() const;
  // The address at which the nodes reach this process.
  [[nodiscard]] std::string harness_address() const;
  [[nodiscard]] bool secure() const { return options_.secure; }
  // ClientOptions::token for the clients that act as the operator. Empty unless secure().
  [[nodiscard]] std::string token() const;
  [[nodiscard]] std::filesystem::path token_file() const { return sandbox_.directory / "token"; }
  [[nodiscard]] std::filesystem::path backup_directory() const {
    return sandbox_.directory / "features/tier/store";
  }

  // Sends SIGKILL to all given nodes at once.
  void kill(const Nodes& nodes);
  // Stops the node with SIGTERM.
  void terminate(std::uint32_t number);
  // From now on it is not an error if the node exits by itself.
  void allow_exit(std::uint32_t number) { slots_.at(number - 1).must_run = false; }
  // Starts all stopped nodes concurrently. Those that are not serving after a minute are reported
  // in node_errors().
  void start();
  // Returns true if the node failed to start. Such a node is not started again.
  [[nodiscard]] bool failed(std::uint32_t number) const { return slots_.at(number - 1).failed; }
  // One message per node that exited unexpectedly, or failed to start or stop.
  [[nodiscard]] const std::vector<std::string>& node_errors() const { return node_errors_; }
  // Waits until the cluster says that it can lose a node without losing a record. It must also
  // report no error, unless `despite_errors` is set: the features cause some, such as failed
  // backups.
  [[nodiscard]] bool wait_until_redundant(std::chrono::milliseconds timeout,
                                          bool despite_errors = false);

 private:
  struct NodeSlot {
    std::unique_ptr<cluster::Node> node;
    std::unique_ptr<Disk> disk;
    FaultShimControl* page = nullptr;
    // The harness has not stopped the node.
    bool must_run = false;
    // It did not start, and is not started again.
    bool failed = false;
  };
  [[nodiscard]] NodeSlot make_slot(std::uint32_t number);
  // `join`: a member of the cluster, or none for the first node of a new one.
  [[nodiscard]] std::vector<std::string> flags(std::optional<std::uint32_t> join) const;
  [[nodiscard]] bool start_one(std::uint32_t number);
  // Records an error if the node has exited unexpectedly.
  void check_runs(std::uint32_t number);
  void record_node_error(std::uint32_t number, std::string_view what);

  const Sandbox sandbox_;
  const Options options_;
  std::unique_ptr<Network> network_;
  std::optional<Disk> backup_disk_;
  std::vector<NodeSlot> slots_;
  std::vector<std::string> node_errors_;
};

}  // namespace lignum::jepsen::live
