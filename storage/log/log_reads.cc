// The read methods of SegmentedLog: they locate entries on the lane and return a ReadPlan that
// reads them.

#include <algorithm>
#include <cstddef>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutant.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/log/log.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"
#include "storage/log/segmented_log.h"
#include "storage/log/tail_cache.h"

namespace lignum::storage {

namespace {

struct IndexRange {
  Index from;
  Index to;
};

struct ShardRange {
  ShardKey shard;
  ShardReadOptions options;
};

using Query = std::variant<IndexRange, ShardRange>;

// The frames that match a query in one segment.
struct Found {
  std::vector<Location> locations;
  // For a query by shard: the offsets of each location.
  std::vector<ReadTrouble::Offsets> offsets;
  // True if the segment has more matches. Then nothing from a later segment may be returned with
  // these.
  bool more = false;
};

// Each returns at least one match if there is one, and then as many as fit `bytes_max`.
Found locate(const SegmentIndex& index, const IndexRange& range, std::size_t bytes_max) {
  Found found;
  std::size_t bytes = 0;
  auto at =
      std::lower_bound(index.entries().begin(), index.entries().end(), range.from,
                       [](const IndexEntry& entry, Index wanted) { return entry.index < wanted; });
  for (; at != index.entries().end() && at->index <= range.to; ++at) {
    if (!found.locations.empty() && bytes >= bytes_max) {
      found.more = true;
      break;
    }
    bytes += at->bytes;
    found.locations.push_back({.position = at->position, .bytes = at->bytes});
  }
  return found;
}

Found locate(const SegmentIndex& index, const ShardRange& range, std::size_t bytes_max) {
  const auto list = index.shards().find(range.shard);
  if (list == index.shards().end()) return {};
  Found found;
  std::size_t bytes = 0;
  auto at = std::partition_point(
      list->second.begin(), list->second.end(),
      [&](const ShardEntry& batch) { return batch.base + batch.count <= range.options.from; });
  for (; at != list->second.end() && at->base < range.options.below; ++at) {
    if ((at->level_mask & range.options.level_mask) == 0) continue;
    if (mutant(Mutant::kFilterWantsWholeBatches) &&
        (at->level_mask & ~range.options.level_mask) != 0) {
      continue;
    }
    if (!found.locations.empty() && bytes >= bytes_max) {
      found.more = true;
      break;
    }
    bytes += at->bytes;
    found.locations.push_back({.position = at->position, .bytes = at->bytes});
    found.offsets.push_back({.from = at->base, .to = at->base + at->count});
  }
  return found;
}

// Returns the offsets that a query cannot find because the segment's footer is unreadable.
std::optional<ReadTrouble::Offsets> unfindable(const Segment& /*segment*/,
                                               const IndexRange& /*range*/) {
  return std::nullopt;
}

std::optional<ReadTrouble::Offsets> unfindable(const Segment& segment, const ShardRange& range) {
  const auto found = segment.shards().find(range.shard);
  if (found == segment.shards().end()) return std::nullopt;
  return ReadTrouble::Offsets{.from = std::max(range.options.from, found->second.first),
                              .to = found->second.end};
}

// True if the segment may contain matches.
bool touches(const Segment& segment, const IndexRange& range) {
  return range.from <= segment.record().after.id.index &&
         range.to > segment.record().before.id.index;
}

bool touches(const Segment& segment, const ShardRange& range) {
  const auto found = segment.shards().find(range.shard);
  return found != segment.shards().end() && range.options.from < found->second.end &&
         found->second.first < range.options.below;
}

class CachedPlan final : public ReadPlan {
 public:
  explicit CachedPlan(std::vector<Entry> entries) : entries_(std::move(entries)) {}
  [[nodiscard]] bool in_memory() const override { return true; }
  Result<std::vector<Entry>> run() override { return std::move(entries_); }
  [[nodiscard]] const std::optional<ReadTrouble>& trouble() const override { return trouble_; }

 private:
  std::vector<Entry> entries_;
  std::optional<ReadTrouble> trouble_;
};

// Reads matches from sealed segments, using their footers, and then the frames of the active
// segment that were located when the plan was made.
class DiskPlan final : public ReadPlan {
 public:
  DiskPlan(const Query& query, std::size_t bytes_max, std::shared_ptr<FooterCache> footers)
      : query_(query), bytes_left_(bytes_max), footers_(std::move(footers)) {}

  void add_sealed(SegmentPtr segment) { sealed_.push_back(std::move(segment)); }
  void set_active(SegmentPtr segment, Found found) {
    active_ = std::move(segment);
    found_ = std::move(found);
  }

  [[nodiscard]] bool in_memory() const override {
    return sealed_.empty() && found_.locations.empty();
  }

  Result<std::vector<Entry>> run() override {
    std::vector<Entry> entries;
    read_all(entries);
    if (trouble_ && entries.empty()) return std::unexpected(trouble_->error);
    return entries;
  }
  [[nodiscard]] const std::optional<ReadTrouble>& trouble() const override { return trouble_; }

 private:
  void read_all(std::vector<Entry>& entries) {
    for (const SegmentPtr& segment : sealed_) {
      const auto index = footers_->get(*segment);
      if (!index) {
        trouble_ = ReadTrouble{
            .error = index.error(),
            .offsets =
                std::visit([&](const auto& range) { return unfindable(*segment, range); }, query_)};
        if (is_shortage(index.error())) trouble_->offsets.reset();
        return;
      }
      const Found found = std::visit(
          [&](const auto& range) { return locate(**index, range, bytes_left_); }, query_);
      if (!read(*segment, found, entries)) return;
    }
    if (active_ != nullptr) read(*active_, found_, entries);
  }

  // Returns false if the read must end here: it is full, or the segment has more matches.
  bool read(const Segment& segment, const Found& found, std::vector<Entry>& entries) {
    if (found.locations.empty()) return true;
    if (!entries.empty() && bytes_left_ == 0) return false;
    Segment::Reading more = segment.read(found.locations, bytes_left_);
    const std::size_t count = more.entries.size();
    if (more.error) {
      // Want of descriptors says nothing of what lies there.
      const bool shortage = is_shortage(*more.error);
      trouble_ =
          ReadTrouble{.error = std::move(*more.error),
                      .offsets = shortage ? std::nullopt : unreadable(segment, found, count)};
    }
    for (std::size_t i = 0; i < count; ++i) {
      bytes_left_ -= std::min<std::size_t>(bytes_left_, found.locations[i].bytes);
      entries.push_back(std::move(more.entries[i]));
    }
    return count == found.locations.size() && !found.more;
  }

  // Returns the offsets from location `first`, which cannot be read, to the next readable one. So a
  // reader can skip them in one step.
  static std::optional<ReadTrouble::Offsets> unreadable(const Segment& segment, const Found& found,
                                                        std::size_t first) {
    if (found.offsets.empty()) return std::nullopt;
    ReadTrouble::Offsets offsets = found.offsets[first];
    const std::span<const Location> locations = found.locations;
    for (std::size_t next = first + 1; next < locations.size(); ++next) {
      if (!segment.read(locations.subspan(next, 1), 1).error) break;
      offsets.to = found.offsets[next].to;
    }
    return offsets;
  }

  Query query_;
  std::size_t bytes_left_;
  std::shared_ptr<FooterCache> footers_;
  std::vector<SegmentPtr> sealed_;
  SegmentPtr active_;
  Found found_;
  std::optional<ReadTrouble> trouble_;
};

template <class Range>
std::unique_ptr<ReadPlan> plan_of(const Range& range, std::size_t bytes_max,
                                  const std::vector<SegmentPtr>& segments,
                                  const SegmentIndex& active,
                                  const std::shared_ptr<FooterCache>& footers) {
  auto plan = std::make_unique<DiskPlan>(range, bytes_max, footers);
  for (const SegmentPtr& segment : segments) {
    if (segment->record().sealed && touches(*segment, range)) plan->add_sealed(segment);
  }
  plan->set_active(segments.back(), locate(active, range, bytes_max));
  return plan;
}

}  // namespace

Index SegmentedLog::first_index() const {
  // The first index after the newest hole.
  Index first = segments_.back()->record().before.id.index.next();
  for (auto at = std::next(segments_.rbegin()); at != segments_.rend(); ++at) {
    const SegmentRecord& record = (*at)->record();
    if (record.after.id.index.next() != first || record.holes) break;
    first = record.before.id.index.next();
  }
  return first;
}

std::optional<LogId> SegmentedLog::id_at(Index index) const {
  if (index > mark_.id.index || index.next() < first_index()) return std::nullopt;
  // Find the last segment that begins at or before `index`.
  const auto after = std::partition_point(
      segments_.begin(), segments_.end(),
      [index](const SegmentPtr& segment) { return segment->record().before.id.index < index; });
  // The next segment's record names this entry even if the entry itself was removed by the cleaner.
  if (after != segments_.end() && (*after)->record().before.id.index == index) {
    return (*after)->record().before.id;
  }
  CHECK(after != segments_.begin());
  const SegmentPtr& segment = *std::prev(after);
  std::optional<Term> term;
  if (!segment->record().sealed) {
    term = active_index_.term_at(index);
  } else if (const auto sealed = index_of(segment)) {
    term = sealed->term_at(index);
  }
  if (!term) return std::nullopt;
  return LogId{.term = *term, .index = index};
}

std::unique_ptr<ReadPlan> SegmentedLog::read(Index from, Index to, std::size_t bytes_max) {
  CHECK(from >= first_index());
  if (buggify(Buggify::kStorageShortRead)) bytes_max = 1;
  // Staged entries are not in the file yet.
  return plan_of(IndexRange{.from = from, .to = std::min(to, durable_)}, bytes_max, segments_,
                 active_index_, footers_);
}

std::unique_ptr<ReadPlan> SegmentedLog::read_shard(ShardKey shard,
                                                   const ShardReadOptions& options) {
  if (auto cached = cache_.read(shard, options)) {
    return std::make_unique<CachedPlan>(std::move(*cached));
  }
  return plan_of(ShardRange{.shard = shard, .options = options}, options.bytes_max, segments_,
                 active_index_, footers_);
}

std::shared_ptr<const SegmentIndex> SegmentedLog::index_of(const SegmentPtr& segment) const {
  auto index = footers_->get(*segment);
  return index ? *index : nullptr;
}

std::optional<Offset> SegmentedLog::find_time(ShardKey shard, TimeUs time) const {
  const auto first_since = [time](const std::vector<ShardEntry>& batches) -> std::optional<Offset> {
    const auto at =
        std::partition_point(batches.begin(), batches.end(), [time](const ShardEntry& batch) {
          return batch.append_time < time ||
                 (mutant(Mutant::kTimeSearchPassesByEqual) && batch.append_time == time);
        });
    return at == batches.end() ? std::nullopt : std::optional(at->base);
  };
  for (const SegmentPtr& segment : segments_) {
    const auto summary = segment->shards().find(shard);
    if (!segment->record().sealed || summary == segment->shards().end() ||
        summary->second.last_time < time ||
        (mutant(Mutant::kTimeSearchPassesByASegment) && summary->second.last_time == time)) {
      continue;
    }
    const auto index = index_of(segment);
    // If the footer is damaged, start at the segment's first offset: too early rather than too
    // late. Reading the shard reports the damage.
    const auto batches = index == nullptr ? nullptr : index->find(shard);
    return batches == nullptr ? summary->second.first : first_since(*batches);
  }
  const auto active = active_index_.shards().find(shard);
  return active == active_index_.shards().end() ? std::nullopt : first_since(active->second);
}

std::optional<TimeUs> SegmentedLog::append_time_at(ShardKey shard, Offset offset) const {
  const auto time_in = [offset](const std::vector<ShardEntry>* batches) -> std::optional<TimeUs> {
    if (batches == nullptr) return std::nullopt;
    const auto after =
        std::partition_point(batches->begin(), batches->end(),
                             [offset](const ShardEntry& batch) { return batch.base <= offset; });
    if (after == batches->begin()) return std::nullopt;
    const ShardEntry& batch = *std::prev(after);
    return offset < batch.base + batch.count ? std::optional(batch.append_time) : std::nullopt;
  };
  for (const SegmentPtr& segment : segments_) {
    const auto summary = segment->shards().find(shard);
    if (!segment->record().sealed || summary == segment->shards().end() ||
        offset < summary->second.first || offset >= summary->second.end) {
      continue;
    }
    const auto index = index_of(segment);
    return index == nullptr ? std::nullopt : time_in(index->find(shard));
  }
  return time_in(active_index_.find(shard));
}

Index SegmentedLog::index_at(TimeUs time) const {
  for (const SegmentPtr& segment : segments_) {
    const SegmentRecord& record = segment->record();
    if (record.sealed && record.after.append_time <= time) continue;
    if (!record.sealed) return active_index_.first_after(time).value_or(mark_.id.index.next());
    const auto index = index_of(segment);
    if (index == nullptr) return record.before.id.index.next();
    if (const auto first = index->first_after(time)) return *first;
  }
  return mark_.id.index.next();
}

}  // namespace lignum::storage
