#include "storage/log/log_search.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <unordered_map>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/read_only_file.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/log_contents.h"
#include "storage/log/log_reader.h"
#include "storage/log/segment.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

namespace {

// Batches are gathered up to this size, and read at once.
constexpr std::size_t kBatchedReadBytes = std::size_t{1} << 20;
// The cost charged for a batch that is not read: its footer entry and the filter decision.
constexpr std::size_t kPassedBatchBytes = 128;
// The cost charged for opening a search index.
constexpr std::size_t kOpenedSearchIndexBytes = std::size_t{8} << 10;
// Unless the segment is compressed, a block is decoded only for runs that have at least this
// fraction of its records. The batches of the active segment are cheaper to read, because they are
// not behind a footer.
constexpr std::uint64_t kSealedRunDivisor = 16;
constexpr std::uint64_t kActiveRunDivisor = 4;
// Limits on what the reactor thread copies into one plan.
constexpr std::size_t kPlannedSegmentsMax = 1024;
constexpr std::size_t kPlannedBatchesMax = 32'768;
// After more sealed segments than this, the active one is left to the next search, because few
// searches would reach it.
constexpr std::size_t kSegmentsBeforeActiveMax = 16;
// The work budget grows with the number of shards up to this factor, because each further request
// has to list all of them again.
constexpr std::size_t kWorkFactorMax = 8;

// A segment and its state when the search was planned.
struct SearchedSegment {
  SegmentPtr segment;
  // The key of its on-disk search index, if any; otherwise its in-memory indexes.
  std::optional<Hash128> search_index;
  bool compressed = false;
  std::vector<Payload> in_memory_indexes;
  bool active = false;
};

SearchedSegment searched_of(const SegmentPtr& segment) {
  SearchedSegment searched{.segment = segment,
                           .search_index = {},
                           .compressed = segment->extras().compressed_bytes.has_value(),
                           .in_memory_indexes = {},
                           .active = !segment->record().sealed};
  if (segment->has_search_index()) {
    searched.search_index = search_index_key(*segment);
  } else {
    searched.in_memory_indexes = segment->extras().in_memory_indexes;
  }
  return searched;
}

// Returns the runs around `run`, an element of head.runs, that are in its block.
std::span<const columns::Run> runs_in_block(const columns::Head& head, const columns::Run& run) {
  auto first = head.runs.begin() + (&run - head.runs.data());
  auto end = first;
  while (first != head.runs.begin() && std::prev(first)->block == run.block) --first;
  while (end != head.runs.end() && end->block == run.block) ++end;
  return {first, end};
}

// Removes the batches that end at or before `offset`.
std::span<const ShardEntry> batches_from(const std::vector<ShardEntry>* all, Offset offset) {
  if (all == nullptr) return {};
  const auto is_before = [offset](const ShardEntry& batch) {
    return batch.base + batch.count <= offset;
  };
  return {std::ranges::partition_point(*all, is_before), all->end()};
}

// The progress of a search in one shard.
struct ShardCursor : ShardBatches {
  explicit ShardCursor(ShardBatches source) : ShardBatches(std::move(source)), next(shard.from) {}

  // The batches to search in the active segment, unless they are in memory. Sealed segments list
  // them in their footers.
  std::vector<ShardEntry> active_batches;
  SearchResult result;
  std::size_t wanted_bytes = 0;
  // The first offset that is not decided.
  Offset next;
  bool stopped = false;

  // Where the search of the current segment ends.
  Offset end;
  // The first records in that segment, as far as all of them are too old for the collector.
  std::optional<EventTimeBound> old;
  bool extends_old = false;
};

// One search.
class LogSearch {
 public:
  LogSearch(std::vector<ShardCursor> cursors, const SearchOptions& options,
            BatchCollector& collector)
      : cursors_(std::move(cursors)), options_(options), collector_(collector) {
    for (ShardCursor& cursor : cursors_) CHECK(by_key_.emplace(cursor.shard.key, &cursor).second);
  }

  void search_segment(const SearchedSegment& searched, FooterCache& footers,
                      const std::shared_ptr<columns::ColumnCache>& metadata) {
    if (full_) return;
    searched_ = &searched;
    footers_ = &footers;
    index_.reset();
    file_.reset();
    bool is_in_range = false;
    for (ShardCursor& cursor : cursors_) is_in_range = enter(cursor) || is_in_range;
    if (!is_in_range) return;
    if (std::ranges::any_of(cursors_, [this](const auto& cursor) { return is_open(cursor); })) {
      use_indexes(metadata);
    }
    for (ShardCursor& cursor : cursors_) {
      walk(cursor, cursor.end);
      if (cursor.old) searched.segment->add_event_time_bound(cursor.shard.key, *cursor.old);
    }
    if (searched.active) search_memory();
    collector_.end_segment();
  }

  void search_memory() {
    for (ShardCursor& cursor : cursors_) {
      for (Entry& batch : cursor.batches) {
        const EntryHeader& header = batch.header;
        const bool is_missing = header.base_offset > cursor.next && !cursor.compacted;
        const bool is_beyond = header.base_offset >= cursor.shard.below && cursor.result.last;
        if (full_ || cursor.stopped || is_missing || is_beyond) break;
        if (may_match(header.level_mask, header.append_time)) {
          collect(cursor, std::move(batch), false);
        } else {
          skip(cursor, last_of(header));
        }
      }
    }
  }

  [[nodiscard]] std::vector<SearchResult> take() {
    std::vector<SearchResult> results;
    results.reserve(cursors_.size());
    for (ShardCursor& cursor : cursors_) {
      if (full_) cursor.result.postponed = true;
      results.push_back(std::move(cursor.result));
    }
    return results;
  }

 private:
  using Last = SearchResult::Last;
  using RunRange = BatchCollector::RunRange;
  using Action = BatchCollector::Verdict::Action;

  // True if the shard has more to search in the current segment.
  [[nodiscard]] bool is_open(const ShardCursor& cursor) const {
    return !full_ && !cursor.stopped && cursor.next < cursor.end;
  }

  [[nodiscard]] bool may_match(std::uint32_t levels, WallTime first_append) const {
    return (levels & options_.level_mask) != 0 && first_append < options_.until;
  }

  void advance(ShardCursor& cursor, const Last& last) {
    cursor.next = last.end;
    cursor.result.last = last;
    has_progress_ = true;
  }

  // Ends the search if it has reached a limit. Every search processes at least one batch.
  void add_work(std::size_t bytes) {
    work_ += bytes;
    const std::size_t work_max = (wanted_batches_ == 0 ? kSearchBytesMax : options_.bytes_max) *
                                 std::min(cursors_.size(), kWorkFactorMax);
    if (!has_progress_ || full_) return;
    full_ = work_ >= work_max || wanted_bytes_ >= options_.bytes_max ||
            wanted_batches_ >= options_.batches_max || collector_.full();
  }

  void skip(ShardCursor& cursor, const Last& last) {
    advance(cursor, last);
    add_work(kPassedBatchBytes);
  }

  void keep(ShardCursor& cursor, Entry batch) {
    ++wanted_batches_;
    wanted_bytes_ += batch.payload.size();
    cursor.wanted_bytes += batch.payload.size();
    cursor.stopped = cursor.wanted_bytes >= options_.shard_bytes_max;
    cursor.result.wanted.push_back(std::move(batch));
  }

  // Prepares the cursor for the current segment. Returns false if it has no records there.
  bool enter(ShardCursor& cursor) {
    cursor.old.reset();
    cursor.extends_old = true;
    cursor.end = {};
    if (cursor.stopped || cursor.next >= cursor.shard.below) return false;
    if (searched_->active) {
      if (cursor.active_batches.empty()) return !cursor.batches.empty();
      cursor.end = cursor.shard.below;
    } else {
      const auto found = searched_->segment->shards().find(cursor.shard.key);
      if (!found || cursor.next >= found->end) return false;
      const ShardSummary& summary = *found;
      cursor.end = std::min(summary.end, cursor.shard.below);
      if (summary.first_time >= options_.until && summary.first <= cursor.next &&
          summary.end == cursor.end) {
        advance(cursor, {.end = summary.end, .append_time = summary.last_time});
        return false;
      }
    }
    skip_old_records(cursor);
    return true;
  }

  // After one record with a timestamp far in the future, every search by event time starts at the
  // beginning of the shard (storage/format/event_time_lead.h). Only the first of them has to open
  // the old segments.
  void skip_old_records(ShardCursor& cursor) {
    const auto cached_bound = searched_->segment->event_time_bound(cursor.shard.key);
    if (!cached_bound || cursor.next < cached_bound->from || cursor.next >= cached_bound->end ||
        cached_bound->end > cursor.shard.below ||
        !collector_.ignores({.latest = cached_bound->latest})) {
      return;
    }
    cursor.old = cached_bound;
    advance(cursor, {.end = cached_bound->end, .append_time = cached_bound->last_append});
  }

  // Adds the records from `from` to `last` to the old ones, if they continue them and are too old
  // as well.
  void note_event_times(ShardCursor& cursor, Offset from, const Last& last, TimeMs latest) const {
    std::optional<EventTimeBound>& old = cursor.old;
    if (!cursor.extends_old || (old && last.end <= old->end)) return;
    // The event times of a batch that was skipped for its levels are unknown, so a gap ends the
    // range.
    cursor.extends_old = (!old || from <= old->end) && collector_.ignores({.latest = latest});
    if (!cursor.extends_old) return;
    old = {.from = old ? old->from : from,
           .end = last.end,
           .last_append = last.append_time,
           .latest = old ? std::max(old->latest, latest) : latest};
  }

  void use_indexes(const std::shared_ptr<columns::ColumnCache>& metadata) {
    if (const std::optional<Hash128> key = searched_->search_index) {
      const auto reader = open_search_index(metadata);
      if (reader && (*reader)->key() == *key) {
        use(*reader);
      } else if (reader || !is_shortage(reader.error())) {
        searched_->segment->lose_search_index();
      }
    }
    for (const Payload& in_memory : searched_->in_memory_indexes) {
      if (full_) return;
      const auto reader =
          columns::ColumnReader::open(std::make_unique<columns::MemoryFile>(in_memory), metadata);
      if (reader) use(*reader);
    }
  }

  Result<std::shared_ptr<const columns::ColumnReader>> open_search_index(
      const std::shared_ptr<columns::ColumnCache>& cache) {
    if (!searched_->compressed) {
      TRY_ASSIGN(file, searched_->segment->open_search_index());
      return columns::ColumnReader::open(std::move(file), cache);
    }
    TRY_ASSIGN(file, searched_->segment->open());
    file_ = std::move(file);
    if (auto reader = columns_of(*file_)) return reader;
    return fail(Errc::kCorrupt, "the segment is not a column file");
  }

  void use(const std::shared_ptr<const columns::ColumnReader>& search_index) {
    const columns::Head& head = search_index->head();
    const auto runs_of = [&](const ShardCursor& cursor) {
      return is_open(cursor) ? head.runs_of(cursor.shard.key, cursor.next)
                             : std::span<const columns::Run>();
    };
    if (std::ranges::all_of(cursors_, [&](const auto& cursor) { return runs_of(cursor).empty(); }))
      return;
    if (!collector_.begin(search_index)) return searched_->segment->lose_search_index();
    // This follows the order of the request, and not that of the file. A reader that merges shards
    // by time would otherwise have to buffer a whole segment to get the batch that it waits for.
    for (ShardCursor& cursor : cursors_) {
      for (const columns::Run& run : runs_of(cursor)) {
        // The search index may lack the batches before the run.
        walk(cursor, run.searchable ? run.first : run.end);
        if (run.searchable && is_open(cursor)) search_block(runs_in_block(head, run));
      }
    }
    if (!collector_.end()) searched_->segment->lose_search_index();
    add_work(kOpenedSearchIndexBytes);
  }

  // Searches those of the runs of a block that their shards have reached.
  void search_block(std::span<const columns::Run> runs) {
    std::vector<RunRange> ranges;
    std::vector<std::pair<ShardCursor*, Last>> ends;
    std::uint64_t all_records = 0;
    std::uint64_t records = 0;
    for (const columns::Run& run : runs) {
      all_records += run.end - run.first;
      const auto found = by_key_.find(run.shard);
      if (found == by_key_.end() || !run.searchable) continue;
      ShardCursor& cursor = *found->second;
      if (!is_open(cursor) || cursor.next < run.first || cursor.next >= run.end) continue;
      const std::optional<Last> last = last_of(cursor, run);
      cursor.stopped = !last;
      if (!last) continue;
      note_event_times(cursor, cursor.next, *last, run.latest);
      records += run.end - run.first;
      ranges.push_back(
          {.shard = &cursor.shard, .run = &run, .from = cursor.next, .below = last->end});
      ends.emplace_back(&cursor, *last);
    }
    if (ranges.empty()) return;
    const std::uint64_t divisor = searched_->active ? kActiveRunDivisor : kSealedRunDivisor;
    const std::size_t bytes =
        collector_.select(ranges, searched_->compressed || records * divisor >= all_records);
    for (std::size_t i = 0; i < ranges.size(); ++i) {
      finish_run(*ends[i].first, ranges[i], ends[i].second);
    }
    // Charged afterwards, so that it does not end the search at the first match of the block.
    add_work(ranges.size() * kPassedBatchBytes + bytes);
  }

  void finish_run(ShardCursor& cursor, const RunRange& range, const Last& last) {
    if (!range.offsets) {
      // The collector may have refused the block because it is full.
      add_work(0);
      return walk(cursor, last.end);
    }
    std::span<const Offset> rest = *range.offsets;
    while (searched_->compressed && !rest.empty() && is_open(cursor)) {
      std::optional<BatchCollector::Excerpt> excerpt = collector_.excerpt(*range.run, rest);
      if (!excerpt) break;
      advance(cursor, {.end = excerpt->end, .append_time = excerpt->batch.header.append_time});
      rest = {std::ranges::lower_bound(rest, cursor.next), rest.end()};
      const std::size_t bytes = excerpt->batch.payload.size();
      keep(cursor, std::move(excerpt->batch));
      add_work(kPassedBatchBytes + bytes);
    }
    // The shard advances even if the search is full, because the collector may have counted the
    // run. This needs no footer, which with small batches is far larger than the columns.
    if (rest.empty()) return advance(cursor, last);
    walk(cursor, last.end, rest);
  }

  [[nodiscard]] static Last last_of(const EntryHeader& batch) {
    return {.end = batch.base_offset + batch.record_count, .append_time = batch.append_time};
  }

  // Returns the last batch of the run that begins below the limit of the search, or nothing if that
  // batch is not known.
  [[nodiscard]] std::optional<Last> last_of(const ShardCursor& cursor, const columns::Run& run) {
    if (run.end <= cursor.shard.below) return {{.end = run.end, .append_time = run.last_append}};
    const std::span<const ShardEntry> rest = batches_of(cursor);
    const auto after = std::ranges::lower_bound(rest, cursor.shard.below, {}, &ShardEntry::base);
    if (after == rest.begin()) return std::nullopt;
    const ShardEntry& batch = *std::prev(after);
    if (batch.base + batch.count > run.end) return std::nullopt;
    return {{.end = batch.base + batch.count, .append_time = batch.append_time}};
  }

  // Returns the remaining batches of the shard in the segment, or none if the footer is unreadable.
  [[nodiscard]] std::span<const ShardEntry> batches_of(const ShardCursor& cursor) {
    if (searched_->active) return batches_from(&cursor.active_batches, cursor.next);
    if (!index_) {
      index_ = footers_->get(*searched_->segment).value_or(nullptr);
      // Concurrent searches then stay close together, and find the footers in the cache.
      work_ += FooterCache::kFootersMax * searched_->segment->record().footer_bytes;
    }
    return batches_from(*index_ ? (*index_)->find(cursor.shard.key) : nullptr, cursor.next);
  }

  // Goes through the batches up to `end`. Reads those that have one of the `matches`, or all if
  // that list is empty.
  void walk(ShardCursor& cursor, Offset end, std::span<const Offset> matches = {}) {
    end = std::min(end, cursor.end);
    if (!is_open(cursor) || cursor.next >= end) return;
    const auto is_read = [&](const ShardEntry& batch) {
      if (matches.empty()) return may_match(batch.level_mask, batch.append_time);
      const auto found = std::ranges::lower_bound(matches, batch.base);
      return found != matches.end() && *found < batch.base + batch.count;
    };
    std::span<const ShardEntry> rest = batches_of(cursor);
    rest = {rest.begin(), std::ranges::lower_bound(rest, end, {}, &ShardEntry::base)};
    std::vector<Entry> ahead;
    for (; !rest.empty() && is_open(cursor) && rest.front().base <= cursor.next;
         rest = rest.subspan(1)) {
      const ShardEntry& batch = rest.front();
      if (!is_read(batch)) {
        skip(cursor, {.end = batch.base + batch.count, .append_time = batch.append_time});
        continue;
      }
      if (ahead.empty()) ahead = read_ahead(rest, is_read);
      if (ahead.empty()) break;
      collect(cursor, std::move(ahead.back()), !matches.empty());
      ahead.pop_back();
    }
    if (cursor.next < end) cursor.stopped = true;
  }

  // Reads the first of the selected batches, up to an unreadable one. Returns them in reverse
  // order.
  std::vector<Entry> read_ahead(std::span<const ShardEntry> batches,
                                FunctionRef<bool(const ShardEntry&)> is_read) {
    std::vector<Location> locations;
    std::size_t bytes = 0;
    for (const ShardEntry& batch : batches) {
      if (!is_read(batch)) continue;
      locations.push_back({.position = batch.position, .bytes = batch.bytes});
      bytes += batch.bytes;
      if (bytes >= std::min(kBatchedReadBytes, options_.shard_bytes_max)) break;
    }
    const Segment& segment = *searched_->segment;
    if (file_ == nullptr) file_ = segment.open().value_or(nullptr);
    if (file_ == nullptr) return {};
    std::vector<Entry> entries = segment.read(*file_, locations, bytes).entries;
    std::ranges::reverse(entries);
    return entries;
  }

  void collect(ShardCursor& cursor, Entry batch, bool has_match) {
    const Last last = last_of(batch.header);
    note_event_times(cursor, batch.header.base_offset, last, batch.header.event_time_max);
    const BatchCollector::Verdict verdict = collector_.collect(cursor.shard, batch, has_match);
    const std::size_t bytes = std::max(verdict.bytes, batch.payload.size());
    cursor.stopped = verdict.action == Action::kStop;
    if (!cursor.stopped) advance(cursor, last);
    if (verdict.action == Action::kReturn) keep(cursor, std::move(batch));
    add_work(kPassedBatchBytes + bytes);
  }

  std::vector<ShardCursor> cursors_;
  std::unordered_map<ShardKey, ShardCursor*> by_key_;
  const SearchOptions options_;
  BatchCollector& collector_;
  std::size_t work_ = 0;
  std::size_t wanted_bytes_ = 0;
  std::size_t wanted_batches_ = 0;
  bool has_progress_ = false;
  bool full_ = false;

  // The segment that is being searched. Its footer and its file are loaded when they are needed.
  const SearchedSegment* searched_ = nullptr;
  FooterCache* footers_ = nullptr;
  std::optional<std::shared_ptr<const SegmentIndex>> index_;
  std::shared_ptr<const File> file_;
};

// Gives the cursor its first batches in the active segment, and returns their number.
std::size_t plan_active(const LogContents& log, ShardCursor& cursor, std::size_t batches_max,
                        std::size_t bytes_max) {
  const SearchedShard& shard = cursor.shard;
  const auto cached = [&](std::size_t bytes) {
    return log.cache.read(shard.key, {.from = shard.from, .below = shard.below, .bytes_max = bytes})
        .value_or(std::vector<Entry>());
  };
  // Querying a search index is faster than scanning records, even in memory.
  const Index indexed_until = std::max(log.active()->record().before.id.index,
                                       log.active()->extras().in_memory_indexed_until);
  if (const auto first = cached(1); !first.empty() && first.front().header.index > indexed_until) {
    cursor.batches = cached(bytes_max);
    if (!cursor.batches.empty()) return cursor.batches.size();
  }
  auto batches = batches_from(log.active_index.find(shard.key), shard.from);
  batches = batches.first(std::min(batches.size(), batches_max));
  cursor.active_batches.assign(
      batches.begin(), std::ranges::lower_bound(batches, shard.below, {}, &ShardEntry::base));
  return cursor.active_batches.size();
}

}  // namespace

SearchPlan LogContents::search_shards(std::span<const SearchedShard> shards,
                                      const SearchOptions& options,
                                      std::shared_ptr<columns::ColumnCache> metadata) const {
  const std::size_t sealed = segments.size() - 1;
  std::size_t first = sealed;
  std::vector<std::size_t> starts;
  for (const SearchedShard& shard : shards) {
    starts.push_back(segments.position_of(segment_of(shard.key, shard.from).record()));
    first = std::min(first, starts.back());
  }
  const bool with_active = sealed - first <= kSegmentsBeforeActiveMax;
  const std::size_t end = with_active ? sealed + 1 : std::min(sealed, first + kPlannedSegmentsMax);
  std::vector<SearchedSegment> searched;
  searched.reserve(end - first);
  for (std::size_t i = first; i < end; ++i) searched.push_back(searched_of(segments.all()[i]));

  std::vector<ShardCursor> cursors;
  cursors.reserve(shards.size());
  std::size_t batches_left = with_active ? kPlannedBatchesMax : 0;
  for (std::size_t i = 0; i < shards.size(); ++i) {
    ShardCursor& cursor = cursors.emplace_back(ShardBatches{.shard = shards[i]});
    cursor.result.postponed = starts[i] == sealed ? batches_left == 0 : starts[i] >= end;
    if (batches_left == 0) continue;
    batches_left -=
        std::min(batches_left, plan_active(*this, cursor, batches_left, options.bytes_max));
  }
  return [searched = std::move(searched), cursors = std::move(cursors), footers = footers,
          metadata = std::move(metadata), options](BatchCollector* collector) mutable {
    LogSearch search(std::move(cursors), options, *collector);
    for (const SearchedSegment& segment : searched)
      search.search_segment(segment, *footers, metadata);
    return search.take();
  };
}

std::vector<SearchResult> search_entries(std::vector<ShardBatches> shards,
                                         const SearchOptions& options, BatchCollector& collector) {
  std::vector<ShardCursor> cursors;
  cursors.reserve(shards.size());
  for (ShardBatches& shard : shards) cursors.emplace_back(std::move(shard));
  LogSearch search(std::move(cursors), options, collector);
  search.search_memory();
  return search.take();
}

bool needs_records(const Segment& sidecar, std::span<const SearchedShard> shards,
                   BatchCollector& collector) {
  const auto file = sidecar.open();
  const auto reader = file && sidecar.has_search_index() ? columns_of(**file) : nullptr;
  if (!reader || !collector.begin(reader)) return true;
  const bool needs = std::ranges::any_of(shards, [&](const SearchedShard& shard) {
    return std::ranges::any_of(reader->head().runs_of(shard.key, shard.from), [&](const auto& run) {
      const BatchCollector::RunRange range{.shard = &shard,
                                           .run = &run,
                                           .from = std::max(shard.from, run.first),
                                           .below = std::min(shard.below, run.end)};
      return range.from < range.below && (!run.searchable || collector.needs_records(range));
    });
  });
  return !collector.end() || needs;
}

std::vector<SearchResult> search_bundle(const SegmentPtr& bundle,
                                        std::span<const SearchedShard> shards,
                                        const SearchOptions& options, BatchCollector& collector) {
  std::vector<ShardCursor> cursors;
  cursors.reserve(shards.size());
  for (const SearchedShard& shard : shards) cursors.emplace_back(ShardBatches{.shard = shard});
  LogSearch search(std::move(cursors), options, collector);
  FooterCache unused;
  search.search_segment(searched_of(bundle), unused, nullptr);
  return search.take();
}

}  // namespace lignum::storage
