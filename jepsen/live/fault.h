#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "jepsen/live/corruption.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/sandbox.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

// What faults work on. Each lane has a random generator of its own.
struct FaultContext {
  LiveCluster& live_cluster;
  CorruptionInjector& corruption;
  Random& random;
  Recorder& recorder;
  // A deletion of streams without a known outcome: it may happen later.
  bool deletion_open = false;
};

// A kind of fault that a run can inject. The table of all kinds is in fault.cc.
struct FaultKind {
  // Faults of one lane never overlap; those of different lanes mix. Each lane has a thread.
  enum class Track : std::uint8_t { kProcess, kNetwork, kDisk, kClock, kClusterMetadata, kMoves };
  // Which nodes a random plan chooses.
  enum class Choice : std::uint8_t {
    kOne,   // any one, or the one that leads the most groups
    kSome,  // the same, or several, but not all
    kAny,   // the same, or several, or all
    kPair,  // two
    kAll,
  };
  enum class Needs : std::uint8_t {
    kNothing,
    kNetwork,  // a room with namespaces
    kDisk,     // a room with disks
    kCopies,   // three nodes
    kSpare,    // four nodes: replicas of groups can move
    kRequest,  // only if it is named: records may be lost, and the check has to find that
  };

  std::string_view name;
  // What happens to the nodes: "killed" for "node 2 is killed".
  std::string_view begins;
  std::string_view ends;
  Track track = Track::kProcess;
  Choice choice = Choice::kOne;
  Needs needs = Needs::kNothing;
  // Returns the nodes that have the fault now. None if it was not allowed at this moment.
  Nodes (*begin)(FaultContext& fault_context, const Nodes& nodes) = nullptr;
  // Also called if begin() returned no nodes.
  void (*end)(FaultContext& fault_context, const Nodes& nodes) = nullptr;
};

[[nodiscard]] std::span<const FaultKind> fault_kinds();
// Null for an unknown name.
[[nodiscard]] const FaultKind* find_fault(std::string_view name);
[[nodiscard]] bool possible(const FaultKind& kind, const Sandbox& sandbox, std::uint32_t nodes);

}  // namespace lignum::jepsen::live
