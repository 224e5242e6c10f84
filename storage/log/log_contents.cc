#include "storage/log/log_contents.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <deque>
#include <expected>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"
#include "storage/log/read_plan.h"
#include "storage/log/retained_entry_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segment_list.h"
#include "storage/log/segment_transfer.h"
#include "storage/log/shard_parts.h"
#include "storage/log/shard_summaries.h"
#include "storage/log/transferable_log.h"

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
  std::vector<ReadError::Offsets> offsets;
  // True if the segment has more matches. Then nothing from a later segment may be returned with
  // these.
  bool more = false;
  // For a query with a level mask: the consecutive offsets that were examined, and the missing ones
  // that follow them in this segment.
  std::optional<ReadError::Offsets> examined;
  std::optional<ReadError::Offsets> missing;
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
    if (range.options.level_mask != kLevelMaskAll) {
      if (!found.examined) found.examined = {.from = at->base, .to = at->base};
      if (at->base > found.examined->to) {
        found.missing = {.from = found.examined->to, .to = at->base};
        break;
      }
      found.examined->to = at->base + at->count;
    }
    if ((at->level_mask & range.options.level_mask) == 0) continue;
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
std::optional<ReadError::Offsets> unfindable(const Segment& /*segment*/,
                                             const IndexRange& /*range*/) {
  return std::nullopt;
}

std::optional<ReadError::Offsets> unfindable(const Segment& segment, const ShardRange& range) {
  const auto found = segment.shards().find(range.shard);
  if (!found) return std::nullopt;
  return ReadError::Offsets{.from = std::max(range.options.from, found->first), .to = found->end};
}

// True if the part may contain matches.
bool touches(const ShardSummary& part, const ShardReadOptions& options) {
  return options.from < part.end && part.first < options.below;
}

class CachedPlan final : public ReadPlan {
 public:
  explicit CachedPlan(std::vector<Entry> entries) : entries_(std::move(entries)) {}
  [[nodiscard]] bool in_memory() const override { return true; }
  Result<std::vector<Entry>> run() override { return std::move(entries_); }
  [[nodiscard]] const std::optional<ReadError>& error() const override { return error_; }

 private:
  std::vector<Entry> entries_;
  std::optional<ReadError> error_;
};

// Reads matches from sealed segments, using their footers, and then the frames of the active
// segment that were located when the plan was made.
class DiskPlan final : public ReadPlan {
 public:
  DiskPlan(const Query& query, std::size_t bytes_max, std::shared_ptr<FooterCache> footers,
           std::vector<SegmentPtr> sealed)
      : query_(query),
        bytes_left_(bytes_max),
        footers_(std::move(footers)),
        sealed_(std::move(sealed)) {
    const auto* const range = std::get_if<ShardRange>(&query_);
    if (range != nullptr && range->options.level_mask != kLevelMaskAll) {
      unexamined_ = {.from = range->options.from, .to = range->options.below};
    }
  }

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
    if (error_ && entries.empty()) return std::unexpected(error_->error);
    return entries;
  }
  [[nodiscard]] const std::optional<ReadError>& error() const override { return error_; }

 private:
  void read_all(std::vector<Entry>& entries) {
    for (const SegmentPtr& segment : sealed_) {
      const auto index = footers_->get(*segment);
      if (!index) {
        error_ =
            ReadError{.error = index.error(),
                      .offsets = std::visit(
                          [&](const auto& range) { return unfindable(*segment, range); }, query_)};
        if (is_shortage(index.error())) error_->offsets.reset();
        return;
      }
      const Found found = std::visit(
          [&](const auto& range) { return locate(**index, range, bytes_left_); }, query_);
      if (!read_consecutive(*segment, found, entries)) return;
    }
    if (active_ != nullptr && !read_consecutive(*active_, found_, entries)) return;
    if (unexamined_ && unexamined_->from < unexamined_->to && entries.empty()) {
      error_ = ReadError::of_missing(*unexamined_);
    }
  }

  // Like read(), but also ends the read where a level mask would hide missing batches.
  bool read_consecutive(const Segment& segment, const Found& found, std::vector<Entry>& entries) {
    if (unexamined_ && found.examined) {
      if (found.examined->from > unexamined_->from) {
        error_ = ReadError::of_missing({.from = unexamined_->from, .to = found.examined->from});
        return false;
      }
      unexamined_->from = found.examined->to;
    }
    if (!read(segment, found, entries)) return false;
    if (found.missing) error_ = ReadError::of_missing(*found.missing);
    return !found.missing;
  }

  // Returns false if the read must end here: it is full, or the segment has more matches.
  bool read(const Segment& segment, const Found& found, std::vector<Entry>& entries) {
    if (found.locations.empty()) return true;
    if (!entries.empty() && bytes_left_ == 0) return false;
    Segment::Reading more = segment.read(found.locations, bytes_left_);
    const std::size_t count = more.entries.size();
    if (more.error) {
      // Running out of file descriptors says nothing about the data.
      const bool shortage = is_shortage(*more.error);
      error_ = ReadError{.error = std::move(*more.error),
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
  static std::optional<ReadError::Offsets> unreadable(const Segment& segment, const Found& found,
                                                      std::size_t first) {
    if (found.offsets.empty()) return std::nullopt;
    ReadError::Offsets offsets = found.offsets[first];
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
  // Set for a query with a level mask.
  std::optional<ReadError::Offsets> unexamined_;
  std::optional<ReadError> error_;
};

template <class Range>
std::unique_ptr<ReadPlan> plan_of(const Range& range, std::size_t bytes_max,
                                  std::vector<SegmentPtr> sealed, const LogContents& log) {
  auto plan = std::make_unique<DiskPlan>(range, bytes_max, log.footers, std::move(sealed));
  plan->set_active(log.active(), locate(log.active_index, range, bytes_max));
  return plan;
}

Offset sealed_end_of(const SegmentList& segments, ShardKey shard) {
  const ShardParts& parts = segments.parts_of(shard);
  return parts.empty() ? Offset() : parts.end(parts.size() - 1);
}

}  // namespace

ReadError ReadError::of_missing(Offsets offsets) {
  return {.error = Error(Errc::kCorrupt,
                         fmt::format("the batch at offset {} is committed but missing from the log",
                                     offsets.from.value())),
          .offsets = offsets,
          .missing = true};
}

std::unique_ptr<ReadPlan> read_sealed_segment(SegmentPtr segment, ShardKey shard,
                                              const ShardReadOptions& options) {
  return std::make_unique<DiskPlan>(ShardRange{.shard = shard, .options = options},
                                    options.bytes_max, std::make_shared<FooterCache>(),
                                    std::vector<SegmentPtr>{std::move(segment)});
}

void TailCache::add(const Entry& entry) {
  // The batches of a reopened shard's earlier life can still be here after they have left the disk.
  const auto cached = shards_.find(entry.header.shard);
  if (cached != shards_.end()) {
    const EntryHeader& last = cached->second.back().header;
    if (entry.header.base_offset < last.base_offset + last.record_count) clear();
  }
  shards_[entry.header.shard].push_back(entry);
  order_.push_back(entry.header.shard);
  bytes_ += kCachedEntryBytes + entry.payload.size();
  const std::size_t most = buggify(Buggify::kStorageCacheEvicted) ? 0 : bytes_max_;
  while (bytes_ > most) {
    const auto oldest = shards_.find(order_.front());
    order_.pop_front();
    bytes_ -= kCachedEntryBytes + oldest->second.front().payload.size();
    oldest->second.pop_front();
    if (oldest->second.empty()) shards_.erase(oldest);
  }
}

void TailCache::clear() {
  shards_.clear();
  order_.clear();
  bytes_ = 0;
}

std::optional<std::vector<Entry>> TailCache::read(ShardKey shard,
                                                  const ShardReadOptions& options) const {
  const auto found = shards_.find(shard);
  if (buggify(Buggify::kStorageCacheMiss)) return std::nullopt;
  if (found == shards_.end() || options.from < found->second.front().header.base_offset) {
    return std::nullopt;
  }
  const std::deque<Entry>& batches = found->second;
  // Find the last batch that begins at or before `from`.
  auto at = std::upper_bound(
      batches.begin(), batches.end(), options.from,
      [](Offset from, const Entry& entry) { return from < entry.header.base_offset; });
  --at;
  std::vector<Entry> entries;
  std::size_t taken = 0;
  for (; at != batches.end() && at->header.base_offset < options.below; ++at) {
    if (at->header.base_offset + at->header.record_count <= options.from) continue;
    if ((at->header.level_mask & options.level_mask) == 0) continue;
    if (!entries.empty() && taken >= options.bytes_max) break;
    taken += at->payload.size();
    entries.push_back(*at);
  }
  return entries;
}

std::optional<LogId> LogContents::id_at(Index index) const {
  if (index > position.id.index || index.next() < first_index()) return std::nullopt;
  // Find the last segment that begins at or before `index`.
  const std::size_t after = segments.count_before(index);
  // The next segment's record names this entry even if the entry itself was removed by the cleaner.
  if (after < segments.size() && segments.all()[after]->record().before.id.index == index) {
    return segments.all()[after]->record().before.id;
  }
  CHECK(after > 0);
  const SegmentPtr& segment = segments.all()[after - 1];
  const auto term =
      term_in(segment->record().sealed ? segment->terms() : active_index.terms(), index);
  if (!term) return std::nullopt;
  return LogId{.term = *term, .index = index};
}

std::unique_ptr<ReadPlan> LogContents::read(Index from, Index to, std::size_t bytes_max) const {
  CHECK(from >= first_index());
  if (buggify(Buggify::kStorageShortRead)) bytes_max = 1;
  // Staged entries are not in the file yet.
  const auto reach = segments.reach(Index(from.value() - 1), std::min(to, durable), bytes_max);
  std::vector<SegmentPtr> sealed(reach.sealed.begin(), reach.sealed.end());
  std::erase_if(sealed, [&reach](const SegmentPtr& segment) {
    return segment->record().before.id.index >= reach.to;
  });
  return plan_of(IndexRange{.from = from, .to = reach.to}, bytes_max, std::move(sealed), *this);
}

std::unique_ptr<ReadPlan> LogContents::read_shard(ShardKey shard,
                                                  const ShardReadOptions& options) const {
  if (auto cached = cache.read(shard, options)) {
    return std::make_unique<CachedPlan>(std::move(*cached));
  }
  ShardRange range{.shard = shard, .options = options};
  const ShardParts& parts = segments.parts_of(shard);
  const auto [first, end] = parts.overlapping({.from = options.from, .to = options.below});
  // With a level mask, the sizes do not tell how far the read gets.
  const bool is_bounded = parts.ascends() && options.level_mask == kLevelMaskAll;
  std::vector<SegmentPtr> sealed;
  for (std::size_t at = first; at < end; ++at) {
    const bool may_miss = !parts.ascends() || at + 1 == end;
    if (may_miss && !touches(parts.summary(at), options)) continue;
    sealed.push_back(parts.segment(at).shared_from_this());
    // The read may begin at the very end of the first part, so that one does not count.
    if (is_bounded && at > first &&
        parts.bytes({.from = first + 1, .to = at + 1}) >= options.bytes_max) {
      range.options.below = std::min(options.below, parts.end(at));
      break;
    }
  }
  return plan_of(range, options.bytes_max, std::move(sealed), *this);
}

std::optional<Offset> LogContents::find_time(ShardKey shard, WallTime time,
                                             FooterSet& loaded) const {
  const auto first_since = [time](const std::vector<ShardEntry>& batches) -> std::optional<Offset> {
    const auto at =
        std::partition_point(batches.begin(), batches.end(),
                             [time](const ShardEntry& batch) { return batch.append_time < time; });
    return at == batches.end() ? std::nullopt : std::optional(at->base);
  };
  const ShardParts& parts = segments.parts_of(shard);
  if (const std::size_t number = parts.first_since(time); number < parts.size()) {
    const ShardSummary summary = parts.summary(number);
    if (summary.first_time >= time) return summary.first;
    const auto index = loaded.find(parts.segment(number).shared_from_this(), footers);
    // If the footer is corrupt, start at the segment's first offset: too early rather than too
    // late. Reading the shard reports the corruption.
    const auto batches = index == nullptr ? nullptr : index->find(shard);
    return batches == nullptr ? summary.first : first_since(*batches);
  }
  const auto newest = active_index.shards().find(shard);
  return newest == active_index.shards().end() ? std::nullopt : first_since(newest->second);
}

std::optional<WallTime> LogContents::append_time_at(ShardKey shard, Offset offset,
                                                    FooterSet& loaded) const {
  const auto time_in = [offset](const std::vector<ShardEntry>* batches) -> std::optional<WallTime> {
    if (batches == nullptr) return std::nullopt;
    const auto after =
        std::partition_point(batches->begin(), batches->end(),
                             [offset](const ShardEntry& batch) { return batch.base <= offset; });
    if (after == batches->begin()) return std::nullopt;
    const ShardEntry& batch = *std::prev(after);
    return offset < batch.base + batch.count ? std::optional(batch.append_time) : std::nullopt;
  };
  Segment& segment = segment_of(shard, offset);
  const auto summary = segment.shards().find(shard);
  if (!summary) return time_in(active_index.find(shard));
  // Searches often continue here, and then need no footer.
  if (offset.next() == summary->end) return summary->last_time;
  if (offset == summary->first) return summary->first_time;
  const auto index = loaded.find(segment.shared_from_this(), footers);
  return index == nullptr ? std::nullopt : time_in(index->find(shard));
}

Segment& LogContents::segment_of(ShardKey shard, Offset offset) const {
  const std::vector<ShardEntry>* const newest = active_index.find(shard);
  if (newest != nullptr && !newest->empty() && newest->front().base <= offset) return *active();
  const ShardParts& parts = segments.parts_of(shard);
  const auto [first, end] = parts.overlapping({.from = offset, .to = offset});
  for (std::size_t at = first; at < end; ++at) {
    const ShardSummary summary = parts.summary(at);
    if (summary.first <= offset && offset < summary.end) return parts.segment(at);
  }
  return *active();
}

Index LogContents::index_at(WallTime time, FooterSet& loaded) const {
  const std::span<const SegmentPtr> sealed = segments.sealed();
  const auto recent = std::ranges::partition_point(sealed, [time](const SegmentPtr& segment) {
    return segment->record().after.append_time <= time;
  });
  for (const SegmentPtr& segment : std::span(recent, sealed.end())) {
    const auto index = loaded.find(segment, footers);
    if (index == nullptr) return segment->record().before.id.index.next();
    if (const auto first = index->first_after(time)) return *first;
  }
  return active_index.first_after(time).value_or(position.id.index.next());
}

std::vector<ShardKey> LogContents::shards() const {
  std::set<ShardKey> found;
  for (const auto& [shard, parts] : segments.shards()) found.insert(shard);
  for (const auto& [shard, batches] : active_index.shards()) found.insert(shard);
  return {found.begin(), found.end()};
}

std::set<ShardKey> LogContents::shards_reusing_offsets() const {
  std::set<ShardKey> found;
  for (const auto& [shard, parts] : segments.shards()) {
    if (!parts.ascends()) found.insert(shard);
  }
  for (const auto& [shard, batches] : active_index.shards()) {
    if (batches.front().base < sealed_end_of(segments, shard) || !offsets_ascend(batches))
      found.insert(shard);
  }
  return found;
}

Offset LogContents::end_of(ShardKey shard) const {
  if (const auto* const batches = active_index.find(shard))
    return batches->back().base + batches->back().count;
  return sealed_end_of(segments, shard);
}

std::vector<LogPosition> LogContents::boundaries(std::size_t count_max) const {
  std::vector<LogPosition> positions;
  for (const SegmentPtr& segment : std::views::reverse(segments.sealed())) {
    if (positions.size() == count_max) break;
    if (!segment->index_resident()) positions.push_back(segment->record().after);
  }
  return positions;
}

PositionSearch LogContents::find_position(std::vector<LogPosition> known) const {
  RetainedSource source = retained_source(segments.sealed());
  for (const LogPosition& each : known) {
    const auto at =
        std::ranges::lower_bound(active_index.entries(), each.id.index, {}, &IndexEntry::index);
    const bool here = at != active_index.entries().end() && at->index == each.id.index;
    if (here && each.id.index <= durable) {
      source.candidates.emplace_back(each, Location{.position = at->position, .bytes = at->bytes});
    }
  }
  return [source = std::move(source), known = std::move(known)] {
    return find_known_position(source, known);
  };
}

RetainedRead LogContents::read_retained(Index after, Index to, std::size_t bytes_max) const {
  CHECK(after < to);
  CHECK(to <= durable);
  const auto reach = segments.reach(after, to, bytes_max);
  to = reach.to;
  RetainedSource source = retained_source(reach.sealed);
  std::size_t bytes = 0;
  const Index from = std::max(after, source.active_before.id.index).next();
  auto at = std::ranges::lower_bound(active_index.entries(), from, {}, &IndexEntry::index);
  for (; at != active_index.entries().end() && at->index <= to && bytes < bytes_max; ++at) {
    bytes += at->bytes;
    source.found.push_back({.position = at->position, .bytes = at->bytes});
  }
  return [source = std::move(source), after, to, bytes_max] {
    return read_retained_items(source, after, to, bytes_max);
  };
}

LogChunkRead LogContents::read_for_snapshot(Index after, Index to, std::size_t bytes_max,
                                            const ColumnFileRequest& request) const {
  const std::span<const SegmentPtr> reached = segments.reach(after, to, bytes_max).sealed;
  const auto next = std::ranges::find_if(reached, [&](const SegmentPtr& segment) {
    const SegmentRecord& record = segment->record();
    const auto& stored_bytes = segment->extras().compressed_bytes;
    const Index last = record.after.id.index;
    return stored_bytes && !record.cut && record.before.id.index >= after && last <= to &&
           last > std::max(record.before.id.index, request.declined_through) &&
           record.frames_end * 9 / 5 <= request.work_space && *stored_bytes <= request.work_space;
  });
  SegmentPtr file;
  if (next != reached.end() && (*next)->record().before.id.index == after) {
    file = *next;
    to = file->record().after.id.index;
  } else if (next != reached.end()) {
    to = (*next)->record().before.id.index;
  }
  return [file, request, bytes_max,
          read = read_retained(after, to, bytes_max)] mutable -> Result<LogChunk> {
    // If the file cannot be read, its entries either can, or show where the log is corrupt.
    if (file != nullptr) {
      auto part = read_column_file_part(*file, request, bytes_max);
      if (part) return LogChunk{.file = std::move(*part)};
    }
    TRY_ASSIGN(items, read());
    return LogChunk{.items = std::move(items)};
  };
}

ScrubStep LogContents::scrub(Index after, Index to, std::size_t bytes_max) const {
  const std::span<const SegmentPtr> reached = segments.reach(after, to, bytes_max).sealed;
  const auto compressed = std::ranges::find_if(reached, [](const SegmentPtr& segment) {
    return segment->extras().compressed_bytes.has_value();
  });
  if (!reached.empty() && compressed == reached.begin()) {
    return [segment = *compressed]() -> Result<Scrubbed> {
      TRY_ASSIGN(bytes, segment->verify_compressed());
      return Scrubbed{.last = segment->record().after.id.index, .bytes = bytes};
    };
  }
  // The read stops before a compressed segment, which it could serve from the cache.
  if (compressed != reached.end()) to = std::min(to, (*compressed)->record().before.id.index);
  // It may also take a footer from the cache, so the footers of completed segments are read again.
  std::vector<std::pair<Index, SegmentPtr>> sealed;
  for (auto at = reached.begin(); at != compressed; ++at)
    sealed.emplace_back((*at)->record().after.id.index, *at);
  return [read = read_retained(after, to, bytes_max), after,
          sealed = std::move(sealed)]() mutable -> Result<Scrubbed> {
    TRY_ASSIGN(items, read());
    Scrubbed done{.last = after};
    for (const RetainedItem& item : items) {
      done.last = item.skip_to ? item.skip_to->id.index : item.entry.header.index;
      done.bytes += item.entry.payload.size();
    }
    for (const auto& [last, segment] : sealed) {
      if (last > done.last) break;
      TRY(segment->load_index());
    }
    return done;
  };
}

RetainedSource LogContents::retained_source(std::span<const SegmentPtr> sealed) const {
  return {.sealed = {sealed.begin(), sealed.end()},
          .active = active(),
          .active_before = active()->record().before,
          .found = {},
          .candidates = {},
          .footers = footers};
}

}  // namespace lignum::storage
