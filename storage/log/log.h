#pragma once

// The log of a Raft group. It holds the record batches of many shards. Entries are stored once and
// can be read by Raft index or by shard offset.
//
// The log is a series of segment files: the newest is active and the others are sealed (read-only).
// A trim deletes the records of a shard below some offset. Entries that are still needed are live,
// and the others dead. The cleaner removes dead entries, which leaves holes in the range of
// indexes. docs/internals/log_format.md describes the format, and segmented_log.h the files.
//
// Only the replica that owns a log sees all of it. Every other class holds the part that it needs:
//
//     RaftLog              replication: entries by index, and flushes
//       TransferableLog    that, and copies of the log for snapshots, repairs and backups
//     LogSpace             admission: whether more entries fit
//     LogReader            reading: batches by shard, offset and time
//     LogAccounting        the disk space in use, and the disk limit
//       LogCleaning        that, and maintenance: trims, purges and compression
//
// All parts are called on the replica's reactor thread. They do not block on the disk, except in
// truncate_after(). The jobs and plans that they return perform all other I/O and may run on any
// thread. Where a method has a default, that describes a log without files, such as a test's.
//
// A log can have 75,000 segments, so a method that is called for each tick, append or request
// should not visit all of them. docs/design/0059-many-segments.md lists those that still do.

#include <optional>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_space.h"
#include "storage/log/transferable_log.h"

namespace lignum::storage {

class Log : public TransferableLog, public LogSpace, public LogReader, public LogCleaning {
 public:
  // Sets a callback that runs on the reactor thread whenever prepare_error() is set or cleared.
  virtual void on_preparation(CopyableFunction<void()> changed) = 0;
  // The error if a sync of the directory failed (Directory::sync_error()). The process must then be
  // stopped.
  [[nodiscard]] virtual std::optional<Error> sync_error() const { return std::nullopt; }
  // Starts preallocating a segment. Once it is ready, the next append() or stage_sync_marker()
  // seals the active segment.
  virtual void request_roll() {}
  // Takes a step toward sealing an active segment that has been large and plain for too long.
  // Returns true if the caller should call stage_sync_marker() now. Call about once a second.
  [[nodiscard]] virtual bool roll_if_stale(WallTime /*now*/) { return false; }
};

}  // namespace lignum::storage
