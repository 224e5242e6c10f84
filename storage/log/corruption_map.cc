#include "storage/log/corruption_map.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/log_evidence.h"
#include "storage/log/manifest.h"
#include "storage/log/retained_entry_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segment_frame_scanner.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

namespace {

// A failing disk may need seconds for each unreadable block, and other tasks wait for this thread.
// After kConsecutiveUnreadableMax such blocks in a row, only the first block of every
// kUnreadableSkipBytes bytes is read.
constexpr std::size_t kConsecutiveUnreadableMax = 32;
constexpr std::size_t kUnreadableSkipBytes = std::size_t{1} << 20;

// Collects the intact frames of one segment, and skips bad ones.
class IntactFrames {
 public:
  IntactFrames(ScannedSegment& out, Bytes bytes, const SegmentedLogOptions& options)
      : out_(out), bytes_(bytes), options_(options), log_position_(out.record.before) {}

  void walk_sealed() {
    const std::uint64_t end = std::min<std::uint64_t>(out_.record.frames_end, bytes_.size());
    while (at_ < end) {
      if (!take(end)) skip_over(end, "the frame fails its checksum");
    }
    if (log_position_ != out_.record.after) miss(at_, "the segment ends too early");
  }

  // `proven`: the last entry that is known to have been flushed, from a source outside the log.
  void walk_active(Index proven) {
    while (at_ < bytes_.size()) {
      if (take(bytes_.size())) continue;
      const std::string proof = proof_of_flush(bytes_, out_.record.id, at_);
      if (!proof.empty()) {
        skip_over(bytes_.size(), "the frame fails its checksum, but " + proof);
        // Only a frame header proves that these bytes were flushed, and no intact frame follows.
        // Acknowledged entries after them may be lost too, so a leader must confirm where the log
        // ended.
        if (skipped_) out_.open_ended = true;
      } else if (log_position_.id.index >= proven || !skip_proven(proven)) {
        return;
      }
    }
  }

  [[nodiscard]] const LogPosition& position() const { return log_position_; }
  [[nodiscard]] std::uint64_t at() const { return at_; }
  // True if a frame of another node was found. The file then does not contain what this node wrote.
  [[nodiscard]] bool foreign() const { return foreign_; }
  void miss(std::uint64_t at, const std::string& what) {
    out_.intact = false;
    if (out_.error.empty()) {
      out_.error = fmt::format("{}: byte {}: {}", out_.segment->path(), at, what);
    }
  }

 private:
  // Takes the frame at at_. Returns false if there is no valid frame of this log.
  bool take(std::uint64_t end) {
    const auto found = frames().at(at_, end);
    if (!found) return false;
    if (found->frame.envelope.node != options_.node) {
      foreign_ = true;
      return false;
    }
    if (group_of(found->frame) != options_.incarnation || !found->intact()) return false;
    const bool after_gap = skipped_ && found->first > log_position_.id.index.next();
    if (!found->follows(log_position_) && !after_gap) return false;
    IntactFrame intact{.kind = IntactFrame::Kind::kPositionOnly,
                       .first = found->first,
                       .chain_before = found->chain_before,
                       .after = found->after.value_or(LogPosition{}),
                       .location = {.position = static_cast<std::uint32_t>(at_),
                                    .bytes = static_cast<std::uint32_t>(found->frame.bytes)}};
    if (found->after) {
      intact.kind =
          found->entry() != nullptr ? IntactFrame::Kind::kEntry : IntactFrame::Kind::kSkip;
      log_position_ = intact.after;
    } else {
      // If entries before it are missing, the sync marker gives the chain value that they must lead
      // to.
      log_position_.id.index = Index(intact.first.value() - 1);
      log_position_.chain = intact.chain_before;
    }
    out_.frames.push_back(intact);
    at_ = found->end();
    skipped_ = false;
    return true;
  }

  [[nodiscard]] SegmentFrameScanner frames() const {
    return {.file = bytes_, .segment = out_.record.id};
  }

  // Skips entries that are proven to have been flushed. The next good frame may itself be part of a
  // torn write, so it is used only if all entries missing before it are proven. Otherwise changes
  // nothing and returns false.
  bool skip_proven(Index proven) {
    const LogPosition position = log_position_;
    const std::uint64_t at = at_;
    const std::size_t count = out_.frames.size();
    skip_over(bytes_.size(), "the frame fails its checksum, but is known to have been flushed");
    if (out_.frames.size() > count && out_.frames.back().first <= proven.next()) return true;
    out_.frames.resize(count);
    log_position_ = position;
    at_ = at;
    return false;
  }

  void skip_over(std::uint64_t end, const std::string& what) {
    miss(at_, what);
    skipped_ = true;
    at_ = frames().next(at_, end);
    while (at_ < end && !take(end)) at_ = frames().next(at_, end);
  }

  ScannedSegment& out_;
  const Bytes bytes_;
  const SegmentedLogOptions& options_;
  LogPosition log_position_;
  std::uint64_t at_ = kFramesStart;
  // A bad frame was skipped, so entries may be missing before at_.
  bool skipped_ = false;
  bool foreign_ = false;
};

// If the header is unreadable, the frames still name the segment. Returns false if the header names
// another one.
bool check_header(IntactFrames& walk, SegmentId segment, Bytes bytes,
                  const SegmentedLogOptions& options) {
  if (bytes.size() < kBlockBytes) return true;
  const auto header = decode_segment_header(bytes.first(kBlockBytes));
  const SegmentHeader ours{.group = options.group,
                           .incarnation = options.incarnation,
                           .segment = segment,
                           .node = options.node};
  if (!header || *header == ours) return true;
  walk.miss(0, "the header block belongs to another segment");
  return false;
}

// Reads the file block by block after a read error. Unreadable blocks become zeros, which contain
// no valid frame.
Result<void> read_around(ScannedSegment& out, std::span<std::byte> bytes) {
  std::size_t consecutive_unreadable = 0;
  std::size_t step = 0;
  for (std::size_t at = 0; at < bytes.size(); at += step) {
    step = kBlockBytes;
    const auto rest = bytes.subspan(at);
    const auto read = out.segment->read_exactly(at, rest.first(std::min(step, rest.size())));
    if (read) {
      consecutive_unreadable = 0;
      continue;
    }
    if (read.error().code() != Errc::kIo) return read;
    if (++consecutive_unreadable > kConsecutiveUnreadableMax) step = kUnreadableSkipBytes;
    std::ranges::fill(rest.first(std::min(step, rest.size())), std::byte{0});
    if (out.intact) {
      out.error = fmt::format("{}: byte {}: {}", out.segment->path(), at, read.error().message());
    }
    out.intact = false;
    out.refused = true;
  }
  return {};
}

Result<std::vector<std::byte>> read_segment(const SegmentOwner& owner, ScannedSegment& out,
                                            std::unique_ptr<File> file, Directory& directory) {
  TRY_ASSIGN(size, file->size());
  out.segment = std::make_shared<Segment>(owner, out.record, directory, std::move(file));
  std::vector<std::byte> bytes(size);
  const auto read = out.segment->read_exactly(0, bytes);
  if (!read && read.error().code() != Errc::kIo) return std::unexpected(read.error());
  if (!read) TRY(read_around(out, bytes));
  return bytes;
}

void scan_sealed(ScannedSegment& out, Bytes bytes, const SegmentedLogOptions& options) {
  IntactFrames walk(out, bytes, options);
  (void)check_header(walk, out.record.id, bytes, options);
  if (bytes.size() < out.record.file_bytes) walk.miss(bytes.size(), "unexpected end of file");
  walk.walk_sealed();
  if (!out.segment->load_index()) {
    walk.miss(out.record.footer_at, "the footer fails its checksum");
  }
}

void scan_active(ScannedSegment& out, Bytes bytes, const SegmentedLogOptions& options,
                 const LogEvidence& evidence) {
  IntactFrames walk(out, bytes, options);
  if (bytes.size() < out.record.file_bytes) {
    walk.miss(bytes.size(), "unexpected end of file");
    out.open_ended = true;
  }
  // The file belongs to another segment, so its end is not a torn tail.
  if (!check_header(walk, out.record.id, bytes, options)) out.open_ended = true;
  walk.walk_active(evidence.index);
  if (walk.foreign()) {
    walk.miss(walk.at(), "the frame was written by another node");
    out.open_ended = true;
  }
  // The end of the log may be in the unreadable blocks, unless it is known how far the log was
  // flushed.
  if (out.refused && evidence.flushed == Index()) out.open_ended = true;
  if (evidence.flushed > walk.position().id.index) {
    out.open_ended = true;
    walk.miss(walk.at(), fmt::format("entry {} was flushed", evidence.flushed.value()));
  }
  if (evidence.index <= walk.position().id.index) return;
  // The log once reached at least this entry, and the rest of the file gives no end.
  out.open_ended = true;
  walk.miss(walk.at(), fmt::format("{} proves that entry {} was flushed", evidence.source,
                                   evidence.index.value()));
}

// Adds the position that is proven from outside the log, if it is beyond the last frame.
void add_evidence(ScannedSegment& out, const LogEvidence& evidence) {
  const Index last =
      out.frames.empty() ? out.record.before.id.index : Index(out.frames.back().first.value() - 1);
  const bool reached = !out.frames.empty() && out.frames.back().after.id.index >= evidence.index;
  if (reached || evidence.index <= last) return;
  if (!evidence.position) {
    out.open_ended = true;
    return;
  }
  out.frames.push_back({.kind = IntactFrame::Kind::kPositionOnly,
                        .first = evidence.index.next(),
                        .chain_before = evidence.position->chain,
                        .after = {},
                        .location = {}});
}

// Returns the intact frames after `after` up to the first gap.
std::vector<const IntactFrame*> run_of(const ScannedSegment& segment, Index after, Index to) {
  std::vector<const IntactFrame*> run;
  Index at = after;
  for (const IntactFrame& frame : segment.frames) {
    if (frame.kind == IntactFrame::Kind::kPositionOnly || frame.after.id.index <= at) continue;
    const bool inside = run.empty() && frame.kind == IntactFrame::Kind::kSkip && frame.first <= at;
    if ((frame.first != at.next() && !inside) || frame.first > to) break;
    run.push_back(&frame);
    at = frame.after.id.index;
  }
  return run;
}

Result<std::vector<RetainedItem>> read_run(const ScannedSegment& segment, Index after, Index to,
                                           std::size_t bytes_max) {
  std::vector<RetainedItem> items;
  std::size_t bytes = 0;
  // A compressed segment reads ahead only while it is open.
  std::shared_ptr<const File> file;
  for (const IntactFrame* frame : run_of(segment, after, to)) {
    if (!items.empty() && bytes >= bytes_max) break;
    if (frame->kind == IntactFrame::Kind::kSkip) {
      items.push_back({.skip_to = frame->after, .entry = {}});
      continue;
    }
    if (file == nullptr) {
      TRY_ASSIGN(opened, segment.segment->open());
      file = std::move(opened);
    }
    Segment::Reading reading = segment.segment->read(*file, {&frame->location, 1}, 1);
    if (reading.error) return std::unexpected(std::move(*reading.error));
    items.push_back({.skip_to = std::nullopt, .entry = std::move(reading.entries.front())});
    bytes += frame->location.bytes;
  }
  return items;
}

// Scan parameters that are the same for all segments.
struct Wanted {
  const LogEvidence& evidence;
  std::optional<Index> frames_after;
};

Result<ScannedSegment> scan_segment(Directory& directory, const SegmentRecord& record,
                                    const SegmentedLogOptions& options, const Wanted& wanted) {
  ScannedSegment out{.record = record, .segment = nullptr, .error = {}, .frames = {}};
  const std::string name = segment_file_name(record.id);
  const std::string path = directory.path() + "/" + name;
  auto file = open_segment(directory, name);
  // If neither end is readable, it is unknown whether the file is compressed. The rest may have
  // intact frames.
  if (!file && file.error().code() == Errc::kIo) file = directory.open(name, OpenMode::kRead);
  if (!file && file.error().code() != Errc::kNotFound) return std::unexpected(file.error());
  if (!file) {
    out.intact = false;
    out.open_ended = !record.sealed;
    out.error = path + ": the file is missing";
  } else {
    TRY_ASSIGN(bytes, read_segment(options.owner(), out, std::move(*file), directory));
    if (record.sealed) {
      scan_sealed(out, bytes, options);
      const bool asked_for = wanted.frames_after &&
                             record.before.id.index <= *wanted.frames_after &&
                             record.after.id.index > *wanted.frames_after;
      if (out.intact && !asked_for) out.frames.clear();
    } else {
      scan_active(out, bytes, options, wanted.evidence);
    }
    // A corrupt segment stays open, because it is still read after it has been replaced.
    if (out.intact) out.segment->release();
  }
  if (!record.sealed) add_evidence(out, wanted.evidence);
  return out;
}

}  // namespace

Result<CorruptionMap> CorruptionMap::make(Directory& directory, const SegmentedLogOptions& options,
                                          const LogEvidence& evidence,
                                          std::optional<Index> frames_after) {
  TRY_ASSIGN(read, read_manifest(directory));
  const Manifest& manifest = read.manifest;
  if (manifest.group != options.group || manifest.incarnation != options.incarnation) {
    return fail(Errc::kCorrupt,
                fmt::format("{}/{}: it belongs to another group", directory.path(), kManifestName));
  }
  CorruptionMap corruption_map;
  for (const SegmentRecord& record : manifest.segments) {
    TRY_ASSIGN(out, scan_segment(directory, record, options, {evidence, frames_after}));
    corruption_map.segments_.push_back(std::move(out));
  }
  return corruption_map;
}

bool CorruptionMap::intact() const {
  return std::ranges::all_of(segments_, &ScannedSegment::intact);
}

bool CorruptionMap::refused() const {
  return std::ranges::any_of(segments_, &ScannedSegment::refused);
}

Result<std::vector<RetainedItem>> CorruptionMap::read_retained(Index after, Index to,
                                                               std::size_t bytes_max) const {
  for (const ScannedSegment& each : segments_) {
    const SegmentRecord& record = each.record;
    if (record.sealed && record.after.id.index <= after) continue;
    if (record.before.id.index > after) {
      return std::vector<RetainedItem>{{.skip_to = record.before, .entry = {}}};
    }
    if (each.segment == nullptr) return std::vector<RetainedItem>{};
    if (!record.sealed || !each.intact) return read_run(each, after, to, bytes_max);
    const RetainedSource source{.sealed = {each.segment},
                                .active = each.segment,
                                .active_before = record.after,
                                .found = {},
                                .candidates = {},
                                .footers = footers_};
    TRY_ASSIGN(items,
               read_retained_items(source, after, std::min(to, record.after.id.index), bytes_max));
    if (!items.empty()) return items;
    // `to` is inside a hole.
    return read_retained_items(source, after, record.after.id.index, 1);
  }
  return std::vector<RetainedItem>{};
}

}  // namespace lignum::storage
