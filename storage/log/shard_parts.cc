#include "storage/log/shard_parts.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_reader.h"
#include "storage/log/segment.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

namespace {

// Returns the first number of `range` for which `is_before` is false, or else range.to.
std::size_t partition_point(ShardParts::Range range, const auto& is_before) {
  while (range.from < range.to) {
    const std::size_t middle = range.from + (range.to - range.from) / 2;
    if (is_before(middle)) {
      range.from = middle + 1;
    } else {
      range.to = middle;
    }
  }
  return range.from;
}

}  // namespace

ShardSummary ShardParts::summary(std::size_t number) const {
  const std::optional<ShardSummary> found = segment(number).shards().find(shard_);
  CHECK(found.has_value());
  return *found;
}

ByteEstimate ShardParts::bytes_below(std::size_t number, Offset offset) const {
  if (offset >= end(number)) {
    const std::uint64_t all = bytes({.from = number, .to = number + 1});
    return {.least = all, .likely = all, .most = all};
  }
  if (offset == Offset() || (ascends_ && number > 0 && offset <= end(number - 1))) return {};
  return summary(number).bytes_below(offset);
}

std::size_t ShardParts::count_below(Offset offset) const {
  return partition_point({.to = size()}, [&](std::size_t at) { return end(at) < offset; });
}

std::size_t ShardParts::count_through(Offset offset) const {
  return partition_point({.to = size()}, [&](std::size_t at) { return end(at) <= offset; });
}

ShardParts::Range ShardParts::overlapping(OffsetRange offsets) const {
  if (!ascends_) return {.to = size()};
  const std::size_t from = count_through(offsets.from);
  return {.from = from, .to = std::min(size(), std::max(from, count_below(offsets.to)) + 1)};
}

// Append times never decrease, whatever the offsets do.
std::size_t ShardParts::first_since(WallTime time) const {
  return partition_point({.to = size()},
                         [&](std::size_t at) { return summary(at).last_time < time; });
}

std::optional<Offset> ShardParts::middle_segment_end(OffsetRange offsets) const {
  const std::size_t from = count_below(offsets.from);
  const std::size_t to = count_below(offsets.to);
  if (!ascends_ || from >= to) return std::nullopt;
  return end(from + (to - from) / 2);
}

std::vector<SegmentEnd> ShardParts::split(OffsetRange offsets, std::uint64_t bytes_min,
                                          std::uint64_t count_max) const {
  Range rest{.from = count_through(offsets.from), .to = count_below(offsets.to)};
  if (!ascends_ || rest.from >= rest.to) return {};
  bytes_min = std::max(bytes_min, bytes(rest) / count_max + 1);
  std::vector<SegmentEnd> ends;
  while (bytes(rest) >= bytes_min) {
    const std::size_t last = partition_point(
        rest, [&](std::size_t at) { return bytes({.from = rest.from, .to = at + 1}) < bytes_min; });
    ends.push_back({.end = end(last), .last_append = summary(last).last_time});
    rest.from = last + 1;
  }
  return ends;
}

void ShardParts::push_back(Segment& segment, const ShardSummary& summary) {
  ascends_ = ascends_ && summary.ascends && (empty() || parts_.back().end <= summary.first);
  parts_.push_back(
      {.segment = &segment, .end = summary.end, .sum = bytes_before(size()) + summary.bytes});
}

void ShardParts::pop_back() { parts_.pop_back(); }

std::size_t ShardParts::number_of(const Segment& segment, Offset end) const {
  std::size_t number = ascends_ ? count_below(end) : 0;
  while (number < size() && parts_[number].segment != &segment) ++number;
  CHECK(number < size());
  return number;
}

void ShardParts::replace(const Segment& original, Offset end, Segment& copy,
                         const ShardSummary& summary) {
  const std::size_t number = number_of(original, end);
  // The difference wraps around if placeholders are larger than the erased records, and so do the
  // sums.
  const std::uint64_t saved = bytes({.from = number, .to = number + 1}) - summary.bytes;
  parts_[number].segment = &copy;
  parts_[number].end = summary.end;
  if (saved == 0) return;
  // The cleaner mostly works near the start of a shard, so the earlier sums are the fewer ones.
  first_sum_ += saved;
  for (std::size_t at = 0; at < number; ++at) parts_[at].sum += saved;
}

void ShardParts::remove(const Segment& segment, Offset end) {
  const std::size_t number = number_of(segment, end);
  parts_[number].segment = nullptr;
  marked_below_ = std::max(marked_below_, number + 1);
}

void ShardParts::finish_changes() {
  // The remaining parts move toward the back, so that the later ones keep their place and sums.
  std::size_t first_kept = marked_below_;
  std::uint64_t removed_bytes = 0;
  for (std::size_t at = std::exchange(marked_below_, 0); at-- > 0;) {
    Part part = parts_[at];
    if (part.segment == nullptr) {
      removed_bytes += bytes({.from = at, .to = at + 1});
      continue;
    }
    part.sum += removed_bytes;
    parts_[--first_kept] = part;
  }
  first_sum_ += removed_bytes;
  parts_.erase(parts_.begin(), std::next(parts_.begin(), static_cast<std::ptrdiff_t>(first_kept)));
  if (ascends_) return;
  // The batches of the shard's earlier life may be gone now.
  ascends_ = true;
  for (std::size_t at = 0; at < size() && ascends_; ++at) {
    const ShardSummary part = summary(at);
    ascends_ = part.ascends && (at == 0 || end(at - 1) <= part.first);
  }
}

bool ShardParts::is_equal(const ShardParts& other) const {
  return ascends_ == other.ascends_ &&
         std::ranges::equal(parts_, other.parts_, [&](const Part& ours, const Part& theirs) {
           return ours.segment == theirs.segment && ours.end == theirs.end &&
                  ours.sum - first_sum_ == theirs.sum - other.first_sum_;
         });
}

}  // namespace lignum::storage
