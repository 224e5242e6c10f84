#include "storage/format/offset_set.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

OffsetSet::OffsetSet(std::vector<OffsetRange> ranges) {
  if (!std::ranges::is_sorted(ranges, {}, &OffsetRange::from)) {
    std::ranges::sort(ranges, {}, &OffsetRange::from);
  }
  std::vector<OffsetRange> merged;
  for (const OffsetRange& range : ranges) {
    if (range.from >= range.to) continue;
    if (!merged.empty() && range.from <= merged.back().to) {
      merged.back().to = std::max(merged.back().to, range.to);
    } else {
      merged.push_back(range);
    }
  }
  if (merged.empty()) return;
  merged.shrink_to_fit();
  ranges_ = std::make_shared<const std::vector<OffsetRange>>(std::move(merged));
}

std::vector<std::uint64_t> OffsetSet::encode() const {
  std::vector<std::uint64_t> numbers;
  numbers.reserve(2 * ranges().size());
  Offset end;
  for (const OffsetRange& range : ranges()) {
    numbers.push_back(range.from - end);
    numbers.push_back(range.to - range.from);
    end = range.to;
  }
  return numbers;
}

Result<OffsetSet> OffsetSet::decode(const std::vector<std::uint64_t>& numbers) {
  if (numbers.size() % 2 != 0) {
    return fail(Errc::kInvalidArgument, "the last range of offsets has no length");
  }
  std::vector<OffsetRange> ranges;
  ranges.reserve(numbers.size() / 2);
  Offset end;
  for (std::size_t i = 0; i < numbers.size(); i += 2) {
    const Offset from = end + numbers[i];
    const Offset to = from + numbers[i + 1];
    if (from < end || to <= from) {
      return fail(Errc::kInvalidArgument, "a range of offsets is empty or exceeds 64 bits");
    }
    ranges.push_back({.from = from, .to = to});
    end = to;
  }
  return OffsetSet(std::move(ranges));
}

std::span<const OffsetRange> OffsetSet::overlapping(OffsetRange range) const {
  if (range.from >= range.to) return {};
  const std::span<const OffsetRange> all = ranges();
  return {std::ranges::upper_bound(all, range.from, {}, &OffsetRange::to),
          std::ranges::lower_bound(all, range.to, {}, &OffsetRange::from)};
}

std::uint64_t OffsetSet::count_in(OffsetRange range) const {
  std::uint64_t count = 0;
  for (const OffsetRange& each : overlapping(range)) {
    count += std::min(each.to, range.to) - std::max(each.from, range.from);
  }
  return count;
}

bool OffsetSet::includes(const OffsetSet& other) const {
  return std::ranges::all_of(other.ranges(), [this](const OffsetRange& range) {
    return count_in(range) == range.to - range.from;
  });
}

OffsetSet OffsetSet::within(OffsetRange range) const {
  std::vector<OffsetRange> clipped;
  for (const OffsetRange& each : overlapping(range)) {
    clipped.push_back({.from = std::max(each.from, range.from), .to = std::min(each.to, range.to)});
  }
  return OffsetSet(std::move(clipped));
}

OffsetSet OffsetSet::with(const OffsetSet& other) const {
  std::vector<OffsetRange> both;
  both.reserve(ranges().size() + other.ranges().size());
  std::ranges::merge(ranges(), other.ranges(), std::back_inserter(both), {}, &OffsetRange::from,
                     &OffsetRange::from);
  return OffsetSet(std::move(both));
}

bool operator==(const OffsetSet& a, const OffsetSet& b) {
  return a.ranges_ == b.ranges_ || std::ranges::equal(a.ranges(), b.ranges());
}

}  // namespace lignum
