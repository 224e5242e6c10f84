#pragma once

// The index of a log by shard. A part is what one sealed segment has of one shard.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_reader.h"
#include "storage/log/segment.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

// The parts of one shard in log order, with the running sum of their sizes. Lookups by offset and
// sizes of ranges are binary searches. They are linear only if the shard was dropped and opened
// again, so that its offsets do not ascend.
//
// Owned by a SegmentList, which keeps the segments alive. Used only on the log's reactor thread.
class ShardParts {
 public:
  // The parts with the numbers [from, to). Numbers are valid until the next change.
  struct Range {
    std::size_t from = 0;
    std::size_t to = 0;
  };

  explicit ShardParts(ShardKey shard) : shard_(shard) {}

  [[nodiscard]] std::size_t size() const { return parts_.size(); }
  [[nodiscard]] bool empty() const { return parts_.empty(); }
  // The memory that one part takes.
  [[nodiscard]] static constexpr std::size_t part_bytes() { return sizeof(Part); }
  // False if a batch begins below the end of an earlier one.
  [[nodiscard]] bool ascends() const { return ascends_; }
  [[nodiscard]] Segment& segment(std::size_t number) const { return *parts_[number].segment; }
  [[nodiscard]] ShardSummary summary(std::size_t number) const;
  // The offset after the last batch of the part.
  [[nodiscard]] Offset end(std::size_t number) const { return parts_[number].end; }
  [[nodiscard]] std::uint64_t bytes(Range range) const {
    return bytes_before(range.to) - bytes_before(range.from);
  }
  // Equals summary(number).bytes_below(offset), but needs the summary only inside the part.
  [[nodiscard]] ByteEstimate bytes_below(std::size_t number, Offset offset) const;

  // Calls `visit` with the segment and the size of each part of `range`, until it returns false.
  // Returns the number of that part, or else range.to. This is far faster than access by number.
  std::size_t visit_while(Range range, const auto& visit) const {
    std::uint64_t sum = bytes_before(range.from);
    auto part = parts_.begin() + static_cast<std::ptrdiff_t>(range.from);
    while (range.from < range.to && visit(*part->segment, part->sum - sum)) {
      sum = part++->sum;
      ++range.from;
    }
    return range.from;
  }

  // Returns a range that includes every part with one of the `offsets`. If the offsets of the shard
  // ascend, at most its last part has none of them.
  [[nodiscard]] Range overlapping(OffsetRange offsets) const;
  // Returns the first part with a batch that was appended at or after `time`, or else size().
  [[nodiscard]] std::size_t first_since(WallTime time) const;
  // log.h has the contracts of these two.
  [[nodiscard]] std::optional<Offset> middle_segment_end(OffsetRange offsets) const;
  [[nodiscard]] std::vector<SegmentEnd> split(OffsetRange offsets, std::uint64_t bytes_min,
                                              std::uint64_t count_max) const;

  // Add and remove the newest part.
  void push_back(Segment& segment, const ShardSummary& summary);
  void pop_back();
  // Moves the part of `original`, which ends at `end`, to a copy of that segment.
  void replace(const Segment& original, Offset end, Segment& copy, const ShardSummary& summary);
  // Marks the part of `segment`, which ends at `end`, for removal.
  void remove(const Segment& segment, Offset end);
  // Must follow pop_back(), replace() and remove() before the next lookup. One call serves any
  // number of them, and takes time in proportion to the parts before the newest removed one.
  void finish_changes();

  // Compares the segments, ends and sizes of the parts.
  [[nodiscard]] bool is_equal(const ShardParts& other) const;

 private:
  struct Part {
    // Null between remove() and finish_changes().
    Segment* segment = nullptr;
    Offset end;
    // The running sum including this part. Only differences of sums have a meaning, which lets the
    // oldest parts leave without a change to the others.
    std::uint64_t sum = 0;
  };

  [[nodiscard]] std::uint64_t bytes_before(std::size_t number) const {
    return number == 0 ? first_sum_ : parts_[number - 1].sum;
  }
  // Return the number of parts that end below `offset`, and at or below it. Offsets must ascend.
  [[nodiscard]] std::size_t count_below(Offset offset) const;
  [[nodiscard]] std::size_t count_through(Offset offset) const;
  [[nodiscard]] std::size_t number_of(const Segment& segment, Offset end) const;

  ShardKey shard_;
  std::deque<Part> parts_;
  // The running sum before the first part.
  std::uint64_t first_sum_ = 0;
  // The parts that are marked for removal have numbers below this one.
  std::size_t marked_below_ = 0;
  bool ascends_ = true;
};

}  // namespace lignum::storage
