#include "storage/log/log_cleaner.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_contents.h"
#include "storage/log/log_reader.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/retained_entry_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segment_builder.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_tally.h"
#include "storage/log/segment_totals.h"
#include "storage/log/shard_parts.h"
#include "storage/log/shard_summaries.h"
#include "storage/log/space_forecaster.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

// A copy that is to replace one or more adjacent segments.
struct SegmentCopy {
  // In log order. `due` is the one for which the copy is made.
  std::vector<SegmentRecord> originals;
  SegmentRecord due;
  SegmentId id;
  // The offsets that were erased when the rewrite began. Later erasures need another one.
  std::map<ShardKey, OffsetSet> erased;
  // Null if the original has turned out to need no copy.
  std::unique_ptr<SegmentBuilder> builder{};
  // False if a batch still has erased records. The copy is then due again, which reports the error.
  bool fully_purged = true;
};

namespace {

// Every batch ends at or below this offset, so a dropped shard is cleaned like a fully trimmed one.
constexpr Offset kDroppedShardStart{std::numeric_limits<std::uint64_t>::max()};

// One cleaning job deletes at most this many segments, because taking each out of the index by
// shard costs time on the reactor.
constexpr std::size_t kDeletedSegmentsMax = 512;

// A rewrite merges at most this many segments, and only up to this fraction of a full one. A larger
// result would save few files, but copy much data twice.
constexpr std::size_t kMergedSegmentsMax = 64;
constexpr std::size_t kMergedSizeDivisor = 4;

// A shard without a known start keeps everything.
Offset start_in(const ShardOffsets& starts, ShardKey shard) {
  const auto found = starts.find(shard);
  return found == starts.end() ? Offset() : found->second;
}

// Returns the batches that have an erased offset.
std::vector<Location> erased_batches(const SegmentIndex& index, const ErasedOffsets& erased) {
  std::vector<Location> found;
  for (const auto& [shard, offsets] : erased) {
    const std::vector<ShardEntry>* const batches = index.find(shard);
    if (batches == nullptr) continue;
    for (const ShardEntry& batch : *batches) {
      if (!offsets.overlaps({.from = batch.base, .to = batch.base + batch.count})) continue;
      found.push_back({.position = batch.position, .bytes = batch.bytes});
    }
  }
  std::ranges::sort(found, {}, &Location::position);
  return found;
}

constexpr std::size_t kCleanerReadBytes = std::size_t{1} << 20;

// True if a copy of the segment would remove an erased record. Fails with kTooLarge if the only
// such records are in live batches that cannot be rewritten.
Result<bool> holds_erased_records(const Segment& segment, const ErasedOffsets& erased,
                                  const std::map<ShardKey, Offset>& starts) {
  Result<bool> outcome = false;
  TRY_ASSIGN(index, segment.load_index());
  const std::vector<Location> batches = erased_batches(*index, erased);
  for (std::span<const Location> rest = batches; !rest.empty();) {
    TRY_ASSIGN(entries, segment.read_intact(rest, kCleanerReadBytes));
    for (Entry& entry : entries) {
      const auto offsets = erased.find(entry.header.shard);
      if (offsets == erased.end()) continue;
      Result<bool> tried = erase_records(entry, offsets->second);
      if (!tried && tried.error().code() == Errc::kTooLarge) {
        const auto start = starts.find(entry.header.shard);
        // If the batch has been trimmed, the copy omits it and so needs no placeholders.
        if (start != starts.end() && offsets_of(entry.header).to <= start->second) return true;
        outcome = std::move(tried);
        continue;
      }
      TRY_ASSIGN(changed, std::move(tried));
      if (changed) return true;
    }
    rest = rest.subspan(entries.size());
  }
  return outcome;
}

// Copies the live entries of adjacent segments into one, with placeholders for erased records.
class RewriteJob final : public IdleJob {
 public:
  struct Plan {
    SegmentId copy;
    std::map<ShardKey, Offset> starts;
    ErasedOffsets erased;
    // If true, the only segment is copied only if an erased record is not a placeholder yet.
    bool only_erasures = false;
  };

  RewriteJob(const LogFiles& files, std::span<const SegmentPtr> sources, const Segment& due,
             Plan plan)
      : directory_(files.directory),
        options_(files.options),
        plan_(std::move(plan)),
        result_(std::make_shared<SegmentCopy>(SegmentCopy{.originals = {},
                                                          .due = due.record(),
                                                          .id = plan_.copy,
                                                          .erased = std::move(plan_.erased)})) {
    for (const SegmentPtr& source : sources) {
      result_->originals.push_back(source->record());
      was_compressed_ = was_compressed_ || source->extras().compressed_bytes.has_value();
    }
  }

  Result<void> run() override {
    Result<void> outcome = check_cancelled();
    if (outcome) outcome = rewrite();
    if (outcome) outcome = check_cancelled();
    if (!outcome && result_->builder) result_->builder->abandon();
    return outcome;
  }
  // The copy enters the log through a CleanJob, after take_clean() has checked that it is still
  // valid.
  Result<void> publish() override { return {}; }

  [[nodiscard]] std::shared_ptr<SegmentCopy> take_result() { return std::move(result_); }

 private:
  Result<void> rewrite() {
    for (const SegmentRecord& record : result_->originals) {
      // Opening a compressed segment again for each hole would be slow. It is closed before the
      // copy is compressed, so that the two steps do not hold their memory at the same time.
      TRY_ASSIGN(file,
                 open_segment(directory_, segment_file_name(record.id), options_.column_cache));
      const Segment source(options_.owner(), record, directory_, std::move(file));
      if (plan_.only_erasures) {
        TRY_ASSIGN(needed, holds_erased_records(source, result_->erased, plan_.starts));
        if (!needed) return {};
      }
      if (!result_->builder) {
        result_->builder = std::make_unique<SegmentBuilder>(directory_, options_, plan_.copy,
                                                            record.before, SpaceUse::kRewrite);
      }
      TRY(copy(source, *result_->builder));
    }
    // The copy must end at the same position as the originals, where the next segment continues.
    const RetainedItem hole{.skip_to = result_->originals.back().after, .entry = {}};
    if (result_->builder->record().after != hole.skip_to) TRY(result_->builder->add({&hole, 1}));
    // A rewrite must not expand the log, even if compression has been turned off since.
    return result_->builder->finish(options_.compress || was_compressed_,
                                    [this] { return check_cancelled(); });
  }

  // Entries other than batches are not copied. Only segments that a snapshot file covers are
  // rewritten, so their effect is in that file and they are never replayed.
  [[nodiscard]] std::vector<Location> live_batches(const SegmentIndex& index) const {
    std::vector<Location> live;
    for (const auto& [key, batches] : index.shards()) {
      const Offset start = start_in(plan_.starts, key);
      for (const ShardEntry& batch : batches) {
        // A batch that a trim has cut in two is kept: its checksum covers all its records, and
        // readers skip the deleted ones.
        if (batch.base + batch.count <= start) continue;
        live.push_back({.position = batch.position, .bytes = batch.bytes});
      }
    }
    // The index groups the batches by shard, but the copy must be in log order.
    std::ranges::sort(live, {}, &Location::position);
    return live;
  }

  // Holds only about one read in memory.
  Result<void> copy(const Segment& source, SegmentBuilder& builder) const {
    TRY_ASSIGN(index, source.load_index());
    const std::vector<Location> live = live_batches(*index);
    const SegmentRecord& record = source.record();
    std::uint64_t bytes = kFramesStart + record.footer_bytes;
    for (const Location& batch : live) bytes += batch.bytes + frame_bytes(kSkipBytes, 0);
    // The job is repeated while the disk is full, so it must not write a copy that it cannot
    // compress.
    TRY(builder.reserve(std::min(bytes, record.file_bytes) * (was_compressed_ ? 9 : 5) / 5));
    Index last = builder.record().after.id.index;
    for (std::span<const Location> rest = live; !rest.empty();) {
      TRY(check_cancelled());
      // A corrupt live batch fails the rewrite. Omitting it would turn corruption, which another
      // replica can repair, into a hole that looks like a deletion.
      TRY_ASSIGN(entries, source.read_intact(rest, kCleanerReadBytes));
      rest = rest.subspan(entries.size());
      std::vector<RetainedItem> items;
      for (Entry& entry : entries) {
        // A skip frame carries the hash chain across the omitted entries, so that the next entry
        // can still be verified.
        if (std::exchange(last, entry.header.index).next() != entry.header.index) {
          // No frame precedes the first entry of a segment.
          TRY_ASSIGN(before, entry.header.index == record.before.id.index.next()
                                 ? Result<LogPosition>(record.before)
                                 : position_before(source, *index, entry.header));
          items.push_back({.skip_to = before, .entry = {}});
        }
        TRY(erase(entry));
        items.push_back({.skip_to = {}, .entry = std::move(entry)});
      }
      TRY(builder.add(items));
    }
    return {};
  }

  Result<void> erase(Entry& batch) const {
    const auto erased = result_->erased.find(batch.header.shard);
    if (erased == result_->erased.end()) return {};
    const Result<bool> changed = erase_records(batch, erased->second);
    if (changed) return {};
    if (changed.error().code() != Errc::kTooLarge) return std::unexpected(changed.error());
    // A leader of version 1.0.0 accepts such an erasure. The batch is copied unchanged, or it would
    // keep the erased and deleted records of all other streams in this segment on the disk.
    result_->fully_purged = false;
    return {};
  }

  Directory& directory_;
  const SegmentedLogOptions options_;
  bool was_compressed_ = false;
  Plan plan_;
  std::shared_ptr<SegmentCopy> result_;
};

// A restart may have to replay every entry after the snapshot file, so those must stay even if
// their records are deleted (invariant D2). A segment whose footer is still being flushed must wait
// too: the manifest does not list it as sealed yet, even if all its entries are durable.
bool is_cleanable(const Segment& segment, Index durable_snapshot_file) {
  return segment.record().sealed && !segment.index_resident() &&
         segment.record().after.id.index <= durable_snapshot_file;
}

// Changes the manifest: removes dead segments, or replaces segments by their copy.
class CleanJob final : public FlushJob {
 public:
  explicit CleanJob(const LogFiles& files)
      : directory_(files.directory), manifest_(files.manifest) {}

  // The segments that leave the log. With a copy, those are its originals.
  std::vector<SegmentPtr> targets;
  std::shared_ptr<SegmentCopy> copy;
  // Set by run(): the copy as a segment.
  SegmentPtr replacement;
  // True if the file for the next manifest is still prepared.
  bool reserved = true;

  Result<void> run() override {
    if (copy) {
      TRY_ASSIGN(published, copy->builder->publish());
      replacement = std::move(published);
      // The name of the copy must be durable before the manifest lists it in place of the original.
      TRY(directory_.sync());
    }
    reserved = false;
    TRY(manifest_->edit([this](Manifest& manifest) { change(manifest); }));
    // The edit used up the prepared file. Prepare another, because the next roll must not need disk
    // space.
    reserved = manifest_->reserve().has_value();
    return {};
  }

 private:
  void change(Manifest& manifest) const {
    if (replacement != nullptr) {
      const auto first =
          std::ranges::find(manifest.segments, targets.front()->id(), &SegmentRecord::id);
      manifest.segments.insert(first, replacement->record());
      manifest.next_segment =
          std::max(manifest.next_segment, SegmentId(replacement->id().value() + 1));
    }
    // One pass suffices, which matters because a roll waits for this edit.
    std::set<SegmentId> leaving;
    for (const SegmentPtr& target : targets) leaving.insert(target->id());
    const std::size_t removed = std::erase_if(
        manifest.segments,
        [&leaving](const SegmentRecord& record) { return leaving.contains(record.id); });
    CHECK(removed == targets.size());
  }

  Directory& directory_;
  std::shared_ptr<ManifestFile> manifest_;
};

}  // namespace

void LogCleaner::set_shard_start(ShardKey shard, Offset start, Index at) {
  CHECK(start_updates_.empty() || start_updates_.back().at <= at);
  // A recovery of group 0 from a lost quorum can undo the deletion of a stream, and its shards are
  // then opened again. Start offsets otherwise only rise, so every trace of the drop must be
  // removed here, or the cleaner would delete the new records.
  if (const auto old = starts_.find(shard);
      old != starts_.end() && old->second == kDroppedShardStart && start != kDroppedShardStart) {
    starts_.erase(old);
    snapshot_starts_.erase(shard);
    std::erase_if(start_updates_, [shard](const StartUpdate& each) { return each.shard == shard; });
    if (purge_starts_.contains(shard)) {
      purge_starts_[shard] = start;
      purge_starts_at_ = at;
    }
    if (erased_.contains(shard) && erased_.at(shard).end_offset() > start) erased_.erase(shard);
  }
  if (start == Offset()) return;
  Offset& known_start = starts_[shard];
  if (known_start >= start) return;
  known_start = start;
  start_updates_.push_back({.at = at, .shard = shard, .start = start});
}

void LogCleaner::set_erased(ShardKey shard, const OffsetSet& erased) {
  if (erased.empty()) return;
  OffsetSet& erased_offsets = erased_[shard];
  if (erased_offsets == erased) return;
  erased_offsets = erased;
  totals_.purge_truncated();
}

void LogCleaner::purge_dead() {
  purge_starts_ = starts_;
  if (!start_updates_.empty()) purge_starts_at_ = start_updates_.back().at;
  totals_.purge_truncated();
  forget_purged();
}

SegmentTotals& LogCleaner::totals() const {
  totals_.update({.starts = starts_,
                  .cleanable_starts = cleanable_starts(),
                  .purge_starts = purge_starts_,
                  .temporary_from = temporary_,
                  .erased = erased_,
                  .sparse_percent = sparse_percent()});
  return totals_;
}

const SegmentTotals& LogCleaner::audited_totals() const {
  const SegmentTotals& current = totals();
  if (files_.options.audit_totals) {
    contents_.segments.audit();
    current.audit();
  }
  return current;
}

bool LogCleaner::needs_copy(const Segment& segment, Index durable_snapshot_file) const {
  // A copy would keep the records of an update that the pin holds back, and be due again at once.
  const bool held = !start_updates_.empty() && start_updates_.front().at <= purge_starts_at_;
  return totals_.has_truncated_frames(segment) ||
         (purge_starts_at_ <= durable_snapshot_file && !held &&
          segment.tally().measures.dead_to_purge > 0);
}

bool LogCleaner::active_needs_purge() const {
  const SegmentIndex& index = contents_.active_index;
  const auto has_dead = [&index](const Starts::value_type& start) {
    const std::vector<ShardEntry>* const batches = index.find(start.first);
    return batches != nullptr && batches->front().base + batches->front().count <= start.second;
  };
  const auto has_erased = [&index](const ErasedOffsets::value_type& erased) {
    const std::vector<ShardEntry>* const batches = index.find(erased.first);
    return batches != nullptr &&
           erased.second.overlaps(
               {.from = batches->front().base, .to = batches->back().base + batches->back().count});
  };
  return std::ranges::any_of(purge_starts_, has_dead) || std::ranges::any_of(erased_, has_erased);
}

PurgeBacklog LogCleaner::purge_backlog() const {
  PurgeBacklog backlog{.segments = files_.remover->failed(), .in_active = active_needs_purge()};
  if (backlog.in_active) ++backlog.segments;
  const SegmentTotals::Segments& unpurged = totals().unpurged();
  if (unpurged.empty()) return backlog;
  backlog.segments += unpurged.size();
  backlog.snapshot_file =
      std::max((*unpurged.rbegin())->record().after.id.index,
               totals_.sums().segments_with_dead > 0 ? purge_starts_at_ : Index());
  return backlog;
}

std::optional<Error> LogCleaner::retry_removals() {
  std::optional<Error> error = files_.remover->error();
  if (!error || *retrying_removals_) return error;
  *retrying_removals_ = true;
  files_.options.background(
      [remover = files_.remover]() -> Result<void> {
        remover->retry();
        return {};
      },
      [retrying = retrying_removals_](const Result<void>&) { *retrying = false; });
  return error;
}

void LogCleaner::forget_purged() {
  if (!active_needs_purge() && totals().sums().segments_with_dead == 0) purge_starts_.clear();
}

ShardBytes LogCleaner::bytes_below(const ShardParts& parts, std::size_t number, ShardKey shard,
                                   Offset offset, FooterSet& footers) const {
  const ByteEstimate estimate = parts.bytes_below(number, offset);
  if (estimate.least == estimate.most) return {.bytes = estimate.likely};
  const auto index = footers.find(parts.segment(number).shared_from_this(), contents_.footers);
  const auto* const batches = index == nullptr ? nullptr : index->find(shard);
  if (batches == nullptr) return {.bytes = estimate.likely, .exact = false};
  std::uint64_t bytes = 0;
  for (const ShardEntry& batch : *batches) {
    if (batch.base + batch.count > offset) break;
    bytes += batch.bytes;
  }
  return {.bytes = bytes};
}

std::uint64_t LogCleaner::sparse_percent() const {
  const bool short_of_space =
      future_starts_ || (files_.disk_limit && files_.disk_limit->above_limit);
  return short_of_space ? kSparsePercentAboveLimit : kSparsePercent;
}

// A trim frees space only once the snapshot file contains it. Otherwise a state that is loaded from
// that file, after a crash or on another node, would refer to records that are gone.
void LogCleaner::apply_start_updates(Index durable_snapshot_file) {
  const auto applies = [&](const StartUpdate& update) {
    // A compaction trims records that live on in a copy later in the log. A follower that is
    // receiving an earlier snapshot does not get that copy with it, so it needs the originals.
    const bool copied = compacted_.contains(update.shard) && update.start != kDroppedShardStart;
    return update.at <= (copied ? std::min(durable_snapshot_file, pinned_) : durable_snapshot_file);
  };
  for (const StartUpdate& update : start_updates_) {
    if (!applies(update)) continue;
    Offset& snapshot_start = snapshot_starts_[update.shard];
    snapshot_start = std::max(snapshot_start, update.start);
  }
  std::erase_if(start_updates_, applies);
}

std::unique_ptr<FlushJob> LogCleaner::take_clean(Index durable_snapshot_file) {
  if (clean_in_flight_ || buggify(Buggify::kStorageNothingToClean)) return nullptr;
  apply_start_updates(durable_snapshot_file);
  if (durable_snapshot_file >= future_starts_at_) future_starts_.reset();
  auto job = std::make_unique<CleanJob>(files_);
  if (auto copy = std::exchange(copy_, nullptr)) {
    // Since the rewrite began, a snapshot may have replaced the segments or the snapshot files.
    std::vector<SegmentPtr> originals = find_originals(*copy);
    if (!originals.empty() && (originals.size() == 1 || may_merge()) &&
        is_cleanable(*originals.back(), std::min(durable_snapshot_file, pinned_))) {
      job->targets = std::move(originals);
      installing_ = copy->builder->record();
      job->copy = std::move(copy);
      // If the installation fails, another copy would be wasted, too.
      due_.clear();
    } else {
      files_.discard(copy->id);
    }
  }
  if (job->copy == nullptr) job->targets = find_due_segments(durable_snapshot_file);
  if (job->targets.empty()) return nullptr;
  CHECK(job->targets.back() != contents_.active());
  clean_in_flight_ = true;
  return job;
}

std::vector<SegmentPtr> LogCleaner::find_due_segments(Index durable_snapshot_file) {
  std::vector<SegmentPtr> dead;
  due_.clear();
  due_through_ = std::min(durable_snapshot_file, pinned_);
  for (Segment* const segment : audited_totals().due()) {
    if (!is_cleanable(*segment, due_through_)) break;
    const std::uint64_t live = segment->tally().measures.uncleanable();
    if (live == 0) {
      // The segment is deleted without being read. That is safe although `live` is an estimate,
      // because the estimate is 0 only if no batch is live. But a running total alone must not
      // delete records (invariant D2).
      CHECK(totals_.measure(*segment).uncleanable() == 0);
      dead.push_back(segment->shared_from_this());
      if (dead.size() == kDeletedSegmentsMax) break;
      continue;
    }
    const bool has_erasures = segment->tally().measures.has_unchecked_erasures;
    const bool has_waste = totals_.space_of(*segment).is_sparse(live, sparse_percent()) ||
                           needs_copy(*segment, durable_snapshot_file);
    if (!has_erasures && !has_waste) continue;
    due_.push_back({.segment = segment->shared_from_this(),
                    .has_erasures = has_erasures,
                    .only_erasures = !has_waste,
                    .live_percent = 100 * live / segment->record().frames_end});
  }
  return dead;
}

void LogCleaner::complete_clean(std::unique_ptr<FlushJob> job, bool ok) {
  CHECK(clean_in_flight_);
  clean_in_flight_ = false;
  installing_.reset();
  auto& clean = dynamic_cast<CleanJob&>(*job);
  // Without the prepared manifest file, the next roll could fail and end the process. Preparing a
  // new segment also prepares that file, or reports why it cannot.
  if (!clean.reserved) spares_.release();
  if (!ok) {
    // If the sync of the directory failed, the new manifest may be in effect and name the copy, so
    // keep it. The process will end.
    if (clean.copy && !files_.directory.sync_error()) files_.discard(clean.copy->id);
    return;
  }
  if (clean.replacement == nullptr) {
    contents_.segments.remove(clean.targets);
  } else {
    contents_.segments.replace(clean.targets, clean.replacement);
    // Only the erasures that the rewrite knew of count as done. One that was applied while it ran
    // makes the copy due again.
    if (clean.copy->fully_purged) totals_.set_checked(*clean.replacement, clean.copy->erased);
  }
  // The files are deleted only now that no durable manifest lists them (invariant B3).
  files_.discard(std::move(clean.targets));
  forget_dropped_shards();
  forget_purged();
}

std::unique_ptr<IdleJob> LogCleaner::take_rewrite(MonotonicTime now) {
  if (copy_ != nullptr) return nullptr;
  // Erased records go first. Then the emptiest segment frees the most for what it writes, which
  // leaves the daily purge for last.
  const auto rank = [now](const DueSegment& due) {
    const JobFailures failures = due.segment->extras().rewrite;
    return std::tuple(now < failures.retry_at, failures.shortages, !due.has_erasures,
                      due.live_percent);
  };
  const auto best = std::ranges::min_element(due_, {}, rank);
  if (best == due_.end()) return nullptr;
  const SegmentPtr segment = best->segment;
  if (now < segment->extras().rewrite.retry_at) return nullptr;
  // The job runs on another thread, so it gets its own copy of the start offsets. A trim that
  // arrives meanwhile only means that it keeps more than necessary.
  return std::make_unique<RewriteJob>(files_, with_neighbors(*best), *segment,
                                      RewriteJob::Plan{.copy = spares_.take_id(),
                                                       .starts = cleanable_starts(),
                                                       .erased = erased_,
                                                       .only_erasures = best->only_erasures});
}

std::vector<SegmentPtr> LogCleaner::with_neighbors(const DueSegment& due) const {
  const auto has_failed = [](const Segment& segment) {
    const JobFailures& failures = segment.extras().rewrite;
    return failures.shortages > 0 || failures.delay > Duration::zero();
  };
  const std::span<const SegmentPtr> sealed = contents_.segments.sealed();
  std::size_t first = contents_.segments.position_of(due.segment->record());
  // A neighbor may have caused the failure, and must not hold up a purge.
  if (due.only_erasures || has_failed(*due.segment) || !may_merge() || first >= sealed.size())
    return {due.segment};
  std::size_t end = first + 1;
  std::uint64_t bytes = copied_bytes_max(*due.segment);
  const auto join = [&](const Segment& neighbor) {
    const std::uint64_t more = copied_bytes_max(neighbor);
    // A segment that is not due anyway joins only a copy of at least half its size. Each time that
    // a byte is copied for nothing else, its segment thus grows by half, so that happens rarely.
    // Segments from first_index() on are left to the followers that still need all their entries.
    const bool is_worthwhile =
        totals().space_of(neighbor).is_sparse(more, sparse_percent()) ||
        (more <= 2 * bytes && neighbor.record().after.id.index < contents_.first_index());
    // A segment without live entries is about to be deleted, which would void the copy.
    if (more == 0 || !is_worthwhile || has_failed(neighbor) ||
        !is_cleanable(neighbor, due_through_) ||
        bytes + more > files_.segment_bytes_max() / kMergedSizeDivisor) {
      return false;
    }
    bytes += more;
    return true;
  };
  while (end - first < kMergedSegmentsMax) {
    if (first > 0 && join(*sealed[first - 1])) {
      --first;
    } else if (end < sealed.size() && join(*sealed[end])) {
      ++end;
    } else {
      break;
    }
  }
  const std::span<const SegmentPtr> run = sealed.subspan(first, end - first);
  return {run.begin(), run.end()};
}

std::uint64_t LogCleaner::copied_bytes_max(const Segment& segment) const {
  std::uint64_t bytes = 0;
  for (const ShardSummary& part : segment.shards().all())
    bytes += part.bytes - part.bytes_below(start_in(cleanable_starts(), part.shard)).least;
  return bytes;
}

std::vector<SegmentPtr> LogCleaner::find_originals(const SegmentCopy& copy) const {
  std::vector<SegmentPtr> originals;
  for (const SegmentRecord& record : copy.originals) {
    originals.push_back(contents_.segments.find(record));
    if (originals.back() == nullptr) return {};
  }
  return originals;
}

Segment* LogCleaner::complete_rewrite(IdleJob& job, bool ok) {
  std::shared_ptr<SegmentCopy> copy = dynamic_cast<RewriteJob&>(job).take_result();
  const SegmentPtr original =
      find_originals(*copy).empty() ? nullptr : contents_.segments.find(copy->due);
  if (!ok || original == nullptr) {
    // The job has removed its files after a failure, but only the remover retries.
    if (copy->builder) files_.discard(copy->id);
  } else if (copy->builder) {
    copy_ = std::move(copy);
  } else {
    totals().set_checked(*original, copy->erased);
    const bool is_due = original->tally().measures.has_unchecked_erasures;
    std::erase_if(due_, [&](const DueSegment& due) {
      return due.only_erasures && due.segment == original && !is_due;
    });
  }
  return original.get();
}

void LogCleaner::set_temporary(ShardKey shard, std::optional<Offset> from) {
  if (from) {
    temporary_[shard] = *from;
  } else {
    temporary_.erase(shard);
  }
}

// A shard without a start offset counts as entirely live. If a dropped shard were forgotten while a
// segment still has its batches, they would never be freed.
void LogCleaner::forget_dropped_shards() {
  const std::vector<ShardKey> stored_shards = contents_.shards();
  std::set<ShardKey> needed(stored_shards.begin(), stored_shards.end());
  for (const StartUpdate& update : start_updates_) needed.insert(update.shard);
  const auto is_unneeded = [&needed](const Starts::value_type& known) {
    return known.second == kDroppedShardStart && !needed.contains(known.first);
  };
  for (const Starts::value_type& known : starts_) {
    if (!is_unneeded(known)) continue;
    erased_.erase(known.first);
    temporary_.erase(known.first);
    compacted_.erase(known.first);
    purge_starts_.erase(known.first);
  }
  std::erase_if(starts_, is_unneeded);
  std::erase_if(snapshot_starts_, is_unneeded);
}

LogUsage LogCleaner::usage() const {
  const SegmentSums& sums = audited_totals().sums();
  const Segment& active = *contents_.active();
  LogUsage usage{.bytes = sums.bytes + active.record().file_bytes,
                 .live_bytes = sums.live_bytes,
                 .segments = contents_.segments.size(),
                 .wasteful_segments = sums.wasteful_segments,
                 .disk_bytes = sums.disk_bytes + active.disk_bytes(),
                 .search_index_bytes = sums.search_index_bytes,
                 .waiting_segments = totals_.unconverted().size(),
                 .memory_bytes = sums.memory_bytes,
                 .accounts = sums.accounts};
  for (const auto& [shard, batches] : contents_.active_index.shards()) {
    const Offset start = start_in(starts_, shard);
    for (const ShardEntry& batch : batches) {
      if (batch.base + batch.count > start) usage.live_bytes += batch.bytes;
    }
  }
  usage.unpurged_segments = purge_backlog().segments;
  return usage;
}

SpaceForecaster::Inputs LogCleaner::forecast_inputs(const EvictableUntil& evictable_until) const {
  SpaceForecaster::Inputs inputs{.last_trim =
                                     start_updates_.empty() ? Index() : start_updates_.back().at};
  for (const auto& [shard, parts] : contents_.segments.shards()) {
    inputs.shards[shard] = {
        .start = start_in(starts_, shard),
        .future_start = future_starts_ ? start_in(*future_starts_, shard) : Offset(),
        .evictable_until = evictable_until(shard)};
  }
  const SegmentTotals& current = audited_totals();
  inputs.segments.reserve(contents_.segments.size());
  for (const SegmentPtr& segment : contents_.segments.sealed()) {
    inputs.segments.push_back({.shards = segment->shards(),
                               .space = current.space_of(*segment),
                               .last = segment->record().after.id.index});
  }
  return inputs;
}

ShardBytes LogCleaner::shard_bytes_below(ShardKey shard, Offset offset, FooterSet& footers) const {
  const Offset from = start_in(starts_, shard);
  if (offset <= from) return {};
  ShardBytes total;
  const ShardParts& parts = contents_.segments.parts_of(shard);
  const auto [first, after_last] = parts.overlapping({.from = from, .to = offset});
  for (std::size_t at = first; at < after_last; ++at) {
    if (parts.ascends() && at > first) {
      // The parts between the first and the last one count in full.
      total.bytes += parts.bytes({.from = at, .to = after_last - 1});
      at = after_last - 1;
    }
    const ShardBytes below = bytes_below(parts, at, shard, offset, footers);
    const ShardBytes trimmed_bytes = bytes_below(parts, at, shard, from, footers);
    total.bytes += below.bytes - std::min(below.bytes, trimmed_bytes.bytes);
    total.exact = total.exact && below.exact && trimmed_bytes.exact;
  }
  const auto active = contents_.active_index.shards().find(shard);
  if (active == contents_.active_index.shards().end()) return total;
  for (const ShardEntry& batch : active->second) {
    const Offset end = batch.base + batch.count;
    if (end > offset) break;
    if (end > from) total.bytes += batch.bytes;
  }
  return total;
}

}  // namespace lignum::storage
