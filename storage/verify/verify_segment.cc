#include "storage/verify/verify_segment.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/part_codec.h"
#include "storage/format/frame_codec.h"
#include "storage/format/record_batch.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_frame_scanner.h"
#include "storage/verify/verify_report.h"

namespace lignum::storage {

namespace {

// Walks the frames of one segment in order and checks every checksum, hash chain value and record
// batch. Continues after a corrupt frame. Use one object per walk; it keeps references to its
// arguments.
class FrameCheck {
 public:
  struct Segment {
    const SegmentRecord& record;
    GroupIncarnation incarnation;
    // The whole file.
    Bytes file;
  };
  // `accounting` must be positioned at the first frame.
  FrameCheck(ByteAccounting& accounting, const Segment& segment)
      : accounting_(accounting), segment_(segment), log_position_(segment.record.before) {}

  // Checks frames from the current accounting position up to `to`, or up to the end of a frame that
  // crosses `to`. A frame that crosses `limit` is invalid. `meaning` is added to each finding.
  void run(std::uint64_t to, std::uint64_t limit, const std::string& meaning);

  // The position in the log after the frames. In a truncated segment: after the last entry that was
  // kept.
  [[nodiscard]] const LogPosition& position() const {
    return retained_ ? *retained_ : log_position_;
  }
  // True if all frames were intact.
  [[nodiscard]] bool whole() const { return whole_; }
  // The entries that were found, without those that a truncation removed.
  [[nodiscard]] const SegmentIndex& index() const { return index_; }

 private:
  void take_garbage(std::uint64_t to);
  // Each returns what the frame's bytes count as.
  ByteUse check_entry(const FoundFrame& found, const EntryHeader& header);
  ByteUse check_other(const FoundFrame& found);
  // Checks that the entry continues the log. Returns the problem, or an empty text.
  [[nodiscard]] std::string broken_link(const FoundFrame& found) const;
  [[nodiscard]] SegmentFrameScanner frames() const {
    return {.file = segment_.file, .segment = segment_.record.id};
  }
  void corruption(std::uint64_t bytes, std::string what);
  // Records the frame's bytes and checks the padding at its end.
  void use_frame(const Frame& frame, std::uint64_t content, ByteUse use);

  ByteAccounting& accounting_;
  const Segment& segment_;
  std::string meaning_;
  LogPosition log_position_;
  // Set after the first entry that a truncation removed.
  std::optional<LogPosition> retained_;
  SegmentIndex index_;
  bool whole_ = true;
  // The previous frame was corrupt, so the next one cannot be checked against the chain.
  bool gap_ = false;
};

// Compares the batch with its entry's header. Returns the problem, or an empty text.
std::string batch_error(const EntryHeader& header, Bytes payload) {
  const auto batch = parse_batch_header(payload);
  if (!batch) return batch.error().message();
  if (const auto crc = check_batch_crc(payload, *batch); !crc) return crc.error().message();
  if (base_offset_of(payload) != header.base_offset ||
      batch->offset_count() != static_cast<std::int64_t>(header.record_count)) {
    return "its offsets do not match the entry header";
  }
  return "";
}

// A chunk of a compacted log has fewer records than offsets.
std::uint64_t stored_records(const EntryHeader& header, Bytes payload) {
  const auto batch = parse_batch_header(payload);
  const bool is_chunk =
      header.kind == EntryKind::kBatch && batch && (batch->attributes & kBatchChunkBit) != 0;
  return is_chunk ? static_cast<std::uint32_t>(batch->record_count) : header.record_count;
}

std::string entry_name(const EntryHeader& header) {
  if (header.kind != EntryKind::kBatch) return fmt::format("entry {}", header.index.value());
  return fmt::format("entry {} (stream {}, shard {}, offsets {} to {})", header.index.value(),
                     header.shard.stream.value(), header.shard.shard.value(),
                     header.base_offset.value(),
                     (header.base_offset + header.record_count).value() - 1);
}

void FrameCheck::run(std::uint64_t to, std::uint64_t limit, const std::string& meaning) {
  meaning_ = meaning;
  while (accounting_.position() < to) {
    const auto found = frames().at(accounting_.position(), limit);
    if (!found) {
      take_garbage(to);
      continue;
    }
    const Frame& frame = found->frame;
    if (const EntryHeader* const header = found->entry()) {
      use_frame(frame, frame.payload_at() + header->payload_bytes, check_entry(*found, *header));
    } else {
      use_frame(frame, frame.bytes, check_other(*found));
    }
    log_position_ = found->after.value_or(log_position_);
    if (found->after) gap_ = false;
  }
}

void FrameCheck::take_garbage(std::uint64_t to) {
  const std::uint64_t begin = accounting_.position();
  const std::uint64_t end = frames().next(begin, to);
  corruption(end - begin, fmt::format("no valid frame; expected entry {}",
                                      log_position_.id.index.next().value()));
  accounting_.use_until(end, ByteUse::kCorrupt);
  whole_ = false;
  gap_ = true;
}

ByteUse FrameCheck::check_entry(const FoundFrame& found, const EntryHeader& header) {
  const SegmentRecord& record = segment_.record;
  if (record.sealed && !retained_ && header.index > record.after.id.index)
    retained_ = log_position_;
  if (!retained_ && header.index > log_position_.id.index) {
    index_.add(header, static_cast<std::uint32_t>(found.position),
               static_cast<std::uint32_t>(found.frame.bytes));
    accounting_.totals().entries += 1;
    accounting_.totals().records += stored_records(header, found.payload);
  }
  std::string error = broken_link(found);
  if (error.empty() && !found.intact()) {
    error = entry_name(header) + ": its payload fails its checksum";
  }
  if (error.empty() && header.kind == EntryKind::kBatch) {
    const std::string of_batch = batch_error(header, found.payload);
    if (!of_batch.empty())
      error = entry_name(header) + ": its record batch is corrupt: " + of_batch;
  }
  if (error.empty()) return retained_ ? ByteUse::kCutOff : ByteUse::kEntries;
  corruption(found.frame.bytes, std::move(error));
  return ByteUse::kCorrupt;
}

std::string FrameCheck::broken_link(const FoundFrame& found) const {
  if (group_of(found.frame) != segment_.incarnation) {
    return fmt::format("entry {} belongs to another group", found.first.value());
  }
  if (gap_ ? found.first > log_position_.id.index : found.follows(log_position_)) return "";
  return fmt::format("entry {} does not continue the log after entry {}", found.first.value(),
                     log_position_.id.index.value());
}

ByteUse FrameCheck::check_other(const FoundFrame& found) {
  const bool follows =
      group_of(found.frame) == segment_.incarnation && (gap_ || found.follows(log_position_));
  if (!found.after) {
    if (follows) return retained_ ? ByteUse::kCutOff : ByteUse::kSyncMarkers;
    corruption(found.frame.bytes,
               fmt::format("a sync marker for entry {} follows entry {}", found.first.value() - 1,
                           log_position_.id.index.value()));
  } else {
    if (follows && segment_.record.holes) return ByteUse::kSkips;
    corruption(found.frame.bytes, fmt::format("a skip frame for entries {} to {} follows entry {}",
                                              found.first.value(), found.after->id.index.value(),
                                              log_position_.id.index.value()));
  }
  return ByteUse::kCorrupt;
}

void FrameCheck::corruption(std::uint64_t bytes, std::string what) {
  accounting_.corruption(accounting_.position(), bytes, std::move(what), meaning_);
}

void FrameCheck::use_frame(const Frame& frame, std::uint64_t content, ByteUse use) {
  const std::uint64_t end = accounting_.position() + frame.bytes;
  accounting_.use_until(accounting_.position() + content, use);
  if (content_end(segment_.file.first(end), accounting_.position()) == accounting_.position()) {
    accounting_.use_until(end, use);
  } else {
    accounting_.zeros_until(end, ByteUse::kPadding, segment_.file,
                            "no record is affected; only unused bytes changed");
  }
}

constexpr const char* kSegmentHaltsGroup =
    "the group is halted at the next start; nothing is changed";
constexpr const char* kReadsFail =
    "reads of these records fail and report this position, and the first such read halts the "
    "group; other records are served";
constexpr const char* kNeverRead = "no record is affected; only unused bytes changed";

// Checks the header block. `unreadable` is the consequence to report if its checksum is wrong.
void check_header(ByteAccounting& accounting, const VerifiedGroup& group,
                  const SegmentRecord& record, Bytes file, const char* unreadable) {
  const auto header = decode_segment_header(file.first(kBlockBytes));
  const NodeIncarnation found = header ? header->node : NodeIncarnation();
  const SegmentHeader ours{.group = group.group,
                           .incarnation = group.incarnation,
                           .segment = record.id,
                           .node = group.node.value_or(found)};
  const bool right = header && *header == ours;
  if (!header) {
    accounting.corruption(0, kBlockBytes, "the header block is corrupt", unreadable);
  } else if (!right) {
    accounting.corruption(
        0, kBlockBytes,
        fmt::format("this is segment {:016x} of group {} of incarnation {:x} of node incarnation "
                    "{:x}: was a file copied here?",
                    header->segment.value(), header->group.value(), header->incarnation.value(),
                    header->node.value()),
        kSegmentHaltsGroup);
  }
  accounting.use_until(kFramesStart, right ? ByteUse::kHeader : ByteUse::kCorrupt);
}

// Returns false if the file is too short to contain a frame.
bool check_length(ByteAccounting& accounting, const SegmentRecord& record, Bytes file) {
  const std::uint64_t wanted = std::max<std::uint64_t>(record.file_bytes, kFramesStart);
  if (file.size() < wanted) {
    accounting.corruption(file.size(), 0,
                          fmt::format("unexpected end of file; expected {} bytes", wanted),
                          kSegmentHaltsGroup);
  }
  if (file.size() >= kFramesStart) return true;
  accounting.use_until(file.size(), ByteUse::kCorrupt);
  return false;
}

void check_footer(ByteAccounting& accounting, const VerifiedGroup& group,
                  const SegmentRecord& record, Bytes file, const FrameCheck& walk) {
  const std::uint64_t begin = accounting.position();
  const std::uint64_t end = std::min<std::uint64_t>(begin + record.footer_bytes, file.size());
  const Bytes footer = file.subspan(begin, end - begin);
  auto index = SegmentIndex::decode(footer, group.incarnation, record.id);
  std::string error;
  if (!index) {
    error = "the footer fails its checksum";
  } else if (walk.whole()) {
    // The footer may be older than a truncation of the segment.
    index->truncate_after(record.after.id.index);
    if (!std::ranges::equal(walk.index().encode(group.incarnation, record.id),
                            index->encode(group.incarnation, record.id))) {
      error = "the footer does not match the entries in the segment";
    }
  }
  if (!error.empty()) accounting.corruption(begin, end - begin, error, kSegmentHaltsGroup);
  accounting.use_until(end, error.empty() ? ByteUse::kFooter : ByteUse::kCorrupt);
}

// Forwards the findings in a decompressed segment. Its byte map describes no on-disk file.
class DecompressedFindings final : public VerifyVisitor {
 public:
  explicit DecompressedFindings(ByteAccounting& accounting) : accounting_(accounting) {}
  void on_file(const std::string& /*path*/, const std::vector<ByteRange>& /*map*/) override {}
  void on_finding(const Finding& finding) override {
    Finding decompressed = finding;
    decompressed.what = "after decompression: " + finding.what;
    accounting_.find(decompressed);
  }

 private:
  ByteAccounting& accounting_;
};

}  // namespace

void verify_compressed_segment(ByteAccounting& accounting, const VerifiedGroup& group,
                               const SegmentRecord& record, const File& segment,
                               const columns::ColumnReader& file) {
  std::vector<std::byte> bytes(
      std::min<std::uint64_t>(segment.size().value_or(0), kVerifiedFileMax));
  const auto read = segment.read_at(0, bytes);
  const auto corrupt = read ? file.check() : std::unexpected(read.error());
  if (!corrupt) {
    accounting.corruption(0, file.stored_bytes(), "read error: " + corrupt.error().message(),
                          "the disk is failing: copy the directory elsewhere first");
    accounting.use_until(file.stored_bytes(), ByteUse::kCorrupt);
    return accounting.end_file();
  }
  for (const columns::FileRange& range : *corrupt) {
    accounting.corruption(range.position, range.bytes,
                          "part of the compressed segment fails its checksum",
                          "records are affected only if other findings for this file say so");
    accounting.use_until(std::min(range.position, file.stored_bytes()), ByteUse::kCompressed);
    accounting.use_until(std::min(range.position + range.bytes, file.stored_bytes()),
                         ByteUse::kCorrupt);
  }
  accounting.use_until(file.stored_bytes(), ByteUse::kCompressed);
  DecompressedFindings findings(accounting);
  ByteAccounting decompressed(findings);
  decompressed.begin(accounting.path());
  (void)verify_sealed_segment(decompressed, group, record, bytes);
  accounting.totals().entries += decompressed.totals().entries;
  accounting.totals().records += decompressed.totals().records;
  accounting.end_file();
}

LogPosition verify_sealed_segment(ByteAccounting& accounting, const VerifiedGroup& group,
                                  const SegmentRecord& record, Bytes file) {
  if (!check_length(accounting, record, file)) return record.after;
  check_header(accounting, group, record, file,
               "no record is affected: the header is not needed for reads");
  const std::uint64_t frames_end =
      std::clamp<std::uint64_t>(record.frames_end, kFramesStart, file.size());
  const FrameCheck::Segment segment{
      .record = record, .incarnation = group.incarnation, .file = file};
  FrameCheck walk(accounting, segment);
  walk.run(frames_end, frames_end, kReadsFail);
  if (walk.whole() && walk.position() != record.after) {
    accounting.corruption(
        frames_end, 0,
        fmt::format("the entries end with {}, and the manifest says {}",
                    walk.position().id.index.value(), record.after.id.index.value()),
        kReadsFail);
  }
  const std::uint64_t footer_at =
      std::clamp<std::uint64_t>(record.footer_at, frames_end, file.size());
  // Frames that the truncation removed are still in the file.
  if (record.cut) walk.run(content_end(file.first(footer_at), frames_end), footer_at, kNeverRead);
  accounting.zeros_until(footer_at, ByteUse::kPadding, file, kNeverRead);
  check_footer(accounting, group, record, file, walk);
  accounting.zeros_until(file.size(), ByteUse::kZeroTail, file, kNeverRead);
  return record.after;
}

LogPosition verify_active_segment(ByteAccounting& accounting, const VerifiedGroup& group,
                                  const SegmentRecord& record, Bytes file) {
  if (!check_length(accounting, record, file)) return record.before;
  const TailScan scan = scan_tail(file, record, group.incarnation);
  const bool blank = content_end(file.first(kBlockBytes), 0) == 0;
  if (blank && scan.corruption.empty() && scan.flushed == kFramesStart) {
    // The log rolled to this segment and crashed before the first flush.
    if (content_end(file, 0) != 0) {
      accounting.find({.kind = FindingKind::kTorn,
                       .path = accounting.path(),
                       .byte = 0,
                       .bytes = kBlockBytes,
                       .what = "the header block was never written",
                       .meaning = "the next start writes it; no record is affected"});
    }
    accounting.use_until(kFramesStart, ByteUse::kZeroTail);
  } else {
    check_header(accounting, group, record, file,
                 "the next start rewrites it; no record is affected");
  }
  const FrameCheck::Segment segment{
      .record = record, .incarnation = group.incarnation, .file = file};
  FrameCheck walk(accounting, segment);
  walk.run(scan.end, file.size(), kSegmentHaltsGroup);
  if (scan.torn()) {
    accounting.find(
        {.kind = FindingKind::kTorn,
         .path = accounting.path(),
         .byte = scan.end,
         .bytes = scan.content_end - scan.end,
         .what = fmt::format("torn write of entry {} and later entries",
                             scan.position.id.index.next().value()),
         .meaning = "never acknowledged, as far as the log shows; the next start truncates it"});
    accounting.use_until(scan.content_end, ByteUse::kTorn);
  } else if (!scan.corruption.empty()) {
    walk.run(scan.content_end, file.size(),
             fmt::format("not a torn write, because {}: {}", scan.corruption, kSegmentHaltsGroup));
  }
  accounting.zeros_until(file.size(), ByteUse::kZeroTail, file, kNeverRead);
  return walk.position();
}

}  // namespace lignum::storage
