#include "storage/log/idle_jobs.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/file_head.h"
#include "storage/columns/index_writer.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_builder.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_totals.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

namespace {

constexpr std::size_t kStepBytes = std::size_t{1} << 20;
constexpr std::size_t kInMemoryIndexesFew = 64;
constexpr Duration kIndexingAfterSearch = 10 * kMinute;
constexpr Duration kPauseAfterFailure = kSecond / 2;
// While appends wait for compression, a log with nothing else to do purges one segment this often.
constexpr Duration kPacedPurgeInterval = 30 * kSecond;
// A shortage is reported once this many jobs in a row have failed.
constexpr std::uint32_t kLastingShortage = 5;

// Returns the batches that begin in [begin, end) of the segment, for each shard that has some.
using ShardLocations = std::vector<std::vector<Location>>;
ShardLocations batches_by_shard(const SegmentIndex& index, std::uint64_t begin, std::uint64_t end) {
  ShardLocations shards;
  for (const auto& [shard, batches] : index.shards()) {
    std::vector<Location> found;
    for (auto at = std::ranges::lower_bound(batches, begin, {}, &ShardEntry::position);
         at != batches.end() && at->position < end; ++at) {
      found.push_back({.position = at->position, .bytes = at->bytes});
    }
    if (!found.empty()) shards.push_back(std::move(found));
  }
  return shards;
}

// A job for one segment. It has its own Segment and file, so it shares no lock with the reactor
// thread.
class SegmentJob : public IdleJob {
 public:
  SegmentJob(const LogFiles& files, const Segment& segment)
      : directory_(files.directory),
        options_(files.options),
        key_(search_index_key(segment)),
        segment_(std::make_shared<Segment>(segment.owner(), segment.record(), files.directory)) {}

  [[nodiscard]] const SegmentPtr& segment() const { return segment_; }
  // Applies the result to the log's own Segment.
  virtual void complete(Segment& segment) = 0;

 protected:
  // Reads the entries, and verifies every checksum.
  Result<void> read(const File& file, std::span<const Location> rest,
                    const CopyableFunction<Result<void>(const Entry&)>& visit) const {
    while (!rest.empty()) {
      TRY(check_cancelled());
      Segment::Reading reading = segment_->read(file, rest, kStepBytes);
      if (reading.error) return std::unexpected(std::move(*reading.error));
      for (const Entry& entry : reading.entries) TRY(visit(entry));
      rest = rest.subspan(reading.entries.size());
    }
    return {};
  }

  Result<std::vector<std::byte>> build_search_index(const ShardLocations& shards,
                                                    const Hash128& key) const {
    TRY_ASSIGN(file, segment_->open());
    columns::IndexWriter writer({.key = key,
                                 .version = columns::file_version_at(options_.feature_level()),
                                 .extractor = options_.search_keys,
                                 .check_cancelled = [this] { return check_cancelled(); },
                                 .memory_bytes_max = options_.search_index_memory_bytes});
    for (const std::vector<Location>& batches : shards) {
      if (writer.full()) break;
      TRY(read(*file, batches, [&writer](const Entry& batch) { return writer.add(batch); }));
    }
    return writer.finish();
  }

  // Renames the temporary file if `prepared` succeeded. Removes the file on error.
  Result<void> rename_unfinished(Result<void> prepared, const std::string& name) const {
    if (prepared) prepared = directory_.rename(unfinished_name(), name);
    if (!prepared) (void)directory_.remove(unfinished_name());
    return prepared;
  }

  [[nodiscard]] std::string unfinished_name() const { return unfinished_file_name(segment_->id()); }

  Directory& directory_;
  const SegmentedLogOptions options_;
  const Hash128 key_;
  const SegmentPtr segment_;
};

// Builds the search index of a sealed segment. The file is not synced; its checksums detect a torn
// write.
class SearchIndexJob final : public SegmentJob {
 public:
  using SegmentJob::SegmentJob;

  Result<void> run() override {
    TRY(check_cancelled());
    Reservation space = options_.reservation(SpaceUse::kDeferrable);
    // The job is repeated as long as the disk is full, so it should fail before it has used the
    // CPU.
    TRY(space.ensure(directory_, std::min<std::uint64_t>(segment_->record().frames_end,
                                                         options_.search_index_memory_bytes)));
    TRY_ASSIGN(index, segment_->load_index());
    TRY_ASSIGN(search_index, build_search_index(
                                 batches_by_shard(*index, 0, segment_->record().frames_end), key_));
    bytes_ = search_index.size();
    auto file = directory_.open(unfinished_name(), OpenMode::kCreate);
    Result<void> outcome =
        file ? (*file)->write_at(0, search_index) : std::unexpected(file.error());
    if (outcome) outcome = check_cancelled();
    if (!outcome) (void)directory_.remove(unfinished_name());
    return outcome;
  }
  Result<void> publish() override {
    return rename_unfinished({}, search_index_file_name(segment_->id()));
  }
  void complete(Segment& segment) override { segment.set_search_index(bytes_); }

 private:
  std::uint64_t bytes_ = 0;
};

// Builds an in-memory search index for a range of the active segment.
class InMemoryIndexJob final : public SegmentJob {
 public:
  InMemoryIndexJob(const LogFiles& files, const Segment& segment, ShardLocations shards, Index last)
      : SegmentJob(files, segment), shards_(std::move(shards)), last_(last) {}

  Result<void> run() override {
    TRY(check_cancelled());
    // The key only has to tell the index from others in the cache of metadata.
    const Hash128 key{.low = segment_->owner().group.value(), .high = last_.value()};
    TRY_ASSIGN(search_index, build_search_index(shards_, key));
    search_index.shrink_to_fit();
    search_index_ = Payload(std::move(search_index));
    return {};
  }
  Result<void> publish() override { return {}; }
  void complete(Segment& segment) override {
    segment.extras().in_memory_indexes.push_back(search_index_);
    segment.extras().in_memory_indexed_until = last_;
  }

 private:
  const ShardLocations shards_;
  const Index last_;
  Payload search_index_;
};

// Replaces a sealed segment with a column file, unless that would save less than 20%. A segment
// that is already compressed is written again, which renews the parts that only searches use.
class CompressJob final : public SegmentJob {
 public:
  using SegmentJob::SegmentJob;

  Result<void> run() override {
    TRY(check_cancelled());
    TRY_ASSIGN(source, segment_->open());
    TRY_ASSIGN(bytes, compress_segment(directory_, options_,
                                       {.record = segment_->record(), .key = key_, .file = *source},
                                       [this] { return check_cancelled(); }));
    compressed_bytes_ = bytes;
    return {};
  }

  Result<void> publish() override {
    if (!compressed_bytes_) return {};
    (void)directory_.remove(search_index_file_name(segment_->id()));
    // The new file must be durable before it replaces the old one. It does not matter whether the
    // rename survives a crash.
    return rename_unfinished(directory_.sync(), segment_file_name(segment_->id()));
  }

  void complete(Segment& segment) override {
    if (is_backlog(segment, options_)) options_.ledger->on_compressed(segment.disk_bytes());
    if (compressed_bytes_) return segment.set_compressed(*compressed_bytes_, options_.column_cache);
    segment.extras().incompressible = true;
  }

 private:
  // Set once the column file is ready to replace the segment.
  std::optional<std::uint64_t> compressed_bytes_;
};

// The manifest lists it as sealed, and no truncation can reach it.
bool is_settled(const Segment& segment, Index applied) {
  return segment.record().sealed && segment.record().after.id.index <= applied &&
         !segment.index_resident();
}

}  // namespace

std::uint64_t IdleJobs::compressible_bytes(Index applied) const {
  std::uint64_t bytes = 0;
  for (const Segment* const segment : cleaner_.totals().unconverted()) {
    // Appends must not wait for a job that fails. On a full disk they get an error instead.
    const JobFailures& failures = segment->extras().conversion;
    if (failures.shortages > 0 || failures.delay > Duration::zero()) continue;
    if (is_backlog(*segment, files_.options) && is_settled(*segment, applied))
      bytes += segment->disk_bytes();
  }
  return bytes;
}

std::unique_ptr<IdleJob> IdleJobs::take_idle(Index applied, MonotonicTime now) {
  if (std::exchange(searched_, false)) indexes_until_ = now + kIndexingAfterSearch;
  // The groups take turns, so seven that purge would leave an eighth of the thread to the one whose
  // compression the appends wait for. Rewrites that free much space cannot wait, or the disk would
  // fill.
  const bool purge_yields = rewriting_ && !files_.options.ledger->admits_records() &&
                            now < rewrites_.until + kPacedPurgeInterval &&
                            cleaner_.totals().sums().wasteful_segments == 0;
  for (const bool rewrite : {!rewriting_, rewriting_}) {
    if (now < (rewrite ? rewrites_ : conversions_).until || (rewrite && purge_yields)) continue;
    auto job = rewrite ? cleaner_.take_rewrite(now) : take_conversion(applied, now);
    if (job == nullptr) continue;
    rewriting_ = rewrite;
    return job;
  }
  return nullptr;
}

std::unique_ptr<IdleJob> IdleJobs::take_conversion(Index applied, MonotonicTime now) {
  // The disk limit counts a segment only after compression has tried it. A search index must not
  // come first, because on a full disk it fails, and eviction would never begin.
  const auto rank = [this](const Segment& segment) {
    return std::tuple(!is_untried(segment, files_.options), segment.extras().conversion.shortages,
                      !is_backlog(segment, files_.options));
  };
  const Segment* best = nullptr;
  for (const Segment* const segment : std::views::reverse(cleaner_.totals().unconverted())) {
    if (now < segment->extras().conversion.retry_at || !is_settled(*segment, applied)) continue;
    if (best == nullptr || rank(*segment) < rank(*best)) best = segment;
    // No older segment can precede one with the lowest rank.
    if (rank(*best) == decltype(rank(*best))()) break;
  }
  if (best == nullptr) {
    if (now < contents_.active()->extras().conversion.retry_at) return nullptr;
    return take_in_memory_index_job(applied, now);
  }
  compresses_backlog_ = is_backlog(*best, files_.options);
  if (wants_compression(*best, files_.options)) return std::make_unique<CompressJob>(files_, *best);
  return std::make_unique<SearchIndexJob>(files_, *best);
}

std::unique_ptr<IdleJob> IdleJobs::take_in_memory_index_job(Index applied, MonotonicTime now) {
  const Segment& active = *contents_.active();
  if (!files_.options.search_keys.extract) return nullptr;
  // Bound the memory used. The default limit is about what the indexes of a full segment take.
  std::size_t held = 0;
  for (const Payload& search_index : active.extras().in_memory_indexes) held += search_index.size();
  if (held >= files_.options.search_index_memory_bytes / 6) return nullptr;
  const std::vector<IndexEntry>& index_entries = contents_.active_index.entries();
  const auto from = std::ranges::upper_bound(index_entries, active.extras().in_memory_indexed_until,
                                             {}, &IndexEntry::index);
  const auto to = std::ranges::upper_bound(index_entries, std::min(applied, contents_.durable), {},
                                           &IndexEntry::index);
  if (from >= to) return nullptr;
  const std::uint64_t end = std::uint64_t{std::prev(to)->position} + std::prev(to)->bytes;
  const std::uint64_t seen = seen_segment_ == active.id() ? seen_end_ : 0;
  seen_segment_ = active.id();
  seen_end_ = end;
  // A segment that fills this fast will be sealed soon, and would be read twice.
  const bool fills_fast = end > seen + files_.options.segment_bytes_max / 16;
  // The next call may follow at once, and would see only a few new bytes.
  if (fills_fast) fills_fast_until_ = now + kSecond / 2;
  // While appends pause, index smaller ranges too, unless there are already many indexes.
  const bool pauses = end == seen && active.extras().in_memory_indexes.size() < kInMemoryIndexesFew;
  const std::size_t least = files_.options.in_memory_index_bytes / (pauses ? 16 : 1);
  if (now >= indexes_until_ || now < fills_fast_until_ || end - from->position < least)
    return nullptr;
  return std::make_unique<InMemoryIndexJob>(
      files_, active, batches_by_shard(contents_.active_index, from->position, end),
      std::prev(to)->index);
}

Segment* IdleJobs::complete_conversion(IdleJob& job, bool ok) {
  auto& finished_job = dynamic_cast<SegmentJob&>(job);
  const SegmentPtr found = contents_.segments.find(finished_job.segment()->record());
  if (found == nullptr) {
    // The job may have recreated a file that was removed.
    files_.discard(finished_job.segment()->id());
    return nullptr;
  }
  if (ok) finished_job.complete(*found);
  if (ok && found->record().sealed) cleaner_.totals().on_converted(*found);
  return found.get();
}

Result<void> IdleJobs::complete_idle(IdleJob& job, const Result<void>& outcome, MonotonicTime now) {
  compresses_backlog_ = false;
  const bool ok = outcome.has_value();
  Segment* const segment =
      rewriting_ ? cleaner_.complete_rewrite(job, ok) : complete_conversion(job, ok);
  // A job may fail because its segment was removed, which is no reason to back off.
  if (segment == nullptr) return {};
  JobFailures& failures = rewriting_ ? segment->extras().rewrite : segment->extras().conversion;
  Pause& pause = rewriting_ ? rewrites_ : conversions_;
  if (ok) {
    failures = {};
    if (std::exchange(pause, {.until = now}).failures == 0) return {};
    // The shortage may be over. A segment must not stay behind all others because of it.
    for (const SegmentPtr& each : contents_.segments.all()) {
      (rewriting_ ? each->extras().rewrite : each->extras().conversion).shortages = 0;
    }
    return {};
  }
  failures.add(outcome.error(), now);
  pause = {.until = now + kPauseAfterFailure, .failures = pause.failures + 1};
  return is_shortage(outcome.error()) && pause.failures < kLastingShortage ? Result<void>()
                                                                           : outcome;
}

}  // namespace lignum::storage
