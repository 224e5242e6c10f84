#include "net/backup/raft_group_backup.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/backup/bundle.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/checksums.h"
#include "storage/format/event_time_lead.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_erasure.h"

namespace lignum::net {

namespace {

Hash128 chain_of(const schema::ShardEnd& shard) {
  return {.low = shard.chain_low(), .high = shard.chain_high()};
}

}  // namespace

ShardChainTracker::ShardChainTracker(const schema::GroupState& last,
                                     const schema::GroupState& now) {
  for (const schema::ShardEnd& shard : now.shards()) steps_[key_of(shard)].stated = shard;
  for (const schema::ShardEnd& shard : last.shards()) {
    const auto found = steps_.find(key_of(shard));
    // Its stream was deleted.
    if (found == steps_.end()) continue;
    Step& step = found->second;
    step.next = Offset(shard.next());
    step.last_append = wall_time(shard.last_append_us());
    step.chain = chain_of(shard);
    if (step.chain == Hash128{} && shard.next() != 0) step.chain.reset();
    // The log was rolled back to an earlier state.
    if (shard.next() > step.stated.next() && !differs_) differs_ = found->first;
  }
  for (auto& [key, step] : steps_) meet(key, step);
}

void ShardChainTracker::meet(ShardKey key, Step& step) {
  if (step.next.value() != step.stated.next()) return;
  const Hash128 stated = chain_of(step.stated);
  if (step.chain && *step.chain != stated && !differs_) differs_ = key;
  step.chain = stated;
}

void ShardChainTracker::add(const Entry& batch) {
  const EntryHeader& header = batch.header;
  Step& step = steps_[header.shard];
  if (step.next != header.base_offset) {
    // The log was rolled back and has grown again.
    if (header.base_offset < step.next && !differs_) differs_ = header.shard;
    step.next = header.base_offset;
    step.chain.reset();
    meet(header.shard, step);
  }
  if (has_erased_records(batch.payload.bytes())) step.chain.reset();
  if (step.chain) {
    step.chain = shard_chain(*step.chain,
                             {.base = header.base_offset,
                              .count = header.record_count,
                              .append_time = header.append_time},
                             batch.payload.bytes());
  }
  step.next = header.base_offset + header.record_count;
  step.last_append = header.append_time;
  const Duration lead = event_time_lead(header.event_time_max, header.append_time);
  step.stated.set_event_lead_us(std::max(step.stated.event_lead_us(), to_micros(lead)));
  meet(header.shard, step);
}

std::map<ShardKey, schema::ShardEnd> ShardChainTracker::ends() const {
  std::map<ShardKey, schema::ShardEnd> ends;
  for (const auto& [key, step] : steps_) {
    schema::ShardEnd end = step.stated;
    end.set_stream(key.stream.value());
    end.set_shard(key.shard.value());
    // Otherwise the last records were deleted before they could be copied.
    if (step.next.value() >= end.next()) {
      const Hash128 chain = step.chain.value_or(Hash128{});
      end.set_next(step.next.value());
      end.set_chain_low(chain.low);
      end.set_chain_high(chain.high);
      end.set_last_append_us(to_micros(step.last_append));
    }
    ends.emplace(key, end);
  }
  return ends;
}

namespace {

// This many consecutive small bundles are merged. Each backup adds one.
constexpr std::size_t kSmallBundlesMax = 8;

// Returns true if `covered` includes all offsets of the shard, and ends where the shard does.
bool covers_shard(const ListCoverage& covered, ShardKey key, const schema::ShardEnd& end) {
  if (end.start() == end.next()) return true;
  const auto found = covered.find(key);
  return found != covered.end() && found->second.first.value() <= end.start() &&
         found->second.end.value() == end.next();
}

// Advances a shard's start past the missing records, and returns their description.
std::string truncate_to_coverage(const ListCoverage& covered, schema::ShardEnd& shard) {
  const auto found = covered.find(key_of(shard));
  const bool has_expected_end = found != covered.end() && found->second.end.value() == shard.next();
  const std::uint64_t start = shard.start();
  shard.set_start(has_expected_end ? found->second.first.value() : shard.next());
  return fmt::format("offsets {} to {} of shard {}/{} are lost", start, shard.start() - 1,
                     shard.stream(), shard.shard());
}

ListCoverage coverage_of(const std::vector<schema::BundleRecord>& bundles) {
  ListCoverage covered;
  for (const schema::BundleRecord& bundle : bundles) cover(covered, bundle);
  return covered;
}

}  // namespace

WallTime end_of(const schema::BundleList& list) {
  return list.bundles().empty() ? WallTime() : wall_time(list.bundles().rbegin()->until_us());
}

std::uint64_t RaftGroupBackup::bytes_of(const schema::BundleRecord& bundle) {
  std::uint64_t bytes = 0;
  for (const schema::BundleShard& shard : bundle.shards()) bytes += shard.bytes();
  return bytes;
}

schema::BundleRecord RaftGroupBackup::empty_bundle(WallTime after, WallTime until) {
  schema::BundleRecord bundle;
  bundle.set_after_us(to_micros(after));
  bundle.set_until_us(to_micros(until));
  return bundle;
}

Result<void> RaftGroupBackup::other_records(ShardKey shard) {
  return fail(Errc::kOtherHistory, fmt::format("shard {}/{} has diverged from the last backup",
                                               shard.stream.value(), shard.shard.value()));
}

bool RaftGroupBackup::has_lost_records(const schema::BundleRecord& bundle) {
  return std::ranges::any_of(bundle.shards(), [](const auto& shard) { return shard.lost() > 0; });
}

Offset RaftGroupBackup::start_of(ShardKey key) const {
  const auto start = starts_.find(key);
  return start == starts_.end() ? Offset(UINT64_MAX) : start->second;
}

bool RaftGroupBackup::is_live(const schema::BundleRecord& bundle) const {
  return std::ranges::any_of(bundle.shards(), [this](const schema::BundleShard& shard) {
    return start_of(key_of(shard)).value() < shard.end();
  });
}

bool RaftGroupBackup::is_small(const schema::BundleRecord& bundle) const {
  if (bundle.has_sidecar() && bundle.object().bytes() >= kBundleBytes / 4) return false;
  return bytes_of(bundle) + bundle.batches() * kBatchFrameBytes < deps_.bundle_bytes / 2 &&
         !has_lost_records(bundle);
}

void RaftGroupBackup::warn_of_erased_records(std::string_view remedy, std::string_view kind) {
  std::string warning = fmt::format("a bundle of group {} still holds {} records; {}",
                                    deps_.group.value(), kind, remedy);
  if (std::ranges::count(warnings_, warning) == 0) warnings_.push_back(std::move(warning));
}

std::uint64_t RaftGroupBackup::live_bytes(const schema::BundleRecord& bundle) const {
  std::uint64_t bytes = 0;
  for (const schema::BundleShard& shard : bundle.shards()) {
    if (start_of(key_of(shard)).value() < shard.end()) bytes += shard.bytes();
  }
  return bytes;
}

std::uint64_t RaftGroupBackup::count_erased(const schema::BundleShard& shard) const {
  const auto erased = erased_.find(key_of(shard));
  if (erased == erased_.end()) return 0;
  return erased->second.count_in({.from = Offset(shard.first()), .to = Offset(shard.end())});
}

bool RaftGroupBackup::holds_erased_records(const schema::BundleRecord& bundle) const {
  return std::ranges::any_of(bundle.shards(), [this](const schema::BundleShard& shard) {
    return count_erased(shard) > shard.erased();
  });
}

bool RaftGroupBackup::is_overdue(const schema::BundleRecord& bundle) const {
  const auto has_deleted = [this](const schema::BundleShard& shard) {
    return shard.first() + shard.lost() < std::min(start_of(key_of(shard)).value(), shard.end());
  };
  return wall_time(bundle.object().written_us()) + kDeletedRecordsAgeMax < deps_.now &&
         bundle.has_object() && std::ranges::any_of(bundle.shards(), has_deleted);
}

std::vector<bool> RaftGroupBackup::choose(const schema::BundleList& last) const {
  std::vector<bool> chosen;
  std::vector<std::size_t> small;
  const auto join = [&] {
    if (small.size() >= kSmallBundlesMax) {
      for (const std::size_t each : small) chosen[each] = true;
    }
    small.clear();
  };
  for (const schema::BundleRecord& bundle : last.bundles()) {
    const std::uint64_t live = live_bytes(bundle);
    const std::uint64_t all = bytes_of(bundle);
    chosen.push_back(live > 0 && (live < all / 2 || holds_erased_records(bundle) ||
                                  is_overdue(bundle) || !deps_.object_exists(bundle.object())));
    if (live == 0) continue;
    if (is_small(bundle)) {
      small.push_back(chosen.size() - 1);
    } else {
      join();
    }
  }
  join();
  return chosen;
}

void RaftGroupBackup::append(const schema::BundleRecord& bundle) {
  schema::BundleRecord* const before =
      list_.bundles().empty() ? nullptr : &*list_.mutable_bundles()->rbegin();
  if (before != nullptr && !before->has_object() && !bundle.has_object()) {
    before->set_until_us(bundle.until_us());
  } else {
    *list_.add_bundles() = bundle;
  }
}

Result<schema::BundleRecord> RaftGroupBackup::put(BundleWriter writer, WallTime after,
                                                  WallTime until) {
  schema::BundleRecord bundle = empty_bundle(after, until);
  if (writer.empty()) return bundle;
  TRY_ASSIGN(bytes, writer.finish());
  const auto object = deps_.repository.put_data(bytes);
  store_failed_ = !object;
  TRY(object);
  *bundle.mutable_object() = *object;
  for (const auto& [key, shard] : writer.shards()) {
    schema::BundleShard& listed = *bundle.add_shards();
    listed = shard;
    listed.set_erased(count_erased(shard));
  }
  return bundle;
}

Result<void> RaftGroupBackup::hide_erased(Entry& batch) {
  const ShardKey key = batch.header.shard;
  const auto erased = erased_.find(key);
  if (erased == erased_.end()) return {};
  const auto replaced = erase_records(batch, erased->second);
  if (replaced) return {};
  if (replaced.error().code() != Errc::kTooLarge) return std::unexpected(replaced.error());
  // The cluster cannot serve this batch either. Placeholders mark the gap, because a missing batch
  // would mean that all earlier records of the shard were deleted.
  const OffsetRange offsets = offsets_of(batch.header);
  TRY(erase_records(batch, OffsetSet(std::vector{offsets})));
  warnings_.push_back(
      fmt::format("offsets {} to {} of shard {}/{} are left out of this and later backups: {}",
                  offsets.from.value(), offsets.to.value() - 1, key.stream.value(),
                  key.shard.value(), replaced.error().message()));
  return {};
}

Result<RaftGroupBackup::Bundles> RaftGroupBackup::copy_range(WallTime after, WallTime until) {
  Bundles bundles;
  BundleWriter writer(deps_.group);
  WallTime started = after;
  while (after < until) {
    TRY_ASSIGN(page, deps_.cluster.batches(deps_.group, after, until, true));
    std::uint64_t records = 0;
    std::uint64_t bytes = 0;
    for (Entry& batch : page.batches) {
      records += batch.header.record_count;
      bytes += batch.header.payload_bytes;
      if (batch.header.append_time > known_until_) chain_tracker_.add(batch);
      TRY(hide_erased(batch));
      TRY(writer.add(batch));
      if (writer.bytes() < deps_.bundle_bytes) continue;
      const WallTime end = batch.header.append_time;
      TRY_ASSIGN(bundle, put(std::exchange(writer, BundleWriter(deps_.group)), started, end));
      started = end;
      bundles.push_back(std::move(bundle));
      TRY(keep(bundles));
    }
    TRY(deps_.progress(records, bytes));
    after = page.next_after;
  }
  if (started == until) return bundles;
  TRY_ASSIGN(bundle, put(std::move(writer), started, until));
  bundles.push_back(std::move(bundle));
  return bundles;
}

Result<void> RaftGroupBackup::keep(const Bundles& bundles) {
  // Checkpoint less often as the list grows, because it is rewritten in full.
  const auto known = static_cast<std::size_t>(list_.bundles_size()) + bundles.size();
  if (++bundles_since_saved_ < kSaveAfterBundles + known / kSaveAfterFraction) return {};
  bundles_since_saved_ = 0;
  schema::BundleList so_far = list_;
  for (const schema::BundleRecord& each : bundles) *so_far.add_bundles() = each;
  return deps_.keep(so_far);
}

bool RaftGroupBackup::has_all(const Bundles& bundles, const Bundles& old) const {
  const ListCoverage here = coverage_of(bundles);
  return std::ranges::all_of(coverage_of(old), [&](const ListCoverage::value_type& each) {
    const auto& [key, wanted] = each;
    const auto start = starts_.find(key);
    if (start == starts_.end() || start->second >= wanted.end) return true;
    const auto found = here.find(key);
    return found != here.end() && found->second.end >= wanted.end &&
           found->second.first <= std::max(wanted.first, start->second);
  });
}

Result<RaftGroupBackup::Bundles> RaftGroupBackup::copy_again(const Bundles& old) {
  TRY_ASSIGN(bundles,
             copy_range(wall_time(old.front().after_us()), wall_time(old.back().until_us())));
  if (has_all(bundles, old)) return bundles;
  // Retention may have deleted records while they were copied.
  TRY(read_starts());
  if (has_all(bundles, old)) return bundles;
  if (old.size() > 1) {
    bundles.clear();
    for (const schema::BundleRecord& each : old) {
      TRY_ASSIGN(one, copy_again({each}));
      bundles.insert(bundles.end(), one.begin(), one.end());
    }
    return bundles;
  }
  if (!deps_.object_exists(old.front().object())) return bundles;
  warnings_.push_back(
      fmt::format("group {} has lost records that the last backup has: they stay in the backup",
                  deps_.group.value()));
  if (holds_erased_records(old.front())) warn_of_erased_records("a restore hides and removes them");
  return old;
}

Result<void> RaftGroupBackup::read_starts() {
  TRY_ASSIGN(now, deps_.cluster.state(deps_.group));
  starts_.clear();
  for (const schema::ShardEnd& shard : now.state.shards()) {
    starts_.emplace(key_of(shard), Offset(shard.start()));
  }
  return {};
}

Result<RaftGroupBackup::Copied> RaftGroupBackup::copy(const Last& last,
                                                      const schema::GroupState& now,
                                                      WallTime moment) {
  for (const schema::ShardEnd& shard : now.shards()) {
    starts_.emplace(key_of(shard), Offset(shard.start()));
    TRY_ASSIGN(erased, OffsetSet::decode({shard.erased().begin(), shard.erased().end()}));
    if (!erased.empty()) erased_.emplace(key_of(shard), std::move(erased));
  }
  chain_tracker_ = ShardChainTracker(last.state, now);
  list_.set_group(deps_.group.value());
  known_until_ = end_of(last.list);
  if (known_until_ > moment) {
    return fail(Errc::kOtherHistory, "its log ends before the last backup");
  }
  if (!last.is_published) TRY(check_newest_batch(last.list));
  TRY(extend(last.list, now, moment));
  TRY(check_history());
  // A backup that resumes this list would not repeat the warnings.
  if (bundles_since_saved_ > 0 && warnings_.empty()) TRY(deps_.keep(list_));
  Copied copied{
      .list = std::move(list_), .state = now, .missing = {}, .overtaken = false, .warnings = {}};
  TRY(settle(copied));
  copied.warnings = std::move(warnings_);
  return copied;
}

Result<void> RaftGroupBackup::extend(const schema::BundleList& last,
                                     const schema::GroupState& /*now*/, WallTime moment) {
  TRY(carry_over(last));
  TRY_ASSIGN(bundles, copy_range(known_until_, moment));
  for (const schema::BundleRecord& each : bundles) append(each);
  return {};
}

Result<void> RaftGroupBackup::carry_over(const schema::BundleList& last) {
  const int count = last.bundles_size();
  const std::vector<bool> again = choose(last);
  Bundles old;
  for (int i = 0; i < count; ++i) {
    const schema::BundleRecord& bundle = last.bundles(i);
    if (again[static_cast<std::size_t>(i)]) {
      old.push_back(bundle);
      if (i + 1 < count && again[static_cast<std::size_t>(i) + 1]) continue;
      TRY_ASSIGN(bundles, copy_again(std::exchange(old, {})));
      for (const schema::BundleRecord& each : bundles) append(each);
    } else if (live_bytes(bundle) == 0) {
      append(empty_bundle(wall_time(bundle.after_us()), wall_time(bundle.until_us())));
    } else {
      append(bundle);
    }
  }
  return {};
}

Result<void> RaftGroupBackup::check_newest_batch(const schema::BundleList& last) {
  const auto must_exist = [this](const schema::BundleShard& shard) {
    return start_of(key_of(shard)).value() < shard.end() && shard.lost() == 0;
  };
  schema::BundleShard newest;
  for (const schema::BundleRecord& bundle : last.bundles()) {
    for (const schema::BundleShard& shard : bundle.shards()) {
      if (shard.last_append_us() > newest.last_append_us() && must_exist(shard)) newest = shard;
    }
  }
  const WallTime time = wall_time(newest.last_append_us());
  if (time == WallTime()) return {};
  TRY_ASSIGN(page, deps_.cluster.batches(deps_.group, time - Duration(1), time, true));
  for (const Entry& batch : page.batches) {
    const Offset end = batch.header.base_offset + batch.header.record_count;
    if (batch.header.shard == key_of(newest) && end.value() == newest.end()) return {};
  }
  // The batch may have just been deleted. Keep the start offsets that the backup will record.
  const std::map<ShardKey, Offset> stated = starts_;
  TRY(read_starts());
  const bool is_lacking = must_exist(newest);
  starts_ = stated;
  return is_lacking ? other_records(key_of(newest)) : Result<void>();
}

Result<void> RaftGroupBackup::check_history() const {
  std::optional<ShardKey> differs = chain_tracker_.differs();
  // The tracker has not seen the bundles reused from an unfinished backup.
  ListCoverage covered;
  for (const schema::BundleRecord& bundle : list_.bundles()) cover(covered, bundle);
  for (const auto& [key, end] : chain_tracker_.ends()) {
    const auto found = covered.find(key);
    if (found == covered.end()) continue;
    if (found->second.doubled || found->second.end.value() > end.next()) differs = key;
  }
  return differs ? other_records(*differs) : Result<void>();
}

bool RaftGroupBackup::lost_to_compaction(ShardKey key, const schema::ShardEnd& end,
                                         bool covered) const {
  const auto start = starts_.find(key);
  if (start == starts_.end()) return false;
  if (is_compacted_log(key)) return !covered && start->second.value() > end.start();
  // Records after the last one that was copied may have preceded the cutoff time, too.
  return starts_.contains(compacted_log_of(key)) &&
         start->second.value() > (covered ? end.next() : end.start());
}

Result<void> RaftGroupBackup::settle(Copied& copied) {
  ListCoverage covered;
  for (const schema::BundleRecord& bundle : copied.list.bundles()) cover(covered, bundle);
  std::map<ShardKey, schema::ShardEnd> ends = chain_tracker_.ends();
  const auto is_fully_covered = [&](const auto& each) {
    return covers_shard(covered, each.first, each.second);
  };
  if (deps_.has_compacted_shards || !std::ranges::all_of(ends, is_fully_covered)) {
    // Records, or entire streams, may have been deleted during the copy.
    TRY(read_starts());
    const auto is_gone = [&](const auto& each) {
      if (starts_.contains(each.first) || is_fully_covered(each)) return false;
      copied.deleted.insert(each.first.stream);
      return true;
    };
    copied.overtaken = std::erase_if(ends, is_gone) > 0;
    // Unlike retention, compaction deletes records whose replacements the backup needs.
    if (std::ranges::any_of(ends, [&](const auto& each) {
          return lost_to_compaction(each.first, each.second, is_fully_covered(each));
        })) {
      copied.overtaken = true;
      copied.missing = "a shard was compacted before its records were copied";
    }
    for (auto& [key, end] : ends) {
      // Records that were copied stay in the backup.
      if (covers_shard(covered, key, end)) continue;
      end.set_start(std::clamp(starts_.at(key).value(), end.start(), end.next()));
    }
  }
  copied.state.clear_shards();
  for (auto& each : ends) {
    auto& [key, end] = each;
    if (!is_fully_covered(each)) {
      if (!copied.missing.empty()) copied.missing += "; ";
      copied.missing += truncate_to_coverage(covered, end);
    }
    *copied.state.add_shards() = end;
  }
  return {};
}

}  // namespace lignum::net
