#pragma once

// Isolates a live run in Linux namespaces, so that the machine is left unchanged whatever happens.
// A live run (`jepsen live`) injects faults into a cluster of real server processes (logd).
//
//   jepsen live ──fork──► the run: init of its own PID namespace
//     waits, forwards       └─► logd, logctl, ip ...
//     Ctrl-C                network, mounts and loop devices belong to the namespaces
//
// When the run ends for any reason, including kill -9, the kernel kills every process in the
// namespace and removes its network, mounts and disks. If namespaces are unavailable, or in a
// chroot, the run only gets its own process group and a temporary directory, and faults that need
// more are skipped.

#include <cstdint>
#include <filesystem>

#include "raft/base/function.h"

namespace lignum::jepsen::live {

// The isolation and the directories that a run was given.
struct Sandbox {
  enum class Kind : std::uint8_t {
    kRoot,   // own namespaces, and loop devices can be mounted
    kUser,   // own namespaces without root: no loop devices
    kPlain,  // no namespaces
  };
  Kind kind = Kind::kPlain;
  // The working directory of the run. It starts empty and is removed with the sandbox. It is in
  // memory if the sandbox has namespaces.
  std::filesystem::path directory;
  // A host directory with enough space for the disks' backing files.
  std::filesystem::path disk_directory;
  // Whether nodes can have disks of their own.
  [[nodiscard]] bool disks() const;
};

// Calls `run` in a sandbox and returns its exit code; 5 if it was killed by a signal, 130 after
// Ctrl-C. The process must still be single-threaded.
[[nodiscard]] int run_in_sandbox(const CopyableFunction<int(const Sandbox&)>& run);

}  // namespace lignum::jepsen::live
