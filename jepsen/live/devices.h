#pragma once

// The disks and the network of a real cluster, and the system's tools that break them.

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

// Ends the run at once with exit code 1: the harness itself cannot continue. The room cleans up.
[[noreturn]] void give_up(const std::string& why);

// Runs a program of the system, such as ip or mkfs.ext4, with arguments separated by spaces. If it
// fails, gives up with what it printed.
void run_tool(const std::string& command);

// The disk of one node: an ext4 file system of its own in a sparse file behind a loop device. The
// file has no name, so it is gone with the run. Thread-safe.
class Disk {
 public:
  // Mounts it at `place`, which is created. The file is made in `folder`.
  Disk(const std::filesystem::path& directory, std::filesystem::path mount_point);

  // What was written and not synced is lost. No process may use the disk.
  void lose_power() EXCLUDES(mutex_);
  // Leaves no free block.
  void fill() EXCLUDES(mutex_);
  void make_space() EXCLUDES(mutex_);

 private:
  void mount() REQUIRES(mutex_);

  const std::filesystem::path mount_point_;
  cluster::Handle device_;
  std::filesystem::path device_name_;
  Mutex mutex_;
};

// The network between the nodes of a run: a bridge with a network namespace for each node, all of
// them inside the network namespace of the room. Clients stay in the room's own.
//
// One thread uses it. The kernel removes everything with the room.
class Network {
 public:
  // Nodes are numbered from 1.
  explicit Network(std::uint32_t nodes);

  [[nodiscard]] static std::string address(std::uint32_t node);
  // The program with its arguments that runs another one in the namespace of the node.
  [[nodiscard]] static std::vector<std::string> inside(std::uint32_t node);

  // Packets from one node to the other are lost, without an error for the sender.
  void cut(std::uint32_t from, std::uint32_t to);
  void join(std::uint32_t from, std::uint32_t to);
  // Limits what the node can send, to bytes per second. Its packets wait in a queue that is full
  // after half a second, and the rest are lost.
  void slow_down(std::uint32_t node, std::uint32_t bytes);
  void speed_up(std::uint32_t node);
};

}  // namespace lignum::jepsen::live
