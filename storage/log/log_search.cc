#include "storage/log/log_search.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/read_only_file.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/log.h"
#include "storage/log/log_read_path.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"

namespace lignum::storage {

namespace {

// Batches are gathered up to this size, and read at once.
constexpr std::size_t kBatchedReadBytes = std::size_t{1} << 20;
// The cost charged for a batch that is not read: its footer entry and the filter decision.
constexpr std::size_t kPassedBatchBytes = 128;
// The cost charged for opening a search index.
constexpr std::size_t kOpenedSearchIndexBytes = std::size_t{8} << 10;
// Unless the segment is compressed, a block is decoded only for a run that has at least this
// fraction of its records. The batches of the active segment are cheaper to read, because they are
// not behind a footer.
constexpr std::uint64_t kSealedRunDivisor = 16;
constexpr std::uint64_t kActiveRunDivisor = 4;
// Limits on what the reactor thread copies into one plan.
constexpr std::size_t kPlannedSegmentsMax = 1024;
constexpr std::size_t kPlannedBatchesMax = 32'768;

// A segment and its state when the search was planned.
struct SearchedSegment {
  SegmentPtr segment;
  // The key of its on-disk search index, if any; otherwise its in-memory indexes.
  std::optional<Hash128> search_index;
  bool compressed = false;
  std::vector<Payload> in_memory_indexes;
  // Active segment only: the batches to search. Sealed segments list them in their footers.
  std::optional<std::vector<ShardEntry>> batches;
};

SearchedSegment searched_of(const SegmentPtr& segment) {
  SearchedSegment searched{.segment = segment,
                           .search_index = {},
                           .compressed = segment->extras().compressed_bytes.has_value(),
                           .in_memory_indexes = {},
                           .batches = {}};
  if (segment->has_search_index()) {
    searched.search_index = search_index_key(*segment);
  } else {
    searched.in_memory_indexes = segment->extras().in_memory_indexes;
  }
  return searched;
}

std::uint64_t records_in_block(const columns::Head& head, std::uint32_t block) {
  std::uint64_t records = 0;
  for (const columns::Run& run :
       std::ranges::equal_range(head.runs, block, {}, &columns::Run::block)) {
    records += run.end - run.first;
  }
  return records;
}

// One search. Methods that return a bool return false if the search must stop.
class ShardSearch {
 public:
  ShardSearch(const ShardReadOptions& options, BatchCollector& collector)
      : options_(options), collector_(collector), next_(options.from) {}

  [[nodiscard]] SearchResult take() { return std::move(result_); }

  bool add(Entry entry) {
    const EntryHeader& header = entry.header;
    if (header.base_offset > next_) return false;
    next_ = header.base_offset + header.record_count;
    if ((header.level_mask & options_.level_mask) != 0) return collect(std::move(entry));
    result_.last = {.end = next_, .append_time = header.append_time};
    return true;
  }

  bool add(const SearchedSegment& searched, FooterCache& footers,
           const std::shared_ptr<columns::ColumnCache>& metadata, ShardKey shard) {
    searched_ = &searched;
    footers_ = &footers;
    shard_ = shard;
    index_.reset();
    file_.reset();
    skip_old_records();
    const Offset end = searched.batches ? options_.below : searched.segment->shards().at(shard).end;
    if (next_ >= end) return true;
    const bool continues = use_indexes(searched, metadata) && walk(end);
    if (old_) searched.segment->add_event_time_bound(shard, *old_);
    return continues;
  }

 private:
  // After one record with a timestamp far in the future, every search by event time starts at the
  // beginning of the shard (storage/format/event_time_lead.h). Only the first of them has to open
  // the old segments.
  void skip_old_records() {
    old_.reset();
    extends_old_ = true;
    const auto known = searched_->segment->event_time_bound(shard_);
    if (!known || next_ < known->from || next_ >= known->end || known->end > options_.below ||
        !collector_.ignores_until(known->latest)) {
      return;
    }
    old_ = known;
    next_ = known->end;
    result_.last = {.end = next_, .append_time = known->last_append};
  }

  // Adds the records from `from` to `last` to old_, if they continue it and are too old as well.
  void note_event_times(Offset from, const SearchResult::Last& last, TimeMs latest) {
    if (!extends_old_ || (old_ && last.end <= old_->end)) return;
    // The event times of a batch that was skipped for its levels are unknown, so a gap ends the
    // range.
    extends_old_ = (!old_ || from <= old_->end) && collector_.ignores_until(latest);
    if (!extends_old_) return;
    old_ = {.from = old_ ? old_->from : from,
            .end = last.end,
            .last_append = last.append_time,
            .latest = old_ ? std::max(old_->latest, latest) : latest};
  }

  bool use_indexes(const SearchedSegment& searched,
                   const std::shared_ptr<columns::ColumnCache>& metadata) {
    if (searched.search_index) {
      const auto reader =
          open_once(*searched.search_index, [&] { return open_search_index(metadata); });
      if (reader && (*reader)->key() == *searched.search_index) {
        if (!use(*reader)) return false;
      } else if (reader || !is_shortage(reader.error())) {
        searched.segment->lose_search_index();
      }
    }
    for (const Payload& in_memory : searched.in_memory_indexes) {
      const auto reader = open_once(in_memory.bytes().data(), [&] {
        return columns::ColumnReader::open(std::make_unique<columns::MemoryFile>(in_memory),
                                           metadata);
      });
      if (reader && !use(*reader)) return false;
    }
    return true;
  }

  [[nodiscard]] bool has_capacity() const {
    const std::size_t most = result_.wanted.empty() ? kSearchBytesMax : options_.bytes_max;
    const bool few = result_.wanted.size() < kSearchBatchesMax;
    // Every search processes at least one batch.
    return !result_.last || (work_ < most && few && !collector_.full());
  }

  using OpenedIndex = Result<std::shared_ptr<const columns::ColumnReader>>;

  OpenedIndex open_once(const OpenSearchIndexes::Id& id, FunctionRef<OpenedIndex()> open) const {
    if (options_.open_indexes == nullptr) return open();
    if (auto kept = options_.open_indexes->find(id)) return kept;
    TRY_ASSIGN(reader, open());
    options_.open_indexes->add(id, reader);
    return reader;
  }

  OpenedIndex open_search_index(const std::shared_ptr<columns::ColumnCache>& cache) {
    if (!searched_->compressed) {
      TRY_ASSIGN(file, searched_->segment->open_search_index());
      return columns::ColumnReader::open(std::move(file), cache);
    }
    TRY_ASSIGN(file, searched_->segment->open());
    file_ = std::move(file);
    if (auto reader = columns_of(*file_)) return reader;
    return fail(Errc::kCorrupt, "the segment is not a column file");
  }

  bool use(const std::shared_ptr<const columns::ColumnReader>& search_index) {
    const std::span<const columns::Run> runs = search_index->head().runs_of(shard_, next_);
    if (runs.empty()) return true;
    if (!collector_.begin(search_index)) {
      searched_->segment->lose_search_index();
      return true;
    }
    const bool continues = std::ranges::all_of(
        runs, [&](const columns::Run& run) { return search_run(search_index->head(), run); });
    if (!collector_.end()) searched_->segment->lose_search_index();
    work_ += kOpenedSearchIndexBytes;
    return continues && has_capacity();
  }

  bool search_run(const columns::Head& head, const columns::Run& run) {
    // The search index may lack the batches before the run.
    if (!walk(run.first) || next_ >= options_.below) return false;
    if (!run.searchable) return walk(run.end);
    const std::optional<SearchResult::Last> last = last_of(run);
    if (!last) return false;
    note_event_times(next_, *last, run.latest);
    BatchCollector::Selection selection{.offsets = std::vector<Offset>()};
    if ((run.levels & options_.level_mask) != 0) {
      const std::uint64_t divisor = searched_->batches ? kActiveRunDivisor : kSealedRunDivisor;
      selection = collector_.select(
          {.run = run,
           .from = next_,
           .below = last->end,
           .compressed = searched_->compressed,
           .may_open_block = searched_->compressed ||
                             (run.end - run.first) * divisor >= records_in_block(head, run.block)});
    }
    if (selection.excerpt && !take_excerpts(selection)) return false;
    if (selection.offsets && (selection.offsets->empty() || selection.offsets->back() < next_)) {
      // This needs no footer, which with small batches is far larger than the columns of one shard.
      next_ = last->end;
      result_.last = last;
    } else if (!walk(last->end, selection.offsets)) {
      return false;
    }
    // Charged afterwards, so that it does not end the search at the first match of the run.
    work_ += kPassedBatchBytes + selection.bytes;
    return next_ >= run.end && has_capacity();
  }

  // Advances past the batches that have an excerpt.
  bool take_excerpts(const BatchCollector::Selection& selection) {
    CHECK(selection.offsets.has_value());
    for (std::span<const Offset> rest = *selection.offsets; !rest.empty();) {
      std::optional<BatchCollector::Excerpt> excerpt = selection.excerpt(rest);
      if (!excerpt) break;
      next_ = excerpt->end;
      rest = {std::ranges::lower_bound(rest, next_), rest.end()};
      result_.last = {.end = next_, .append_time = excerpt->batch.header.append_time};
      work_ += kPassedBatchBytes + excerpt->batch.payload.size();
      result_.wanted.push_back(std::move(excerpt->batch));
      if (!has_capacity()) return false;
    }
    return true;
  }

  // Returns the last batch of the run that begins below the limit of the search, or nothing if that
  // batch is not known.
  [[nodiscard]] std::optional<SearchResult::Last> last_of(const columns::Run& run) {
    if (run.end <= options_.below) return {{.end = run.end, .append_time = run.last_append}};
    const std::span<const ShardEntry> all = batches();
    const auto after = std::ranges::lower_bound(all, options_.below, {}, &ShardEntry::base);
    if (after == all.begin()) return std::nullopt;
    const ShardEntry& batch = *std::prev(after);
    const Offset end = batch.base + batch.count;
    if (end <= next_ || end > run.end) return std::nullopt;
    return {{.end = end, .append_time = batch.append_time}};
  }

  // Empty if the footer cannot be read.
  [[nodiscard]] std::span<const ShardEntry> batches() {
    if (searched_->batches) return *searched_->batches;
    if (index_ == nullptr) {
      index_ = footers_->get(*searched_->segment).value_or(nullptr);
      // Searches of many shards then stay close together, and find the footers in the cache.
      work_ += FooterCache::kFootersMax * searched_->segment->record().footer_bytes;
    }
    const auto* const found = index_ == nullptr ? nullptr : index_->find(shard_);
    if (found == nullptr) return {};
    return *found;
  }

  // Goes through the batches from next_ to `end`. Reads those that have one of `offsets`, or all.
  bool walk(Offset end, const std::optional<std::vector<Offset>>& offsets = std::nullopt) {
    end = std::min(end, options_.below);
    if (next_ >= end) return true;
    const std::span<const ShardEntry> all = batches();
    auto at = std::ranges::partition_point(
        all, [this](const ShardEntry& batch) { return batch.base + batch.count <= next_; });
    const auto is_selected = [&offsets](const ShardEntry& batch) {
      if (!offsets) return true;
      const auto found = std::ranges::lower_bound(*offsets, batch.base);
      return found != offsets->end() && *found < batch.base + batch.count;
    };
    for (; at != all.end() && next_ < end && at->base <= next_; ++at) {
      next_ = at->base + at->count;
      const bool wanted = (at->level_mask & options_.level_mask) != 0 && is_selected(*at);
      if (!(wanted ? gather(*at) : skip(*at))) return false;
    }
    return read_gathered() && next_ >= end;
  }

  bool gather(const ShardEntry& batch) {
    gathered_.push_back({.position = batch.position, .bytes = batch.bytes});
    gathered_bytes_ += batch.bytes;
    return gathered_bytes_ < std::min(kBatchedReadBytes, options_.bytes_max) || read_gathered();
  }

  bool skip(const ShardEntry& batch) {
    work_ += kPassedBatchBytes;
    (gathered_.empty() ? result_.last : after_gathered_) = {.end = next_,
                                                            .append_time = batch.append_time};
    return !gathered_.empty() || has_capacity();
  }

  bool read_gathered() {
    if (gathered_.empty()) return true;
    const Segment& segment = *searched_->segment;
    if (file_ == nullptr) file_ = segment.open().value_or(nullptr);
    if (file_ == nullptr) return false;
    Segment::Reading reading = segment.read(*file_, gathered_, gathered_bytes_);
    for (Entry& entry : reading.entries) {
      if (!collect(std::move(entry))) return false;
    }
    if (reading.entries.size() < gathered_.size()) return false;
    if (after_gathered_ && after_gathered_->end == next_) result_.last = after_gathered_;
    gathered_.clear();
    gathered_bytes_ = 0;
    return true;
  }

  bool collect(Entry entry) {
    const EntryHeader& header = entry.header;
    const BatchCollector::Verdict verdict = collector_.collect(entry);
    work_ += kPassedBatchBytes + std::max(verdict.bytes, entry.payload.size());
    result_.last = {.end = header.base_offset + header.record_count,
                    .append_time = header.append_time};
    note_event_times(header.base_offset, *result_.last, header.event_time_max);
    if (verdict.wanted) result_.wanted.push_back(std::move(entry));
    return has_capacity();
  }

  const ShardReadOptions options_;
  BatchCollector& collector_;
  SearchResult result_;
  // The first offset that is not decided. Batches before it may still wait in gathered_.
  Offset next_;
  std::size_t work_ = 0;

  // The segment that is being searched. Its footer and its file are loaded when they are needed.
  const SearchedSegment* searched_ = nullptr;
  FooterCache* footers_ = nullptr;
  ShardKey shard_;
  std::shared_ptr<const SegmentIndex> index_;
  std::shared_ptr<const File> file_;
  // Its first records, as far as all of them are too old for the collector.
  std::optional<EventTimeBound> old_;
  bool extends_old_ = false;
  std::vector<Location> gathered_;
  std::size_t gathered_bytes_ = 0;
  // The last batch that was skipped while others were gathered.
  std::optional<SearchResult::Last> after_gathered_;
};

}  // namespace

std::shared_ptr<const columns::ColumnReader> OpenSearchIndexes::find(const Id& id) const {
  const auto found = std::ranges::find(readers_, id, [](const auto& each) { return each.first; });
  return found == readers_.end() ? nullptr : found->second;
}

void OpenSearchIndexes::add(const Id& id, std::shared_ptr<const columns::ColumnReader> reader) {
  std::size_t bytes = reader->memory_bytes();
  for (const auto& [other, kept] : readers_) bytes += kept->memory_bytes();
  if (readers_.size() < kIndexesMax && bytes <= kBytesMax) {
    readers_.emplace_back(id, std::move(reader));
  }
}

Hash128 search_index_key(const Segment& segment) {
  const SegmentRecord& record = segment.record();
  const std::array<std::uint64_t, 7> traits = {
      segment.owner().group.value(), segment.id().value(),   record.before.chain.low,
      record.before.chain.high,      record.after.chain.low, record.after.chain.high,
      segment.entry_bytes()};
  std::array<std::byte, sizeof traits> bytes{};
  for (std::size_t i = 0; i < traits.size(); ++i)
    store_le<std::uint64_t>(bytes, 8 * i, traits.at(i));
  return group_chain(bytes);
}

SearchPlan LogContents::search_shard(ShardKey shard, const ShardReadOptions& options,
                                     std::shared_ptr<BatchCollector> collector,
                                     std::shared_ptr<columns::ColumnCache> metadata) const {
  ShardReadOptions all_levels = options;
  all_levels.level_mask = kLevelMaskAll;
  auto cached = cache.read(shard, all_levels);
  // Querying a search index is faster than scanning records, even in memory.
  const Index indexed_until =
      std::max(active()->record().before.id.index, active()->extras().in_memory_indexed_until);
  if (cached && (cached->empty() || cached->front().header.index > indexed_until)) {
    return [entries = std::move(*cached), options, collector = std::move(collector)]() mutable {
      return search_entries(std::move(entries), options, *collector);
    };
  }
  const std::size_t segments_max =
      options.open_indexes ? OpenSearchIndexes::kIndexesMax : kPlannedSegmentsMax;
  std::vector<SearchedSegment> searched;
  for (const SegmentPtr& segment : segments) {
    if (searched.size() == segments_max || !segment->record().sealed) break;
    const auto found = segment->shards().find(shard);
    if (found != segment->shards().end() && options.from < found->second.end &&
        found->second.first < options.below) {
      searched.push_back(searched_of(segment));
    }
  }
  // If there are other segments, leave the active one to the next search: few searches reach it.
  const std::vector<ShardEntry>* const newest = active_index.find(shard);
  if (searched.empty() && newest != nullptr) {
    const auto from = std::ranges::partition_point(
        *newest, [&](const ShardEntry& batch) { return batch.base + batch.count <= options.from; });
    const auto count = std::min<std::ptrdiff_t>(newest->end() - from, kPlannedBatchesMax);
    searched.push_back(searched_of(active()));
    searched.back().batches.emplace(from, from + count);
  }
  return [searched = std::move(searched), footers = footers, metadata = std::move(metadata), shard,
          options, collector = std::move(collector)] {
    ShardSearch search(options, *collector);
    for (const SearchedSegment& segment : searched) {
      if (!search.add(segment, *footers, metadata, shard)) break;
    }
    return search.take();
  };
}

SearchResult search_entries(std::vector<Entry> entries, const ShardReadOptions& options,
                            BatchCollector& collector) {
  ShardSearch search(options, collector);
  for (Entry& entry : entries) {
    if (!search.add(std::move(entry))) break;
  }
  return search.take();
}

}  // namespace lignum::storage
