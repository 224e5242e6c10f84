#pragma once

// What a log keeps in memory about each shard of a sealed segment, so that most lookups need no
// footer.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <span>
#include <utility>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/segment_index.h"

namespace lignum::storage {

// A size that is known only approximately. The true value is between `least` and `most`.
struct ByteEstimate {
  std::uint64_t least = 0;
  std::uint64_t likely = 0;
  std::uint64_t most = 0;
};

// True unless a batch begins below the end of the previous one (LogReader::reuses_offsets()).
[[nodiscard]] bool offsets_ascend(std::span<const ShardEntry> batches);

// The batches of one shard in one segment. Borrows from the ShardSummaries that returned it.
struct ShardSummary {
  ShardKey shard;
  Offset first;
  Offset end;  // one past the last
  std::uint64_t bytes = 0;
  // When the leader accepted the first and the last batch.
  WallTime first_time{};
  WallTime last_time{};
  // See offsets_ascend().
  bool ascends = true;
  // Some of the batches, encoded, and the largest error, in bytes, of an interpolation between two
  // of them.
  Bytes samples;
  std::uint32_t error = 0;

  // Returns the size of the batches that end at or below `offset`. The bounds differ by at most
  // 1/256 of the segment, and they are equal if none or all of the batches count.
  [[nodiscard]] ByteEstimate bytes_below(Offset offset) const;
};

// The summaries of all shards of a segment, ordered by shard. A large node holds tens of millions
// of summaries, so they are stored as varints and decoded on access. Immutable and thread-safe.
// Copies share their bytes.
class ShardSummaries {
 public:
  ShardSummaries() = default;
  // `entry_bytes` is the total size of the entries in `index`.
  ShardSummaries(const SegmentIndex& index, std::uint64_t entry_bytes);

  // `encoded` must be the result of encoded(), from this version of the code.
  explicit ShardSummaries(Payload encoded) : encoded_(std::move(encoded)) {}

  [[nodiscard]] const Payload& encoded() const { return encoded_; }
  [[nodiscard]] std::size_t size() const;
  [[nodiscard]] bool empty() const { return encoded_.empty(); }
  [[nodiscard]] ShardSummary operator[](std::size_t number) const;
  [[nodiscard]] auto all() const {
    return std::views::iota(std::size_t{0}, size()) |
           std::views::transform([this](std::size_t number) { return (*this)[number]; });
  }
  // Returns nullopt if the segment has no batch of the shard.
  [[nodiscard]] std::optional<ShardSummary> find(ShardKey shard) const;
  // Returns the total size of the stream's batches.
  [[nodiscard]] std::uint64_t bytes_of(StreamId stream) const;

 private:
  // Returns the number of the first summary whose shard is not below `shard`.
  [[nodiscard]] std::size_t lower_bound(ShardKey shard) const;
  // Returns the bytes of one summary.
  [[nodiscard]] Bytes bytes_at(std::size_t number) const;

  // The time to which all others are relative (8 bytes), the position of each summary and the end
  // of the last (4 bytes each), and the summaries. Empty if there are none.
  Payload encoded_;
};

}  // namespace lignum::storage
