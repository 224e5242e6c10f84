#include "storage/log/segment_frame_scanner.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <variant>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/byte_order.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"

namespace lignum::storage {

namespace {

// What the valid frames after a position prove.
struct LaterFrame {
  std::uint64_t position = 0;
  std::uint64_t flushed = 0;
};

// Returns the position of the last valid frame after `after`, and the highest flushed position that
// any of them states.
std::optional<LaterFrame> evidence_after(Bytes bytes, SegmentId segment, std::uint64_t after) {
  std::optional<LaterFrame> found;
  const SegmentFrameScanner frames{.file = bytes, .segment = segment};
  // The rest of the file is zeros.
  const std::uint64_t last = content_end(bytes, after);
  // The length of a bad frame cannot be trusted, so later frames are found by searching. Their
  // payloads need not be intact: the flushed position was true before their write began.
  for (std::uint64_t at = frames.next(after, last); at < last; at = frames.next(at, last)) {
    const auto frame = decode_frame(bytes.subspan(at), segment, at);
    CHECK(frame.has_value());
    if (!found) found.emplace();
    found->position = at;
    found->flushed = std::max(found->flushed, frame->envelope.flushed);
  }
  return found;
}

// Takes all frames up to the first bad position.
void take_frames(TailScan& scan, const SegmentFrameScanner& frames, GroupIncarnation incarnation) {
  while (const auto found = frames.at(scan.end, frames.file.size())) {
    // A valid checksum does not make a frame part of this log. It may belong to another group's
    // segment of the same number, or to a tail that was removed earlier.
    if (group_of(found->frame) != incarnation || !found->follows(scan.position)) return;
    if (const EntryHeader* const header = found->entry()) {
      // The blocks of one write can reach the disk in any order, so a valid header says nothing
      // about the payload.
      if (!found->intact()) return;
      scan.index.add(*header, static_cast<std::uint32_t>(scan.end),
                     static_cast<std::uint32_t>(found->frame.bytes));
    } else if (found->after) {
      return;  // an active segment has no skip frames
    } else {
      scan.sync_marker_end = found->end();
    }
    scan.position = found->after.value_or(scan.position);
    scan.flushed = std::max(scan.flushed, found->frame.envelope.flushed);
    scan.end = found->end();
  }
}

}  // namespace

std::optional<FoundFrame> SegmentFrameScanner::at(std::uint64_t position,
                                                  std::uint64_t limit) const {
  if (position >= limit) return std::nullopt;
  const auto frame = decode_frame(file.subspan(position), segment, position);
  if (!frame || frame->bytes > limit - position) return std::nullopt;
  FoundFrame found{.frame = *frame, .position = position};
  if (const EntryHeader* const header = found.entry()) {
    found.payload = file.subspan(position + frame->payload_at(), header->payload_bytes);
    found.first = header->index;
    found.chain_before = header->previous_chain;
    found.after = position_after(*header);
  } else if (const auto* const skip = std::get_if<Skip>(&frame->body)) {
    found.first = skip->first;
    found.chain_before = skip->chain_before;
    found.after = {.id = skip->last, .chain = skip->chain_after, .append_time = skip->append_time};
  } else {
    const auto& marker = std::get<SyncMarker>(frame->body);
    found.first = marker.last.next();
    found.chain_before = marker.chain;
  }
  return found;
}

std::uint64_t SegmentFrameScanner::next(std::uint64_t position, std::uint64_t end) const {
  for (std::uint64_t at = (position / kFrameAlignment + 1) * kFrameAlignment;
       at < end && at + kEnvelopeBytes <= file.size(); at += kFrameAlignment) {
    if (load_le<std::uint32_t>(file, at) != kFrameMagic) continue;
    // A payload may contain the magic number, or even a copy of a frame. A frame is valid only in
    // the segment and at the position that its envelope names.
    if (decode_frame(file.subspan(at), segment, at)) return at;
  }
  return end;
}

std::string proof_of_flush(Bytes bytes, SegmentId segment, std::uint64_t position) {
  const auto later = evidence_after(bytes, segment, position);
  // A valid frame after a bad one is no proof by itself, because both may belong to the flush that
  // the crash interrupted. It is proof if it was encoded after a flush of the bad frame had
  // completed, or if it is further away than one flush can reach.
  const bool flushed_past = later && later->flushed > position;
  const bool too_far = later && later->position - position > kInFlightWindowMax;
  if (flushed_past)
    return fmt::format("a later frame shows that the file was flushed up to byte {}",
                       later->flushed);
  if (too_far) return fmt::format("there is a later entry at byte {}", later->position);
  return "";
}

std::uint64_t content_end(Bytes bytes, std::uint64_t from) {
  std::uint64_t end = bytes.size();
  // Most of a prepared segment is zeros, so compare whole blocks first.
  constexpr std::array<std::byte, kBlockBytes> kZeros{};
  while (end >= from + kBlockBytes &&
         std::memcmp(bytes.data() + end - kBlockBytes, kZeros.data(), kBlockBytes) == 0) {
    end -= kBlockBytes;
  }
  while (end > from && bytes[end - 1] == std::byte{0}) --end;
  return std::max(end, from);
}

TailScan scan_tail(Bytes bytes, const SegmentRecord& record, GroupIncarnation incarnation) {
  TailScan scan;
  scan.position = record.before;
  scan.end = kFramesStart;
  scan.flushed = kFramesStart;
  take_frames(scan, {.file = bytes, .segment = record.id}, incarnation);
  scan.content_end = content_end(bytes, scan.end);
  // Look for proof even if the frames end with zeros, because a write that the disk has lost leaves
  // the zeros of the preallocated file.
  scan.corruption = proof_of_flush(bytes, record.id, scan.end);
  return scan;
}

}  // namespace lignum::storage
