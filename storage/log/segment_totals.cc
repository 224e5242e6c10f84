#include "storage/log/segment_totals.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <ranges>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_accounting.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_list.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_tally.h"
#include "storage/log/shard_parts.h"
#include "storage/log/shard_summaries.h"

namespace lignum::storage {

namespace {

using Measures = SegmentTally::Measures;

// Returns how many of the segment's offsets are erased, for each shard that has some.
std::map<ShardKey, std::uint64_t> count_erased(const Segment& segment,
                                               const ErasedOffsets& erased) {
  std::map<ShardKey, std::uint64_t> counts;
  for (const auto& [shard, offsets] : erased) {
    const auto summary = segment.shards().find(shard);
    if (!summary) continue;
    const std::uint64_t count = offsets.count_in({.from = summary->first, .to = summary->end});
    if (count > 0) counts.emplace(shard, count);
  }
  return counts;
}

// Includes the segment's copy in the manifest and its parts in the index by shard.
std::uint64_t memory_of_sealed(const Segment& segment) {
  // An allowance for the path, the terms and the headers of the allocations.
  constexpr std::uint64_t kOtherBytes = 256;
  return sizeof(Segment) + sizeof(SegmentRecord) + kOtherBytes + segment.shards().encoded().size() +
         segment.shards().size() * ShardParts::part_bytes();
}

// Sets each figure of `sums` to the result of `operation` for it and the same figure of `other`.
void combine(SegmentSums& sums, const SegmentSums& other, const auto& operation) {
  for (const auto figure :
       {&SegmentSums::bytes, &SegmentSums::live_bytes, &SegmentSums::wasteful_segments,
        &SegmentSums::disk_bytes, &SegmentSums::search_index_bytes, &SegmentSums::internal_bytes,
        &SegmentSums::segments_with_dead, &SegmentSums::memory_bytes}) {
    sums.*figure = operation(sums.*figure, other.*figure);
  }
  for (const auto account : {&SpaceAccounts::live, &SpaceAccounts::backlog,
                             &SpaceAccounts::reclaimable, &SpaceAccounts::temporary}) {
    sums.accounts.*account = operation(sums.accounts.*account, other.accounts.*account);
  }
}

// Calls `visit` with the shard, the old value and the new one, wherever the two maps differ.
template <class Value>
void for_each_difference(const std::map<ShardKey, Value>& before,
                         const std::map<ShardKey, Value>& after, const Value& otherwise,
                         const auto& visit) {
  for (const auto& [shard, old] : before) {
    if (!after.contains(shard)) visit(shard, old, otherwise);
  }
  for (const auto& [shard, value] : after) {
    const auto found = before.find(shard);
    const Value& old = found == before.end() ? otherwise : found->second;
    if (old != value) visit(shard, old, value);
  }
}

// Returns the measures of the segment for a change, and notes that it must be counted again.
Measures& edit(Segment& segment, std::vector<Segment*>& changed) {
  SegmentTally& tally = segment.tally();
  if (!std::exchange(tally.changed, true)) changed.push_back(&segment);
  return tally.measures;
}

bool wants_search_index(const Segment& segment, const SegmentedLogOptions& options) {
  return options.search_keys.extract && segment.record().sealed &&
         !segment.extras().compressed_bytes && !segment.shards().empty() &&
         !segment.has_search_index();
}

// True if the segment is sealed, and needs compression or a search index.
bool awaits_conversion(const Segment& segment, const SegmentedLogOptions& options) {
  return wants_compression(segment, options) || wants_search_index(segment, options);
}

}  // namespace

bool is_untried(const Segment& segment, const SegmentedLogOptions& options) {
  const Segment::Extras& extras = segment.extras();
  return options.compress && segment.record().sealed && !extras.incompressible &&
         !extras.compressed_bytes;
}

bool wants_compression(const Segment& segment, const SegmentedLogOptions& options) {
  if (is_untried(segment, options)) return true;
  const Segment::Extras& extras = segment.extras();
  const bool outdated = options.search_keys.extract && !segment.has_search_index();
  return options.compress && extras.compressed_bytes && outdated && !extras.incompressible;
}

bool is_backlog(const Segment& segment, const SegmentedLogOptions& options) {
  // Only a segment that has stayed plain gets a separate search index. Unlike the flag, that file
  // survives a restart, after which it would take long to try all of a large log again.
  return is_untried(segment, options) && segment.extras().search_index_bytes == 0;
}

bool SegmentSpace::is_sparse(std::uint64_t live, std::uint64_t percent) const {
  return live < frames_end * percent / 100 && live < entry_bytes;
}

std::uint64_t SegmentSpace::disk_share(std::uint64_t bytes) const {
  return disk_bytes * bytes / std::max<std::uint64_t>(frames_end, 1);
}

std::uint64_t SegmentSpace::after_cleaning(std::uint64_t live) const {
  const bool cleaned = live == 0 || is_sparse(live, kSparsePercentAboveLimit);
  return cleaned ? disk_share(live) : disk_bytes;
}

SpaceAccounts SegmentSpace::accounts(std::uint64_t live) const {
  const std::uint64_t kept = after_cleaning(live);
  if (is_backlog) return {.backlog = kept, .reclaimable = disk_bytes - kept};
  // If the estimate were too low, the rest of the copy would count as live and cause an eviction.
  const std::uint64_t temporary = std::min(kept, temporary_max);
  return {.live = kept - temporary, .reclaimable = disk_bytes - kept, .temporary = temporary};
}

// Only empty segments have the same indexes, and they are in the order of their IDs.
bool SegmentTotals::InLogOrder::operator()(const Segment* a, const Segment* b) const {
  const auto key = [](const SegmentRecord& record) {
    return std::tuple(record.before.id.index, record.after.id.index, record.id);
  };
  return key(a->record()) < key(b->record());
}

Offset SegmentTotals::Gauge::offset_of(ShardKey shard) const {
  const auto found = offsets.find(shard);
  return found == offsets.end() ? otherwise : found->second;
}

SegmentTotals::SegmentTotals(SegmentList& segments, const SegmentedLogOptions& options)
    : segments_(segments),
      options_(options),
      gauges_{{.measure = &Measures::dead, .bound = &ByteEstimate::most},
              {.measure = &Measures::cleanable, .bound = &ByteEstimate::most},
              {.measure = &Measures::dead_to_purge, .bound = &ByteEstimate::least},
              {.measure = &Measures::permanent,
               .bound = &ByteEstimate::least,
               .otherwise = Offset(UINT64_MAX)}} {
  segments.set_observer(*this);
}

void SegmentTotals::update(const Inputs& inputs) {
  Changed changed;
  auto gauge = gauges_.begin();
  for (const ShardOffsets* const offsets :
       {&inputs.starts, &inputs.cleanable_starts, &inputs.purge_starts, &inputs.temporary_from}) {
    move(*gauge++, *offsets, changed);
  }
  set_erased(inputs.erased, changed);
  // Both events are rare, and counting a segment does not depend on the number of its shards.
  const bool has_lost_index = segments_.take_search_index_loss();
  if (std::exchange(sparse_percent_, inputs.sparse_percent) != inputs.sparse_percent ||
      has_lost_index) {
    for (const SegmentPtr& segment : segments_.sealed()) edit(*segment, changed);
  }
  for (Segment* const segment : changed) {
    segment->tally().changed = false;
    recount(*segment);
  }
}

void SegmentTotals::move(Gauge& gauge, const ShardOffsets& offsets, Changed& changed) {
  if (gauge.offsets == offsets) return;
  std::vector<Sweep> sweeps;
  const auto move_shard = [&](ShardKey shard, Offset old, Offset offset) {
    const ShardParts& parts = segments_.parts_of(shard);
    const auto [from, to] =
        parts.overlapping({.from = std::min(old, offset), .to = std::max(old, offset)});
    for (std::size_t at = from; at < to; ++at) {
      if (parts.ascends() && at > from && at + 1 < to) {
        sweeps.push_back(
            {.parts = &parts, .rest = {.from = at, .to = to - 1}, .rises = old < offset});
        at = to - 1;
      }
      // The difference wraps around if the offset falls.
      edit(parts.segment(at), changed).*gauge.measure +=
          parts.bytes_below(at, offset).*gauge.bound - parts.bytes_below(at, old).*gauge.bound;
    }
  };
  for_each_difference(gauge.offsets, offsets, gauge.otherwise, move_shard);
  sweep(gauge, std::move(sweeps), changed);
  gauge.offsets = offsets;
}

// A shorter retention can move every shard over most of the log. Taking one shard after another
// would then miss the CPU's caches for each part, so all shards advance through a block of segments
// together.
void SegmentTotals::sweep(const Gauge& gauge, std::vector<Sweep> sweeps, Changed& changed) {
  constexpr std::size_t kBlockSegments = 256;
  const auto next_index = [](const Sweep& each) {
    return each.parts->segment(each.rest.from).record().before.id.index;
  };
  while (!sweeps.empty()) {
    const Index first = std::ranges::min(sweeps | std::views::transform(next_index));
    const std::span<const SegmentPtr> rest = segments_.all().subspan(segments_.count_before(first));
    const Index last = rest[std::min(rest.size(), kBlockSegments) - 1]->record().before.id.index;
    for (Sweep& each : sweeps) {
      each.rest.from =
          each.parts->visit_while(each.rest, [&](Segment& segment, std::uint64_t bytes) {
            if (segment.record().before.id.index > last) return false;
            edit(segment, changed).*gauge.measure += each.rises ? bytes : -bytes;
            return true;
          });
    }
    std::erase_if(sweeps, [](const Sweep& each) { return each.rest.from == each.rest.to; });
  }
}

void SegmentTotals::set_erased(const ErasedOffsets& erased, Changed& changed) {
  if (erased_ == erased) return;
  const ErasedOffsets before = std::exchange(erased_, erased);
  const auto check_shard = [&](ShardKey shard, const OffsetSet& old, const OffsetSet& offsets) {
    const ShardParts& parts = segments_.parts_of(shard);
    const OffsetSet both = old.with(offsets);
    if (both.empty()) return;
    const auto [from, to] =
        parts.overlapping({.from = both.ranges().front().from, .to = both.end_offset()});
    for (std::size_t at = from; at < to; ++at) {
      // This range contains the part, and is known without its summary.
      const OffsetRange range{.from = at > 0 ? parts.end(at - 1) : Offset(), .to = parts.end(at)};
      if (parts.ascends() && old.within(range) == offsets.within(range)) continue;
      Segment& segment = parts.segment(at);
      edit(segment, changed).has_unchecked_erasures = has_unchecked_erasures(segment);
    }
  };
  for_each_difference(before, erased_, OffsetSet(), check_shard);
}

void SegmentTotals::set_internal_streams(std::span<const StreamId> streams) {
  if (std::ranges::equal(internal_streams_, streams)) return;
  internal_streams_.assign(streams.begin(), streams.end());
  for (const SegmentPtr& segment : segments_.sealed()) {
    segment->tally().measures.internal = internal_bytes(*segment);
    recount(*segment);
  }
}

void SegmentTotals::set_checked(Segment& segment, const ErasedOffsets& erased) {
  segment.tally().checked = count_erased(segment, erased);
  segment.tally().measures.has_unchecked_erasures = has_unchecked_erasures(segment);
  recount(segment);
}

void SegmentTotals::purge_truncated() {
  truncated_.clear();
  for (Segment* const segment : cut_) {
    truncated_.insert(segment->id());
    recount(*segment);
  }
}

void SegmentTotals::on_added(Segment& segment) {
  ++file_changes_;
  segment.tally().measures = measure(segment);
  recount(segment);
}

void SegmentTotals::on_removed(Segment& segment) {
  ++file_changes_;
  set_share(segment, {});
}

bool SegmentTotals::has_unchecked_erasures(const Segment& segment) const {
  return !std::ranges::includes(segment.tally().checked, count_erased(segment, erased_));
}

std::uint64_t SegmentTotals::internal_bytes(const Segment& segment) const {
  std::uint64_t bytes = 0;
  for (const StreamId stream : internal_streams_) bytes += segment.shards().bytes_of(stream);
  return bytes;
}

Measures SegmentTotals::measure(const Segment& segment) const {
  Measures measures{.internal = internal_bytes(segment),
                    .has_unchecked_erasures = has_unchecked_erasures(segment)};
  for (const ShardSummary& summary : segment.shards().all()) {
    measures.all += summary.bytes;
    for (const Gauge& gauge : gauges_) {
      const Offset offset = gauge.offset_of(summary.shard);
      if (offset != Offset()) measures.*gauge.measure += summary.bytes_below(offset).*gauge.bound;
    }
  }
  return measures;
}

SegmentSpace SegmentTotals::space_of(const Segment& segment) const {
  const Measures& measures = segment.tally().measures;
  return {.frames_end = segment.record().frames_end,
          .entry_bytes = segment.entry_bytes(),
          .disk_bytes = segment.disk_bytes(),
          .temporary_max = segment.disk_share_max(measures.all - measures.permanent),
          .is_backlog = is_backlog(segment, options_)};
}

SegmentTally::Share SegmentTotals::share_of(const Segment& segment) const {
  const SegmentRecord& record = segment.record();
  const Measures& measures = segment.tally().measures;
  const SegmentSpace space = space_of(segment);
  const auto is_wasteful = [&](std::uint64_t live) {
    return live == 0 || space.is_sparse(live, sparse_percent_);
  };
  const bool has_dead = measures.dead_to_purge > 0;
  const bool unpurged =
      has_dead || measures.has_unchecked_erasures || has_truncated_frames(segment);
  // A segment that was sealed early has an unused end, which compression must not claim to save.
  return {
      .sums = {.bytes = record.footer_at + record.footer_bytes,
               .live_bytes = measures.live(),
               .wasteful_segments = is_wasteful(measures.live()) ? 1U : 0U,
               .disk_bytes = segment.disk_bytes(),
               .search_index_bytes = segment.extras().search_index_bytes,
               .memory_bytes = memory_of_sealed(segment),
               .accounts = space.accounts(measures.live()),
               .internal_bytes = space.is_backlog ? 0 : segment.disk_share_max(measures.internal),
               .segments_with_dead = has_dead ? 1U : 0U},
      .unconverted = awaits_conversion(segment, options_),
      .unpurged = unpurged,
      .due = unpurged || is_wasteful(measures.uncleanable()),
      .cut = record.cut};
}

void SegmentTotals::set_share(Segment& segment, const SegmentTally::Share& share) {
  const SegmentTally::Share old = std::exchange(segment.tally().share, share);
  combine(sums_, old.sums, std::minus());
  combine(sums_, share.sums, std::plus());
  const auto list = [&segment](Segments& segments, bool was_listed, bool is_listed) {
    if (is_listed && !was_listed) segments.insert(segments.end(), &segment);
    if (was_listed && !is_listed) segments.erase(&segment);
  };
  list(unconverted_, old.unconverted, share.unconverted);
  list(unpurged_, old.unpurged, share.unpurged);
  list(due_, old.due, share.due);
  list(cut_, old.cut, share.cut);
}

void SegmentTotals::audit() const {
  SegmentSums sums;
  std::vector<Segment*> unconverted;
  std::vector<Segment*> unpurged;
  std::vector<Segment*> due;
  for (const SegmentPtr& segment : segments_.sealed()) {
    CHECK(segment->tally().measures == measure(*segment));
    const SegmentTally::Share share = share_of(*segment);
    combine(sums, share.sums, std::plus());
    if (share.unconverted) unconverted.push_back(segment.get());
    if (share.unpurged) unpurged.push_back(segment.get());
    if (share.due) due.push_back(segment.get());
  }
  CHECK(sums == sums_);
  CHECK(std::ranges::equal(unconverted, unconverted_));
  CHECK(std::ranges::equal(unpurged, unpurged_));
  CHECK(std::ranges::equal(due, due_));
}

}  // namespace lignum::storage
