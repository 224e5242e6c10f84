#include "storage/log/log_cleaner.h"

#include <fmt/format.h>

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
#include <string>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/idle_jobs.h"
#include "storage/log/log.h"
#include "storage/log/log_read_path.h"
#include "storage/log/manifest.h"
#include "storage/log/retained_entry_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_remover.h"

namespace lignum::storage {

namespace {

// A segment to delete, or to replace by a copy of its live entries.
struct Target {
  SegmentPtr segment;
  // Number of the copy. Empty if the segment has no live entries.
  std::optional<SegmentId> copy{};
  // Why it is copied.
  enum class Reason : std::uint8_t {
    kSparse,
    kPurge,
    kErasures,  // only if an erased record is not a placeholder yet
  };
  Reason reason = Reason::kSparse;
  // The size of the live entries, which the copy has at least.
  std::uint64_t live_bytes = 0;
  // True if the copy is larger than the original, which is compressed.
  bool expands = false;
  // True if the segment may hold erased records, whatever the reason for its copy.
  bool urgent = false;
};

using ErasedOffsets = std::map<ShardKey, OffsetSet>;
using ErasedCounts = std::map<ShardKey, std::uint64_t>;

// One job tries at most this many sparse segments, and as many purges. The originals keep their
// disk space until the job ends, and checkpoints wait for it.
constexpr std::size_t kCopiesPerJobMax = 4;
// The copies in one log that may await compression at a time.
constexpr std::size_t kPlainCopiesMax = 2;

// Returns how many of the segment's offsets are erased, for each shard that has some.
ErasedCounts count_erased(const Segment& segment, const ErasedOffsets& erased) {
  ErasedCounts counts;
  if (erased.empty()) return counts;
  for (const auto& [shard, summary] : segment.shards()) {
    const auto found = erased.find(shard);
    if (found == erased.end()) continue;
    const std::uint64_t count = found->second.count_in({.from = summary.first, .to = summary.end});
    if (count > 0) counts.emplace(shard, count);
  }
  return counts;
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

// True if an erased record of the segment is not a placeholder yet.
Result<bool> holds_erased_records(const Segment& segment, const ErasedOffsets& erased) {
  TRY_ASSIGN(index, segment.load_index());
  const std::vector<Location> batches = erased_batches(*index, erased);
  for (std::span<const Location> rest = batches; !rest.empty();) {
    TRY_ASSIGN(entries, segment.read_intact(rest, kCleanerReadBytes));
    for (Entry& entry : entries) {
      const auto offsets = erased.find(entry.header.shard);
      if (offsets == erased.end()) continue;
      TRY_ASSIGN(changed, erase_records(entry, offsets->second));
      if (changed) return true;
    }
    rest = rest.subspan(entries.size());
  }
  return false;
}

// Reads the live entries of one segment and writes the copy, with placeholders for erased records.
// Holds only about one read in memory.
class Copier {
 public:
  Copier(const Segment& source, SegmentId id, const std::map<ShardKey, Offset>& starts,
         const ErasedOffsets& erased, NodeIncarnation node)
      : source_(source), id_(id), starts_(starts), erased_(erased), node_(node) {}

  // Finds the live entries, and returns the approximate size of the copy.
  Result<std::uint64_t> plan() {
    TRY_ASSIGN(index, source_.load_index());
    source_index_ = std::move(index);
    std::uint64_t bytes = kFramesStart;
    for (const auto& [key, batches] : source_index_->shards()) {
      const auto start = starts_.find(key);
      for (const ShardEntry& batch : batches) {
        if (start != starts_.end() && batch.base + batch.count <= start->second) continue;
        alive_.push_back({.position = batch.position, .bytes = batch.bytes});
        bytes += batch.bytes + frame_bytes(kSkipBytes, 0);
      }
    }
    std::ranges::sort(alive_, {}, &Location::position);
    return round_up_to_block(bytes) + round_up_to_block(source_.record().footer_bytes);
  }

  [[nodiscard]] SegmentRecord record() const {
    SegmentRecord record = source_.record();
    record.id = id_;
    record.holes = true;
    record.cut = false;
    record.frames_end = written_end_;
    record.footer_at = round_up_to_block(record.frames_end);
    record.footer_bytes = index_.encoded_bytes();
    record.file_bytes = record.footer_at + round_up_to_block(record.footer_bytes);
    return record;
  }
  [[nodiscard]] const SegmentIndex& index() const { return index_; }

  Result<void> write(File& file, const SegmentHeader& header) {
    TRY(file.write_at(0, encode_segment_header(header).bytes()));
    log_position_ = source_.record().before;
    for (std::span<const Location> rest = alive_; !rest.empty();) {
      TRY(write_frames(file));
      TRY_ASSIGN(entries, source_.read_intact(rest, kCleanerReadBytes));
      for (Entry& entry : entries) TRY(add(std::move(entry)));
      rest = rest.subspan(entries.size());
    }
    if (log_position_.id.index < source_.record().after.id.index) {
      skip_to(source_.record().after);
    }
    TRY(write_frames(file));
    const SegmentRecord record = this->record();
    AlignedBuffer footer(record.footer_bytes);
    const auto bytes = index_.encode(source_.owner().group, id_);
    std::copy(bytes.begin(), bytes.end(), footer.span().begin());
    TRY(file.write_at(record.footer_at, footer.bytes()));
    return file.sync();
  }

 private:
  [[nodiscard]] Envelope envelope(FrameKind kind) const {
    return {.kind = kind,
            .node = node_,
            .segment = id_,
            .position = written_end_ + frames_.size(),
            .truncation = 0,
            .flushed = 0};
  }

  Result<void> write_frames(File& file) {
    if (frames_.empty()) return {};
    TRY(file.write_at(written_end_, frames_));
    written_end_ += frames_.size();
    frames_.clear();
    return {};
  }

  std::span<std::byte> grow(std::size_t bytes) {
    frames_.resize(frames_.size() + bytes);
    return std::span(frames_).last(bytes);
  }

  void skip_to(const LogPosition& to) {
    const Envelope local = envelope(FrameKind::kSkip);
    encode_skip(local,
                {.group = source_.owner().group,
                 .first = log_position_.id.index.next(),
                 .last = to.id,
                 .chain_before = log_position_.chain,
                 .chain_after = to.chain,
                 .append_time = to.append_time},
                grow(frame_bytes(kSkipBytes, 0)));
    log_position_ = to;
  }

  Result<void> add(Entry entry) {
    const EntryHeader& header = entry.header;
    if (const auto erased = erased_.find(header.shard); erased != erased_.end()) {
      TRY(erase_records(entry, erased->second));
    }
    if (log_position_.id.index.next() != header.index) {
      TRY_ASSIGN(before, position_before(source_, *source_index_, header));
      skip_to(before);
    }
    const Envelope local = envelope(FrameKind::kEntry);
    const std::size_t bytes = frame_bytes(kEntryHeaderBytes, entry.payload.size());
    encode_entry(local, entry, grow(bytes));
    index_.add(header, static_cast<std::uint32_t>(local.position),
               static_cast<std::uint32_t>(bytes));
    log_position_ = position_after(header);
    return {};
  }

  const Segment& source_;
  SegmentId id_;
  const std::map<ShardKey, Offset>& starts_;
  const ErasedOffsets& erased_;
  NodeIncarnation node_;
  std::shared_ptr<const SegmentIndex> source_index_;
  LogPosition log_position_;
  std::vector<Location> alive_;
  // The frames after those in the file.
  std::uint64_t written_end_ = kFramesStart;
  std::vector<std::byte> frames_;
  SegmentIndex index_;
};

constexpr std::uint64_t kSparsePercent = 50;
// Otherwise the records of protected streams would pin the evicted ones next to them.
constexpr std::uint64_t kSparsePercentAboveLimit = 90;

// True if a copy of the segment's `live` bytes would be less than `percent` of its size.
bool is_sparse(const Segment& segment, std::uint64_t live, std::uint64_t percent) {
  return live < segment.record().frames_end * percent / 100 && live < segment.entry_bytes();
}

// Returns the share of the segment's disk usage that `bytes` of its entries take.
std::uint64_t disk_share(const Segment& segment, std::uint64_t bytes) {
  return segment.disk_bytes() * bytes / std::max<std::uint64_t>(segment.record().frames_end, 1);
}

// Estimates the segment's disk usage after a cleaning above the disk limit.
std::uint64_t disk_bytes_after_cleaning(const Segment& segment, std::uint64_t live) {
  const bool cleaned = live == 0 || is_sparse(segment, live, kSparsePercentAboveLimit);
  return cleaned ? disk_share(segment, live) : segment.disk_bytes();
}

// False for a segment whose footer is still being flushed: the manifest does not list it as sealed
// yet, even if all its entries are durable.
bool is_cleanable(const Segment& segment, Index durable_snapshot_file) {
  return segment.record().sealed && !segment.index_resident() &&
         segment.record().after.id.index <= durable_snapshot_file;
}

// Returns how many more copies of compressed segments may be made now. Copies whose compression has
// failed still count, or a persistent failure would let the cleaner expand the whole log.
std::size_t expansions_allowed(const LogFiles& files, const LogContents& contents) {
  const auto plain_copies = std::ranges::count_if(contents.segments, [&](const SegmentPtr& each) {
    return each->extras().was_compressed && is_backlog(*each, files.options);
  });
  return kPlainCopiesMax - std::min(kPlainCopiesMax, static_cast<std::size_t>(plain_copies));
}

// The job is given every segment that is due, and applies the bounds as it goes. If they were
// applied beforehand, a few segments that do not fit on the disk would block all the others.
class CleanJob final : public FlushJob {
 public:
  CleanJob(const LogFiles& files, std::map<ShardKey, Offset> starts, ErasedOffsets erased)
      : directory_(files.directory),
        manifest_(files.manifest),
        remover_(files.remover),
        options_(files.options),
        starts_(std::move(starts)),
        erased_(std::move(erased)) {}

  // How many more copies may be larger than their originals.
  std::size_t expansions_left = 0;
  // After run(): only the segments that were deleted or replaced.
  std::vector<Target> targets;
  // The copies that run() made, by the id of the segment that they replace.
  std::map<SegmentId, SegmentPtr> copies;
  // The copies, and the segments that needed none, with the erased offsets that they reflect.
  std::map<SegmentId, ErasedCounts> checked;
  // True if the file for the next manifest is still prepared.
  bool reserved = true;

  Result<void> run() override {
    // If a segment cannot be copied, it stays as it is and the others are still cleaned. The error
    // is returned only if no other target is left.
    Result<void> error;
    std::ranges::sort(targets, {}, [](const Target& target) {
      return std::pair(!target.urgent, target.segment->record().after.id.index);
    });
    for (Target& target : std::exchange(targets, {})) {
      auto cleaned = target.copy ? copy_if_needed(target, *target.copy) : true;
      if (!cleaned) {
        error = std::unexpected(std::move(cleaned).error());
      } else if (*cleaned) {
        targets.push_back(std::move(target));
      }
    }
    if (targets.empty()) return error;
    reserved = false;
    if (auto listed = manifest_->edit([this](Manifest& manifest) { change(manifest); }); !listed) {
      // If the sync of the directory failed, the new manifest may be in effect and name the copies,
      // so keep them. The process will end.
      if (!directory_.sync_error()) remove_copies();
      return listed;
    }
    // The edit used up the prepared file. Prepare another, because the next roll must not need disk
    // space.
    reserved = manifest_->reserve().has_value();
    return {};
  }

 private:
  // Returns false if the segment can stay, or is left to a later job.
  Result<bool> copy_if_needed(const Target& target, SegmentId id) {
    const Segment& source = *target.segment;
    std::size_t& tried = target.reason == Target::Reason::kSparse ? sparse_tried_ : purges_tried_;
    if (tried == kCopiesPerJobMax || (target.expands && expansions_left == 0)) return false;
    if (target.reason == Target::Reason::kErasures) {
      ++tried;
      TRY_ASSIGN(needed, holds_erased_records(source, erased_));
      if (!needed) {
        checked.emplace(source.id(), count_erased(source, erased_));
        return false;
      }
      TRY(copy(target, id));
    } else {
      // A copy that does not fit is not a try, so that a job on a nearly full disk finds those that
      // do. The first check spares it reading the footers of most of the others.
      TRY(check_space(target, target.live_bytes));
      const Result<void> copied = copy(target, id);
      if (copied || copied.error().code() != Errc::kNoSpace) ++tried;
      if (!copied) return std::unexpected(copied.error());
    }
    if (target.expands) --expansions_left;
    return true;
  }

  Result<void> copy(const Target& target, SegmentId id) {
    const Segment& source = *target.segment;
    // Opening a compressed segment again for each hole would be slow.
    TRY_ASSIGN(opened, source.open());
    const Segment open_source(source.owner(), source.record(), directory_, std::move(opened));
    Copier copier(open_source, id, starts_, erased_, options_.node);
    TRY_ASSIGN(bytes, copier.plan());
    TRY(check_space(target, bytes));
    const std::string name = segment_file_name(id);
    TRY_ASSIGN(file, directory_.open(name, OpenMode::kCreate));
    auto written = copier.write(*file, {.group = options_.group,
                                        .incarnation = options_.incarnation,
                                        .segment = id,
                                        .node = options_.node});
    if (written) written = directory_.sync();
    if (!written) {
      remover_->remove(id);
      return written;
    }
    auto made = std::make_shared<Segment>(source.owner(), copier.record(), directory_);
    made->seal(copier.record(), std::make_shared<const SegmentIndex>(copier.index()));
    made->release();
    checked.emplace(id, count_erased(*made, erased_));
    copies.emplace(source.id(), std::move(made));
    return {};
  }

  // Fails unless there is room for a copy of the target that has `bytes`.
  Result<void> check_space(const Target& target, std::uint64_t bytes) const {
    // A sparse segment's copy soon frees more space than it takes, so it may use half of the space
    // that segment preparation leaves free. Other copies must not make appends fail.
    std::uint64_t left = target.reason == Target::Reason::kSparse ? options_.free_bytes_min / 2
                                                                  : options_.free_bytes_min * 2;
    // Without room to compress it, a copy that expands would keep the disk full for good.
    if (target.expands) left = std::max(left, space_to_compress(bytes, options_));
    TRY_ASSIGN(free, directory_.free_bytes());
    if (free >= bytes + left) return {};
    return fail(Errc::kNoSpace,
                fmt::format("{}: not enough disk space to rewrite a segment: {} bytes are free, "
                            "the copy needs {} and {} must stay free",
                            directory_.path(), free, bytes, left));
  }

  void remove_copies() const {
    for (const auto& [replaced, made] : copies) remover_->remove(made->id());
  }

  void change(Manifest& manifest) const {
    for (const Target& target : targets) {
      const auto listed = std::find_if(
          manifest.segments.begin(), manifest.segments.end(),
          [&](const SegmentRecord& record) { return record.id == target.segment->id(); });
      CHECK(listed != manifest.segments.end());
      const auto made = copies.find(target.segment->id());
      if (made == copies.end()) {
        manifest.segments.erase(listed);
      } else {
        *listed = made->second->record();
        manifest.next_segment = std::max(manifest.next_segment, SegmentId(listed->id.value() + 1));
      }
    }
  }

  Directory& directory_;
  std::shared_ptr<ManifestFile> manifest_;
  std::shared_ptr<SegmentRemover> remover_;
  const SegmentedLogOptions options_;
  const std::map<ShardKey, Offset> starts_;
  const ErasedOffsets erased_;
  std::size_t sparse_tried_ = 0;
  std::size_t purges_tried_ = 0;
};

}  // namespace

void LogCleaner::set_shard_start(ShardKey shard, Offset start, Index at) {
  CHECK(start_updates_.empty() || start_updates_.back().at <= at);
  Offset& known = starts_[shard];
  if (known >= start) return;
  known = start;
  start_updates_.push_back({.at = at, .shard = shard, .start = start});
}

void LogCleaner::set_erased(ShardKey shard, const OffsetSet& erased) {
  if (erased.empty()) return;
  OffsetSet& known = erased_[shard];
  if (known == erased) return;
  known = erased;
  note_truncated_segments();
}

void LogCleaner::purge_dead() {
  purge_starts_ = starts_;
  if (!start_updates_.empty()) purge_starts_at_ = start_updates_.back().at;
  note_truncated_segments();
  forget_purged();
}

void LogCleaner::note_truncated_segments() {
  for (const SegmentPtr& segment : contents_.segments) {
    if (segment->record().cut) truncated_.insert(segment->id());
  }
}

bool LogCleaner::has_unchecked_erasures(const Segment& segment) const {
  const ErasedCounts counts = count_erased(segment, erased_);
  const auto checked = checked_.find(segment.id());
  return checked == checked_.end() ? !counts.empty()
                                   : !std::ranges::includes(checked->second, counts);
}

bool LogCleaner::has_dead_to_purge(const Segment& segment) const {
  if (purge_starts_.empty()) return false;
  return std::ranges::any_of(segment.shards(), [&](const auto& each) {
    const auto start = purge_starts_.find(each.first);
    // If the footer cannot be read, assume the worst. The copy reports the error.
    return start != purge_starts_.end() &&
           bytes_below(segment, each.first, start->second).value_or(1) > 0;
  });
}

bool LogCleaner::needs_copy(const Segment& segment, Index durable_snapshot_file) const {
  return truncated_.contains(segment.id()) ||
         (purge_starts_at_ <= durable_snapshot_file && has_dead_to_purge(segment));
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

Log::PurgeBacklog LogCleaner::purge_backlog() const {
  Log::PurgeBacklog backlog{.segments = files_.remover->failed(),
                            .in_active = active_needs_purge()};
  if (backlog.in_active) ++backlog.segments;
  for (const SegmentPtr& segment : contents_.segments) {
    if (!segment->record().sealed) break;
    const bool dead = has_dead_to_purge(*segment);
    if (!dead && !truncated_.contains(segment->id()) && !has_unchecked_erasures(*segment)) continue;
    ++backlog.segments;
    backlog.snapshot_file = std::max({backlog.snapshot_file, segment->record().after.id.index,
                                      dead ? purge_starts_at_ : Index()});
  }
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
  std::set<SegmentId> listed;
  bool dead = active_needs_purge();
  for (const SegmentPtr& segment : contents_.segments) {
    listed.insert(segment->id());
    dead = dead || (segment->record().sealed && has_dead_to_purge(*segment));
  }
  if (!dead) purge_starts_.clear();
  std::erase_if(checked_, [&listed](const auto& each) { return !listed.contains(each.first); });
  std::erase_if(truncated_, [&listed](SegmentId id) { return !listed.contains(id); });
}

std::optional<std::uint64_t> LogCleaner::bytes_below(const Segment& segment, ShardKey shard,
                                                     Offset offset) const {
  const auto summary = segment.shards().find(shard);
  if (summary == segment.shards().end() || offset <= summary->second.first) return 0;
  if (offset >= summary->second.end) return summary->second.bytes;
  const auto index = contents_.footers->get(segment);
  if (!index) return std::nullopt;
  const auto* const batches = (*index)->find(shard);
  if (batches == nullptr) return 0;
  std::uint64_t bytes = 0;
  for (const ShardEntry& batch : *batches) {
    if (batch.base + batch.count > offset) break;
    bytes += batch.bytes;
  }
  return bytes;
}

std::uint64_t LogCleaner::live_bytes(const Segment& segment, const Starts& starts) const {
  std::uint64_t bytes = 0;
  for (const auto& [shard, summary] : segment.shards()) {
    const auto start = starts.find(shard);
    bytes += summary.bytes;
    // If the footer cannot be read, count the data as live. Reads report the error.
    if (start != starts.end()) bytes -= bytes_below(segment, shard, start->second).value_or(0);
  }
  return bytes;
}

std::uint64_t LogCleaner::sparse_percent() const {
  return files_.disk_limit && files_.disk_limit->above_limit ? kSparsePercentAboveLimit
                                                             : kSparsePercent;
}

std::unique_ptr<FlushJob> LogCleaner::take_clean(Index durable_snapshot_file) {
  if (clean_in_flight_ || buggify(Buggify::kStorageNothingToClean)) return nullptr;
  for (; !start_updates_.empty() && start_updates_.front().at <= durable_snapshot_file;
       start_updates_.pop_front()) {
    const StartUpdate& update = start_updates_.front();
    Offset& known = snapshot_starts_[update.shard];
    known = std::max(known, update.start);
  }
  auto job = std::make_unique<CleanJob>(files_, snapshot_starts_, erased_);
  job->expansions_left = expansions_allowed(files_, contents_);
  deferred_ = false;
  failed_during_backlog_ = false;
  for (const SegmentPtr& segment : contents_.segments) {
    if (!is_cleanable(*segment, durable_snapshot_file)) break;
    const std::uint64_t live = live_bytes(*segment, snapshot_starts_);
    if (live == 0) {
      job->targets.push_back({.segment = segment, .copy = std::nullopt});
      continue;
    }
    Target target{.segment = segment,
                  .live_bytes = live,
                  .expands = live > segment->disk_bytes(),
                  .urgent = has_unchecked_erasures(*segment)};
    if (is_sparse(*segment, live, sparse_percent())) {
      target.reason = Target::Reason::kSparse;
    } else if (needs_copy(*segment, durable_snapshot_file)) {
      target.reason = Target::Reason::kPurge;
    } else if (target.urgent) {
      target.reason = Target::Reason::kErasures;
    } else {
      continue;
    }
    // A job that does nothing would succeed, and be followed by another at once.
    if (target.expands && job->expansions_left == 0) {
      deferred_ = true;
      continue;
    }
    target.copy = spares_.take_id();
    job->targets.push_back(std::move(target));
  }
  if (job->targets.empty()) return nullptr;
  clean_in_flight_ = true;
  return job;
}

void LogCleaner::complete_clean(std::unique_ptr<FlushJob> job, bool ok) {
  CHECK(clean_in_flight_);
  clean_in_flight_ = false;
  auto& clean = dynamic_cast<CleanJob&>(*job);
  // Without the prepared manifest file, the next roll could fail and end the process. Preparing a
  // new segment also prepares that file, or reports why it cannot.
  if (!clean.reserved) spares_.release();
  // A failed job's copies are not in the log, so forget_purged() discards their counts.
  for (auto& [id, counts] : clean.checked) {
    if (!counts.empty()) checked_.insert_or_assign(id, std::move(counts));
  }
  failed_during_backlog_ = !ok && compression_is_pending();
  if (!ok) return forget_purged();
  std::vector<SegmentPtr> dropped;
  for (Target& target : clean.targets) {
    const auto at = std::find(contents_.segments.begin(), contents_.segments.end(), target.segment);
    CHECK(at != contents_.segments.end());
    const auto made = clean.copies.find(target.segment->id());
    if (made == clean.copies.end()) {
      contents_.segments.erase(at);
    } else {
      const Segment::Extras& original = target.segment->extras();
      made->second->extras().was_compressed = original.compressed_bytes || original.was_compressed;
      *at = made->second;
    }
    dropped.push_back(std::move(target.segment));
  }
  job.reset();
  files_.discard(std::move(dropped));
  forget_dropped_shards();
  forget_purged();
}

bool LogCleaner::compression_is_pending() const {
  return std::ranges::any_of(contents_.segments, [this](const SegmentPtr& segment) {
    return awaits_compression(*segment, files_.options);
  });
}

bool LogCleaner::can_resume() const {
  return (deferred_ && expansions_allowed(files_, contents_) > 0) ||
         (failed_during_backlog_ && !compression_is_pending());
}

void LogCleaner::forget_dropped_shards() {
  const std::vector<ShardKey> held = contents_.shards();
  std::set<ShardKey> needed(held.begin(), held.end());
  for (const StartUpdate& update : start_updates_) needed.insert(update.shard);
  const auto gone = [&needed](const Starts::value_type& known) {
    return known.second == Offset(std::numeric_limits<std::uint64_t>::max()) &&
           !needed.contains(known.first);
  };
  for (const Starts::value_type& known : starts_) {
    if (!gone(known)) continue;
    erased_.erase(known.first);
    purge_starts_.erase(known.first);
  }
  std::erase_if(starts_, gone);
  std::erase_if(snapshot_starts_, gone);
}

Log::Usage LogCleaner::usage() const {
  Log::Usage usage{.bytes = 0, .live_bytes = 0, .segments = contents_.segments.size()};
  for (const SegmentPtr& segment : contents_.segments) {
    const SegmentRecord& record = segment->record();
    // A segment that was sealed early has an unused end, which compression must not claim to save.
    usage.bytes += record.sealed ? record.footer_at + record.footer_bytes : record.file_bytes;
    if (!record.sealed) continue;
    const std::uint64_t live = live_bytes(*segment, starts_);
    usage.live_bytes += live;
    if (live == 0 || is_sparse(*segment, live, sparse_percent())) ++usage.wasteful_segments;
  }
  for (const auto& [shard, batches] : contents_.active_index.shards()) {
    const auto known = starts_.find(shard);
    const Offset start = known == starts_.end() ? Offset(0) : known->second;
    for (const ShardEntry& batch : batches) {
      if (batch.base + batch.count > start) usage.live_bytes += batch.bytes;
    }
  }
  usage.unpurged_segments = purge_backlog().segments;
  return usage;
}

LogCleaner::LiveBytes LogCleaner::classify(const Segment& segment,
                                           const EvictableUntil& evictable_until) const {
  LiveBytes live;
  for (const auto& [shard, summary] : segment.shards()) {
    std::uint64_t bytes = summary.bytes;
    const auto start = starts_.find(shard);
    if (start != starts_.end()) bytes -= bytes_below(segment, shard, start->second).value_or(0);
    if (bytes == 0) continue;
    const auto until = evictable_until(shard);
    if (!until) {
      live.never += bytes;
    } else if (summary.last_time > *until) {
      live.young += bytes;
    } else {
      live.evictable += bytes;
      live.horizon = std::max(live.horizon, summary.last_time);
    }
  }
  return live;
}

SpaceForecast LogCleaner::forecast(const EvictableUntil& evictable_until) const {
  SpaceForecast forecast;
  for (const SegmentPtr& segment : contents_.segments) {
    if (!segment->record().sealed) break;
    const LiveBytes live = classify(*segment, evictable_until);
    forecast.cost += segment->shards().size();
    forecast.protected_bytes += disk_share(*segment, live.never);
    forecast.young_bytes += disk_share(*segment, live.young);
    const std::uint64_t kept = live.never + live.young;
    const std::uint64_t cleaned = disk_bytes_after_cleaning(*segment, kept + live.evictable);
    if (cleaned < segment->disk_bytes()) {
      forecast.reclaimable_bytes += segment->disk_bytes() - cleaned;
      const Index last_trim = start_updates_.empty() ? Index() : start_updates_.back().at;
      forecast.snapshot_file = std::max(segment->record().after.id.index, last_trim);
    }
    const bool backlog = is_backlog(*segment, files_.options);
    if (backlog) forecast.backlog_bytes += cleaned;
    const std::uint64_t evicted = disk_bytes_after_cleaning(*segment, kept);
    if (evicted < cleaned) {
      // A segment that does not count toward the limit still has a step. Otherwise another group
      // could lose records that are newer than its own.
      forecast.steps.push_back({.horizon = live.horizon, .bytes = backlog ? 0 : cleaned - evicted});
    }
  }
  return forecast;
}

std::optional<std::uint64_t> LogCleaner::shard_bytes_below(ShardKey shard, Offset offset) const {
  const auto start = starts_.find(shard);
  const Offset from = start == starts_.end() ? Offset(0) : start->second;
  if (offset <= from) return 0;
  std::uint64_t bytes = 0;
  for (const SegmentPtr& segment : contents_.segments) {
    if (!segment->record().sealed) continue;
    const auto below = bytes_below(*segment, shard, offset);
    const auto gone = bytes_below(*segment, shard, from);
    if (!below || !gone) return std::nullopt;
    bytes += *below - *gone;
  }
  const auto active = contents_.active_index.shards().find(shard);
  if (active == contents_.active_index.shards().end()) return bytes;
  for (const ShardEntry& batch : active->second) {
    const Offset end = batch.base + batch.count;
    if (end > offset) break;
    if (end > from) bytes += batch.bytes;
  }
  return bytes;
}

}  // namespace lignum::storage
