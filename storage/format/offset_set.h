#pragma once

// A set of record offsets in one shard, stored as ranges. It holds the offsets of erased records
// (record_erasure.h).

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

// The offsets [from, to).
struct OffsetRange {
  Offset from;
  Offset to;
  friend bool operator==(const OffsetRange&, const OffsetRange&) = default;
};

// An immutable value. Copies share their ranges, so they are cheap and may be used on any thread.
class OffsetSet {
 public:
  OffsetSet() = default;
  // The ranges may be empty, overlap, and be in any order.
  explicit OffsetSet(std::vector<OffsetRange> ranges);

  // Returns two numbers for each range: its distance from the end of the previous range (or from
  // 0), and its length.
  [[nodiscard]] std::vector<std::uint64_t> encode() const;
  // Fails with kInvalidArgument if a number is missing, a range is empty, or an offset overflows.
  [[nodiscard]] static Result<OffsetSet> decode(const std::vector<std::uint64_t>& numbers);

  // Ascending, not empty and not adjacent. Valid as long as this object is unchanged.
  [[nodiscard]] std::span<const OffsetRange> ranges() const {
    return ranges_ ? std::span<const OffsetRange>(*ranges_) : std::span<const OffsetRange>();
  }
  [[nodiscard]] bool empty() const { return ranges_ == nullptr; }
  // The offset after the highest one; 0 if the set is empty.
  [[nodiscard]] Offset end_offset() const { return empty() ? Offset() : ranges_->back().to; }

  // True if the set has an offset of `range`. Takes logarithmic time.
  [[nodiscard]] bool overlaps(OffsetRange range) const { return !overlapping(range).empty(); }
  // Returns how many offsets of `range` the set has.
  [[nodiscard]] std::uint64_t count_in(OffsetRange range) const;
  // True if the set has every offset of `other`.
  [[nodiscard]] bool includes(const OffsetSet& other) const;
  // Returns the offsets that lie in `range`.
  [[nodiscard]] OffsetSet within(OffsetRange range) const;
  // Returns the union.
  [[nodiscard]] OffsetSet with(const OffsetSet& other) const;

  friend bool operator==(const OffsetSet& a, const OffsetSet& b);

 private:
  [[nodiscard]] std::span<const OffsetRange> overlapping(OffsetRange range) const;

  // Null if the set is empty.
  std::shared_ptr<const std::vector<OffsetRange>> ranges_;
};

}  // namespace lignum
