#include "storage/log/segmented_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/idle_jobs.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_totals.h"
#include "storage/log/segment_writer.h"
#include "storage/log/space_forecaster.h"
#include "storage/log/space_ledger.h"
#include "storage/log/summary_file.h"

namespace lignum::storage {

namespace {

// Chunk size for zero-filling a spare segment.
constexpr std::size_t kZeroBytes = std::size_t{1} << 20;
// Maximum footer growth per entry (a new shard and a new term).
constexpr std::size_t kFooterBytesPerEntry = 80;
// Maximum overhead of an entry beyond its header and payload.
constexpr std::size_t kEntryOverhead = kFooterBytesPerEntry + kEnvelopeBytes + kFrameAlignment;
// Larger entries may not use the segment reserve.
constexpr std::size_t kSmallEntryBytes = kSegmentReserve / 8;
// Window of the moving average of flush sizes.
constexpr std::size_t kFlushAverage = 16;

// Zero-fills a new file, bypassing the page cache: the zeros would evict data that readers need,
// and the kernel would have to invalidate them at every direct write of the log.
Result<void> fill_with_zeros(Directory& directory, const std::string& name, std::size_t bytes) {
  TRY_ASSIGN(file, directory.open(name, OpenMode::kWriteDirect));
  const AlignedBuffer zeros(std::min(bytes, kZeroBytes));
  for (std::size_t at = 0; at < bytes; at += zeros.size()) {
    TRY(file->write_at(at, zeros.bytes().first(std::min(zeros.size(), bytes - at))));
  }
  return file->sync();
}

// A file that is created on its first write. If creation fails, the next call retries it.
class LateFile final : public File {
 public:
  LateFile(Directory& directory, std::string name)
      : directory_(directory), name_(std::move(name)) {}
  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    CHECK(file_ != nullptr);
    return file_->read_at(position, out);
  }
  Result<void> write_at(std::uint64_t position, Bytes data) override {
    TRY(open());
    return file_->write_at(position, data);
  }
  Result<void> sync() override {
    TRY(open());
    return file_->sync();
  }
  Result<std::uint64_t> size() const override {
    CHECK(file_ != nullptr);
    return file_->size();
  }
  Result<void> resize(std::uint64_t bytes) override {
    TRY(open());
    return file_->resize(bytes);
  }
  [[nodiscard]] bool direct() const override { return true; }

 private:
  Result<void> open() {
    if (file_ != nullptr) return {};
    const auto new_file = directory_.open(name_, OpenMode::kCreate);
    if (!new_file && new_file.error().code() != Errc::kAlreadyExists)
      return std::unexpected(new_file.error());
    TRY_ASSIGN(opened, directory_.open(name_, OpenMode::kWriteSynced));
    file_ = std::move(opened);
    return {};
  }

  Directory& directory_;
  const std::string name_;
  std::unique_ptr<File> file_;
};

}  // namespace

SegmentedLog::SegmentedLog(Directory& directory, const SegmentedLogOptions& options,
                           std::unique_ptr<ManifestFile> manifest)
    : files_{.directory = directory, .options = options, .manifest = std::move(manifest)},
      contents_(options.tail_cache_bytes),
      spares_(files_),
      cleaner_(files_, contents_, spares_),
      idle_(files_, contents_, cleaner_) {}

LogUsage SegmentedLog::usage() const {
  LogUsage usage = cleaner_.usage();
  usage.accounts += unsealed_accounts();
  return usage;
}

std::uint64_t SegmentedLog::disk_bytes() const {
  return cleaner_.totals().sums().disk_bytes + contents_.active()->disk_bytes() +
         spares_.ready_bytes();
}

// These two files may have been created before a disk limit was set, and be larger than all of it.
// They shrink once they are sealed and compressed, so their excess is part of the backlog.
SpaceAccounts SegmentedLog::unsealed_accounts() const {
  const std::uint64_t allowed = files_.options.compress ? files_.segment_bytes_max() : UINT64_MAX;
  const auto accounts_of = [allowed](std::uint64_t bytes) {
    const std::uint64_t live = std::min(bytes, allowed);
    return SpaceAccounts{.live = live, .backlog = bytes - live};
  };
  SpaceAccounts accounts = accounts_of(contents_.active()->disk_bytes());
  accounts += accounts_of(spares_.ready_bytes());
  return accounts;
}

std::uint64_t SegmentedLog::overhead_bytes(std::span<const StreamId> internal_streams) const {
  SegmentTotals& totals = cleaner_.totals();
  totals.set_internal_streams(internal_streams);
  return unsealed_accounts().live + totals.sums().internal_bytes;
}

bool SegmentedLog::admits_records(std::size_t pending_bytes) const {
  // With or without a limit, a nearly full disk gets one more segment for each that is compressed.
  // A new replica would otherwise fill it with plain segments, and the other groups would suffer.
  if (spares_.short_of_space() && idle_.compresses_backlog()) return false;
  return files_.options.ledger->admits_records(pending_bytes);
}

ForecastSteps SegmentedLog::forecast(const EvictableUntil& evictable_until) const {
  SpaceForecaster::Inputs inputs = cleaner_.forecast_inputs(evictable_until);
  inputs.unsealed = unsealed_accounts();
  return SpaceForecaster(std::move(inputs));
}

// The file is replaced as a whole, so it needs neither appends nor a compaction. Each segment is
// added, compressed and removed, so its summary is written about 150 times. That is still far less
// than the manifest costs, which is written whole for each of those changes but one.
SummaryJob SegmentedLog::take_summary_job() {
  constexpr std::int64_t kSegmentsPerUnsavedChange = 50;
  const auto changes = static_cast<std::int64_t>(cleaner_.totals().file_changes());
  const std::span<const SegmentPtr> sealed = contents_.segments.sealed();
  if ((changes - *summarized_changes_) * kSegmentsPerUnsavedChange <= std::ssize(sealed))
    return nullptr;
  std::vector<SavedSegment> saved;
  saved.reserve(sealed.size());
  for (const SegmentPtr& segment : sealed) {
    // A segment that the manifest does not list as sealed yet may end differently after a crash.
    // Its summary then fails its hash, so it need not be left out.
    saved.push_back({.record = segment->record(),
                     .summary = segment->summary(),
                     .compressed_bytes = segment->extras().compressed_bytes});
  }
  return [&directory = files_.directory, options = files_.options, saved = std::move(saved),
          summarized = summarized_changes_, changes]() mutable -> Result<void> {
    TRY(write_summary_file(directory, options, std::exchange(saved, {})));
    *summarized = changes;
    return {};
  };
}

Result<void> SegmentedLog::create(Directory& directory, const SegmentedLogOptions& options) {
  const SegmentRecord record{.id = SegmentId(1),
                             .before = {},
                             .file_bytes = options.segment_bytes_min,
                             .sealed = false,
                             .after = {}};
  const std::string name = segment_file_name(record.id);
  TRY_ASSIGN(file, directory.open(name, OpenMode::kCreate));
  TRY(fill_with_zeros(directory, name, record.file_bytes));
  const AlignedBuffer header = encode_segment_header({.group = options.group,
                                                      .incarnation = options.incarnation,
                                                      .segment = record.id,
                                                      .node = options.node});
  TRY(file->write_at(0, header.bytes()));
  TRY(file->sync());
  TRY(directory.sync());
  // Create the manifest last, because it makes the log exist.
  TRY_ASSIGN(manifest, ManifestFile::create(directory, {.group = options.group,
                                                        .incarnation = options.incarnation,
                                                        .truncation = 0,
                                                        .next_segment = SegmentId(2),
                                                        .segments = {record}}));
  return {};
}

std::size_t SegmentedLog::active_space(std::size_t reserve) const {
  // The footer must fit too. It starts at a block boundary, which can cost up to one more block.
  const std::size_t used =
      writer_->end() + contents_.active_index.encoded_bytes() + kBlockBytes + reserve;
  return used < capacity_ ? capacity_ - used : 0;
}

SpareSegments::Demand SegmentedLog::demand() const {
  return {.capacity = capacity_,
          .available = active_space(kSegmentReserve),
          .flush_bytes = flush_bytes_,
          .flushing = flushes_in_flight_ != 0};
}

SpaceStatus SegmentedLog::space(std::size_t bytes) {
  return spares_.space(bytes + kEntryOverhead, demand());
}

// Deleting records requires a log entry, so a full disk could never be emptied if those entries
// were refused like appends. They may use half of the reserve. The other half is left for sync
// markers and for a new leader's no-op, without which no trim would be admitted.
SpaceStatus SegmentedLog::housekeeping_space(std::size_t bytes) {
  const bool small = bytes + kEntryOverhead <= kSmallEntryBytes;
  const bool in_reserve = active_space(kSegmentReserve / 2) >= bytes + kEntryOverhead;
  // Eviction may have to trim more shards than the reserve has room for. It gets a segment of the
  // minimum size from the work space.
  if (small && !in_reserve && spares_.error()) {
    return spares_.space(bytes + kEntryOverhead, {.use = SpaceUse::kTrims});
  }
  const SpaceStatus append_status = space(bytes);
  if (append_status == SpaceStatus::kReady || !small) return append_status;
  return in_reserve ? SpaceStatus::kReady : append_status;
}

void SegmentedLog::expect(std::size_t bytes, SpaceUse use) {
  if (!spares_.error() || active_space(kSegmentReserve) >= bytes + kEntryOverhead) return;
  (void)spares_.space(bytes + kEntryOverhead, {.use = use});
}

std::size_t SegmentedLog::space_in_segment() const {
  return active_space(kSegmentReserve + kEntryOverhead);
}

// Recovery takes a bad frame below `flushed` for corruption (invariant B4). The field therefore
// counts only completed flushes; otherwise an ordinary torn write would halt the group.
Envelope SegmentedLog::envelope(FrameKind kind) const {
  return {.kind = kind,
          .node = files_.options.node,
          .segment = contents_.active()->id(),
          .position = writer_->end(),
          .truncation = truncation_,
          .flushed = flushed_end_};
}

bool SegmentedLog::fits(std::size_t frame) const {
  return writer_->end() + frame + contents_.active_index.encoded_bytes() + kFooterBytesPerEntry +
             kBlockBytes <=
         capacity_;
}

void SegmentedLog::append(std::span<const Entry> entries) {
  for (const Entry& entry : entries) append_one(entry);
}

void SegmentedLog::append_one(const Entry& entry) {
  // Recovery stops at the first frame that does not continue the log, so such an entry would make
  // itself and all later ones unreadable.
  CHECK(entry.header.index == contents_.position.id.index.next());
  CHECK(entry.header.previous_chain == contents_.position.chain);
  CHECK(entry.header.term >= contents_.position.id.term);
  const std::size_t frame = frame_bytes(kEntryHeaderBytes, entry.payload.size());
  // The core has already accepted this entry, so it cannot be refused. If no spare segment is
  // ready, a small entry uses the reserve, because creating a segment may be impossible on a full
  // disk.
  const bool small = frame <= kSmallEntryBytes;
  const bool has_headroom = active_space(kSegmentReserve) >= frame + kFooterBytesPerEntry;
  const bool early = requested_roll_is_due() || (spares_.ready() && writer_->end() > kFramesStart &&
                                                 buggify(Buggify::kStorageEarlyRoll));
  if (early || (!has_headroom && (spares_.ready() || !small || !fits(frame)))) roll();
  const std::uint64_t position = writer_->end();
  encode_entry(envelope(FrameKind::kEntry), entry, writer_->space(frame));
  writer_->advance(frame);
  if (entry.header.kind == EntryKind::kBatch &&
      entry.header.base_offset < contents_.end_of(entry.header.shard)) {
    reusing_offsets_.insert(entry.header.shard);
  }
  contents_.active_index.add(entry.header, static_cast<std::uint32_t>(position),
                             static_cast<std::uint32_t>(frame));
  if (entry.header.kind == EntryKind::kBatch) {
    contents_.cache.add(entry);
    files_.options.ledger->on_appended(frame);
    last_batch_time_ = entry.header.append_time;
  }
  contents_.position = position_after(entry.header);
}

void SegmentedLog::request_roll() {
  if (contents_.active_index.entries().empty()) return;
  roll_requested_ = true;
  // The active segment did not fill up, so the next one need not be larger than its used part.
  prepare_spare(writer_->end());
}

bool SegmentedLog::roll_if_stale(WallTime now) {
  // A log with an append this recent will soon put entries into the next segment.
  constexpr Duration kRecent = 10 * kSecond;
  const SegmentedLogOptions& options = files_.options;
  // A follower that catches up appends batches with old times.
  const bool paused = std::exchange(checked_batch_time_, last_batch_time_) == last_batch_time_;
  if (!options.seal_after || capacity_ <= options.segment_bytes_min || spares_.error() ||
      contents_.active_index.entries().empty()) {
    return false;
  }
  const WallTime begin = contents_.active()->record().before.append_time;
  const Duration quiet = now - std::max(begin, last_batch_time_);
  const bool is_old = now - begin >= 2 * *options.seal_after && quiet < kRecent &&
                      capacity_ > options.segment_bytes_min * kSegmentGrowth;
  const bool is_quiet = paused && quiet >= *options.seal_after;
  if (!is_old && !is_quiet) return false;
  const std::size_t bytes = is_quiet ? 0 : writer_->end();
  // A spare that was prepared for a busy log would take as much space as the active segment. It is
  // released only once, because an entry may be waiting for a large one.
  if (spares_.ready_bytes() > std::max(2 * bytes, options.segment_bytes_min) &&
      !std::exchange(spare_released_, true)) {
    spares_.release();
  }
  if (!spares_.ready()) prepare_spare(bytes);
  roll_requested_ = roll_requested_ || spares_.ready();
  return requested_roll_is_due();
}

void SegmentedLog::prepare_spare(std::size_t bytes) {
  SpareSegments::Demand urgent = demand();
  urgent.capacity = bytes / kSegmentGrowth / kBlockBytes * kBlockBytes;
  urgent.available = 0;
  (void)spares_.space(kEntryOverhead, urgent);
}

bool SegmentedLog::requested_roll_is_due() const { return roll_requested_ && spares_.ready(); }

void SegmentedLog::roll() {
  const SegmentRecord sealed = seal_active(writer_->end());
  // The edit runs later, on the flush thread. The cleaner may have changed the list by then, so the
  // edit finds the segment by its ID instead of storing a list that was computed here.
  begin_segment([sealed](Manifest& manifest) {
    for (SegmentRecord& listed : manifest.segments) {
      if (listed.id == sealed.id) listed = sealed;
    }
  });
}

SegmentRecord SegmentedLog::seal_active(std::uint64_t frames_end) {
  if (staged_ == nullptr)
    staged_ = std::make_unique<LogFlush>(files_.directory, files_.manifest, files_.remover);
  const SegmentPtr sealed = contents_.active();
  SegmentRecord record = sealed->record();
  CHECK(!record.sealed);
  CHECK(frames_end <= writer_->end());
  auto index = std::make_shared<const SegmentIndex>(std::exchange(contents_.active_index, {}));
  const std::vector<std::byte> footer = index->encode(files_.options.incarnation, record.id);
  record.sealed = true;
  record.after = contents_.position;
  record.frames_end = frames_end;
  record.cut = frames_end < writer_->end();
  // The footer follows everything that was written, even frames that a truncation removes. Until
  // the manifest is replaced, a crash must find the old log intact (invariant B3). Recovery then
  // discards the footer as a torn tail.
  record.footer_at = round_up_to_block(writer_->end());
  record.footer_bytes = footer.size();
  AlignedBuffer block(footer.size());
  std::copy(footer.begin(), footer.end(), block.span().begin());
  record.file_bytes = std::max(record.file_bytes, record.footer_at + block.size());
  if (writer_->dirty()) staged_->write(writer_->take());
  const std::size_t footer_bytes = block.size();
  staged_->write({.file = writer_->file(),
                  .position = record.footer_at,
                  .buffer = std::move(block),
                  .bytes = footer_bytes});
  // This sync must precede the manifest edit, because recovery tolerates no torn write in a sealed
  // segment. It is also the only sync of the last frames: take_flush() syncs just the active file.
  staged_->sync(writer_->file());
  contents_.segments.seal_active(record, std::move(index));
  staged_->sealed.push_back(sealed);
  return record;
}

SpareSegments::Spare SegmentedLog::unprepared_segment() {
  // Reached only by the node's own mandatory writes when no segment could be preallocated. They use
  // the space that preallocation leaves free.
  SpareSegments::Spare spare{.id = spares_.take_id(), .bytes = files_.options.segment_bytes_min};
  spare.writer = std::make_shared<LateFile>(files_.directory, segment_file_name(spare.id));
  staged_->write({.file = spare.writer,
                  .position = 0,
                  .buffer = AlignedBuffer(spare.bytes),
                  .bytes = spare.bytes});
  // The file must be durable before the manifest lists it.
  staged_->sync(spare.writer);
  staged_->sync_directory();
  return spare;
}

void SegmentedLog::begin_segment(CopyableFunction<void(Manifest&)> change) {
  CHECK(staged_ != nullptr);
  std::optional<SpareSegments::Spare> ready = spares_.take();
  SpareSegments::Spare spare = ready ? *std::move(ready) : unprepared_segment();
  const SegmentRecord next{.id = spare.id, .before = contents_.position, .file_bytes = spare.bytes};
  // One edit ends the old segment and lists the new one, so that every manifest has exactly one
  // active segment. It precedes the new entries in the same flush, since recovery would delete an
  // unlisted file together with its acknowledged entries.
  staged_->edit(
      [change = std::move(change), next, upcoming = spares_.next_id()](Manifest& manifest) {
        change(manifest);
        manifest.segments.push_back(next);
        manifest.next_segment = std::max(manifest.next_segment, upcoming);
      });
  AlignedBuffer header = encode_segment_header({.group = files_.options.group,
                                                .incarnation = files_.options.incarnation,
                                                .segment = next.id,
                                                .node = files_.options.node});
  staged_->write(
      {.file = spare.writer, .position = 0, .buffer = std::move(header), .bytes = kBlockBytes});
  staged_->sync(spare.writer);
  activate(next, std::move(spare));
}

void SegmentedLog::activate(const SegmentRecord& record, SpareSegments::Spare files) {
  contents_.segments.append(std::make_shared<Segment>(files_.options.owner(), record,
                                                      files_.directory, std::move(files.reader)));
  writer_ = std::make_unique<SegmentWriter>(std::move(files.writer), kFramesStart, Bytes());
  capacity_ = record.file_bytes;
  flushed_end_ = kFramesStart;
  sync_marker_end_ = 0;
  roll_requested_ = false;
  spare_released_ = false;
}

std::unique_ptr<FlushJob> SegmentedLog::take_flush() {
  if (staged_ == nullptr && !writer_->dirty()) return nullptr;
  if (flushes_in_flight_ == kFlushesInFlightMax) return nullptr;
  // A second flush is queued only if it is large. That keeps the disk busy under load, while small
  // appends still accumulate and share one sync.
  const bool early = writer_->pending() >= files_.options.early_flush_bytes ||
                     buggify(Buggify::kStorageEarlyFlush);
  if (flushes_in_flight_ != 0 && !early) return nullptr;
  // The steps of a pending roll or truncation must run before the writes to the new segment.
  auto job = staged_ != nullptr
                 ? std::move(staged_)
                 : std::make_unique<LogFlush>(files_.directory, files_.manifest, files_.remover);
  flush_bytes_ += writer_->pending() / kFlushAverage;
  flush_bytes_ -= flush_bytes_ / kFlushAverage;
  if (writer_->dirty()) {
    job->write(writer_->take());
    job->sync(writer_->file());
  }
  // Appends continue while the job runs, so the job records how much of the log it covers.
  job->durable = contents_.position.id.index;
  job->active = contents_.active()->id();
  job->flushed_end = writer_->end();
  ++flushes_in_flight_;
  spares_.on_flush_taken();
  return job;
}

void SegmentedLog::complete_flush(std::unique_ptr<FlushJob> job) {
  auto* const flush = dynamic_cast<LogFlush*>(job.get());
  if (flush == nullptr) return complete_restore(*job);
  CHECK(flushes_in_flight_ != 0);
  --flushes_in_flight_;
  CHECK(flush->durable <= contents_.position.id.index);
  contents_.durable = flush->durable;
  // After a roll, the job's position refers to the previous file. Applying it to the new one would
  // declare bytes flushed that are not.
  if (flush->active == contents_.active()->id()) flushed_end_ = flush->flushed_end;
  // The footers are on disk only now. Until here, readers needed the indexes in memory.
  for (const SegmentPtr& segment : flush->sealed) segment->release();
  writer_->give_back(flush->take_buffer());
  spares_.on_flushed(demand());
}

// The last entries of an idle log have no later frame to prove that they were flushed. If they
// became corrupt, recovery would discard them as a torn tail. The marker is that later frame, and
// it proves all of them only if it is encoded after their flush has completed.
bool SegmentedLog::stage_sync_marker() {
  if (flushes_in_flight_ != 0 || staged_ != nullptr || writer_->dirty()) return false;
  // This also applies if no marker is needed, because the marker's own flush returns a buffer.
  writer_->shrink();
  if (requested_roll_is_due()) {
    roll();
    return true;
  }
  const std::size_t frame = frame_bytes(kSyncMarkerBytes, 0);
  if (buggify(Buggify::kStorageMarkerDelayed)) return false;
  if (writer_->end() == sync_marker_end_ || writer_->end() == kFramesStart || !fits(frame))
    return false;
  encode_sync_marker(envelope(FrameKind::kSyncMarker),
                     {.group = files_.options.incarnation,
                      .last = contents_.position.id.index,
                      .chain = contents_.position.chain},
                     writer_->space(frame));
  writer_->advance(frame);
  sync_marker_end_ = writer_->end();
  return true;
}

}  // namespace lignum::storage
