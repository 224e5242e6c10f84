#pragma once

// Frame pages: the frames of a segment (storage/format/frame_codec.h) without their payloads, in
// the order of the log. A page stores each field as an integer sequence, and leaves out what can be
// computed: positions, frame checksums and hash chains. The checksum of each payload is stored, so
// that it detects a payload that was rebuilt wrongly.

#include <cstddef>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/columns/part_codec.h"
#include "storage/format/frame_codec.h"

namespace lignum::columns {

inline constexpr std::size_t kPageFramesMax = 2048;

struct StoredFrame {
  storage::Frame frame;
  // True if it is an entry whose payload is in a block. Other payloads are in plain chunks.
  bool in_block = false;

  [[nodiscard]] FileRange range() const {
    return {.position = frame.envelope.position, .bytes = frame.bytes};
  }
  friend bool operator==(const StoredFrame&, const StoredFrame&) = default;
};

// `frames` are consecutive, and there are at most kPageFramesMax. Pure.
[[nodiscard]] PartEncoder encode_frame_page(std::span<const StoredFrame> frames);
// Fails with kCorrupt unless the frames cover exactly `range` of the segment. Pure.
[[nodiscard]] Result<std::vector<StoredFrame>> decode_frame_page(Bytes bytes, SegmentId segment,
                                                                 FileRange range);

// Writes the frame as it is in the segment to `out`, which has its size. `payload` is empty, or has
// the size that the entry's header states; zeros stand in for an empty one. Pure.
void write_frame(const storage::Frame& frame, Bytes payload, std::span<std::byte> out);

}  // namespace lignum::columns
