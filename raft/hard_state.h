#pragma once

// The persistent Raft state of a replica, other than its log. The Raft core (core.h) produces it,
// and the replica writes it to disk.

#include <cstdint>
#include <optional>

#include "raft/base/types.h"

namespace lignum::raft {

// currentTerm and votedFor (thesis figure 3.1), and the recovery number. Stored as one record.
struct HardState {
  Term term;
  std::optional<ReplicaId> vote;
  // A quorum-loss recovery is an operator's forced reconfiguration of a group that has lost its
  // majority (raft/quorum_loss_recovery.h); recoveries are numbered. This is the latest number that
  // this replica has seen, and at least the number in its configuration. Messages with a lower
  // number are ignored permanently.
  std::uint64_t recovery = 0;
  friend bool operator==(const HardState&, const HardState&) = default;
};

}  // namespace lignum::raft
