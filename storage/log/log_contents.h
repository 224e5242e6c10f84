#pragma once

// The read path of a SegmentedLog: locates entries in memory and on disk. A log is a series of
// segment files that hold the record batches of many shards. The newest segment is active; the
// others are sealed and end with a footer that indexes them.

#include <cstddef>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"
#include "storage/log/read_plan.h"
#include "storage/log/retained_entry_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segment_list.h"
#include "storage/log/transferable_log.h"

namespace lignum::columns {
class ColumnCache;
}

namespace lignum::storage {

// The newest batches of a log in memory, so that readers at the tail cause no disk reads. Payloads
// are shared with the append path. Limited by size: the oldest batches are removed first, whatever
// shard they belong to.
class TailCache {
 public:
  explicit TailCache(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // Adds the newest entry, which must be a kBatch entry.
  void add(const Entry& entry);
  // Removes everything. Called when the log is truncated.
  void clear();

  // Returns the entries that `options` selects, or nullopt if options.from is below the first
  // cached offset of the shard.
  [[nodiscard]] std::optional<std::vector<Entry>> read(ShardKey shard,
                                                       const ShardReadOptions& options) const;

 private:
  std::size_t bytes_max_;
  std::size_t bytes_ = 0;
  std::map<ShardKey, std::deque<Entry>> shards_;
  // The shard of each cached entry, oldest first.
  std::deque<ShardKey> order_;
};

// Memory that an entry is assumed to use in addition to its payload.
inline constexpr std::size_t kCachedEntryBytes = 192;

// Like LogReader::read_shard(), for a single sealed segment that need not belong to a log.
[[nodiscard]] std::unique_ptr<ReadPlan> read_sealed_segment(SegmentPtr segment, ShardKey shard,
                                                            const ShardReadOptions& options);

// The segments of a log and the lookups in them. Each method implements the Log method of the same
// name: it locates entries on the reactor thread, and returns them or a plan that reads them on any
// thread.
//
// Part of SegmentedLog, which updates the members as it writes; used only on its reactor thread.
struct LogContents {
  explicit LogContents(std::size_t tail_cache_bytes) : cache(tail_cache_bytes) {}

  [[nodiscard]] const SegmentPtr& active() const { return segments.active(); }

  [[nodiscard]] Index first_index() const { return segments.first_index(); }
  // Reads by Raft index. id_at() returns nothing outside [first_index() - 1, last index].
  [[nodiscard]] std::optional<LogId> id_at(Index index) const;
  [[nodiscard]] std::unique_ptr<ReadPlan> read(Index from, Index to, std::size_t bytes_max) const;
  // Reads the batches of one shard by offset.
  [[nodiscard]] std::unique_ptr<ReadPlan> read_shard(ShardKey shard,
                                                     const ShardReadOptions& options) const;
  // `metadata` may be null. In log_search.cc.
  [[nodiscard]] SearchPlan search_shards(std::span<const SearchedShard> shards,
                                         const SearchOptions& options,
                                         std::shared_ptr<columns::ColumnCache> metadata) const;
  // Lookups by append time, the time at which the leader accepted an entry: the shard's first
  // offset at or after `time`, the time of an offset, and the first batch after `time`.
  [[nodiscard]] std::optional<Offset> find_time(ShardKey shard, WallTime time,
                                                FooterSet& loaded) const;
  [[nodiscard]] std::optional<WallTime> append_time_at(ShardKey shard, Offset offset,
                                                       FooterSet& loaded) const;
  [[nodiscard]] Index index_at(WallTime time, FooterSet& loaded) const;
  // Every shard that has entries in the log.
  [[nodiscard]] std::vector<ShardKey> shards() const;
  // The shards whose offsets go backward somewhere in the log. Reads no file.
  [[nodiscard]] std::set<ShardKey> shards_reusing_offsets() const;
  // The offset after the shard's newest batch, or 0 if there is none.
  [[nodiscard]] Offset end_of(ShardKey shard) const;
  // For copying the log to another replica: the ends of sealed segments, newest first; the first of
  // `known` that this log shares; and the entries and holes in (after, to].
  [[nodiscard]] std::vector<LogPosition> boundaries(std::size_t count_max) const;
  [[nodiscard]] PositionSearch find_position(std::vector<LogPosition> known) const;
  [[nodiscard]] RetainedRead read_retained(Index after, Index to, std::size_t bytes_max) const;
  [[nodiscard]] LogChunkRead read_for_snapshot(Index after, Index to, std::size_t bytes_max,
                                               const ColumnFileRequest& request) const;
  [[nodiscard]] ScrubStep scrub(Index after, Index to, std::size_t bytes_max) const;

  SegmentList segments;
  // The index of the active segment. Sealed segments store theirs in their footers.
  SegmentIndex active_index;
  std::shared_ptr<FooterCache> footers = std::make_shared<FooterCache>();
  TailCache cache;
  // The end of the log, and how much of it is flushed.
  LogPosition position;
  Index durable;

 private:
  [[nodiscard]] RetainedSource retained_source(std::span<const SegmentPtr> sealed) const;
  // Returns the sealed segment that has the offset, or else the active one.
  [[nodiscard]] Segment& segment_of(ShardKey shard, Offset offset) const;
};

}  // namespace lignum::storage
