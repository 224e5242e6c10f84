#pragma once

// Positions in a group's log, and the items of a log that has holes. Plain values, used wherever
// parts of a log are copied between nodes.

#include <optional>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::storage {

// A position in the log: the last entry before it, and the values that the next entry must
// continue.
struct LogPosition {
  LogId id;
  Hash128 chain;
  WallTime append_time{};
  friend bool operator==(const LogPosition&, const LogPosition&) = default;
};

// One item of a log from which the cleaner removed entries: either an entry, or a hole.
struct RetainedItem {
  std::optional<LogPosition> skip_to;
  Entry entry;  // not used if skip_to is set
};

}  // namespace lignum::storage
