#pragma once

// A place of its own for a run with real processes: the machine stays as it was, whatever happens.
//
//   jepsen live ──fork──► the run: init of its own PID namespace
//     waits, forwards       └─► logd, logctl, ip ...
//     Ctrl-C                network, mounts and loop devices belong to the namespaces
//
// When the run ends for any reason, also kill -9, the kernel ends every process in the namespace
// and removes its network, mounts and disks. If the machine allows no namespaces, or in a chroot,
// the run has only a process group of its own and a temporary directory, and faults that need more
// are left out.

#include <cstdint>
#include <filesystem>
#include <functional>

namespace lignum::jepsen::live {

struct Sandbox {
  enum class Kind : std::uint8_t {
    kRoot,   // own namespaces, and loop devices can be mounted
    kUser,   // own namespaces without root: no loop devices
    kPlain,  // no namespaces
  };
  Kind kind = Kind::kPlain;
  // Empty at the start, and gone with the room. In memory if the room has namespaces.
  std::filesystem::path directory;
  // A folder of the machine that has space for disks.
  std::filesystem::path disk_directory;
  // Whether nodes can have disks of their own.
  [[nodiscard]] bool disks() const;
};

// Calls `run` in a room and returns its exit code; 5 if a signal ended it, 130 after Ctrl-C. Must
// be called while the process has only one thread.
[[nodiscard]] int run_in_sandbox(const std::function<int(const Sandbox&)>& run);

}  // namespace lignum::jepsen::live
