#include "storage/log/segment_list.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/types.h"
#include "storage/format/segment_index.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/shard_parts.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

namespace {

void add_parts(std::map<ShardKey, ShardParts>& shards, Segment& segment) {
  for (const ShardSummary& summary : segment.shards().all())
    shards.try_emplace(summary.shard, summary.shard).first->second.push_back(segment, summary);
}

}  // namespace

const ShardParts& SegmentList::parts_of(ShardKey shard) const {
  const auto found = shards_.find(shard);
  return found == shards_.end() ? no_parts_ : found->second;
}

std::size_t SegmentList::count_before(Index index) const {
  const auto found = std::ranges::partition_point(segments_, [index](const SegmentPtr& segment) {
    return segment->record().before.id.index < index;
  });
  return static_cast<std::size_t>(found - segments_.begin());
}

std::size_t SegmentList::position_of(const SegmentRecord& record) const {
  // Several segments begin at the same index if all but the last of them are empty.
  const Index before = record.before.id.index;
  for (std::size_t at = count_before(before);
       at < size() && segments_[at]->record().before.id.index == before; ++at) {
    if (segments_[at]->id() == record.id) return at;
  }
  return size();
}

SegmentPtr SegmentList::find(const SegmentRecord& record) const {
  const std::size_t position = position_of(record);
  return position == size() ? nullptr : segments_[position];
}

SegmentList::Reach SegmentList::reach(Index after, Index to, std::size_t bytes_max) const {
  const std::span<const SegmentPtr> rest(
      std::ranges::partition_point(
          sealed(),
          [after](const SegmentPtr& segment) { return segment->record().after.id.index <= after; }),
      sealed().end());
  // The read may begin at the very end of the first segment, so that one does not count.
  std::uint64_t bytes = 0;
  for (std::size_t count = 1; count < rest.size(); ++count) {
    const SegmentRecord& next = rest[count]->record();
    if (next.before.id.index > to) return {.sealed = rest.first(count), .to = to};
    bytes += rest[count]->entry_bytes();
    if (bytes > 0 && bytes >= bytes_max)
      return {.sealed = rest.first(count + 1), .to = std::min(to, next.after.id.index)};
  }
  return {.sealed = rest, .to = to};
}

void SegmentList::append(SegmentPtr segment) {
  segment->report_losses_to(search_index_lost_);
  segments_.push_back(std::move(segment));
  if (follows_hole(size() - 1)) first_index_ = active()->record().before.id.index.next();
  if (!active()->record().sealed) return;
  add_parts(shards_, *active());
  observer_->on_added(*active());
}

void SegmentList::seal_active(const SegmentRecord& record,
                              std::shared_ptr<const SegmentIndex> index) {
  active()->seal(record, std::move(index));
  add_parts(shards_, *active());
  observer_->on_added(*active());
}

std::vector<SegmentPtr> SegmentList::remove_from(std::size_t position) {
  const std::span<const SegmentPtr> suffix = all().subspan(position);
  std::vector<SegmentPtr> removed(suffix.begin(), suffix.end());
  std::set<ShardKey> changed;
  for (const SegmentPtr& segment : removed) {
    if (!segment->record().sealed) continue;
    observer_->on_removed(*segment);
    for (const ShardSummary& summary : segment->shards().all()) {
      shards_.at(summary.shard).pop_back();
      changed.insert(summary.shard);
    }
  }
  segments_.resize(position);
  finish_changes(changed);
  if (!removed.empty() && first_index_ > removed.front()->record().before.id.index)
    first_index_ = find_first_index();
  return removed;
}

void SegmentList::remove(std::span<const SegmentPtr> removed) {
  std::vector<std::size_t> positions;
  std::set<ShardKey> changed;
  for (const SegmentPtr& segment : removed) {
    positions.push_back(position_of(segment->record()));
    CHECK(positions.back() + 1 < size());
    observer_->on_removed(*segment);
    for (const ShardSummary& summary : segment->shards().all()) {
      shards_.at(summary.shard).remove(*segment, summary.end);
      changed.insert(summary.shard);
    }
  }
  finish_changes(changed);
  for (const std::size_t position : positions) segments_[position] = nullptr;
  std::erase(segments_, nullptr);
  for (std::size_t i = 0; i < positions.size(); ++i) note_hole_before(positions[i] - i);
}

void SegmentList::replace(std::span<const SegmentPtr> originals, const SegmentPtr& copy) {
  const std::size_t position = position_of(originals.front()->record());
  CHECK(position + originals.size() < size());
  CHECK(std::ranges::equal(originals, all().subspan(position, originals.size())));
  std::set<ShardKey> changed;
  for (const SegmentPtr& original : std::views::reverse(originals)) {
    observer_->on_removed(*original);
    for (const ShardSummary& summary : original->shards().all()) {
      ShardParts& parts = shards_.at(summary.shard);
      // The copy takes the place of the shard's last part, which ends at the same offset.
      const bool is_last = changed.insert(summary.shard).second;
      if (const auto copied = is_last ? copy->shards().find(summary.shard) : std::nullopt) {
        parts.replace(*original, summary.end, *copy, *copied);
      } else {
        parts.remove(*original, summary.end);
      }
    }
  }
  finish_changes(changed);
  copy->report_losses_to(search_index_lost_);
  const auto first = segments_.begin() + static_cast<std::ptrdiff_t>(position);
  *first = copy;
  segments_.erase(first + 1, first + std::ssize(originals));
  note_hole_before(position + 1);
  observer_->on_added(*copy);
}

void SegmentList::finish_changes(const std::set<ShardKey>& shards) {
  for (const ShardKey shard : shards) {
    ShardParts& parts = shards_.at(shard);
    parts.finish_changes();
    if (parts.empty()) shards_.erase(shard);
  }
}

bool SegmentList::follows_hole(std::size_t position) const {
  if (position == 0) return true;
  const SegmentRecord& previous = segments_[position - 1]->record();
  return previous.holes || previous.after.id.index != segments_[position]->record().before.id.index;
}

void SegmentList::note_hole_before(std::size_t position) {
  if (!follows_hole(position)) return;
  first_index_ = std::max(first_index_, segments_[position]->record().before.id.index.next());
}

Index SegmentList::find_first_index() const {
  if (segments_.empty()) return {};
  std::size_t position = size() - 1;
  while (!follows_hole(position)) --position;
  return segments_[position]->record().before.id.index.next();
}

void SegmentList::audit() const {
  CHECK(first_index_ == find_first_index());
  std::map<ShardKey, ShardParts> expected;
  for (const SegmentPtr& segment : sealed()) add_parts(expected, *segment);
  CHECK(expected.size() == shards_.size());
  for (const auto& [shard, parts] : expected) CHECK(parts.is_equal(parts_of(shard)));
}

}  // namespace lignum::storage
