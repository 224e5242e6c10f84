#pragma once

// Iterates over the frames of a segment (log file), and distinguishes a torn tail, which is a write
// that a crash interrupted, from corruption (invariant B4). Performs no I/O.
//
// Its three users differ only in how they handle a bad frame. Recovery stops there (scan_tail),
// repair continues to collect intact frames (corruption_map.h), and `logctl verify` accounts for
// every byte (storage/verify).

#include <cstdint>
#include <optional>
#include <string>
#include <variant>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/segment_index.h"
#include "storage/log/manifest.h"

namespace lignum::storage {

// A frame with a valid frame checksum, and its position in the file and in the log.
struct FoundFrame {
  Frame frame;
  std::uint64_t position = 0;
  // The payload of an entry frame; not yet verified.
  Bytes payload;
  // The first entry that the frame covers (for a sync marker, the next entry), and the group's hash
  // chain value before that entry.
  Index first;
  Hash128 chain_before;
  // The log position after the frame. Empty for a sync marker.
  std::optional<LogPosition> after;

  [[nodiscard]] std::uint64_t end() const { return position + frame.bytes; }
  // Null for sync markers and skip frames.
  [[nodiscard]] const EntryHeader* entry() const { return std::get_if<EntryHeader>(&frame.body); }
  // True if the frame continues the log at `previous`, by index and by hash chain.
  [[nodiscard]] bool follows(const LogPosition& previous) const {
    return first == previous.id.index.next() && chain_before == previous.chain;
  }
  // False for an entry whose payload fails its checksum.
  [[nodiscard]] bool intact() const {
    return entry() == nullptr || payload_intact(*entry(), payload);
  }
};

// The content of a segment's whole file. Borrows the bytes.
struct SegmentFrameScanner {
  Bytes file;
  SegmentId segment;

  // Returns the frame at `position`, if there is one and it ends at or before `limit`.
  [[nodiscard]] std::optional<FoundFrame> at(std::uint64_t position, std::uint64_t limit) const;
  // Returns the first position after `position` at which a frame begins, even one that is cut off.
  // `end` if there is none before it.
  [[nodiscard]] std::uint64_t next(std::uint64_t position, std::uint64_t end) const;
};

// The result of scan_tail().
struct TailScan {
  // The good frames, from the first one up to the first bad position.
  SegmentIndex index;
  // The position in the log after them, and in the file.
  LogPosition position;
  std::uint64_t end = 0;
  // Everything below this position was flushed, as the frames state. At least kFramesStart.
  std::uint64_t flushed = 0;
  // End of the latest sync marker; 0 if there is none.
  std::uint64_t sync_marker_end = 0;
  // Position after the last byte that is not zero; `end` if only zeros follow.
  std::uint64_t content_end = 0;
  // Non-empty if later bytes prove that the bytes at `end` were once flushed, which means
  // corruption rather than a torn tail. The text describes the proof.
  std::string corruption;

  // True if the bytes after `end` are an interrupted write that recovery may discard.
  [[nodiscard]] bool torn() const { return corruption.empty() && content_end > end; }
};

// Scans the active (newest) segment up to its first bad frame. `bytes` is the whole file, and
// `record` its entry in the manifest. `incarnation` identifies the group that must have written the
// frames.
[[nodiscard]] TailScan scan_tail(Bytes bytes, const SegmentRecord& record,
                                 GroupIncarnation incarnation);

// Returns the proof that the bad frame at `position` was once flushed, as a clause for a message.
// Empty if there is no proof.
[[nodiscard]] std::string proof_of_flush(Bytes bytes, SegmentId segment, std::uint64_t position);

// Returns the position after the last byte that is not zero, but at least `from`.
[[nodiscard]] std::uint64_t content_end(Bytes bytes, std::uint64_t from);

}  // namespace lignum::storage
