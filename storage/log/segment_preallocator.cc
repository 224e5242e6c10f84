#include "storage/log/segment_preallocator.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/format/frame_codec.h"
#include "storage/io/disk_reserve.h"
#include "storage/io/file.h"
#include "storage/io/huge_page_pool.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

namespace {

constexpr std::uint64_t kShareOfRest = 4;
// Without flushes, zeros collect in the disk's write cache, and the next flush of any log has to
// wait for all of them. They are therefore synced in portions of this size.
constexpr std::size_t kZerosPerSyncBytes = std::size_t{2} << 20;

// Returns the size of a segment that holds `needed` bytes of entries.
std::size_t bytes_for(std::size_t needed) { return kFramesStart + needed + 2 * kSegmentReserve; }

}  // namespace

SegmentPreallocator::SegmentPreallocator(Directory& directory,
                                         std::shared_ptr<ManifestFile> manifest,
                                         const SegmentedLogOptions& options, Plan plan, Done done)
    : directory_(directory),
      manifest_(std::move(manifest)),
      runner_(options.background),
      plan_(std::move(plan)),
      done_(std::move(done)),
      space_(options.reservation(plan_.use)) {
  CHECK(plan_.bytes % kBlockBytes == 0);
}

void SegmentPreallocator::start(bool flushing) {
  flushing_ = flushing;
  run([this] { return make_file(); });
}

void SegmentPreallocator::on_flushed(std::size_t flush_bytes, std::size_t space, bool flushing) {
  flushing_ = flushing;
  if (running_) return;
  // Aim to finish when three quarters of the space is used, because the write rate varies.
  const std::uint64_t flushes =
      std::max<std::uint64_t>(space / 4 * 3 / std::max<std::size_t>(flush_bytes, 1), 1);
  const std::size_t chunk = round_up_to_block((plan_.bytes - filled_) / flushes);
  continue_with(expedited_ ? kChunkMax : std::clamp(chunk, kChunkMin, kChunkMax));
}

void SegmentPreallocator::expedite() {
  expedited_ = true;
  if (!running_) continue_with(kChunkMax);
}

void SegmentPreallocator::abandon() {
  finishing_ = true;
  done_ = nullptr;
}

void SegmentPreallocator::run(MoveOnlyFunction<Result<void>()> work) {
  CHECK(!running_);
  running_ = true;
  runner_(
      [self = shared_from_this(), moved = std::move(work)]() mutable -> Result<void> {
        auto outcome = moved();
        // Remove the partial file. If that fails, it is removed as an orphan at the next startup.
        if (!outcome && self->file_ != nullptr)
          (void)self->directory_.remove(self->plan_.file_name);
        return outcome;
      },
      [self = shared_from_this()](const Result<void>& outcome) { self->on_step_done(outcome); });
}

void SegmentPreallocator::on_step_done(const Result<void>& outcome) {
  running_ = false;
  ++steps_;
  if (!outcome || finishing_) {
    finishing_ = true;
    if (done_) std::exchange(done_, nullptr)(outcome);
    return;
  }
  if (expedited_) return continue_with(kChunkMax);
  if (filled_ == plan_.bytes || !flushing_) continue_with(kChunkIdle);
}

void SegmentPreallocator::continue_with(std::size_t chunk) {
  if (finishing_) return;
  if (filled_ == plan_.bytes) {
    finishing_ = true;
    return run([this] { return finish(); });
  }
  const std::size_t from = filled_;
  const std::size_t bytes = std::min(chunk, plan_.bytes - filled_);
  filled_ += bytes;
  const bool sync = !flushing_ && !expedited_ && filled_ < plan_.bytes &&
                    from / kZerosPerSyncBytes != filled_ / kZerosPerSyncBytes;
  run([this, from, bytes, sync]() -> Result<void> {
    TRY(write_zeros(from, bytes));
    return sync ? file_->sync() : Result<void>();
  });
}

Result<void> SegmentPreallocator::reserve_space() {
  TRY_ASSIGN(left, space_.available(directory_));
  // Take only a share of the free space. Otherwise a few groups could hold all of it in files that
  // are still empty, while the others cannot append or receive a snapshot.
  if (plan_.bytes_min != 0) {
    plan_.bytes = std::clamp<std::size_t>(left / kShareOfRest / kBlockBytes * kBlockBytes,
                                          plan_.bytes_min, plan_.bytes);
  }
  return space_.ensure(directory_, plan_.bytes);
}

Result<void> SegmentPreallocator::make_file() {
  TRY(directory_.check_path());
  // If other files have taken the work space, a small segment for trims takes whatever is left, or
  // borrows from the node's reserve. Otherwise the first user to fill the active segment with trims
  // would keep all others from deleting anything. The segment gets no records, so it is soon freed.
  static_assert(kSegmentBytesMin <= kBorrowedFileBytesMax);
  auto granted = reserve_space();
  const bool borrows = !granted && granted.error().code() == Errc::kNoSpace &&
                       plan_.use == SpaceUse::kTrims && plan_.bytes <= kBorrowedFileBytesMax;
  if (!granted && !borrows) return granted;
  TRY(manifest_->reserve());
  // Never reuse an existing file, which would be a segment of the log.
  TRY_ASSIGN(made, directory_.open(plan_.file_name, OpenMode::kCreate));
  file_ = std::move(made);
  if (borrows || plan_.blocks == Blocks::kReserved) {
    auto reserved = file_->resize(plan_.bytes);
    if (borrows && !reserved) return granted;
    if (reserved || reserved.error().code() != Errc::kUnsupported) {
      filled_ = plan_.bytes;
      space_.on_written(filled_);
      return reserved;
    }
  }
  // Bypass the page cache, so that zeros do not evict data that readers need.
  TRY_ASSIGN(direct, directory_.open(plan_.file_name, OpenMode::kWriteDirect));
  file_ = std::move(direct);
  return {};
}

Result<void> SegmentPreallocator::write_zeros(std::size_t from, std::size_t bytes) {
  static const AlignedBuffer kZeros = [] {
    AlignedBuffer zeros = huge_page_buffer(kChunkMax);
    std::ranges::fill(zeros.span(), std::byte{0});
    return zeros;
  }();
  TRY(file_->write_at(from, kZeros.bytes().first(bytes)));
  space_.on_written(bytes);
  return {};
}

Result<void> SegmentPreallocator::finish() {
  // A manifest edit may have consumed the reserved file meanwhile.
  TRY(manifest_->reserve());
  TRY(file_->sync());
  TRY(directory_.sync());
  TRY_ASSIGN(writer, directory_.open(plan_.file_name, OpenMode::kWriteSynced));
  file_ = std::move(writer);
  TRY_ASSIGN(reader, directory_.open(plan_.file_name, OpenMode::kRead));
  reader_ = std::move(reader);
  return {};
}

// ---------------------------------------------------------------- the spare

std::size_t LogFiles::segment_bytes_max() const {
  if (!disk_limit) return options.segment_bytes();
  return std::min(options.segment_bytes(), disk_limit->segment_bytes_max);
}

void LogFiles::discard(SegmentId id) const {
  options.background(
      [from = remover, id]() -> Result<void> {
        from->remove(id);
        return {};
      },
      [from = remover, id](const Result<void>& queued) {
        if (!queued) from->postpone(id, nullptr, queued.error());
      });
}

void LogFiles::discard(std::vector<SegmentPtr> segments) const {
  if (segments.empty()) return;
  const auto pending = std::make_shared<std::vector<SegmentPtr>>(std::move(segments));
  options.background(
      [from = remover, pending]() -> Result<void> {
        // Release them on this thread: closing a removed file frees its blocks.
        for (const SegmentPtr& segment : std::exchange(*pending, {})) from->remove(segment);
        return {};
      },
      [from = remover, pending](const Result<void>& queued) {
        if (queued) return;
        for (const SegmentPtr& segment : *pending)
          from->postpone(segment->id(), segment, queued.error());
      });
}

SegmentId SpareSegments::take_id() {
  return std::exchange(next_id_, SegmentId(next_id_.value() + 1));
}

SpaceStatus SpareSegments::space(std::size_t needed, const Demand& demand) {
  // Start early. If that fails, retry() is called before the segment is needed.
  const bool soon = demand.available < demand.capacity / 2 && !error_;
  if (!spare_ && (soon || demand.available < needed)) prepare(needed, demand);
  if (buggify(Buggify::kStorageNotPrepared)) return SpaceStatus::kPreparing;
  if (demand.available >= needed) return SpaceStatus::kReady;
  const auto spare_fits = [&] { return spare_ && spare_->bytes >= bytes_for(needed); };
  if (spare_ && !spare_fits()) {
    // A segment for trims stays until a larger one exists. The disk is probably still full, and
    // producers that retry would otherwise discard each one before a trim could use it.
    if (spare_->use != SpaceUse::kTrims) release();
    prepare(needed, demand);
  }
  if (spare_fits()) return SpaceStatus::kReady;
  // Copy the pointer, because the preallocation may finish during the call.
  if (const auto preparation = preparing_) preparation->expedite();
  if (spare_fits()) return SpaceStatus::kReady;
  if (!error_) return SpaceStatus::kPreparing;
  // That records have found no space says nothing about trims, which may use more of the disk.
  if (demand.use == SpaceUse::kTrims && !trims_refused_) return SpaceStatus::kPreparing;
  return error_->code() == Errc::kNoSpace ? SpaceStatus::kNoSpace : SpaceStatus::kFailed;
}

void SpareSegments::release() {
  if (!spare_) return;
  // A file that cannot be removed now is removed as an orphan at the next startup.
  files_.options.background(
      [&directory = files_.directory, name = segment_file_name(spare_->id)]() -> Result<void> {
        return directory.remove(name);
      },
      [](const Result<void>&) {});
  spare_.reset();
}

void SpareSegments::on_flush_taken() {
  if (preparing_) preparing_->on_flush_taken();
}

void SpareSegments::on_flushed(const Demand& demand) {
  if (const auto preparation = preparing_) {
    preparation->on_flushed(demand.flush_bytes, demand.available, demand.flushing);
  }
}

std::uint64_t SpareSegments::steps() const {
  return steps_before_ + (preparing_ ? preparing_->steps() : 0);
}

void SpareSegments::retry(const Demand& demand) {
  if (error_) prepare(wanted_bytes_, demand);
}

// The abandoned preallocator stays in preparing_, so that no other one starts.
void SpareSegments::stop() {
  if (preparing_) preparing_->abandon();
}

void SpareSegments::prepare(std::size_t needed, const Demand& demand) {
  // On a full disk, ordinary attempts follow each other closely, and must not crowd out a
  // follower's. Nor must either kind crowd out an attempt for trims: a follower asks for that right
  // after it has started one of the others.
  if (preparing_) {
    if (demand.use == SpaceUse::kTrims) {
      if (preparing_->plan().use == SpaceUse::kTrims) return;
      wanted_bytes_ = needed;
    }
    next_use_ = std::max(next_use_, demand.use);
    return;
  }
  const SpaceUse use = std::max(demand.use, std::exchange(next_use_, SpaceUse::kRecords));
  wanted_bytes_ = needed;
  const SegmentedLogOptions& options = files_.options;
  const SegmentId id = take_id();
  const bool zeroed = demand.flush_bytes < options.reserve_from_bytes;
  const std::size_t minimum =
      std::max(options.segment_bytes_min, round_up_to_block(bytes_for(needed)));
  const std::size_t grown = std::min(demand.capacity * kSegmentGrowth, files_.segment_bytes_max());
  planned_bytes_ = std::max(grown, minimum);
  preparing_ = std::make_shared<SegmentPreallocator>(
      files_.directory, files_.manifest, options,
      SegmentPreallocator::Plan{.id = id,
                                .bytes = use == SpaceUse::kRecords ? planned_bytes_ : minimum,
                                .bytes_min = minimum,
                                .blocks = zeroed ? SegmentPreallocator::Blocks::kZeroed
                                                 : SegmentPreallocator::Blocks::kReserved,
                                .use = use,
                                .file_name = segment_file_name(id)},
      [this](const Result<void>& outcome) { prepared(outcome); });
  const auto preparation = preparing_;
  preparation->start(demand.flushing);
}

void SpareSegments::prepared(const Result<void>& outcome) {
  const auto preparation = std::exchange(preparing_, nullptr);
  steps_before_ += preparation->steps();
  const bool failed_before = error_.has_value();
  if (outcome || preparation->plan().use == SpaceUse::kTrims) trims_refused_ = !outcome;
  if (outcome) {
    // A segment from the work space does not show that the disk has room again.
    if (preparation->plan().use != SpaceUse::kTrims) error_.reset();
    next_use_ = SpaceUse::kRecords;
    short_of_space_ = preparation->plan().bytes < planned_bytes_;
    release();
    spare_ = Spare{.id = preparation->plan().id,
                   .bytes = preparation->plan().bytes,
                   .writer = preparation->take_writer(),
                   .reader = preparation->take_reader(),
                   .use = preparation->plan().use};
  } else {
    error_ = outcome.error();
    // This cannot wait for the next request, which may be for a large batch of records.
    if (next_use_ == SpaceUse::kTrims) prepare(wanted_bytes_, {});
  }
  if (changed_ && (error_ || failed_before)) changed_();
}

}  // namespace lignum::storage
