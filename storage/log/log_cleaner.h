#pragma once

// Reclaims the disk space of trimmed records. A log's segment files mix the entries of many shards,
// and each shard is trimmed separately. An entry is live while it holds records at or above its
// shard's start offset. To purge a segment is to rewrite it on request, so that erased or dead
// records leave the disk (docs/design/0039-erasing.md).

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_contents.h"
#include "storage/log/log_reader.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_totals.h"
#include "storage/log/shard_parts.h"
#include "storage/log/space_forecaster.h"

namespace lignum::storage {

struct SegmentCopy;

// The log cleaner (docs/internals/invariants.md, section E). Tracks which entries are live, deletes
// segments that have none, and rewrites those that are less than half live or must be purged. While
// the node is above its disk limit, it rewrites those that are less than 90% live.
//
// A rewrite takes seconds, and checkpoints and snapshot installations wait for a cleaning job. So
// the copy is made by an idle job, and the next cleaning job only lists it in the manifest. If the
// original has left the log by then, the copy is discarded.
//
// A rewrite also takes in the small segments next to its own. Otherwise a quiet stream with a long
// retention would keep one file for every segment that its group has written in that time.
//
// Part of SegmentedLog; used only on the log's reactor thread. log_cleaning.h has the full
// contracts of the methods. The constructor's arguments must outlive this object.
class LogCleaner {
 public:
  LogCleaner(const LogFiles& files, LogContents& contents, SpareSegments& spares)
      : files_(files),
        contents_(contents),
        spares_(spares),
        totals_(contents.segments, files.options) {}

  // Records that the log entry `at` moved the start offset of `shard` to `start`.
  void set_shard_start(ShardKey shard, Offset start, Index at);
  // Request a purge, and report its progress.
  void set_erased(ShardKey shard, const OffsetSet& erased);
  void purge_dead();
  [[nodiscard]] PurgeBacklog purge_backlog() const;
  std::optional<Error> retry_removals();
  // Returns a job that deletes segments or installs a copy on any thread, or null if there is
  // nothing to do. `durable_snapshot_file` is the index of a state machine snapshot on disk; only
  // segments and trims up to that index are considered.
  [[nodiscard]] std::unique_ptr<FlushJob> take_clean(Index durable_snapshot_file);
  // Applies the result of the job. If it failed (`ok` is false), the log is unchanged.
  void complete_clean(std::unique_ptr<FlushJob> job, bool ok);
  // Returns a job that copies the most urgent of the segments that take_clean() has found due.
  // Returns null if there is none, or if the last copy is not installed yet.
  [[nodiscard]] std::unique_ptr<IdleJob> take_rewrite(MonotonicTime now);
  // Returns the segment that was due, or null if one of the job's segments has left the log.
  [[nodiscard]] Segment* complete_rewrite(IdleJob& job, bool ok);
  [[nodiscard]] bool has_rewrite_to_install() const { return copy_ != nullptr; }
  // No segments are merged while a copy of the result exists. A staged log needs that, because it
  // replaces whole segments from one of their boundaries on.
  [[nodiscard]] std::shared_ptr<const void> keep_boundaries() const { return boundary_keepers_; }
  // True if the outstanding cleaning job merges the segments on both sides of this index.
  [[nodiscard]] bool is_merging_across(Index index) const {
    return installing_ && installing_->before.id.index < index &&
           index < installing_->after.id.index;
  }
  // Starts no rewrite until the next take_clean(), because a snapshot replaces the log.
  void suspend() {
    due_.clear();
    future_starts_.reset();
  }
  void pin_above(std::optional<Index> index) { pinned_ = index.value_or(Index(UINT64_MAX)); }
  void set_compacted(ShardKey shard) { compacted_.insert(shard); }
  void set_future_starts(const std::map<ShardKey, Offset>& starts, Index at) {
    future_starts_ = starts;
    future_starts_at_ = at;
  }
  void set_temporary(ShardKey shard, std::optional<Offset> from);
  // Returns the totals of the sealed segments, after bringing them up to date.
  [[nodiscard]] SegmentTotals& totals() const;
  // The accounts in these two results cover only the sealed segments.
  [[nodiscard]] LogUsage usage() const;
  [[nodiscard]] SpaceForecaster::Inputs forecast_inputs(
      const EvictableUntil& evictable_until) const;
  // Returns how many bytes a trim of the shard to `offset` would free.
  [[nodiscard]] ShardBytes shard_bytes_below(ShardKey shard, Offset offset,
                                             FooterSet& footers) const;

  // True while a cleaning job is outstanding.
  [[nodiscard]] bool busy() const { return clean_in_flight_; }
  // Number of tracked shard start offsets. Those of a dropped shard are discarded soon after its
  // last entry is.
  [[nodiscard]] std::size_t starts_known() const {
    return starts_.size() + snapshot_starts_.size();
  }

 private:
  using Starts = ShardOffsets;
  struct StartUpdate {
    Index at;
    ShardKey shard;
    Offset start;
  };

  // The start offsets below which the cleaner may remove records now.
  [[nodiscard]] const Starts& cleanable_starts() const {
    return future_starts_ ? *future_starts_ : snapshot_starts_;
  }

  // A segment that is due for a rewrite.
  struct DueSegment {
    SegmentPtr segment;
    bool has_erasures = false;
    // True if it needs a copy only in case an erased record is not a placeholder yet.
    bool only_erasures = false;
    std::uint64_t live_percent = 0;
  };

  // Moves the updates that the cleaner may now act on into snapshot_starts_.
  void apply_start_updates(Index durable_snapshot_file);
  // Fills due_, and returns the oldest of the segments that have no live entries.
  [[nodiscard]] std::vector<SegmentPtr> find_due_segments(Index durable_snapshot_file);
  // Returns the adjacent segments that a rewrite of `due` copies into one, in log order.
  [[nodiscard]] std::vector<SegmentPtr> with_neighbors(const DueSegment& due) const;
  // Returns an upper bound for the size of the entries that a rewrite of the segment copies.
  [[nodiscard]] std::uint64_t copied_bytes_max(const Segment& segment) const;
  // Returns the segments that `copy` replaces, or none if one of them has left the log.
  [[nodiscard]] std::vector<SegmentPtr> find_originals(const SegmentCopy& copy) const;
  [[nodiscard]] bool may_merge() const { return boundary_keepers_.use_count() == 1; }
  // Like totals(), but also CHECKs them if SegmentedLogOptions::audit_totals is set.
  [[nodiscard]] const SegmentTotals& audited_totals() const;
  [[nodiscard]] std::uint64_t sparse_percent() const;
  [[nodiscard]] ShardBytes bytes_below(const ShardParts& parts, std::size_t number, ShardKey shard,
                                       Offset offset, FooterSet& footers) const;
  // True if a sealed segment must be purged whether or not it has erased records.
  [[nodiscard]] bool needs_copy(const Segment& segment, Index durable_snapshot_file) const;
  [[nodiscard]] bool active_needs_purge() const;
  // Discards a finished purge_dead().
  void forget_purged();
  // Discards the start offsets of dropped shards that have no entries left in the log.
  void forget_dropped_shards();

  const LogFiles& files_;
  LogContents& contents_;
  SpareSegments& spares_;
  // The start offset of each shard: the latest values, the values as of the snapshot file used by
  // the last cleaning, and the updates since then, ordered by `at`.
  Starts starts_;
  Starts snapshot_starts_;
  std::deque<StartUpdate> start_updates_;
  // See LogCleaning::set_future_starts(). These must not enter the other maps, because a shard that
  // is absent at that index may be created after it.
  std::optional<Starts> future_starts_;
  Index future_starts_at_;
  Index pinned_{UINT64_MAX};
  std::set<ShardKey> compacted_;
  ErasedOffsets erased_;
  // starts_ at the last purge_dead(), and the index of its last update. Cleared once it is done.
  Starts purge_starts_;
  Index purge_starts_at_;
  bool clean_in_flight_ = false;
  // See LogCleaning::set_temporary().
  Starts temporary_;
  // A cache; see totals().
  mutable SegmentTotals totals_;
  // In log order.
  std::vector<DueSegment> due_;
  // The index up to which segments could be cleaned when due_ was filled.
  Index due_through_;
  const std::shared_ptr<const void> boundary_keepers_ = std::make_shared<bool>();
  // The copy that the outstanding cleaning job installs.
  std::optional<SegmentRecord> installing_;
  // The result of a rewrite, until a cleaning job takes it.
  std::shared_ptr<SegmentCopy> copy_;
  // Shared with the background job, which may outlive the log.
  std::shared_ptr<bool> retrying_removals_ = std::make_shared<bool>(false);
};

}  // namespace lignum::storage
