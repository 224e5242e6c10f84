#include "storage/log/log_repair.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/corruption_map.h"
#include "storage/log/log_evidence.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_remover.h"
#include "storage/log/space_ledger.h"
#include "storage/log/staged_log.h"

namespace lignum::storage {

namespace {

std::unexpected<Error> foreign(Index index) {
  return fail(
      Errc::kCorrupt,
      fmt::format("entry {} does not match the entry that this log originally had", index.value()));
}

}  // namespace

Result<std::unique_ptr<LogRepair>> LogRepair::begin(Directory& directory,
                                                    const SegmentedLogOptions& options,
                                                    const LogEvidence& evidence) {
  TRY_ASSIGN(corruption_map, CorruptionMap::make(directory, options, evidence));
  TRY_ASSIGN(manifest, ManifestFile::load(directory));
  auto repair = std::unique_ptr<LogRepair>(
      new LogRepair(directory, options, evidence, std::move(manifest.file),
                    std::make_shared<const CorruptionMap>(std::move(corruption_map))));
  // Do not reuse the number of any existing file, whether the manifest lists it or not.
  TRY_ASSIGN(names, directory.list());
  for (const std::string& name : names) {
    if (!name.ends_with(kSegmentSuffix) && !name.ends_with(kUnfinishedSuffix)) continue;
    const SegmentId next(std::strtoull(name.c_str(), nullptr, 16) + 1);
    repair->next_number_ = std::max(repair->next_number_, next);
  }
  return repair;
}

LogRepair::LogRepair(Directory& directory, const SegmentedLogOptions& options,
                     const LogEvidence& evidence, std::unique_ptr<ManifestFile> manifest,
                     std::shared_ptr<const CorruptionMap> corruption_map)
    : directory_(directory),
      options_(options),
      evidence_(evidence),
      manifest_(std::move(manifest)),
      corruption_map_(std::move(corruption_map)),
      next_number_(manifest_->current().next_segment) {}

void LogRepair::discard() {
  if (stage_) stage_->discard();
  stage_.reset();
}

SegmentId LogRepair::take_number() {
  return std::exchange(next_number_, SegmentId(next_number_.value() + 1));
}

void LogRepair::begin_stage(const LogPosition& after) {
  // No one retries its failures: the log is opened again after the repair.
  auto remover = std::make_shared<SegmentRemover>(directory_);
  // One segment replaces another, so it can be repaired on a disk that appends have filled.
  const SpaceUse use = rebuild_target_ ? SpaceUse::kDeferrable : SpaceUse::kRewrite;
  stage_ = std::make_unique<StagedLog>(StagedLog::Deps{.directory = directory_,
                                                       .remover = std::move(remover),
                                                       .options = options_,
                                                       .segment_bytes = options_.segment_bytes(),
                                                       .use = use,
                                                       .committed = contained()},
                                       after);
  frame_at_ = 0;
  ended_ = false;
}

Result<void> LogRepair::begin_rebuild(const LogPosition& state) {
  discard();
  TRY_ASSIGN(corruption_map, CorruptionMap::make(directory_, options_, evidence_, state.id.index));
  corruption_map_ = std::make_shared<const CorruptionMap>(std::move(corruption_map));
  // If no entries were missing, the local state is lost, and nothing vouches for the old segments.
  if (!rebuild_target_) keeps_segments_ = wanted_ && evidence_.position;
  rebuild_target_ = state;
  state_ = state;
  const auto& segments = corruption_map_->segments();
  // The search always succeeds, because the last segment is not sealed.
  const auto following = std::ranges::find_if(segments, [&](const ScannedSegment& each) {
    return !each.record.sealed || each.record.after.id.index > state.id.index;
  });
  segment_at_ = static_cast<std::size_t>(following - segments.begin());
  // The missing entries are usually recent ones. Fetching all the earlier ones again would need
  // room for two logs, which a disk that is more than half full does not have.
  rebuild_from_ = 0;
  while (keeps_segments_ && rebuild_from_ < segment_at_ && segments[rebuild_from_].intact &&
         segments[rebuild_from_].record.after.id.index <= evidence_.index) {
    ++rebuild_from_;
  }
  TRY(check_space());
  begin_stage(rebuild_from_ == 0 ? LogPosition() : segments[rebuild_from_ - 1].record.after);
  return {};
}

// The new segments exist beside the old ones until the switch, and will be about as large. A
// rebuild that cannot fit would interrupt the appends of other groups each time it is tried.
Result<void> LogRepair::check_space() const {
  std::uint64_t bytes = 0;
  for (std::size_t at = rebuild_from_; at <= segment_at_; ++at) {
    const SegmentId id = corruption_map_->segments()[at].record.id;
    const auto file = directory_.open(segment_file_name(id), OpenMode::kRead);
    if (file) bytes += (*file)->size().value_or(0);
  }
  return options_.reservation(SpaceUse::kDeferrable).ensure(directory_, bytes);
}

Index LogRepair::contained() const {
  return state_ ? std::max(state_->id.index, evidence_.index) : evidence_.index;
}

// Only a chain value that contradicts the snapshot proves a divergence. If the next frame is merely
// unreadable, the entries after it may be committed, so they must be repaired and not dropped.
bool LogRepair::diverges_from_state() const {
  const LogPosition& at = stage_->position();
  if (segment().record.before.id == at.id) return segment().record.before.chain != at.chain;
  const auto next = std::ranges::find(segment().frames, at.id.index.next(), &IntactFrame::first);
  return next != segment().frames.end() && next->chain_before != at.chain;
}

Result<std::optional<MissingRange>> LogRepair::advance_rebuild() {
  CHECK(rebuild_target_.has_value());
  const LogPosition& at = stage_->position();
  if (at.id.index < rebuild_target_->id.index) {
    return MissingRange{.after = at,
                        .end = MissingRange::End{.index = rebuild_target_->id.index,
                                                 .chain = rebuild_target_->chain}};
  }
  if (diverges_from_state()) {
    // The snapshot is committed, so entries that continue a different history cannot be. All
    // remaining segments are replaced, and the log ends at the snapshot.
    segment_at_ = corruption_map_->segments().size() - 1;
  } else {
    TRY_ASSIGN(missing, copy_frames());
    if (missing) return missing;
  }
  TRY(replace_segments(rebuild_from_));
  rebuild_target_.reset();
  ++segment_at_;
  return std::nullopt;
}

Result<std::optional<MissingRange>> LogRepair::advance() {
  wanted_.reset();
  if (rebuild_target_) {
    TRY_ASSIGN(missing, advance_rebuild());
    wanted_ = missing;
    if (missing) return wanted_;
  }
  while (segment_at_ < corruption_map_->segments().size()) {
    if (segment().intact) {
      ++segment_at_;
      continue;
    }
    if (!stage_) begin_stage(segment().record.before);
    TRY_ASSIGN(missing, copy_frames());
    if (missing) {
      wanted_ = missing;
      return wanted_;
    }
    // Each segment is replaced as soon as it is complete. The repair then needs space for only one,
    // and a crash does not undo the earlier ones.
    TRY(replace_segments(segment_at_));
    ++segment_at_;
  }
  return std::nullopt;
}

Result<std::optional<MissingRange>> LogRepair::copy_frames() {
  const std::vector<IntactFrame>& frames = segment().frames;
  for (; frame_at_ < frames.size(); ++frame_at_) {
    const IntactFrame& frame = frames[frame_at_];
    const LogPosition& at = stage_->position();
    if (frame.first > at.id.index.next()) {
      if (ended_) break;
      // The next intact frame records the chain value before it. Entries that lead to this value
      // are the lost ones, so any member may supply them and no leader is needed.
      return MissingRange{.after = at,
                          .end = MissingRange::End{.index = Index(frame.first.value() - 1),
                                                   .chain = frame.chain_before}};
    }
    if (frame.first == at.id.index.next()) {
      if (frame.chain_before != at.chain) return foreign(at.id.index);
      if (frame.kind != IntactFrame::Kind::kPositionOnly) TRY(copy(frame));
    } else if (frame.kind == IntactFrame::Kind::kSkip && frame.after.id.index > at.id.index) {
      // An accepted hole ends inside this one.
      TRY(copy(frame));
    }
  }
  return missing_at_end();
}

Result<void> LogRepair::copy(const IntactFrame& frame) {
  RetainedItem item;
  if (frame.kind == IntactFrame::Kind::kSkip) {
    item.skip_to = frame.after;
  } else {
    TRY_ASSIGN(entries, segment().segment->read_intact({&frame.location, 1}, 1));
    item.entry = std::move(entries.front());
  }
  return put({&item, 1});
}

// A segment with a hole is never replayed. Entries that no durable state contains must therefore
// start a new segment after a hole, or the replica could never apply them.
Result<void> LogRepair::put(std::span<const RetainedItem> items) {
  const auto replayed = std::ranges::find_if(items, [this](const RetainedItem& item) {
    return !item.skip_to && item.entry.header.index > contained();
  });
  const auto contained = static_cast<std::size_t>(replayed - items.begin());
  TRY(put_run(items.first(contained)));
  if (replayed != items.end() && stage_->has_hole()) stage_->close_segment();
  return put_run(items.subspan(contained));
}

Result<void> LogRepair::put_run(std::span<const RetainedItem> items) {
  if (items.empty()) return {};
  if (stage_->needs_segment()) stage_->assign_segment(take_number());
  return stage_->add(items);
}

Result<std::optional<MissingRange>> LogRepair::missing_at_end() const {
  const LogPosition& at = stage_->position();
  const SegmentRecord& record = segment().record;
  if (record.sealed) {
    if (at.id.index < record.after.id.index) {
      return MissingRange{
          .after = at,
          .end = MissingRange::End{.index = record.after.id.index, .chain = record.after.chain}};
    }
    if (at != record.after) return foreign(at.id.index);
  } else if (segment().open_ended && !ended_) {
    // Acknowledged entries may have followed the last intact frame. If the log simply ended here,
    // this replica could vote for a candidate that lacks them.
    return MissingRange{.after = at, .end = std::nullopt};
  }
  return std::nullopt;
}

// Shortens a hole that extends beyond the missing range. It must end at a position whose chain
// value is known: the next intact frame, the end of the segment, or the durable state.
std::optional<LogPosition> LogRepair::clipped(const LogPosition& hole) const {
  CHECK(wanted_.has_value());
  if (!wanted_->end) return std::nullopt;
  LogPosition to = hole;
  if (rebuild_target_ && wanted_->end->index == rebuild_target_->id.index) {
    if (to.id.index > rebuild_target_->id.index) to = *rebuild_target_;
  } else if (to.id.index > wanted_->end->index) {
    const SegmentRecord& record = segment().record;
    if (record.sealed && record.after.id.index < to.id.index) to = record.after;
    // The source may have made the hole for a trim or a compaction that this replica lacks, so the
    // intact entries in it are kept. The first is given up, because a hole needs the term and the
    // append time of its last entry, and a frame does not record those of its predecessor.
    const auto rest = std::span(segment().frames).subspan(frame_at_);
    const auto next = std::ranges::find_if(rest, [](const IntactFrame& frame) {
      return frame.kind != IntactFrame::Kind::kPositionOnly;
    });
    if (next != rest.end() && next->after.id.index < to.id.index) to = next->after;
    if (evidence_.position && evidence_.position->id.index < to.id.index) to = *evidence_.position;
    if (to.id.index < wanted_->end->index) return std::nullopt;
  }
  // The entries in a hole can never be applied, so a durable state must already contain their
  // effect.
  if (to.id.index > contained()) return std::nullopt;
  return to;
}

bool LogRepair::continues(const LogPosition& at, const Entry& entry) const {
  const EntryHeader& header = entry.header;
  return header.group == options_.incarnation && header.index == at.id.index.next() &&
         header.term >= at.id.term && header.append_time > at.append_time &&
         header.previous_chain == at.chain && header.payload_bytes == entry.payload.size() &&
         payload_intact(header, entry.payload.bytes());
}

namespace {

bool is_after(const LogPosition& to, const LogPosition& at) {
  return to.id.index > at.id.index && to.id.term >= at.id.term && to.append_time >= at.append_time;
}

}  // namespace

Result<LogRepair::Added> LogRepair::add(std::span<const RetainedItem> items) {
  CHECK(wanted_.has_value());
  // All items are checked before any is written. A rejected reply then leaves the staged log
  // unchanged, and the same range can be requested from another member.
  std::vector<RetainedItem> taken;
  LogPosition at = stage_->position();
  for (const RetainedItem& item : items) {
    if (wanted_->end && at.id.index >= wanted_->end->index) break;
    const bool follows = item.skip_to ? is_after(*item.skip_to, at) : continues(at, item.entry);
    if (!follows) return Added::kForeign;
    if (item.skip_to) {
      const auto hole = clipped(*item.skip_to);
      if (!hole) return Added::kHole;
      at = *hole;
      taken.push_back({.skip_to = hole, .entry = {}});
    } else {
      // A rewritten entry cannot be applied, so it is no better than a hole (invariant E2).
      const EntryHeader& header = item.entry.header;
      if (header.original && header.index > contained()) return Added::kHole;
      at = position_after(item.entry.header);
      taken.push_back(item);
    }
  }
  // Entries can continue the chain and still be the wrong ones, because the source may have another
  // leader's entries at these indexes. Only the chain value at the end of the range reveals that.
  if (!taken.empty() && wanted_->end && at.id.index == wanted_->end->index &&
      at.chain != wanted_->end->chain) {
    return Added::kForeign;
  }
  TRY(put(taken));
  return Added::kTaken;
}

// The manifest records where a sealed segment ends, so only the active one can end early.
void LogRepair::end_here() { ended_ = !segment().record.sealed; }

Result<SegmentRecord> LogRepair::make_active() {
  const SegmentRecord record{
      .id = take_number(), .before = stage_->position(), .file_bytes = options_.segment_bytes_min};
  TRY_ASSIGN(file, directory_.open(segment_file_name(record.id), OpenMode::kCreate));
  AlignedBuffer bytes(record.file_bytes);
  const AlignedBuffer header = encode_segment_header({.group = options_.group,
                                                      .incarnation = options_.incarnation,
                                                      .segment = record.id,
                                                      .node = options_.node});
  std::ranges::copy(header.bytes(), bytes.span().begin());
  TRY(file->write_at(0, bytes.bytes()));
  TRY(file->sync());
  return record;
}

Result<void> LogRepair::replace_segments(std::size_t from) {
  const auto& scanned = corruption_map_->segments();
  const SegmentId first = scanned[from].record.id;
  const SegmentId last = segment().record.id;
  TRY(stage_->finish());
  std::vector<SegmentRecord> staged_segments = stage_->records();
  if (!segment().record.sealed) {
    // Staged segments are all sealed, but recovery requires the last segment to be active.
    TRY_ASSIGN(active, make_active());
    staged_segments.push_back(active);
    TRY(directory_.sync());
  }
  // If the edit fails, it may still have taken effect, so none of the new files may be removed.
  stage_.reset();
  const auto switched = manifest_->edit([&](Manifest& manifest) {
    const auto begin = std::ranges::find(manifest.segments, first, &SegmentRecord::id);
    const auto end = std::ranges::find(manifest.segments, last, &SegmentRecord::id);
    CHECK(begin <= end);
    CHECK(end != manifest.segments.end());
    const auto insert_at = manifest.segments.erase(begin, std::next(end));
    manifest.segments.insert(insert_at, staged_segments.begin(), staged_segments.end());
    manifest.next_segment = std::max(manifest.next_segment, next_number_);
  });
  if (!switched) {
    disk_failed_ = switched.error().code() == Errc::kIo;
    return switched;
  }
  // If the removal fails, the file is removed as an orphan at the next startup.
  for (std::size_t at = from; at <= segment_at_; ++at) {
    // The corruption map still serves this segment's intact frames to other replicas, which may
    // need them for their own repair. An open descriptor keeps them readable after the removal.
    if (scanned[at].segment && !scanned[at].segment->hold_open()) continue;
    (void)directory_.remove(segment_file_name(scanned[at].record.id));
  }
  return {};
}

}  // namespace lignum::storage
