#pragma once

// The part of a log (log.h) that measures its disk space, for metrics and for the disk limit of the
// node (docs/design/0016-disk-space.md).

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::storage {

// How a log behaves on a node that has a disk limit. It is not stored.
struct DiskLimitPolicy {
  // The size to which new segments may grow; a multiple of 4 KiB.
  std::size_t segment_bytes_max = 0;
  // While this is true, the cleaner also rewrites segments that are up to 90% live.
  bool above_limit = false;
};

// Returns the append time up to which the records of a shard may be evicted, that is, trimmed to
// keep a node within its disk limit. Returns nullopt if they never may.
using EvictableUntil = CopyableFunction<std::optional<WallTime>(ShardKey)>;

// Where the disk space of a log is, in bytes. Each byte is in exactly one account.
struct SpaceAccounts {
  // Records in their final form, and the segments for new records. Only these cause an eviction.
  std::uint64_t live = 0;
  // What compression has yet to process. Its final size is unknown, and may be a hundredth of this.
  std::uint64_t backlog = 0;
  // Deleted records that the cleaner frees, at the latest when the node is above its limit.
  std::uint64_t reclaimable = 0;
  // The copies that running compactions have made so far (LogCleaning::set_temporary()).
  std::uint64_t temporary = 0;

  [[nodiscard]] std::uint64_t total() const { return live + backlog + reclaimable + temporary; }
  SpaceAccounts& operator+=(const SpaceAccounts& other) {
    live += other.live;
    backlog += other.backlog;
    reclaimable += other.reclaimable;
    temporary += other.temporary;
    return *this;
  }
  friend bool operator==(const SpaceAccounts&, const SpaceAccounts&) = default;
};

// An estimate of the disk space that a log can give back while it is above the limit.
struct SpaceForecast {
  SpaceAccounts accounts{};
  // The part of accounts.live that is only an estimate. The deleted records of a compressed segment
  // may take more than their share of it, which is not known until the segment is rewritten.
  std::uint64_t unmeasured_bytes = 0;
  // The argument with which take_clean() frees the reclaimable bytes.
  Index snapshot_file{};
  // Evicting the records up to the append time `horizon` frees `bytes` more than the previous step.
  // `bytes` is 0 for a segment of the backlog.
  struct Step {
    WallTime horizon{};
    std::uint64_t bytes = 0;
  };
  // Oldest first; at most one for each sealed segment.
  std::vector<Step> steps{};
  // The shares of the sealed segments that may never be evicted, and not yet.
  std::uint64_t protected_bytes = 0;
  std::uint64_t young_bytes = 0;
  // The number of pairs of a segment and a shard that the estimate has examined.
  std::uint64_t cost = 0;
};

// Continues a forecast for about `cost_max` units of SpaceForecast::cost, which must not be 0.
// Returns nullopt if it must be called again. It does not refer to the log.
using ForecastSteps = MoveOnlyFunction<std::optional<SpaceForecast>(std::uint64_t cost_max)>;

struct LogUsage {
  std::uint64_t bytes = 0;       // uncompressed size of the segments
  std::uint64_t live_bytes = 0;  // size of the entries that are still needed; a lower bound
  std::uint64_t segments = 0;
  // Segments that the cleaner would delete or rewrite, given a snapshot file that covers every
  // set_shard_start() so far.
  std::uint64_t wasteful_segments = 0;
  // Disk usage of segments and search indexes, and the search indexes' share of it.
  std::uint64_t disk_bytes = 0;
  std::uint64_t search_index_bytes = 0;
  // Sealed segments that still await a search index or compression.
  std::uint64_t waiting_segments = 0;
  // PurgeBacklog::segments.
  std::uint64_t unpurged_segments = 0;
  // An estimate of the heap memory that the sealed segments occupy.
  std::uint64_t memory_bytes = 0;
  // Their total is LogAccounting::disk_bytes().
  SpaceAccounts accounts{};
};

class LogAccounting {
 public:
  virtual ~LogAccounting() = default;

  [[nodiscard]] virtual LogUsage usage() const = 0;
  // Returns LogUsage::disk_bytes plus the preallocated next segment. Reads no file.
  [[nodiscard]] virtual std::uint64_t disk_bytes() const { return 0; }
  // Returns an upper bound for the live bytes that are in the active and the spare segment, or that
  // belong to one of `internal_streams`. Reads no file.
  [[nodiscard]] virtual std::uint64_t overhead_bytes(
      std::span<const StreamId> /*internal_streams*/) const {
    return 0;
  }
  // Returns the part of the backlog that take_idle(applied) will work off without further entries,
  // and which is therefore safe for appends to wait for. Reads no file.
  [[nodiscard]] virtual std::uint64_t compressible_bytes(Index /*applied*/) const { return 0; }

  virtual void set_disk_limit_policy(const DiskLimitPolicy& /*policy*/) {}
  // Begins a forecast for the log as it is now. This call copies a few figures of each segment, and
  // calls `evictable_until` once for each shard.
  [[nodiscard]] virtual ForecastSteps forecast(const EvictableUntil& /*evictable_until*/) const {
    return [](std::uint64_t /*cost_max*/) { return SpaceForecast(); };
  }
};

}  // namespace lignum::storage
