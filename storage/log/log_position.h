#pragma once

// Positions in a Raft group's log, and the items of a log that has holes. A hole is a range of
// entries that the cleaner removed after their records were trimmed. These plain values are used
// wherever parts of a log are copied between nodes: snapshots and repairs.

#include <optional>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::storage {

// A position in the log: the last entry before it, and the values that the next entry must
// continue.
struct LogPosition {
  LogId id;
  // The running hash over all entries up to `id`. Logs with the same value have the same history.
  Hash128 chain;
  // When the leader accepted the entry `id`.
  WallTime append_time{};
  friend bool operator==(const LogPosition&, const LogPosition&) = default;
};

// One item of a log from which the cleaner removed entries: either an entry, or a hole.
struct RetainedItem {
  // Set for a hole: the position after the last removed entry.
  std::optional<LogPosition> skip_to;
  Entry entry;  // not used if skip_to is set
};

}  // namespace lignum::storage
