#pragma once

// Invariant checks for a single Core (raft/core.h), the Raft state machine of one replica, covering
// both its state and its transitions. They cost only a few comparisons, so they run after every
// input, even in release builds. The simulator checks the safety properties that span replicas
// (jepsen/sim).

#include <cstdint>
#include <optional>

#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/hard_state.h"

namespace lignum::raft {

// The state that must advance monotonically from one input to the next.
struct Observation {
  HardState hard_state;
  LogId last;
  // The number of times that the log has been truncated.
  std::uint64_t truncation = 0;
  Index commit;
  // Leader only: the index of the first entry of its term.
  std::optional<Index> leadership_start;
};

// Captures the state before an input, to be passed to check_invariants() afterwards.
[[nodiscard]] Observation observe(const Core& core);

// CHECKs `core` as it is now, and against `before`, its state before the last input.
void check_invariants(const Observation& before, const Core& core);

// CHECKs the leader's Progress for each follower. Core::propose, the most frequent input, does not
// modify any Progress and skips this check.
void check_followers(const Core& core);

}  // namespace lignum::raft
