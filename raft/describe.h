#pragma once

// Formats a core, message or persist operation as one line of text, for reading traces and
// comparing states. Cores that differ only in timers, random state and token numbers produce the
// same text.

#include <string>

#include "raft/core.h"
#include "raft/messages.h"
#include "raft/output.h"

namespace lignum::raft {

[[nodiscard]] std::string describe(const Core& core);
[[nodiscard]] std::string describe(const Message& message);
[[nodiscard]] std::string describe(const PersistOp& op);

}  // namespace lignum::raft
