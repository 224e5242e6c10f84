#pragma once

// Positions in a Raft group's log, and the items of a log that has holes. A hole is a range of
// entries that the cleaner removed after their records were trimmed. These plain values are used
// wherever parts of a log are copied between nodes: snapshots and repairs.

#include <cstdint>
#include <optional>

#include "raft/base/payload.h"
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

// Says which compressed segments the receiver of a snapshot takes as column files, and how much of
// the next one it already has. The default value takes none.
struct ColumnFileRequest {
  // The bytes that the receiver keeps free for rewrites. A rewrite reserves 9/5 of a segment's
  // plain size, so a small disk takes the entries of a large segment and cuts its own segments.
  std::uint64_t work_space = 0;
  // The segments up to this index are sent as entries, because the receiver could not use a file.
  Index declined_through{};
  // The receiver has the bytes below `from_byte` of the file with this fingerprint.
  std::uint64_t fingerprint = 0;
  std::uint64_t from_byte = 0;
  friend bool operator==(const ColumnFileRequest&, const ColumnFileRequest&) = default;
};

// Consecutive bytes of a compressed segment's file.
struct ColumnFilePart {
  // The last index of the segment.
  Index last{};
  // A hash that changes if the sender replaces the file, for example to purge erased records.
  std::uint64_t fingerprint = 0;
  std::uint64_t file_bytes = 0;
  std::uint64_t from_byte = 0;
  Payload bytes{};
};

}  // namespace lignum::storage
