#include "net/backup/tiered_group_backup.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "net/backup/bundle.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::net {

namespace {

// Extends a range backward to `first`, over records that are lost.
void prepend_lost(schema::BundleShard& range, std::uint64_t first) {
  range.set_lost(range.lost() + range.first() - first);
  range.set_first(first);
}

// Flags the offsets of `wanted` that `bundles` lack as lost, and returns their number.
std::uint64_t flag_lost_range(std::vector<schema::BundleRecord>& bundles,
                              schema::BundleShard wanted) {
  const auto shard_of = [](const schema::BundleShard& range) { return key_of(range); };
  std::uint64_t lost = 0;
  for (schema::BundleRecord& bundle : bundles) {
    if (wanted.first() >= wanted.end()) return lost;
    auto& ranges = *bundle.mutable_shards();
    if (const auto range = std::ranges::find(ranges, key_of(wanted), shard_of);
        range != ranges.end()) {
      prepend_lost(*range, std::min(range->first(), wanted.first()));
      lost += range->lost();
      wanted.set_first(std::max(wanted.first(), range->end()));
    } else if (bundle.until_us() >= wanted.last_append_us()) {
      wanted.set_lost(wanted.end() - wanted.first());
      wanted.clear_bytes();
      *ranges.Add() = wanted;
      std::ranges::sort(ranges, {}, shard_of);
      break;
    }
  }
  return lost + wanted.end() - std::min(wanted.first(), wanted.end());
}

// Returns an empty range at the end of each shard that continues after its range in `last`.
schema::BundleRecord ends_beyond(const std::map<ShardKey, schema::BundleShard>& last,
                                 const schema::GroupState& state) {
  schema::BundleRecord ends;
  for (const schema::ShardEnd& shard : state.shards()) {
    const auto found = last.find(key_of(shard));
    if (found != last.end() && found->second.end() >= shard.next()) continue;
    schema::BundleShard& range = *ends.add_shards();
    range.set_stream(shard.stream());
    range.set_shard(shard.shard());
    range.set_first(shard.next());
    range.set_end(shard.next());
    range.set_last_append_us(shard.last_append_us());
  }
  return ends;
}

bool has_no_ranges(const schema::BundleRecord& bundle) { return bundle.shards().empty(); }

}  // namespace

Result<void> TieredGroupBackup::extend(const schema::BundleList& last,
                                       const schema::GroupState& now, WallTime moment) {
  for (const schema::ShardEnd& shard : now.shards()) {
    local_starts_[key_of(shard)] = Offset(shard.local_start());
  }
  list_ = last;
  list_.set_group(deps_.group.value());
  list_.set_tier_version_us(to_micros(tier_.version));
  TRY(copy_new(moment));
  // A shard that was created just before the cutoff is not in `now`, and would count as deleted.
  std::map<ShardKey, Offset> stated = starts_;
  TRY(read_starts());
  stated.merge(starts_);
  starts_ = std::move(stated);

  rewrite_budget_ = erasure_budget_ = std::max(rewrite_budget_, tier_.rewrite_bytes_min);
  const Bundles newest = std::exchange(open_, {}).bundles;
  for (const auto sublists = std::exchange(*list_.mutable_bundles(), {});
       const schema::BundleRecord& sublist : sublists) {
    if (is_live(sublist)) TRY(revise_sublist(sublist));
  }
  TRY_ASSIGN(revised, revise(newest));
  // No later range reveals a gap at the end of a shard, and a sealed section never gets one.
  schema::BundleRecord ends = ends_beyond(last_ranges_, now);
  TRY(report_gaps(ends));
  const WallTime packed_until =
      open_.bundles.empty() ? end_of(list_) : wall_time(open_.bundles.back().until_us());
  for (const schema::BundleShard& range : ends.shards()) {
    if (range.lost() == 0 || packed_until >= moment) continue;
    if (revised.empty()) revised.push_back(empty_bundle(packed_until, moment));
    flag_lost_range(revised, range);
  }
  TRY(pack(revised));
  TRY(close_sublist());
  if (end_of(list_) < moment) append(empty_bundle(end_of(list_), moment));
  return {};
}

Result<void> TieredGroupBackup::copy_new(WallTime moment) {
  Draft draft{.after = known_until_};
  std::size_t saved = 0;
  std::size_t unsaved = 0;
  while (known_until_ < moment) {
    TRY_ASSIGN(reached, fetch(draft, known_until_, moment, true));
    known_until_ = reached;
    if (reached == moment) TRY(close(draft, moment));
    for (const schema::BundleRecord& bundle : std::exchange(draft.written, {})) {
      if (has_no_ranges(bundle)) continue;
      // A sublist cannot hold two histories of a shard.
      if (chain_tracker_.differs()) return check_history();
      rewrite_budget_ += bytes_of(bundle);
      ++unsaved;
      TRY(pack({bundle}));
    }
    // An independent copy, whose version is negative, has no publication to continue from. Without
    // a final checkpoint, each attempt after a compaction would take longer than the previous one.
    // As in copy(), it is omitted if the next attempt must repeat a warning.
    const bool is_final =
        tier_.version < WallTime() && reached == moment && unsaved > 0 && warnings_.empty();
    if (!is_final && unsaved < kSaveAfterBundles + saved / kSaveAfterFraction) continue;
    saved += std::exchange(unsaved, 0);
    TRY(close_sublist());
    TRY(deps_.keep(list_));
  }
  return {};
}

Result<WallTime> TieredGroupBackup::fetch(Draft& draft, WallTime after, WallTime until,
                                          bool with_offloaded) {
  TRY_ASSIGN(page, deps_.cluster.batches(deps_.group, after, until, with_offloaded));
  TRY(add(draft, std::move(page.batches)));
  return page.next_after;
}

Result<void> TieredGroupBackup::add(Draft& draft, std::vector<Entry> batches) {
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
  for (Entry& batch : batches) {
    const EntryHeader header = batch.header;
    records += header.record_count;
    bytes += header.payload_bytes;
    if (header.append_time > known_until_) chain_tracker_.add(batch);
    TRY(hide_erased(batch));
    if (const auto end = draft.ends.find(header.shard); end != draft.ends.end()) {
      // A bundle lists one range for each shard, so it would disown the records before a gap.
      TRY_ASSIGN(gap, is_gap(header.shard, end->second, header.base_offset));
      if (gap) TRY(close(draft, draft.batches.back().header.append_time));
    }
    draft.ends[header.shard] = header.base_offset + header.record_count;
    draft.bytes += batch.payload.size() + kBatchFrameBytes;
    draft.batches.push_back(std::move(batch));
    if (draft.bytes >= draft_bytes_max_) TRY(close(draft, header.append_time));
  }
  return deps_.progress(records, bytes);
}

Result<void> TieredGroupBackup::close(Draft& draft, WallTime until) {
  if (draft.after >= until) return {};
  TRY_ASSIGN(bundles,
             from_store(deps_.repository.put_bundles(origin_, draft.batches, draft.after, until)));
  if (draft.bytes >= draft_bytes_max_) {
    std::size_t stored = 1;
    for (const schema::BundleRecord& bundle : bundles) stored += bundle.object().bytes();
    draft_bytes_max_ = std::min(deps_.bundle_bytes, draft.bytes * (kBundleBytes / 4 * 3) / stored);
  }
  for (schema::BundleRecord& bundle : bundles) {
    for (schema::BundleShard& range : *bundle.mutable_shards()) {
      range.set_erased(count_erased(range));
    }
    draft.written.push_back(std::move(bundle));
  }
  draft = {.after = until, .written = std::move(draft.written)};
  return {};
}

Result<bool> TieredGroupBackup::is_gap(ShardKey key, Offset end, Offset first) {
  if (first <= end || first <= start_of(key)) return false;
  TRY(read_starts());
  return first > start_of(key);
}

Result<void> TieredGroupBackup::revise_sublist(schema::BundleRecord sublist) {
  TRY(deps_.progress(0, 0));
  auto old = deps_.repository.bundles_of(deps_.group, sublist);
  bool reusable = old && sublist.object().key_id() == deps_.repository.keys().writing_id();
  if (old) {
    tier_.on_read(sublist, *old);
  } else {
    TRY_ASSIGN(repaired, repair(sublist, old.error()));
    if (is_sublist(repaired.front())) {
      TRY(close_sublist());
      for (const schema::BundleShard& range : sublist.shards()) last_ranges_[key_of(range)] = range;
      open_.stored = repaired.front();
      return close_sublist();
    }
    old = std::move(repaired);
  }
  std::erase_if(*old, has_no_ranges);
  TRY_ASSIGN(bundles, revise(*old));
  TRY(pack(bundles));
  for (schema::ObjectName* const copy : {sublist.mutable_object(), sublist.mutable_copy()}) {
    TRY_ASSIGN(intact, is_intact(*copy));
    reusable = reusable && intact;
  }
  sublist.set_damaged(std::ranges::any_of(bundles, &schema::BundleRecord::damaged));
  if (reusable && std::ranges::equal(open_.bundles, *old, is_same_record)) open_.stored = sublist;
  return {};
}

Result<RaftGroupBackup::Bundles> TieredGroupBackup::revise(const Bundles& old) {
  if (old.empty()) return old;
  schema::BundleList list;
  list.mutable_bundles()->Add(old.begin(), old.end());
  const std::vector<bool> chosen = choose(list);
  Draft draft{.after = wall_time(old.front().after_us())};
  for (std::size_t i = 0; i < old.size(); ++i) {
    if (is_live(old[i])) TRY(revise(draft, old[i], chosen[i]));
  }
  TRY(close(draft, wall_time(old.back().until_us())));
  std::erase_if(draft.written, has_no_ranges);
  for (schema::BundleRecord& bundle : draft.written) {
    TRY(report_gaps(bundle));
    if (!bundle.damaged()) tier_.need(bundle);
  }
  return std::move(draft.written);
}

Result<void> TieredGroupBackup::revise(Draft& draft, schema::BundleRecord bundle, bool is_chosen) {
  const auto replace_by = [&](const Result<Bundles>& bundles) -> Result<void> {
    TRY(bundles);
    TRY(close(draft, wall_time(bundle.after_us())));
    draft.written.insert(draft.written.end(), bundles->begin(), bundles->end());
    draft.after = wall_time(bundle.until_us());
    return {};
  };
  if (!bundle.has_object()) return replace_by(Bundles{bundle});
  TRY_ASSIGN(intact, is_intact(*bundle.mutable_object()));
  // Bit rot leaves the modification time as it was, so a damaged bundle is always read.
  if (intact && bundle.damaged()) {
    const auto batches = deps_.repository.bundle(deps_.group, bundle);
    if (!batches) return replace_by(repair(bundle, batches.error()));
    bundle.clear_damaged();
  }
  if (intact && !take_budget(bundle, is_chosen)) {
    TRY_ASSIGN(has_sidecar, is_intact(*bundle.mutable_sidecar()));
    if (has_sidecar) return replace_by(Bundles{bundle});
    const auto sidecar = deps_.repository.put_sidecar(origin_, bundle.object());
    if (!sidecar) return replace_by(repair(bundle, sidecar.error()));
    *bundle.mutable_sidecar() = *sidecar;
    return replace_by(Bundles{bundle});
  }
  auto batches = deps_.repository.bundle(deps_.group, bundle);
  if (!batches) return replace_by(repair(bundle, batches.error()));
  std::erase_if(*batches, [this](const Entry& batch) {
    return batch.header.base_offset + batch.header.record_count <= start_of(batch.header.shard);
  });
  if (!has_lost_records(bundle)) return add(draft, *std::move(batches));
  // Lost records can only begin a range, so this bundle is not merged with its neighbors.
  Draft alone{.after = wall_time(bundle.after_us())};
  TRY(add(alone, *std::move(batches)));
  TRY(close(alone, wall_time(bundle.until_us())));
  flag_lost(alone.written, bundle);
  return replace_by(alone.written);
}

bool TieredGroupBackup::take_budget(const schema::BundleRecord& bundle, bool is_chosen) {
  if (!is_chosen && bundle.object().key_id() == deps_.repository.keys().writing_id()) return false;
  const bool erases = holds_erased_records(bundle);
  std::uint64_t& budget = erases ? erasure_budget_ : rewrite_budget_;
  if (budget == 0) {
    if (erases || is_overdue(bundle))
      warn_of_erased_records("the next backups rewrite it", erases ? "erased" : "expired");
    return false;
  }
  budget -= std::min(budget, live_bytes(bundle));
  // This makes copy() save the revised list of an independent copy. Otherwise each attempt would
  // repeat the rewrites of all earlier ones, and be more likely to be overtaken.
  if (tier_.version < WallTime()) ++bundles_since_saved_;
  return true;
}

Result<bool> TieredGroupBackup::is_intact(schema::ObjectName& object) {
  const auto written = tier_.confirm(object);
  if (!written && written.error().code() == Errc::kNotFound) return false;
  TRY(from_store(written));
  object.set_written_us(to_micros(*written));
  return true;
}

Result<RaftGroupBackup::Bundles> TieredGroupBackup::repair(schema::BundleRecord old,
                                                           const Error& why) {
  if (!is_corruption(why)) return from_store<Bundles>(std::unexpected(why));
  // The log is not read if it is known to lack records, since that would be repeated every hour.
  schema::BundleRecord lost = empty_bundle(wall_time(old.after_us()), wall_time(old.until_us()));
  for (const schema::BundleShard& range : old.shards()) {
    const Offset from = std::max(Offset(range.first() + range.lost()), start_of(key_of(range)));
    if (from < std::min(Offset(range.end()), local_starts_[key_of(range)]))
      *lost.add_shards() = range;
  }
  Bundles rest;
  // The nodes also read old versions of an object, and may have it in their cache.
  for (const bool with_offloaded : {false, true}) {
    if (!with_offloaded && !has_no_ranges(lost)) continue;
    auto bundles = copy_period(old, with_offloaded);
    if (!bundles && with_offloaded && !store_failed_ && bundles.error().code() == Errc::kCorrupt)
      break;
    TRY(bundles);
    schema::BundleRecord lacking = flag_lost(*bundles, old);
    if (has_no_ranges(lacking)) return bundles;
    // A loss at the end of a range cannot be flagged, so these bundles cannot replace `old`.
    if (with_offloaded && !has_all(*bundles, {old})) break;
    lost = std::move(lacking);
    rest = *std::move(bundles);
  }
  if (!tier_.on_loss(lost, why)) {
    old.set_damaged(true);
    return Bundles{old};
  }
  if (!rest.empty()) return rest;
  TRY_ASSIGN(bundles, copy_period(old, false));
  flag_lost(bundles, old);
  return bundles;
}

Result<RaftGroupBackup::Bundles> TieredGroupBackup::copy_period(const schema::BundleRecord& old,
                                                                bool with_offloaded) {
  Draft draft{.after = wall_time(old.after_us())};
  const WallTime until = wall_time(old.until_us());
  for (WallTime after = draft.after; after < until;) {
    TRY_ASSIGN(reached, fetch(draft, after, until, with_offloaded));
    after = reached;
  }
  TRY(close(draft, until));
  // Records that retention has deleted meanwhile are not lost.
  if (!has_all(draft.written, {old})) TRY(read_starts());
  return std::move(draft.written);
}

schema::BundleRecord TieredGroupBackup::flag_lost(Bundles& bundles,
                                                  const schema::BundleRecord& old) const {
  schema::BundleRecord lost = empty_bundle(wall_time(old.after_us()), wall_time(old.until_us()));
  for (schema::BundleShard range : old.shards()) {
    const std::uint64_t accepted_until = range.first() + range.lost();
    range.set_first(std::clamp(start_of(key_of(range)).value(), range.first(), range.end()));
    const std::uint64_t count = flag_lost_range(bundles, range);
    if (count > 0 && range.first() + count > accepted_until) *lost.add_shards() = range;
  }
  // A range now spans lost offsets too. If some are erased, it would be rewritten again and again.
  for (schema::BundleRecord& bundle : bundles) {
    for (schema::BundleShard& range : *bundle.mutable_shards()) {
      range.set_erased(count_erased(range));
    }
  }
  return lost;
}

Result<void> TieredGroupBackup::report_gaps(schema::BundleRecord& bundle) {
  for (schema::BundleShard& range : *bundle.mutable_shards()) {
    const ShardKey key = key_of(range);
    const schema::BundleShard before = std::exchange(last_ranges_[key], range);
    if (range.first() < before.end()) return other_records(key);
    TRY_ASSIGN(gap, is_gap(key, Offset(before.end()), Offset(range.first())));
    if (!gap) continue;
    schema::BundleRecord lost =
        empty_bundle(wall_time(before.last_append_us()), wall_time(range.last_append_us()));
    *lost.add_shards() = range;
    if (tier_.on_loss(lost, Error(Errc::kCorrupt, "the cluster no longer has them"))) {
      prepend_lost(range, std::max(before.end(), start_of(key).value()));
    }
  }
  return {};
}

Result<void> TieredGroupBackup::pack(const Bundles& bundles) {
  std::size_t bytes = open_.bytes;
  for (const schema::BundleRecord& bundle : bundles) bytes += bundle.ByteSizeLong();
  // Filling the open sublist with a part of the next would shift, and rewrite, all later ones.
  if (open_.bundles.size() + bundles.size() > tier_.sublist_bundles || bytes > kSublistBytes)
    TRY(close_sublist());
  // Like a bundle, a sublist would disown the records before a gap.
  const auto follows_gap = [this](const schema::BundleShard& range) {
    const auto before = open_.covered.find(key_of(range));
    return before != open_.covered.end() &&
           Offset(range.first()) > std::max(before->second.end, start_of(key_of(range)));
  };
  for (const schema::BundleRecord& bundle : bundles) {
    if (open_.bundles.size() >= tier_.sublist_bundles || open_.bytes >= kSublistBytes ||
        std::ranges::any_of(bundle.shards(), follows_gap)) {
      TRY(close_sublist());
    }
    open_.stored.reset();
    open_.bundles.push_back(bundle);
    open_.bytes += bundle.ByteSizeLong();
    cover(open_.covered, bundle);
  }
  return {};
}

Result<void> TieredGroupBackup::close_sublist() {
  OpenSublist sublist = std::exchange(open_, {});
  if (!sublist.stored) {
    if (sublist.bundles.empty()) return {};
    Bundles all;
    for (schema::BundleRecord& bundle : sublist.bundles) {
      if (!all.empty() && all.back().until_us() < bundle.after_us())
        all.push_back(empty_bundle(wall_time(all.back().until_us()), wall_time(bundle.after_us())));
      all.push_back(std::move(bundle));
    }
    TRY_ASSIGN(record, from_store(deps_.repository.put_sublist(origin_, all)));
    record.set_damaged(std::ranges::any_of(all, &schema::BundleRecord::damaged));
    sublist.stored = std::move(record);
  }
  // The caller cannot tell that the store has this damaged sublist itself.
  if (sublist.stored->damaged() && !sublist.bundles.empty()) tier_.need(*sublist.stored);
  // Periods without records stay outside the sublists, so that an idle group rewrites none.
  const WallTime after = wall_time(sublist.stored->after_us());
  if (end_of(list_) < after) append(empty_bundle(end_of(list_), after));
  append(*sublist.stored);
  return {};
}

}  // namespace lignum::net
