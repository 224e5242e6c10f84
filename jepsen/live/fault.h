#pragma once

// The kinds of faults that `jepsen live` can inject into a real cluster.

#include <cstdint>
#include <span>
#include <string_view>

#include "jepsen/live/corruption.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/sandbox.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

// The objects that faults act on. Each track has its own random generator.
struct FaultContext {
  LiveCluster& live_cluster;
  CorruptionInjector& corruption;
  Random& random;
  Recorder& recorder;
  // A stream deletion has an unknown outcome and may still take effect.
  bool deletion_open = false;
};

// A kind of fault that a run can inject. The table of all kinds is in fault.cc.
struct FaultKind {
  // Faults on the same track never overlap; faults on different tracks may. Each track has its own
  // thread.
  enum class Track : std::uint8_t { kProcess, kNetwork, kDisk, kClock, kClusterMetadata, kMoves };
  // Which nodes a random plan chooses.
  enum class Choice : std::uint8_t {
    kOne,   // any one, or the one that leads the most groups
    kSome,  // as kOne, or several, but not all
    kAny,   // as kSome, or all
    kPair,  // two
    kAll,
  };
  enum class Needs : std::uint8_t {
    kNothing,
    kNetwork,  // a sandbox with namespaces
    kDisk,     // a sandbox with disks
    kCopies,   // three nodes
    kSpare,    // four nodes: replicas of groups can move
    kRequest,  // only on request: may lose records, which the checker must detect
  };

  std::string_view name;
  // What happens to the nodes: "killed" for "node 2 is killed".
  std::string_view begins;
  std::string_view ends;
  Track track = Track::kProcess;
  Choice choice = Choice::kOne;
  Needs needs = Needs::kNothing;
  // Returns the affected nodes; empty if the fault is not allowed at present.
  Nodes (*begin)(FaultContext& fault_context, const Nodes& nodes) = nullptr;
  // Also called if begin() returned no nodes.
  void (*end)(FaultContext& fault_context, const Nodes& nodes) = nullptr;
};

[[nodiscard]] std::span<const FaultKind> fault_kinds();
// Null for an unknown name.
[[nodiscard]] const FaultKind* find_fault(std::string_view name);
[[nodiscard]] bool possible(const FaultKind& kind, const Sandbox& sandbox, std::uint32_t nodes);

}  // namespace lignum::jepsen::live
