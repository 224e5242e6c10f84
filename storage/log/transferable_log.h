#pragma once

// The part of a log (log.h) that snapshots, repairs, backups and the scrubber use. Unlike
// replication, they see the holes that the cleaner has left. A const TransferableLog only reads.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/format/log_position.h"
#include "storage/log/raft_log.h"

namespace lignum::storage {

// The deferred reads that read_retained() and find_position() return. Such a function reads from
// disk, may run on any thread and is called once. It keeps the segments that it needs open, and
// fails with kCorrupt (naming the file and byte) or kIo.
using RetainedRead = MoveOnlyFunction<Result<std::vector<RetainedItem>>()>;
using PositionSearch = MoveOnlyFunction<Result<std::optional<LogPosition>>()>;
// The same for read_for_snapshot(), which returns either items or a part of a file.
struct LogChunk {
  std::vector<RetainedItem> items{};
  std::optional<ColumnFilePart> file{};
};
using LogChunkRead = MoveOnlyFunction<Result<LogChunk>()>;
// The same for scrub().
struct Scrubbed {
  // The last index that was verified, and the bytes that were read for it.
  Index last;
  std::uint64_t bytes = 0;
};
using ScrubStep = MoveOnlyFunction<Result<Scrubbed>()>;

// The plain size of some sealed segments, in units of a full segment.
struct SegmentCounts {
  double compressed = 0;
  // Those that await compression.
  double backlog = 0;
};

class StagedLog;

class TransferableLog : public RaftLog {
 public:
  // Returns the positions at the ends of sealed segments, newest first, at most `count_max`.
  // The cleaner may later merge across them, except while a replacement log exists.
  [[nodiscard]] virtual std::vector<LogPosition> boundaries(std::size_t count_max) const = 0;
  // Finds the first of `known` (newest first) that is also a position of this log. Both logs are
  // then equal up to that position. The search returns nullopt if no such position can be
  // confirmed.
  [[nodiscard]] virtual PositionSearch find_position(std::vector<LogPosition> known) const = 0;
  // Reads the index range (after, to] in order: the entries that the cleaner has left, and the
  // holes. Returns about `bytes_max` bytes, but at least one item; two holes never follow each
  // other. `to` must be durable, above `after`, and not inside a hole.
  [[nodiscard]] virtual RetainedRead read_retained(Index after, Index to,
                                                   std::size_t bytes_max) const = 0;
  // Like read_retained(), but returns a part of a column file if a compressed segment that
  // `request` allows begins at `after` and ends by `to`. Otherwise the items end where the next
  // such segment begins.
  [[nodiscard]] virtual LogChunkRead read_for_snapshot(Index after, Index to, std::size_t bytes_max,
                                                       const ColumnFileRequest& request) const = 0;
  // Measures the sealed segments within (after, to]. Takes constant time if `after` is near the end
  // of the log.
  [[nodiscard]] virtual SegmentCounts count_segments(Index /*after*/, Index /*to*/) const {
    return {};
  }
  // Verifies the start of the range (after, to] as it is on the disk. The arguments are those of
  // read_retained(), but a compressed segment is always verified whole.
  [[nodiscard]] virtual ScrubStep scrub(Index after, Index to, std::size_t bytes_max) const = 0;

  // Begins a replacement log (StagedLog, unrelated to the staged changes of append()): segments
  // that are written beside the current ones, continue this log at `after` (one of boundaries(), or
  // index 0), and later replace everything after that position. This log is unchanged until
  // take_restore().
  [[nodiscard]] virtual std::unique_ptr<StagedLog> begin_stage(const LogPosition& after) = 0;
  // Gives the replacement log a new segment id if it needs one. Must be called on the reactor
  // thread before every StagedLog::add().
  virtual void extend(StagedLog& stage) = 0;
  // Returns a job that replaces everything after stage->after() by the entries of the replacement
  // log `stage`. The replacement log must be finished, everything flushed and no job of any kind
  // running (CHECKed). The switch is atomic: after a crash the log is either the old one or the new
  // one. Until the job is passed to complete_flush(), this object still shows the old log, and
  // nothing may be appended or truncated.
  [[nodiscard]] virtual std::unique_ptr<FlushJob> take_restore(
      std::unique_ptr<StagedLog> stage) = 0;
};

}  // namespace lignum::storage
