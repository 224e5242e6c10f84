#pragma once

// The kinds of faults that `jepsen live` can inject into a cluster of real logd processes. A fault
// plan (fault_plan.h) schedules them, and LiveNemesis calls their begin() and end() functions.

#include <cstdint>
#include <span>
#include <string_view>

#include "jepsen/live/corruption.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/sandbox.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

// The objects that faults act on. There is one context per track, a sequence of faults that do not
// overlap (see FaultKind::Track), and each track has its own random generator.
struct FaultContext {
  LiveCluster& live_cluster;
  CorruptionInjector& corruption;
  Random& random;
  Recorder& recorder;
  // True while a stream deletion has an unknown outcome and may still take effect.
  bool deletion_pending = false;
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
  // What a run must provide for this fault to be possible. The sandbox is the isolated environment
  // of the run; whether it has network namespaces and loop devices depends on the user's
  // privileges.
  enum class Needs : std::uint8_t {
    kNothing,
    kNetwork,  // a sandbox with namespaces
    kDisk,     // a sandbox with disks
    kCopies,   // three nodes
    kSpare,    // four nodes: replicas of groups can move
    kRequest,  // only on request: may lose records, which the checker must detect
  };
  // What `jepsen live --steady` expects of the affected nodes (check/availability_checker.h).
  enum class Steady : std::uint8_t {
    kNo,        // it does not inject this fault
    kDegrades,  // they must still serve clients that use no other node
    kDisables,  // they need not
    kPlanned,   // as kDisables, but no other client may see a failure
  };

  // The name in scripts and on the command line, such as "kill".
  std::string_view name;
  // Words for the progress messages when the fault begins and ends, such as "killed" for "node 2 is
  // killed".
  std::string_view begins;
  std::string_view ends;
  Track track = Track::kProcess;
  Choice choice = Choice::kOne;
  Needs needs = Needs::kNothing;
  Steady steady = Steady::kNo;
  // The fault is healed for 5 s of every 8.
  bool flaps = false;
  // Injects the fault into `nodes`. Returns the affected nodes, which are none if the fault is not
  // allowed at present.
  Nodes (*begin)(FaultContext& fault_context, const Nodes& nodes) = nullptr;
  // Heals the fault. It is called even if begin() returned no nodes.
  void (*end)(FaultContext& fault_context, const Nodes& nodes) = nullptr;
};

[[nodiscard]] std::span<const FaultKind> fault_kinds();
// Null for an unknown name.
[[nodiscard]] const FaultKind* find_fault(std::string_view name);
// Returns true if a run with this sandbox and this number of nodes can inject the fault.
[[nodiscard]] bool possible(const FaultKind& kind, const Sandbox& sandbox, std::uint32_t nodes);

}  // namespace lignum::jepsen::live
