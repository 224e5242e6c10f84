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
#include "storage/io/file.h"
#include "storage/log/compressed_file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/log_position.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_frames.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segmented_log.h"
#include "storage/log/sparse_reader.h"

namespace lignum::storage {

namespace {

// A failing disk may need seconds for each unreadable block, and other tasks wait for this thread.
// After kRefusedInRowMax such blocks in a row, only the first block of every kRefusedStep bytes is
// read.
constexpr std::size_t kRefusedInRowMax = 32;
constexpr std::size_t kRefusedStep = std::size_t{1} << 20;

// Collects the sound frames of one segment, and skips bad ones.
class SoundFrames {
 public:
  SoundFrames(SurveyedSegment& out, Bytes bytes, const SegmentedLogOptions& options)
      : out_(out), bytes_(bytes), options_(options), mark_(out.record.before) {}

  void walk_sealed() {
    const std::uint64_t end = std::min<std::uint64_t>(out_.record.frames_end, bytes_.size());
    while (at_ < end) {
      if (!take(end)) pass_over(end, "the frame there fails its checksum");
    }
    if (mark_ != out_.record.after) miss(at_, "the segment ends too early");
  }

  // `proven`: the last entry that is known to have been flushed, from a source outside the log.
  void walk_active(Index proven) {
    while (at_ < bytes_.size()) {
      if (take(bytes_.size())) continue;
      const std::string proof = proof_of_flush(bytes_, out_.record.id, at_);
      if (!proof.empty()) {
        pass_over(bytes_.size(), "the frame there fails its checksum, but " + proof);
        // Only a frame header proves that these bytes were flushed, and no sound frame follows.
        // Acknowledged entries after them may be lost too, so a leader must say where the log
        // ended.
        if (passed_over_) out_.open_ended = true;
      } else if (mark_.id.index >= proven || !pass_over_proven(proven)) {
        return;
      }
    }
  }

  [[nodiscard]] const LogMark& mark() const { return mark_; }
  [[nodiscard]] std::uint64_t at() const { return at_; }
  // True if a frame of another node was found. The file then does not contain what this node wrote.
  [[nodiscard]] bool foreign() const { return foreign_; }
  void miss(std::uint64_t at, const std::string& what) {
    out_.sound = false;
    if (out_.trouble.empty()) {
      out_.trouble = fmt::format("{}: byte {}: {}", out_.segment->path(), at, what);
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
    const bool after_gap = passed_over_ && found->first > mark_.id.index.next();
    if (!found->follows(mark_) && !after_gap) return false;
    SoundFrame sound{.kind = SoundFrame::Kind::kPlace,
                     .first = found->first,
                     .chain_before = found->chain_before,
                     .after = found->after.value_or(LogMark{}),
                     .location = {.position = static_cast<std::uint32_t>(at_),
                                  .bytes = static_cast<std::uint32_t>(found->frame.bytes)}};
    if (found->after) {
      sound.kind = found->entry() != nullptr ? SoundFrame::Kind::kEntry : SoundFrame::Kind::kSkip;
      mark_ = sound.after;
    } else {
      // If entries before it are missing, the marker gives the chain value that they must lead to.
      mark_.id.index = Index(sound.first.value() - 1);
      mark_.chain = sound.chain_before;
    }
    out_.frames.push_back(sound);
    at_ = found->end();
    passed_over_ = false;
    return true;
  }

  [[nodiscard]] SegmentFrames frames() const { return {.file = bytes_, .segment = out_.record.id}; }

  // Skips entries that are proven to have been flushed. The next good frame may itself be part of a
  // torn write, so it is used only if all entries missing before it are proven. Otherwise changes
  // nothing and returns false.
  bool pass_over_proven(Index proven) {
    const LogMark mark = mark_;
    const std::uint64_t at = at_;
    const std::size_t count = out_.frames.size();
    pass_over(bytes_.size(), "the frame there fails its checksum, but was flushed once");
    if (out_.frames.size() > count && out_.frames.back().first <= proven.next()) return true;
    out_.frames.resize(count);
    mark_ = mark;
    at_ = at;
    return false;
  }

  void pass_over(std::uint64_t end, const std::string& what) {
    miss(at_, what);
    passed_over_ = true;
    at_ = frames().next(at_, end);
    while (at_ < end && !take(end)) at_ = frames().next(at_, end);
  }

  SurveyedSegment& out_;
  const Bytes bytes_;
  const SegmentedLogOptions& options_;
  LogMark mark_;
  std::uint64_t at_ = kFramesStart;
  // A bad frame was skipped, so entries may be missing before at_.
  bool passed_over_ = false;
  bool foreign_ = false;
};

// If the header is unreadable, the frames still name the segment. Returns false if the header names
// another one.
bool check_header(SoundFrames& walk, SegmentId segment, Bytes bytes,
                  const SegmentedLogOptions& options) {
  if (bytes.size() < kBlockBytes) return true;
  const auto header = decode_segment_header(bytes.first(kBlockBytes));
  const SegmentHeader ours{.group = options.group,
                           .incarnation = options.incarnation,
                           .segment = segment,
                           .node = options.node};
  if (!header || *header == ours) return true;
  walk.miss(0, "the header block is that of another segment");
  return false;
}

// Reads the file block by block after a read error. Unreadable blocks become zeros, which contain
// no valid frame.
Result<void> read_around(SurveyedSegment& out, std::span<std::byte> bytes) {
  std::size_t refused_in_row = 0;
  std::size_t step = 0;
  for (std::size_t at = 0; at < bytes.size(); at += step) {
    step = kBlockBytes;
    const auto rest = bytes.subspan(at);
    const auto read = out.segment->read_exactly(at, rest.first(std::min(step, rest.size())));
    if (read) {
      refused_in_row = 0;
      continue;
    }
    if (read.error().code() != Errc::kIo) return read;
    if (++refused_in_row > kRefusedInRowMax) step = kRefusedStep;
    std::ranges::fill(rest.first(std::min(step, rest.size())), std::byte{0});
    if (out.sound) {
      out.trouble = fmt::format("{}: byte {}: {}", out.segment->path(), at, read.error().message());
    }
    out.sound = false;
    out.refused = true;
  }
  return {};
}

Result<std::vector<std::byte>> read_segment(const SegmentOwner& owner, SurveyedSegment& out,
                                            std::unique_ptr<File> file, Directory& directory) {
  TRY_ASSIGN(size, file->size());
  out.segment = std::make_shared<Segment>(owner, out.record, directory, std::move(file));
  std::vector<std::byte> bytes(size);
  const auto read = out.segment->read_exactly(0, bytes);
  if (!read && read.error().code() != Errc::kIo) return std::unexpected(read.error());
  if (!read) TRY(read_around(out, bytes));
  return bytes;
}

void survey_sealed(SurveyedSegment& out, Bytes bytes, const SegmentedLogOptions& options) {
  SoundFrames walk(out, bytes, options);
  (void)check_header(walk, out.record.id, bytes, options);
  if (bytes.size() < out.record.file_bytes) walk.miss(bytes.size(), "the file ends here");
  walk.walk_sealed();
  if (!out.segment->load_index()) {
    walk.miss(out.record.footer_at, "the footer fails its checksum");
  }
}

void survey_active(SurveyedSegment& out, Bytes bytes, const SegmentedLogOptions& options,
                   const LogEvidence& evidence) {
  SoundFrames walk(out, bytes, options);
  if (bytes.size() < out.record.file_bytes) {
    walk.miss(bytes.size(), "the file ends here");
    out.open_ended = true;
  }
  // The file belongs to another segment, so its end is not a torn tail.
  if (!check_header(walk, out.record.id, bytes, options)) out.open_ended = true;
  walk.walk_active(evidence.index);
  if (walk.foreign()) {
    walk.miss(walk.at(), "another node wrote what stands there");
    out.open_ended = true;
  }
  // The end of the log may be in the unreadable blocks, unless it is known how far the log was
  // flushed.
  if (out.refused && evidence.flushed == Index()) out.open_ended = true;
  if (evidence.flushed > walk.mark().id.index) {
    out.open_ended = true;
    walk.miss(walk.at(), fmt::format("entry {} was flushed", evidence.flushed.value()));
  }
  if (evidence.index <= walk.mark().id.index) return;
  // The log once reached at least this entry, and the rest of the file gives no end.
  out.open_ended = true;
  walk.miss(walk.at(), fmt::format("{} proves that entry {} was flushed", evidence.source,
                                   evidence.index.value()));
}

// Adds the position that is proven from outside the log, if it is beyond the last frame.
void add_evidence(SurveyedSegment& out, const LogEvidence& evidence) {
  const Index last =
      out.frames.empty() ? out.record.before.id.index : Index(out.frames.back().first.value() - 1);
  const bool reached = !out.frames.empty() && out.frames.back().after.id.index >= evidence.index;
  if (reached || evidence.index <= last) return;
  if (!evidence.mark) {
    out.open_ended = true;
    return;
  }
  out.frames.push_back({.kind = SoundFrame::Kind::kPlace,
                        .first = evidence.index.next(),
                        .chain_before = evidence.mark->chain,
                        .after = {},
                        .location = {}});
}

// Returns the sound frames after `after` up to the first gap.
std::vector<const SoundFrame*> run_of(const SurveyedSegment& segment, Index after, Index to) {
  std::vector<const SoundFrame*> run;
  Index at = after;
  for (const SoundFrame& frame : segment.frames) {
    if (frame.kind == SoundFrame::Kind::kPlace || frame.after.id.index <= at) continue;
    const bool inside = run.empty() && frame.kind == SoundFrame::Kind::kSkip && frame.first <= at;
    if ((frame.first != at.next() && !inside) || frame.first > to) break;
    run.push_back(&frame);
    at = frame.after.id.index;
  }
  return run;
}

Result<std::vector<KeptItem>> read_run(const SurveyedSegment& segment, Index after, Index to,
                                       std::size_t bytes_max) {
  std::vector<KeptItem> items;
  std::size_t bytes = 0;
  for (const SoundFrame* frame : run_of(segment, after, to)) {
    if (!items.empty() && bytes >= bytes_max) break;
    if (frame->kind == SoundFrame::Kind::kSkip) {
      items.push_back({.skip_to = frame->after, .entry = {}});
      continue;
    }
    TRY_ASSIGN(entries, segment.segment->read_sound({&frame->location, 1}, 1));
    items.push_back({.skip_to = std::nullopt, .entry = std::move(entries.front())});
    bytes += frame->location.bytes;
  }
  return items;
}

// Parameters of the survey that are the same for all segments.
struct Wanted {
  const LogEvidence& evidence;
  std::optional<Index> frames_after;
};

Result<SurveyedSegment> survey_segment(Directory& directory, const SegmentRecord& record,
                                       const SegmentedLogOptions& options, const Wanted& wanted) {
  SurveyedSegment out{.record = record, .segment = nullptr, .trouble = {}, .frames = {}};
  const std::string name = segment_file_name(record.id);
  const std::string path = directory.path() + "/" + name;
  auto file = open_segment(directory, name);
  // If neither end can be read, nobody knows whether it is packed. The rest may have sound frames.
  if (!file && file.error().code() == Errc::kIo) file = directory.open(name, OpenMode::kRead);
  if (!file && file.error().code() != Errc::kNotFound) return std::unexpected(file.error());
  if (!file) {
    out.sound = false;
    out.open_ended = !record.sealed;
    out.trouble = path + ": the file is missing";
  } else {
    TRY_ASSIGN(bytes, read_segment(options.owner(), out, std::move(*file), directory));
    if (record.sealed) {
      survey_sealed(out, bytes, options);
      const bool asked_for = wanted.frames_after &&
                             record.before.id.index <= *wanted.frames_after &&
                             record.after.id.index > *wanted.frames_after;
      if (out.sound && !asked_for) out.frames.clear();
    } else {
      survey_active(out, bytes, options, wanted.evidence);
    }
    // A damaged one is replaced soon, and read from all the same.
    if (out.sound) out.segment->release();
  }
  if (!record.sealed) add_evidence(out, wanted.evidence);
  return out;
}

}  // namespace

Result<LogSurvey> LogSurvey::make(Directory& directory, const SegmentedLogOptions& options,
                                  const LogEvidence& evidence, std::optional<Index> frames_after) {
  TRY_ASSIGN(read, read_manifest(directory));
  const Manifest& manifest = read.manifest;
  if (manifest.group != options.group || manifest.incarnation != options.incarnation) {
    return fail(Errc::kCorrupt,
                fmt::format("{}/{}: it belongs to another group", directory.path(), kManifestName));
  }
  LogSurvey survey;
  for (const SegmentRecord& record : manifest.segments) {
    TRY_ASSIGN(out, survey_segment(directory, record, options, {evidence, frames_after}));
    survey.segments_.push_back(std::move(out));
  }
  return survey;
}

bool LogSurvey::sound() const { return std::ranges::all_of(segments_, &SurveyedSegment::sound); }

bool LogSurvey::refused() const {
  return std::ranges::any_of(segments_, &SurveyedSegment::refused);
}

Result<std::vector<KeptItem>> LogSurvey::read_kept(Index after, Index to,
                                                   std::size_t bytes_max) const {
  for (const SurveyedSegment& each : segments_) {
    const SegmentRecord& record = each.record;
    if (record.sealed && record.after.id.index <= after) continue;
    if (record.before.id.index > after) {
      return std::vector<KeptItem>{{.skip_to = record.before, .entry = {}}};
    }
    if (each.segment == nullptr) return std::vector<KeptItem>{};
    if (!record.sealed || !each.sound) return read_run(each, after, to, bytes_max);
    const KeptSource source{.sealed = {each.segment},
                            .active = each.segment,
                            .active_before = record.after,
                            .found = {},
                            .candidates = {},
                            .footers = footers_};
    TRY_ASSIGN(items,
               read_kept_items(source, after, std::min(to, record.after.id.index), bytes_max));
    if (!items.empty()) return items;
    // `to` is inside a hole.
    return read_kept_items(source, after, record.after.id.index, 1);
  }
  return std::vector<KeptItem>{};
}

}  // namespace lignum::storage
