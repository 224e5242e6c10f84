#pragma once

// The persistent Raft state of a replica, other than its log.

#include <cstdint>
#include <optional>

#include "raft/base/types.h"

namespace lignum::raft {

// currentTerm and votedFor (thesis figure 3.1), and the recovery number. Stored as one record.
struct HardState {
  Term term;
  std::optional<ReplicaId> vote;
  // The latest quorum-loss recovery (recovery.h) that this replica has seen; at least that of its
  // configuration. Messages that predate it are ignored permanently.
  std::uint64_t recovery = 0;
  friend bool operator==(const HardState&, const HardState&) = default;
};

}  // namespace lignum::raft
