// Replaces the end of a SegmentedLog, by truncation or with the staged log of a snapshot. Each is
// one manifest edit, and no frame is overwritten (invariant B3).

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <ranges>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/io/reactor_reads.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_totals.h"
#include "storage/log/segment_writer.h"
#include "storage/log/segmented_log.h"
#include "storage/log/staged_log.h"
#include "storage/log/transferable_log.h"

namespace lignum::storage {

namespace {

// The point at which a segment is truncated so that it ends with one of its entries.
struct Cut {
  LogPosition position;
  std::uint64_t frames_end = 0;
  // For a sealed segment: its index after the truncation.
  std::shared_ptr<SegmentIndex> index{};
};

// Returns the first entry above `last`.
std::vector<IndexEntry>::const_iterator first_above(const SegmentIndex& index, Index last) {
  return std::upper_bound(
      index.entries().begin(), index.entries().end(), last,
      [](Index wanted, const IndexEntry& entry) { return wanted < entry.index; });
}

// The index has no hash chain values, so the last retained entry is read from disk. That can fail,
// and must therefore happen before the truncation changes anything.
Result<Cut> cut_point(const Segment& segment, const SegmentIndex& index, Index last_kept) {
  const auto first_removed = first_above(index, last_kept);
  CHECK(first_removed != index.entries().begin());
  CHECK(first_removed != index.entries().end());
  const IndexEntry& retained = *std::prev(first_removed);
  CHECK(retained.index == last_kept);
  const Location location{.position = retained.position, .bytes = retained.bytes};
  TRY_ASSIGN(entry, segment.read_intact({&location, 1}, 1));
  return Cut{.position = position_after(entry.front().header),
             .frames_end = first_removed->position};
}

Result<Cut> sealed_cut_point(FooterCache& footers, const SegmentPtr& segment, Index last_kept) {
  TRY_ASSIGN(index, footers.get(*segment));
  TRY_ASSIGN(cut, cut_point(*segment, *index, last_kept));
  // Readers may still use the old Segment, also after the file of the new one was removed.
  if (segment.use_count() > 1) TRY(segment->hold_open());
  cut.index = std::make_shared<SegmentIndex>(*index);
  cut.index->truncate_after(last_kept);
  return cut;
}

// Returns a new Segment, because readers on other threads may be using the old one. The file and
// its footer stay as they are; only the manifest records the new end.
SegmentPtr shortened(const Segment& sealed, Cut cut, Directory& directory) {
  SegmentRecord record = sealed.record();
  record.after = cut.position;
  record.frames_end = cut.frames_end;
  record.cut = true;
  auto shorter = std::make_shared<Segment>(sealed.owner(), record, directory);
  shorter->seal(record, std::move(cut.index));
  return shorter;
}

bool stays(const SegmentRecord& record, Index after) {
  return record.sealed && record.after.id.index <= after;
}

// Creates the new active segment and replaces the manifest. That one edit is the switch: after a
// crash, either the staged segments or the replaced ones are orphans, and the log is never a
// mixture of both (invariant D3).
class Restore final : public FlushJob {
 public:
  Restore(Directory& directory, std::shared_ptr<ManifestFile> manifest,
          std::unique_ptr<StagedLog> staged)
      : directory_(directory), manifest_(std::move(manifest)), stage(std::move(staged)) {}

  Result<void> run() override {
    TRY(make_active());
    return manifest_->edit([this](Manifest& manifest) {
      std::erase_if(manifest.segments, [this](const SegmentRecord& record) {
        return !stays(record, stage->after().id.index);
      });
      for (const SegmentPtr& segment : stage->segments())
        manifest.segments.push_back(segment->record());
      manifest.segments.push_back(active);
      manifest.truncation = truncation;
      manifest.next_segment = std::max(manifest.next_segment, next_segment);
    });
  }

 private:
  Result<void> make_active() {
    const std::string name = segment_file_name(active.id);
    TRY(directory_.open(name, OpenMode::kCreate));
    TRY_ASSIGN(writer, directory_.open(name, OpenMode::kWriteSynced));
    TRY_ASSIGN(reader, directory_.open(name, OpenMode::kRead));
    files.writer = std::move(writer);
    files.reader = std::move(reader);
    AlignedBuffer bytes(active.file_bytes);
    const AlignedBuffer block = encode_segment_header(header);
    std::ranges::copy(block.bytes(), bytes.span().begin());
    TRY(files.writer->write_at(0, bytes.bytes()));
    TRY(files.writer->sync());
    // Recovery treats a listed file that is missing as corruption, so the name must be durable
    // before the manifest is replaced.
    return directory_.sync();
  }

  Directory& directory_;
  std::shared_ptr<ManifestFile> manifest_;

 public:
  std::unique_ptr<StagedLog> stage;
  SegmentHeader header;
  SegmentRecord active;
  std::uint64_t truncation = 0;
  SegmentId next_segment;
  // Set by run().
  SpareSegments::Spare files;
};

}  // namespace

Result<void> SegmentedLog::truncate_after(Index last_kept) {
  CHECK(last_kept <= contents_.position.id.index);
  if (last_kept == contents_.position.id.index) return {};
  // A flush that completed after the truncation would report the removed indexes as durable,
  // although other entries have them by then. cut_point() also needs its entry to be on disk.
  CHECK(flushes_in_flight_ == 0);
  CHECK(staged_ == nullptr);
  CHECK(!writer_->dirty());
  CHECK(last_kept.next() >= first_index());
  // This segment and all later ones are removed.
  const std::size_t first_removed = contents_.segments.count_before(last_kept);
  const bool in_active = first_removed == contents_.segments.size();
  const bool in_sealed =
      !in_active && contents_.segments.all()[first_removed]->record().before.id.index != last_kept;
  Cut point;
  if (in_active || in_sealed) {
    const auto scope = ReadScope::exception(ReactorRead::kTruncation);
    TRY_ASSIGN(found, in_active ? cut_point(*contents_.active(), contents_.active_index, last_kept)
                                : sealed_cut_point(*contents_.footers,
                                                   contents_.segments.all()[first_removed - 1],
                                                   last_kept));
    point = std::move(found);
  }
  staged_ = std::make_unique<LogFlush>(files_.directory, files_.manifest, files_.remover);
  // The replacements will reuse the indexes and offsets of the removed batches, so the cache would
  // serve records that were never committed.
  contents_.cache.clear();
  contents_.durable = std::min(contents_.durable, last_kept);
  ++truncation_;
  std::optional<SegmentRecord> cut;
  std::vector<SegmentId> removed_ids;
  std::vector<SegmentPtr> removed;
  if (in_active) {
    contents_.active_index.truncate_after(last_kept);
    contents_.position = point.position;
    cut = seal_active(point.frames_end);
  } else {
    removed = contents_.segments.remove_from(first_removed);
    for (const SegmentPtr& segment : removed) removed_ids.push_back(segment->id());
    contents_.active_index = {};
    contents_.position = in_sealed ? point.position : removed.front()->record().before;
    if (in_sealed) {
      const SegmentPtr longer = contents_.segments.remove_from(first_removed - 1).front();
      contents_.segments.append(shortened(*longer, std::move(point), files_.directory));
      staged_->sealed.push_back(contents_.active());
      cut = contents_.active()->record();
    }
  }
  // The replacements go into a new segment. If they overwrote the removed frames, a crash could
  // leave old frames after a torn new one, and recovery would take those for proof of corruption.
  begin_segment([cut, removed_ids, truncation = truncation_](Manifest& manifest) {
    manifest.truncation = truncation;
    std::erase_if(manifest.segments, [&removed_ids](const SegmentRecord& record) {
      return std::find(removed_ids.begin(), removed_ids.end(), record.id) != removed_ids.end();
    });
    for (SegmentRecord& listed : manifest.segments) {
      if (cut && listed.id == cut->id) listed = *cut;
    }
  });
  // The files are removed after the manifest edit, so that a crash leaves orphans rather than a
  // list with missing segments.
  for (SegmentPtr& segment : removed) staged_->remove(std::move(segment));
  return {};
}

SegmentCounts SegmentedLog::count_segments(Index after, Index to) const {
  SegmentCounts counts;
  for (const SegmentPtr& segment : std::views::reverse(contents_.segments.all())) {
    const SegmentRecord& record = segment->record();
    if (record.before.id.index < after) break;
    if (record.after.id.index > to) continue;
    const double share =
        static_cast<double>(record.frames_end) / static_cast<double>(files_.segment_bytes_max());
    if (segment->extras().compressed_bytes) counts.compressed += share;
    if (is_backlog(*segment, files_.options)) counts.backlog += share;
  }
  return counts;
}

std::vector<LogPosition> SegmentedLog::boundaries(std::size_t count_max) const {
  std::vector<LogPosition> positions = contents_.boundaries(count_max);
  std::erase_if(positions, [this](const LogPosition& position) {
    return cleaner_.is_merging_across(position.id.index);
  });
  return positions;
}

std::unique_ptr<StagedLog> SegmentedLog::begin_stage(const LogPosition& after) {
  return std::make_unique<StagedLog>(StagedLog::Deps{.directory = files_.directory,
                                                     .remover = files_.remover,
                                                     .options = files_.options,
                                                     .segment_bytes = files_.segment_bytes_max(),
                                                     .boundary_keeper = cleaner_.keep_boundaries()},
                                     after);
}

void SegmentedLog::extend(StagedLog& stage) {
  if (stage.needs_segment()) stage.assign_segment(spares_.take_id());
}

std::unique_ptr<FlushJob> SegmentedLog::take_restore(std::unique_ptr<StagedLog> stage) {
  CHECK(flushes_in_flight_ == 0);
  CHECK(staged_ == nullptr);
  CHECK(!writer_->dirty());
  // A cleaning job expects to find its segments in the manifest, and this job may remove them.
  CHECK(!cleaner_.busy());
  // The switch removes whole segments, so it would lose the first entries of one that the stage
  // begins in.
  const Index after = stage->after().id.index;
  const std::size_t kept = contents_.segments.count_before(after);
  CHECK(kept == 0 || stays(contents_.segments.all()[kept - 1]->record(), after));
  cleaner_.suspend();
  const SegmentId number = spares_.take_id();
  auto job = std::make_unique<Restore>(files_.directory, files_.manifest, std::move(stage));
  job->header = {.group = files_.options.group,
                 .incarnation = files_.options.incarnation,
                 .segment = number,
                 .node = files_.options.node};
  job->active = {.id = number,
                 .before = job->stage->position(),
                 .file_bytes = files_.options.segment_bytes_min};
  job->truncation = truncation_ + 1;
  job->next_segment = spares_.next_id();
  ++flushes_in_flight_;
  spares_.on_flush_taken();
  return job;
}

// The log in memory changes only here, on the reactor. Reads that were planned while the job ran
// still used the old segments, which is why the job does not delete them.
void SegmentedLog::complete_restore(FlushJob& job) {
  CHECK(flushes_in_flight_ == 1);
  --flushes_in_flight_;
  auto& restore = dynamic_cast<Restore&>(job);
  const auto old = contents_.segments.all();
  const auto first_removed = std::ranges::partition_point(old, [&](const SegmentPtr& segment) {
    return stays(segment->record(), restore.stage->after().id.index);
  });
  files_.discard(
      contents_.segments.remove_from(static_cast<std::size_t>(first_removed - old.begin())));
  for (const SegmentPtr& segment : restore.stage->segments()) contents_.segments.append(segment);
  activate(restore.active, std::move(restore.files));
  contents_.active_index = {};
  contents_.cache.clear();
  reusing_offsets_ = contents_.shards_reusing_offsets();
  truncation_ = restore.truncation;
  contents_.position = restore.stage->position();
  contents_.durable = contents_.position.id.index;
  spares_.on_flushed(demand());
}

}  // namespace lignum::storage
