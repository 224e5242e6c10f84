#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>

#include "raft/base/types.h"
#include "storage/log/log.h"
#include "storage/log/log_reads.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

// The cleaner of a log (rule E): knows which entries are live, deletes segments without any, and
// rewrites those in which less than half is live.
//
// A part of SegmentedLog; used only on its lane. Each method is the one of Log with the same name.
// The references must outlive it.
class LogCleaner {
 public:
  LogCleaner(const LogFiles& files, LogContents& contents, SpareSegments& spares)
      : files_(files), contents_(contents), spares_(spares) {}

  void set_shard_start(ShardKey shard, Offset start, Index at);
  [[nodiscard]] std::unique_ptr<FlushJob> take_clean(Index durable_snapshot_file);
  void complete_clean(std::unique_ptr<FlushJob> job, bool ok);
  [[nodiscard]] Log::Usage usage() const;
  [[nodiscard]] std::optional<std::uint64_t> shard_bytes_below(ShardKey shard, Offset offset) const;

  // A job was taken and is not completed.
  [[nodiscard]] bool busy() const { return clean_in_flight_; }
  // Starts of shards that are remembered: none of a dropped shard for long after its last entry.
  [[nodiscard]] std::size_t starts_known() const {
    return starts_.size() + snapshot_starts_.size();
  }

 private:
  using Starts = std::map<ShardKey, Offset>;
  struct StartUpdate {
    Index at;
    ShardKey shard;
    Offset start;
  };

  [[nodiscard]] std::uint64_t live_bytes(const Segment& segment, const Starts& starts) const;
  // Empty if the footer cannot be read.
  [[nodiscard]] std::optional<std::uint64_t> bytes_below(const Segment& segment, ShardKey shard,
                                                         Offset offset) const;
  // Forgets those of which nothing is in the log any more.
  void forget_dropped_shards();

  const LogFiles& files_;
  LogContents& contents_;
  SpareSegments& spares_;
  // Where each shard begins: as far as was told; as the image says up to which the log was cleaned
  // last; and what was told since, in the order of `at`.
  Starts starts_;
  Starts snapshot_starts_;
  std::deque<StartUpdate> start_updates_;
  bool clean_in_flight_ = false;
};

}  // namespace lignum::storage
