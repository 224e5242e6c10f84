#pragma once

// Running totals over the sealed segments of a log, and the lists of those that need work
// (docs/design/0059-many-segments.md).

#include <cstdint>
#include <map>
#include <set>
#include <span>
#include <vector>

#include "raft/base/types.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_accounting.h"
#include "storage/log/segment.h"
#include "storage/log/segment_list.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_tally.h"
#include "storage/log/shard_parts.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

// An offset for each shard, and the erased offsets of each shard that has some.
using ShardOffsets = std::map<ShardKey, Offset>;
using ErasedOffsets = std::map<ShardKey, OffsetSet>;

// A segment is sparse, and is rewritten, if less than this percentage of it is live.
inline constexpr std::uint64_t kSparsePercent = 50;
// Otherwise the records of protected streams would pin the evicted ones next to them.
inline constexpr std::uint64_t kSparsePercentAboveLimit = 90;

// True if the segment should be compressed, and no job has done that or found it pointless.
[[nodiscard]] bool is_untried(const Segment& segment, const SegmentedLogOptions& options);
// True if it is untried, or is compressed and its search index is outdated.
[[nodiscard]] bool wants_compression(const Segment& segment, const SegmentedLogOptions& options);
// True if the segment is sealed and plain, should be compressed, and has not been found
// incompressible. Its size then says nothing about the space that its records need.
[[nodiscard]] bool is_backlog(const Segment& segment, const SegmentedLogOptions& options);

// The sizes from which the accounts of a sealed segment follow, in bytes. The arguments of the
// methods are sizes of entries before compression.
struct SegmentSpace {
  // As in SegmentRecord and Segment.
  std::uint64_t frames_end = 0;
  std::uint64_t entry_bytes = 0;
  std::uint64_t disk_bytes = 0;
  // An upper bound for the disk space that the copies of running compactions take.
  std::uint64_t temporary_max = 0;
  bool is_backlog = false;

  // True if a copy of the `live` bytes would be less than `percent` of the segment's size.
  [[nodiscard]] bool is_sparse(std::uint64_t live, std::uint64_t percent) const;
  // Returns the share of the disk usage that `bytes` take.
  [[nodiscard]] std::uint64_t disk_share(std::uint64_t bytes) const;
  // Estimates the disk usage after a cleaning above the disk limit.
  [[nodiscard]] std::uint64_t after_cleaning(std::uint64_t live) const;
  [[nodiscard]] SpaceAccounts accounts(std::uint64_t live) const;
};

// Keeps the SegmentTally of every sealed segment, and their sum.
//
// The totals are a cache. The cleaner does not report its changes, because a forgotten report would
// evict records. Instead, update() compares the cleaner's state with a copy of it, and visits only
// the segments that the differences affect.
//
// Part of LogCleaner; used only on the log's reactor thread. The constructor's arguments must
// outlive this object.
class SegmentTotals final : public SegmentList::Observer {
 public:
  // Everything outside the segments on which their tallies depend.
  struct Inputs {
    // For the members of SegmentTally::Measures, in the same order.
    const ShardOffsets& starts;
    const ShardOffsets& cleanable_starts;
    const ShardOffsets& purge_starts;
    const ShardOffsets& temporary_from;
    const ErasedOffsets& erased;
    std::uint64_t sparse_percent = kSparsePercent;
  };
  struct InLogOrder {
    [[nodiscard]] bool operator()(const Segment* a, const Segment* b) const;
  };
  using Segments = std::set<Segment*, InLogOrder>;

  SegmentTotals(SegmentList& segments, const SegmentedLogOptions& options);
  SegmentTotals(const SegmentTotals&) = delete;
  SegmentTotals& operator=(const SegmentTotals&) = delete;

  // Brings the tallies and all results below up to date.
  void update(const Inputs& inputs);
  // Selects the streams for SegmentSums::internal_bytes. A change visits every segment.
  void set_internal_streams(std::span<const StreamId> streams);
  // Must be called after a job has changed the size or the form of the segment's files.
  void on_converted(Segment& segment) {
    ++file_changes_;
    recount(segment);
  }
  // Records that the segment has only placeholders at the `erased` offsets.
  void set_checked(Segment& segment, const ErasedOffsets& erased);
  // Requests a purge of the segments that now end with frames which Raft has truncated. Those may
  // hold an earlier attempt to append the same records.
  void purge_truncated();

  [[nodiscard]] const SegmentSums& sums() const { return sums_; }
  // How often a sealed segment has been added, converted or removed.
  [[nodiscard]] std::uint64_t file_changes() const { return file_changes_; }
  // The segments that await compression or a search index.
  [[nodiscard]] const Segments& unconverted() const { return unconverted_; }
  // The segments that a purge has yet to check or rewrite.
  [[nodiscard]] const Segments& unpurged() const { return unpurged_; }
  // Those, and the segments that are dead or sparse according to Inputs::cleanable_starts.
  [[nodiscard]] const Segments& due() const { return due_; }
  // True if purge_truncated() has requested a purge of the segment.
  [[nodiscard]] bool has_truncated_frames(const Segment& segment) const {
    return truncated_.contains(segment.id());
  }
  [[nodiscard]] SegmentSpace space_of(const Segment& segment) const;

  // Computes what the tally should hold from the summaries of the segment alone.
  [[nodiscard]] SegmentTally::Measures measure(const Segment& segment) const;
  // CHECKs every tally, the sums and the lists against a walk over all segments.
  void audit() const;

  void on_added(Segment& segment) override;
  void on_removed(Segment& segment) override;

 private:
  // One member of SegmentTally::Measures, which is the size of the batches below `offsets`.
  struct Gauge {
    std::uint64_t SegmentTally::Measures::* measure;
    // Which bound of an estimate counts.
    std::uint64_t ByteEstimate::* bound;
    // The offset of a shard that `offsets` lacks.
    Offset otherwise{};
    ShardOffsets offsets{};

    [[nodiscard]] Offset offset_of(ShardKey shard) const;
  };
  // Parts that lie entirely between the old and the new offset of their shard.
  struct Sweep {
    const ShardParts* parts = nullptr;
    ShardParts::Range rest;
    // False if the new offset is the lower one.
    bool rises = true;
  };
  // The segments whose measures have changed, each once.
  using Changed = std::vector<Segment*>;

  void move(Gauge& gauge, const ShardOffsets& offsets, Changed& changed);
  void sweep(const Gauge& gauge, std::vector<Sweep> sweeps, Changed& changed);
  void set_erased(const ErasedOffsets& erased, Changed& changed);
  [[nodiscard]] bool has_unchecked_erasures(const Segment& segment) const;
  [[nodiscard]] std::uint64_t internal_bytes(const Segment& segment) const;
  // Derives the segment's share of the sums, and its lists, from its measures.
  [[nodiscard]] SegmentTally::Share share_of(const Segment& segment) const;
  void set_share(Segment& segment, const SegmentTally::Share& share);
  void recount(Segment& segment) { set_share(segment, share_of(segment)); }

  SegmentList& segments_;
  const SegmentedLogOptions& options_;
  // The inputs at the last update().
  std::vector<Gauge> gauges_;
  ErasedOffsets erased_;
  std::uint64_t sparse_percent_ = kSparsePercent;
  std::vector<StreamId> internal_streams_;
  // By ID, because another truncation gives the file a new Segment.
  std::set<SegmentId> truncated_;

  SegmentSums sums_;
  std::uint64_t file_changes_ = 0;
  Segments unconverted_;
  Segments unpurged_;
  Segments due_;
  // The segments with SegmentRecord::cut.
  Segments cut_;
};

}  // namespace lignum::storage
