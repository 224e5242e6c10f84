#pragma once

// The disks and the network of the real logd processes that `jepsen live` tests, and the system
// tools that inject faults into them. They exist inside the sandbox: the private Linux namespaces
// and scratch directory of one run.

#include <cstdint>
#include <filesystem>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"
#include "raft/base/mutex.h"

namespace lignum::jepsen::live {

// Exits immediately with code 1 because the harness itself cannot continue. The sandbox cleans up.
[[noreturn]] void give_up(const std::string& why);

// Runs a system tool such as ip or mkfs.ext4, with space-separated arguments. On failure, calls
// give_up() with its output.
void run_tool(const std::string& command);

// The disk of one node: a dedicated ext4 file system on a loop device, backed by a sparse file. The
// file is unlinked, so it disappears with the run. Thread-safe.
class Disk {
 public:
  // Creates the backing file in `directory`, and creates and mounts `mount_point`.
  Disk(const std::filesystem::path& directory, std::filesystem::path mount_point);

  // Discards all unsynced writes. No process may be using the disk.
  void lose_power() EXCLUDES(mutex_);
  // Leaves no free block.
  void fill() EXCLUDES(mutex_);
  // Frees the space that fill() took.
  void make_space() EXCLUDES(mutex_);

 private:
  void mount() REQUIRES(mutex_);

  const std::filesystem::path mount_point_;
  cluster::Handle device_;
  std::filesystem::path device_name_;
  Mutex mutex_;
};

// The network between the nodes: a bridge with one network namespace per node, all inside the
// sandbox's network namespace, where the clients run.
//
// Not thread-safe. The kernel removes everything with the sandbox.
class Network {
 public:
  // The address of the harness and its clients.
  static constexpr const char* kBridgeAddress = "10.77.0.254";
  static constexpr std::uint16_t kNodePort = 7400;

  // Nodes are numbered from 1.
  explicit Network(std::uint32_t nodes);

  [[nodiscard]] static std::string address(std::uint32_t node);
  // Returns the command prefix that runs a program in the node's namespace.
  [[nodiscard]] static std::vector<std::string> inside(std::uint32_t node);

  // Drops the packets from node `from` to node `to`, without an error for the sender.
  void cut(std::uint32_t from, std::uint32_t to);
  // Undoes cut().
  void join(std::uint32_t from, std::uint32_t to);
  // Blocks the connections that node `from` opens to node `to`, like a firewall. Those that `to`
  // opens still work. (After cut(), TCP works in neither direction.)
  void close_port(std::uint32_t from, std::uint32_t to);
  // Undoes close_port().
  void open_port(std::uint32_t to);
  // Limits the node's outgoing traffic to `bytes` per second. Packets are queued for up to 500 ms
  // and dropped beyond that.
  void slow_down(std::uint32_t node, std::uint32_t bytes);
  // Undoes slow_down().
  void speed_up(std::uint32_t node);
};

}  // namespace lignum::jepsen::live
