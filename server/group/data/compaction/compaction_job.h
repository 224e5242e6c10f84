#pragma once

// The computation of one compaction of a shard (docs/design/0046-compaction.md), without I/O. It
// takes two passes, like Kafka's log cleaner. The scan maps each key of the dirty records, those
// that were not compacted before, to its last offset. The copy then reads the shard from its start,
// and collects the records that remain in chunks (storage/format/compacted_chunk.h).

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/compaction_state.h"
#include "storage/format/compacted_chunk.h"

namespace lignum::server {

// Maps the 128-bit hashes of keys to offsets. Uses open addressing, with 24 bytes for each slot.
class KeyOffsetMap {
 public:
  void put(const Hash128& key, Offset offset);
  [[nodiscard]] std::optional<Offset> find(const Hash128& key) const;
  [[nodiscard]] std::size_t size() const { return size_; }

 private:
  struct Slot {
    Hash128 key;
    // The offset plus one; 0 in an empty slot.
    std::uint64_t end = 0;
  };

  // The slot that has the key, or the empty one in which it belongs.
  [[nodiscard]] std::size_t index_of(const Hash128& key) const;

  // A power of two, and at most three quarters full.
  std::vector<Slot> slots_ = std::vector<Slot>(16);
  std::size_t size_ = 0;
};

// Used by one thread at a time. In both passes, the caller reads batches from position() on.
class CompactionJob {
 public:
  // So many keys take 48 MiB.
  static constexpr std::size_t kKeysMax = 1'500'000;

  struct Options {
    // The dirty offsets to compact. `range.below` is the end of a batch. `range.last_append` is
    // used if there are none.
    Offset dirty_from;
    CompactedRange range;
    // The scan shortens the range to about this many keys. Unset if the range is already fixed.
    std::optional<std::size_t> keys_max = kKeysMax;
    std::size_t chunk_bytes = ChunkBuilder::kBytesTarget;
  };

  explicit CompactionJob(const Options& options)
      : range_(options.range),
        keys_max_(options.keys_max),
        chunk_bytes_(options.chunk_bytes),
        position_(options.dirty_from) {}

  [[nodiscard]] std::size_t chunk_bytes() const { return chunk_bytes_; }
  [[nodiscard]] Offset position() const { return position_; }
  // True if the current pass is complete.
  [[nodiscard]] bool at_end() const { return position_ >= range_.below; }
  // Final once the scan is complete.
  [[nodiscard]] const CompactedRange& range() const { return range_; }
  // True if the scan has stopped at Options::keys_max.
  [[nodiscard]] bool shortened() const { return shortened_; }

  // Fails if a batch cannot be decoded.
  [[nodiscard]] Result<void> scan(std::span<const Entry> batches);

  // Begins the second pass at `from`. It removes the tombstones below `tombstones_below`.
  void begin_copy(Offset from, Offset tombstones_below);
  [[nodiscard]] bool copying() const { return builder_.has_value(); }

  struct Copied {
    // The chunks that are complete now.
    std::vector<CompactedChunk> chunks;
    std::uint64_t removed_records = 0;
  };
  // Fails like compact_batch().
  [[nodiscard]] Result<Copied> copy(std::span<const Entry> batches);

 private:
  [[nodiscard]] bool retains(const KeyedRecord& record) const;

  CompactedRange range_;
  const std::optional<std::size_t> keys_max_;
  const std::size_t chunk_bytes_;
  Offset position_;
  bool shortened_ = false;
  KeyOffsetMap newest_;
  Offset tombstones_below_;
  std::optional<ChunkBuilder> builder_;
};

}  // namespace lignum::server
