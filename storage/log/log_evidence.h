#pragma once

// What a replica knows about its log before it opens it. This is separate from segmented_log.h,
// because most of the server would otherwise depend on the implementation of the log.

#include <optional>
#include <string>

#include "raft/base/types.h"
#include "storage/format/log_position.h"

namespace lignum::storage {

// Proof from outside the log, such as a saved state machine, of how much of the log was flushed.
// Recovery never truncates at or below `index`.
struct LogEvidence {
  Index index;
  // Where the proof comes from, as a noun phrase for messages, such as "the checkpoint".
  std::string source;
  // The LogPosition (term, index, running hash and append time) of the entry at `index`, if known.
  // A repair may restore the log up to that entry (log_repair.h).
  std::optional<LogPosition> position = std::nullopt;
  // How far the log was durable when it was last open in this process; not all of that is
  // committed. A repair that finds fewer entries requests the end of the log from its peers.
  Index flushed{};
};

}  // namespace lignum::storage
