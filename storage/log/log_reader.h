#pragma once

// The part of a log (log.h) that reads, searches and looks up the record batches of shards, by
// offset or by append time, which is when the leader accepted a batch. It knows nothing of the
// state machine, so it also finds batches that are uncommitted, or trimmed but not yet removed.
//
// A lookup that may need a footer (the table that locates the entries of a sealed segment) takes a
// FooterSet, and its result is valid only if that set stays complete.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/read_plan.h"

namespace lignum::storage {

struct ShardReadOptions {
  Offset from;
  // Entries that begin at or above this offset are not returned. Callers pass the watermark, the
  // shard's first uncommitted offset.
  Offset below;
  // At least one entry is returned if there is one, even if it is larger.
  std::size_t bytes_max = 1 << 20;
  // One bit for each record severity, such as info or error (level_bit()). Entries without a record
  // of these levels are skipped. The caller then cannot tell a skipped batch from a missing one, so
  // the read stops at the first missing offset below `below`, with ReadError::missing.
  std::uint32_t level_mask = kLevelMaskAll;
};

// Where a sealed segment ends in a shard: the offset after its last batch of the shard, and the
// append time of that batch.
struct SegmentEnd {
  Offset end;
  WallTime last_append{};
};

// The size of some batches of a shard.
struct ShardBytes {
  std::uint64_t bytes = 0;
  // False if a footer was missing or unreadable, so that `bytes` is an estimate.
  bool exact = true;
};

// The records of one shard that a search (log_search.h) covers.
struct SearchedShard {
  ShardKey key;
  // As in ShardReadOptions.
  Offset from;
  Offset below;
  // For the BatchCollector, which ignores the records from this offset on, and the erased ones.
  Offset ignored_from{UINT64_MAX};
  OffsetSet erased = {};

  friend bool operator==(const SearchedShard&, const SearchedShard&) = default;
};

// Maximum number of batches that a search returns.
inline constexpr std::size_t kSearchBatchesMax = 4096;

struct SearchOptions {
  // The search leaves a shard once it has this many bytes of its batches, and ends once it has
  // `bytes_max` or `batches_max` for all shards together. The last batch may exceed the sizes.
  std::size_t shard_bytes_max = 1 << 20;
  std::size_t bytes_max = 1 << 20;
  std::size_t batches_max = kSearchBatchesMax;
  // Batches without these levels are skipped, and so are those appended at or after `until`.
  std::uint32_t level_mask = kLevelMaskAll;
  WallTime until = WallTime::max();
};

// The result of a search for one shard.
struct SearchResult {
  // The batches selected by the BatchCollector, which is the caller's filter.
  std::vector<Entry> wanted;
  // The offset after the last batch that the search processed, and that batch's append time. `last`
  // is nullopt if the search made no progress.
  struct Last {
    Offset end;
    WallTime append_time{};
  };
  std::optional<Last> last;
  // Without `last`: true if the other shards have used up the limits of the search, and false if
  // the first batch is missing or unreadable.
  bool postponed = false;
  // Only for offloaded records: a lower bound for the append time of the next batch.
  std::optional<WallTime> next_time = std::nullopt;
};

class BatchCollector;

// The deferred search that LogReader::search_shards() returns, with one result for each shard. It
// may run on any thread, is called once, and keeps the segments that it needs open.
using SearchPlan = MoveOnlyFunction<std::vector<SearchResult>(BatchCollector*)>;

class LogReader {
 public:
  virtual ~LogReader() = default;

  // Returns every shard that has entries in the log, live or dead. After a restart, a state machine
  // finds out here for which dropped shards it must call set_shard_start() again.
  [[nodiscard]] virtual std::vector<ShardKey> shards() const = 0;
  // True if a batch of the shard begins below the end of an earlier one, because the shard was
  // dropped and opened again. Reads and lookups by offset may then find either batch. Stays true
  // until the log is opened again or restored.
  [[nodiscard]] virtual bool reuses_offsets(ShardKey /*shard*/) const { return false; }

  // Reads entries of one shard. If `from` is in the middle of an entry, the whole entry is
  // returned.
  [[nodiscard]] virtual std::unique_ptr<ReadPlan> read_shard(ShardKey shard,
                                                             const ShardReadOptions& options) = 0;
  // Returns what read_shard() would read if those entries are in memory, and otherwise nullopt.
  [[nodiscard]] virtual std::optional<std::vector<Entry>> read_cached(
      ShardKey shard, const ShardReadOptions& options) = 0;
  // Searches distinct shards, one segment after the other (log_search.h). Within a segment, the
  // earlier ones of `shards` come first.
  [[nodiscard]] virtual SearchPlan search_shards(std::span<const SearchedShard> shards,
                                                 const SearchOptions& options) = 0;

  // Returns the first offset of the first entry of the shard whose append time is at or after
  // `time`, or nullopt if there is no such entry.
  [[nodiscard]] virtual std::optional<Offset> find_time(ShardKey shard, WallTime time,
                                                        FooterSet& footers) const = 0;
  // Returns the append time of the entry that holds `offset`, or nullopt if the offset is not in
  // the log or its segment's footer cannot be read.
  [[nodiscard]] virtual std::optional<WallTime> append_time_at(ShardKey shard, Offset offset,
                                                               FooterSet& footers) const = 0;
  // Returns the index of the first record batch appended after `time`, or the one after last() if
  // there is none. If a footer cannot be read, the result may be an earlier index.
  [[nodiscard]] virtual Index index_at(WallTime time, FooterSet& footers) const = 0;

  // Returns how many bytes a trim of the shard to `offset` would free: its entries that end at or
  // below `offset` and are still live.
  [[nodiscard]] virtual ShardBytes shard_bytes_below(ShardKey shard, Offset offset,
                                                     FooterSet& footers) const = 0;
  // The same without loading footers. The error is at most 1/256 of a segment at either end, so the
  // result is good for reports and scheduling, but must not decide what is deleted.
  [[nodiscard]] std::uint64_t estimate_bytes_below(ShardKey shard, Offset offset) const {
    FooterSet none;
    return shard_bytes_below(shard, offset, none).bytes;
  }
  // Returns the median of the offsets in `range` at which sealed segments end in the shard, if
  // there is one. Reads no file.
  [[nodiscard]] virtual std::optional<Offset> middle_segment_end(ShardKey /*shard*/,
                                                                 OffsetRange /*range*/) const {
    return std::nullopt;
  }
  // Returns at most `count_max` ends of sealed segments strictly inside `range`, ascending, with
  // at least `bytes_min` of the shard before each. Reads no file.
  [[nodiscard]] virtual std::vector<SegmentEnd> split_shard(ShardKey /*shard*/,
                                                            OffsetRange /*range*/,
                                                            std::uint64_t /*bytes_min*/,
                                                            std::uint64_t /*count_max*/) const {
    return {};
  }
};

}  // namespace lignum::storage
