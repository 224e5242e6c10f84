#pragma once

// What SegmentTotals (segment_totals.h) stores in each sealed segment of a log.

#include <cstdint>
#include <map>

#include "raft/base/types.h"
#include "storage/log/log_accounting.h"

namespace lignum::storage {

// The figures of one segment, or of all.
struct SegmentSums {
  // As in LogUsage.
  std::uint64_t bytes = 0;
  std::uint64_t live_bytes = 0;
  std::uint64_t wasteful_segments = 0;
  std::uint64_t disk_bytes = 0;
  std::uint64_t search_index_bytes = 0;
  std::uint64_t memory_bytes = 0;
  SpaceAccounts accounts{};
  // An upper bound for the disk space of the internal streams (LogAccounting::overhead_bytes()).
  std::uint64_t internal_bytes = 0;
  // The segments with entries that were dead at the last LogCleaning::purge_dead().
  std::uint64_t segments_with_dead = 0;

  friend bool operator==(const SegmentSums&, const SegmentSums&) = default;
};

struct SegmentTally {
  // The sizes of some batches, before compression.
  //
  // Exact figures would require the footer. If the live bytes were too high, records that fit could
  // be evicted, whereas too low a figure only brings a rewrite forward, after which it is exact. So
  // live() is a lower bound, which is 0 only if the segment has no live batch.
  struct Measures {
    std::uint64_t all = 0;
    // Below the latest start offsets, and below those on which the cleaner may act.
    std::uint64_t dead = 0;
    std::uint64_t cleanable = 0;
    // A lower bound for those that were dead at the last LogCleaning::purge_dead().
    std::uint64_t dead_to_purge = 0;
    // A lower bound for those that are not the copy of a running compaction.
    std::uint64_t permanent = 0;
    // Those of the internal streams.
    std::uint64_t internal = 0;
    // True if the segment may have records that are erased but are not placeholders yet.
    bool has_unchecked_erasures = false;

    [[nodiscard]] std::uint64_t live() const { return all - dead; }
    [[nodiscard]] std::uint64_t uncleanable() const { return all - cleanable; }
    friend bool operator==(const Measures&, const Measures&) = default;
  };
  // What the segment currently contributes to the sums, and which lists have it.
  struct Share {
    SegmentSums sums{};
    bool unconverted = false;
    bool unpurged = false;
    bool due = false;
    bool cut = false;

    friend bool operator==(const Share&, const Share&) = default;
  };

  // True while `share` lags behind `measures`.
  bool changed = false;
  Measures measures{};
  Share share{};
  // For each shard: how many of its offsets were erased when they were last found to be
  // placeholders. The sets only grow, so an equal number means equal offsets. This is not stored,
  // because a repair or a snapshot can bring the records back (invariant E3).
  std::map<ShardKey, std::uint64_t> checked{};
};

}  // namespace lignum::storage
