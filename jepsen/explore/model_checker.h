#pragma once

// A bounded model checker (`jepsen explore`): explores every interleaving of events in a small
// cluster of production Raft cores, breadth first.
//
// Random simulation finds likely bugs. This search finds all bugs within a small scope, which
// bounds the numbers of replicas, elections, appends, crashes, and lost and duplicated messages. In
// each state it tries every possible event: the oldest message of a link arrives, a flush
// completes, or a replica campaigns, receives a proposal or crashes. At a crash, any prefix of the
// flushes in progress may have reached the disk. Visited states are identified by a 128-bit hash.
//
// These invariants are checked in every state, against the contents of the disks: a term has at
// most one leader; committed entries are on the disks of a majority, are the same everywhere, and
// are in the log of every later leader; votes, terms and acknowledgements are durable before they
// are sent. The core also CHECKs its own invariants.

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "raft/base/function.h"

namespace lignum::jepsen {

// The bounds of the search: the cluster size, and how often each event may occur on one path.
// `drops` and `duplicates` count lost and duplicated messages.
struct Scope {
  std::uint32_t replicas = 3;
  std::uint32_t elections = 1;
  std::uint32_t appends = 2;
  std::uint32_t crashes = 1;
  std::uint32_t drops = 1;
  std::uint32_t duplicates = 0;
  // Limit for the states in memory, about 1 KB each. Above it the search ends as incomplete.
  std::uint64_t states_max = 10'000'000;
};

// The result of a search.
struct Exploration {
  // True if every state within the scope was visited.
  bool complete = false;
  std::uint64_t states = 0;
  std::uint64_t events = 0;
  std::uint64_t depth = 0;
  // Number of states in which all appends were committed. If it is 0, the scope is too small.
  std::uint64_t fulfilled = 0;
  // The first violation and the events that led to it. Empty if there was none.
  std::string violation;
  std::vector<std::string> path;
};

struct ExplorationProgress {
  std::uint64_t depth = 0;
  std::uint64_t states = 0;
  // The number of states that are waiting to be expanded.
  std::uint64_t frontier = 0;
};

// Explores until the scope is exhausted or an invariant is violated. Calls `progress` once per
// depth.
[[nodiscard]] Exploration explore(
    const Scope& scope, const CopyableFunction<void(const ExplorationProgress&)>& progress);

// Prints a line per depth to stderr and the result to stdout. Returns 0 if the search is complete
// and clean, 3 on a violation (and prints the events that led to it), 4 if the state limit was
// exceeded.
[[nodiscard]] int explore_command(const Scope& scope);

}  // namespace lignum::jepsen
