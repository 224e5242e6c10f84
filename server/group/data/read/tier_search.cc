#include "server/group/data/read/tier_search.h"

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/tier_store.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/requests.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/segment_index.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_search.h"

namespace lignum::server {

namespace {

storage::BatchCollector::Summary listed_summary(const schema::BundleRecord& record,
                                                const schema::BundleShard& part) {
  storage::BatchCollector::Summary summary{.first_append = wall_time(record.after_us() + 1),
                                           .last_append = wall_time(record.until_us())};
  // Lost records may have had any event time and level, and the reader must learn of the gap.
  if (part.lost() > 0) return summary;
  summary.earliest = part.event_min_ms();
  summary.latest = part.event_max_ms();
  summary.levels = part.level_mask();
  return summary;
}

// Returns the append time of the record before `shard.from`, if the bundle has that record.
std::optional<WallTime> bundled_time_before(const storage::SegmentIndex& index,
                                            const storage::SearchedShard& shard) {
  const auto* const batches = index.find(shard.key);
  if (batches == nullptr) return std::nullopt;
  const auto next = std::ranges::lower_bound(*batches, shard.from, {}, &storage::ShardEntry::base);
  return next == batches->begin() ? std::nullopt : std::optional(std::prev(next)->append_time);
}

std::vector<storage::SearchedShard> shards_of_cursors(const auto& cursors) {
  std::vector<storage::SearchedShard> shards;
  shards.reserve(cursors.size());
  for (const auto* const cursor : cursors) shards.push_back(cursor->shard);
  return shards;
}

}  // namespace

TierSearch::TierSearch(const ShardState& state, std::span<const SearchRequest::Part> parts,
                       const storage::SearchOptions& options, WallTime until)
    : sublists_(state.tier().sublists()), options_(options), until_(until) {
  WallTime begin = WallTime::max();
  for (const SearchRequest::Part& part : parts) {
    // The range before `from` confirms the reader's position.
    const Offset before(std::max(part.shard.from, Offset(1)).value() - 1);
    const auto ranges = state.tier().ranges(part.shard.key, before);
    if (!ranges.empty()) begin = std::min(begin, wall_time(ranges.front().sublist->until_us()));
    const Shard& shard = *state.find(part.shard.key);
    // Both conversions round down.
    const TimeMs latest = to_millis(shard.last_offloaded) + to_millis(shard.event_time_lead) + 1;
    cursors_.push_back(
        {part, {.end = shard.layout().log_start(), .append_time = shard.last_offloaded}, latest});
  }
  // Otherwise each job would look up each shard in all the sublists that it has left behind.
  std::erase_if(sublists_, [&](const auto& each) { return wall_time(each->until_us()) < begin; });
}

std::vector<storage::SearchResult> TierSearch::run(const Find& find,
                                                   storage::BatchCollector* collector) {
  collector_ = collector;
  phase_ = Phase::kSearching;
  looked_at_ = 0;
  wanted_.clear();
  // A search for recent event times must work while the store is down. The lists do not ensure
  // that, because the sublist with the newest offloaded records usually has local ones too.
  for (Cursor& cursor : cursors_) {
    if (!cursor.after && collector->ignores({.latest = cursor.latest}))
      advance(cursor, cursor.offloaded);
  }
  for (const SublistPtr& sublist : sublists_) visit_sublist(sublist, find);
  std::vector<storage::SearchResult> results;
  results.reserve(cursors_.size());
  for (Cursor& cursor : cursors_) {
    // No list has the remaining records.
    if (phase_ == Phase::kSearching && cursor.is_open()) give_up(cursor);
    if (!cursor.is_open()) cursor.result.next_time.reset();
    results.push_back(cursor.result);
  }
  return results;
}

TierSearch::Cursors TierSearch::enter(const schema::BundleRecord& record) {
  const bool is_searching = phase_ == Phase::kSearching;
  if ((has_result_ || !is_searching) && wall_time(record.after_us()) >= until_) {
    phase_ = Phase::kDone;
  }
  Cursors inside;
  if (phase_ == Phase::kDone) return inside;
  for (Cursor& cursor : cursors_) {
    if (!cursor.is_open()) continue;
    if (needs(cursor, record)) {
      inside.push_back(&cursor);
    } else if (is_searching) {
      // Without this, a client that merges by time would buffer the other shards until this one's
      // next bundle is reached.
      cursor.result.next_time = wall_time(record.until_us() + 1);
    }
  }
  return inside;
}

bool TierSearch::needs(Cursor& cursor, const schema::BundleRecord& record) {
  const schema::BundleShard* const part = shard_in(record, cursor.shard.key);
  const Offset from = cursor.shard.from;
  if (part == nullptr || from > Offset(part->end())) return false;
  const std::optional<WallTime> last = last_append_of(*part);
  if (from == Offset(part->end())) {
    compare(cursor, last);
    return false;
  }
  const bool is_ignored = last && collector_->ignores(listed_summary(record, *part));
  if (phase_ != Phase::kSearching) return !is_ignored && Offset(part->first()) < cursor.shard.below;
  // The entry of a sublist does not say which of its records are lost.
  const bool is_lost = !record.has_copy() && from < Offset(part->first() + part->lost());
  if (from < Offset(part->first()) || (is_lost && !is_ignored)) {
    give_up(cursor);
    return false;
  }
  // Only the content can confirm a position in the middle.
  if (!is_ignored || (cursor.after && from > Offset(part->first()) && !is_lost)) return true;
  if (last) advance(cursor, {.end = Offset(part->end()), .append_time = *last});
  return false;
}

void TierSearch::visit_sublist(const SublistPtr& sublist, const Find& find) {
  if (enter(*sublist).empty()) return;
  const TierObjectRef name{.kind = TierObjectKind::kSublist, .record = sublist};
  if (const TierObjectPtr list = find(name)) {
    for (const BundleRecordPtr& bundle : list->bundles) visit_bundle(bundle, find);
    return;
  }
  // In a full cache, the bundle may have displaced its sublist. Waiting for each in turn would
  // never end.
  if (resume_at_ && !has_result_ && phase_ == Phase::kSearching) {
    visit_bundle(BundleRecordPtr(resume_at_), find);
  } else {
    want(name);
  }
  phase_ = Phase::kDone;
}

void TierSearch::visit_bundle(const BundleRecordPtr& bundle, const Find& find) {
  Cursors cursors = enter(*bundle);
  if (cursors.empty()) return;
  const bool is_searching = phase_ == Phase::kSearching;
  TierObjectRef name{.kind = TierObjectKind::kBundle, .record = bundle};
  // Finding a prefetched bundle counts as its use, after which the cache may evict it.
  TierObjectPtr object = is_searching ? find(name) : nullptr;
  if (!object) {
    object = find({.kind = TierObjectKind::kSidecar, .record = bundle});
    if (!object) {
      name.kind = TierObjectKind::kSidecar;
    } else if (storage::needs_records(*object->segment, shards_of_cursors(cursors), *collector_)) {
      object.reset();
    }
  }
  if (object && is_searching) return search(*object, *bundle, std::move(cursors));
  if (!object) want(name);
  const auto bundles = std::ranges::count(wanted_, TierObjectKind::kBundle, &TierObjectRef::kind);
  if (++looked_at_ == kWindow || std::cmp_equal(bundles, kPrefetchedBundlesMax)) {
    phase_ = Phase::kDone;
  }
}

void TierSearch::search(const TierObject& object, const schema::BundleRecord& record,
                        Cursors cursors) {
  const bool is_first = searched_++ == 0;
  for (Cursor* const cursor : cursors) {
    compare(*cursor, bundled_time_before(*object.segment->resident_index(), cursor->shard));
  }
  std::erase_if(cursors, [](const Cursor* cursor) { return !cursor->is_open(); });
  std::vector<storage::SearchResult> results =
      storage::search_bundle(object.segment, shards_of_cursors(cursors), options_, *collector_);
  bool has_batches = false;
  for (std::size_t i = 0; i < results.size(); ++i) {
    Cursor& cursor = *cursors[i];
    storage::SearchResult& found = results[i];
    has_batches = has_batches || !found.wanted.empty();
    cursor.result.wanted = std::move(found.wanted);
    if (found.last) advance(cursor, *found.last);
    // After other bundles, the reason may be that the collector is full.
    if (!found.last && !found.postponed && is_first) give_up(cursor);
    // No shard runs ahead of the others, or the later bundles would be downloaded for each.
    if (cursor.is_open() && cursor.shard.from < Offset(shard_in(record, cursor.shard.key)->end())) {
      phase_ = Phase::kDone;
    }
  }
  // The batches of a job come from one bundle, so its limits need not be carried over.
  if (phase_ != Phase::kDone && (has_batches || searched_ == kWindow || collector_->full())) {
    phase_ = Phase::kLookingAhead;
  }
}

void TierSearch::want(const TierObjectRef& object) {
  if (phase_ == Phase::kSearching && !has_result_) {
    awaited_ = object;
    if (object.kind != TierObjectKind::kSublist) resume_at_ = object.record;
  }
  wanted_.push_back(object);
  phase_ = Phase::kLookingAhead;
}

void TierSearch::advance(Cursor& cursor, const storage::SearchResult::Last& last) {
  cursor.shard.from = last.end;
  cursor.after.reset();
  cursor.result.last = last;
  has_result_ = true;
}

void TierSearch::compare(Cursor& cursor, std::optional<WallTime> before) {
  const auto known = std::exchange(cursor.after, std::nullopt);
  if (known && before && known != before) give_up(cursor);
}

void TierSearch::give_up(Cursor& cursor) {
  cursor.result.postponed = false;
  has_result_ = true;
}

std::optional<TierObjectRef> TierSearch::take_awaited() {
  return has_result_ ? std::nullopt : std::exchange(awaited_, std::nullopt);
}

}  // namespace lignum::server
