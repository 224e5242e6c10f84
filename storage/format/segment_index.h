#pragma once

// The index of one segment (log file), with which reads find an entry by Raft index or by the
// offset in a shard. The index of the active segment, which is being appended to, is in memory. A
// sealed segment's index is stored in a footer at the end of the file and loaded on demand.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::storage {

// One entry of a segment.
struct IndexEntry {
  Index index;
  std::uint32_t position = 0;  // of its frame
  std::uint32_t bytes = 0;     // of its frame
};

// One batch of a shard: `count` records from offset `base`, in the frame of `bytes` at `position`.
struct ShardEntry {
  Offset base;
  std::uint32_t count = 0;
  std::uint32_t position = 0;
  std::uint32_t bytes = 0;
  // One bit for each log level that occurs in the batch (level_bit()).
  std::uint32_t level_mask = 0;
  // When the leader accepted the batch.
  WallTime append_time{};
};

// Consecutive entries with the same term, from `first` to the start of the next run.
struct TermRun {
  Index first;
  Term term;
};

// Returns nullopt if `index` precedes the first run.
[[nodiscard]] std::optional<Term> term_in(std::span<const TermRun> runs, Index index);

class SegmentIndex {
 public:
  // Adds the next entry, whose frame of `bytes` begins at `position`.
  void add(const EntryHeader& header, std::uint32_t position, std::uint32_t bytes);
  // Removes entries above `last`.
  void truncate_after(Index last);

  // Sorted by index, with gaps where the cleaner removed entries.
  [[nodiscard]] const std::vector<IndexEntry>& entries() const { return entries_; }
  // Ascending by offset.
  [[nodiscard]] const std::map<ShardKey, std::vector<ShardEntry>>& shards() const {
    return shards_;
  }
  // Returns null if the segment has no batches of `shard`.
  [[nodiscard]] const std::vector<ShardEntry>* find(ShardKey shard) const {
    const auto found = shards_.find(shard);
    return found == shards_.end() ? nullptr : &found->second;
  }
  [[nodiscard]] const std::vector<TermRun>& terms() const { return terms_; }
  // The first batch appended after `time`.
  [[nodiscard]] std::optional<Index> first_after(WallTime time) const;

  // Bytes of encode()'s result, for planning.
  [[nodiscard]] std::size_t encoded_bytes() const;
  // Encodes the footer, which includes checksums and identifies its group and segment.
  [[nodiscard]] std::vector<std::byte> encode(GroupIncarnation group, SegmentId segment) const;
  // Returns kCorrupt if any checksum or bound is invalid.
  [[nodiscard]] static Result<SegmentIndex> decode(Bytes bytes, GroupIncarnation group,
                                                   SegmentId segment);

 private:
  std::vector<IndexEntry> entries_;
  std::vector<TermRun> terms_;
  std::map<ShardKey, std::vector<ShardEntry>> shards_;
  std::size_t shard_entries_ = 0;
};

}  // namespace lignum::storage
