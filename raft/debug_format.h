#pragma once

// Formats a Core (the Raft state machine of one replica), a Raft message or a PersistOp (one batch
// of disk writes) as one line of text. The simulator and the state space explorer use the text in
// traces and to compare states. Cores that differ only in timers, random state and the sequence
// numbers of their writes produce the same text.

#include <string>

#include "raft/core.h"
#include "raft/messages.h"
#include "raft/output.h"

namespace lignum::raft {

[[nodiscard]] std::string describe(const Core& core);
[[nodiscard]] std::string describe(const Message& message);
[[nodiscard]] std::string describe(const PersistOp& op);

}  // namespace lignum::raft
