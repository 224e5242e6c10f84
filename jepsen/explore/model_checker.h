#pragma once

// Tries every order of events of a small cluster, breadth first.
//
// Random runs find likely errors. This search finds all errors within a small scope, which limits
// the numbers of replicas, elections, appends, crashes, lost and duplicate messages. In each state
// it tries every possible event: the oldest message of a link arrives, a flush completes, or a
// replica campaigns, gets an entry or crashes. At a crash, any prefix of the flushes in progress
// has reached the disk. A 128-bit hash identifies states that were already tried.
//
// These rules are checked in every state, with the contents of the disks: A term has at most one
// leader. Committed entries are on the disks of a majority, are the same everywhere, and are in the
// log of every later leader. Votes, terms and acknowledgements are durable before they are sent.
// The core also CHECKs its own invariants.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

namespace lignum::jepsen {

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

struct Exploration {
  bool complete = false;
  std::uint64_t states = 0;
  std::uint64_t events = 0;
  std::uint64_t depth = 0;
  // Number of states in which all appends were committed. If it is 0, the scope is too small.
  std::uint64_t fulfilled = 0;
  // The first broken rule and the events that led to it. Empty if no rule was broken.
  std::string violation;
  std::vector<std::string> path;
};

struct ExplorationProgress {
  std::uint64_t depth = 0;
  std::uint64_t states = 0;
  std::uint64_t frontier = 0;
};

// Searches until the end or the first broken rule. Calls `progress` once for each depth.
[[nodiscard]] Exploration explore(const Scope& scope,
                                  const std::function<void(const ExplorationProgress&)>& progress);

// Prints a line for each depth to stderr, and the result to stdout. Returns 0 if the search is
// complete and found nothing, 3 if a rule was broken (prints the events that led there), 4 if there
// were too many states.
[[nodiscard]] int explore_command(const Scope& scope);

}  // namespace lignum::jepsen
