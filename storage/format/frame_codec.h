#pragma once

// The on-disk format of a segment, one file of a Raft group's log: encoding and decoding of its
// header block and frames. Used by everything that writes, reads, repairs or verifies a log.
//
// A frame is the checksummed on-disk form of an entry, of a sync marker (which records how far the
// log was flushed) or of a skip (a placeholder for entries that the cleaner, the log's garbage
// collector, has removed). The group chain is a running hash over all entries of the group. A
// segment is sealed when the log moves on to the next file; a footer that lists its entries is then
// written.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <variant>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"

namespace lignum::storage {

// Constants of the segment format, which is described in docs/internals/log_format.md. Everything
// is little-endian.
//
// A segment file:
//
//     | header block 4096 | frame | frame | ... | zeros, or old bytes | footer (once sealed) |
//
// A frame is an envelope (where and when this replica wrote it), a body that depends on its kind
// and, for an entry, the payload. It is padded with zeros to a multiple of 8 bytes. The manifest is
// a separate file that lists the log's segments. Any change of the format must raise
// kSegmentVersion.

inline constexpr std::uint32_t kSegmentMagic = 0x53474C4C;   // "LLGS"
inline constexpr std::uint32_t kFrameMagic = 0x464C4C4C;     // "LLLF"
inline constexpr std::uint32_t kFooterMagic = 0x544C4C4C;    // "LLLT"
inline constexpr std::uint32_t kManifestMagic = 0x4D4C4C4C;  // "LLLM"
inline constexpr std::uint32_t kSegmentVersion = 2;

inline constexpr std::size_t kFrameAlignment = 8;
// Byte position of the first frame. The block before it holds the segment header.
inline constexpr std::size_t kFramesStart = kBlockBytes;

// Envelope: magic u32, CRC u32 (of the rest of envelope and body), kind u8, EntryHeader::original
// (length u24 and CRC u32, or zeros), node incarnation u64, segment u64, position u64, truncation
// number u64, flushed-up-to u64.
inline constexpr std::size_t kEnvelopeBytes = 56;

// Body of an entry frame: the entry header as it is hashed into the group chain. The order of its
// fields is in frame_codec.cc.
inline constexpr std::size_t kEntryHeaderBytes = 104;
// Body of a sync marker: group incarnation u64, last index u64, chain 16 bytes.
inline constexpr std::size_t kSyncMarkerBytes = 32;
// Body of a skip: group incarnation u64, first index u64, last index u64, last term u64, chain
// before 16 bytes, chain after 16 bytes, append time of the last entry i64.
inline constexpr std::size_t kSkipBytes = 72;

static_assert(kEnvelopeBytes % kFrameAlignment == 0);
static_assert(kEntryHeaderBytes % kFrameAlignment == 0);
static_assert(kSyncMarkerBytes % kFrameAlignment == 0);
static_assert(kSkipBytes % kFrameAlignment == 0);

enum class FrameKind : std::uint8_t { kEntry = 1, kSyncMarker = 2, kSkip = 3 };

// Largest payload of one entry: the largest batch, in a chunk of a compacted log.
inline constexpr std::size_t kPayloadBytesMax = (std::size_t{8} << 20) + 128;

// Returns the padded size of a frame with a body and a payload of these sizes.
[[nodiscard]] constexpr std::size_t frame_bytes(std::size_t body, std::size_t payload) {
  return (kEnvelopeBytes + body + payload + kFrameAlignment - 1) / kFrameAlignment *
         kFrameAlignment;
}

// Size of a group's first segment. Each later one is kSegmentGrowth times larger, up to the
// maximum.
inline constexpr std::size_t kSegmentBytesMin = std::size_t{256} << 10;
inline constexpr std::size_t kSegmentBytesMax = std::size_t{64} << 20;
inline constexpr std::size_t kSegmentGrowth = 4;
// Space reserved at the end of every segment for small entries, which must fit even when the disk
// is full. Half is for entries that free space (those that delete old records or a whole shard),
// the rest for a leader's no-op and sync markers.
inline constexpr std::size_t kSegmentReserve = std::size_t{32} << 10;
// Upper limit for the bytes of one flush: raft::Options::uncommitted_bytes_max plus one batch. The
// partly written data that a crash leaves at the end of the log is therefore never longer.
inline constexpr std::size_t kInFlightWindowMax = std::size_t{32} << 20;

static_assert(kSegmentReserve * 2 < kSegmentBytesMin);
static_assert(kPayloadBytesMax < kInFlightWindowMax && kInFlightWindowMax < kSegmentBytesMax);

// The part of a frame that belongs to one replica's disk. It is neither replicated nor hashed.
struct Envelope {
  FrameKind kind = FrameKind::kEntry;
  // The incarnation of the data directory in which the frame was written.
  NodeIncarnation node;
  SegmentId segment;
  // The frame's own byte position in the segment file.
  std::uint64_t position = 0;
  // How many times Raft had truncated the end of the log when the frame was written.
  std::uint64_t truncation = 0;
  // When this frame was written, all bytes of the segment below this position were flushed.
  std::uint64_t flushed = 0;
  friend bool operator==(const Envelope&, const Envelope&) = default;
};

// A frame which states that all earlier bytes are flushed. It names the last entry of the log at
// that point and the group chain after that entry.
struct SyncMarker {
  GroupIncarnation group;
  Index last;
  Hash128 chain;
  friend bool operator==(const SyncMarker&, const SyncMarker&) = default;
};

// Replaces the entries [first, last], which the cleaner removed to free disk space. `chain_before`
// and `chain_after` are the group chain before the first and after the last of them. `append_time`
// is the time at which the leader accepted the last of them.
struct Skip {
  GroupIncarnation group;
  Index first;
  LogId last;
  Hash128 chain_before;
  Hash128 chain_after;
  WallTime append_time{};
  friend bool operator==(const Skip&, const Skip&) = default;
};

// A decoded frame, without its payload.
struct Frame {
  Envelope envelope;
  std::variant<EntryHeader, SyncMarker, Skip> body;
  // Length of the whole frame, payload and padding included.
  std::size_t bytes = 0;

  // The byte position of the payload within an entry frame.
  [[nodiscard]] std::size_t payload_at() const { return kEnvelopeBytes + kEntryHeaderBytes; }
  friend bool operator==(const Frame&, const Frame&) = default;
};

// Encodes the header as it is stored and, unless `original` is set, hashed into the group chain.
void encode_entry_header(const EntryHeader& header, std::span<std::byte, kEntryHeaderBytes> out);
// Returns the group chain after an entry with this header. Erasing records does not change it.
[[nodiscard]] Hash128 chain_after(const EntryHeader& header);

// Returns the logical state of the log after an entry with this header: its term and index, and the
// values that the next entry must continue, such as the group chain. This is not a byte position.
[[nodiscard]] LogPosition position_after(const EntryHeader& header);

// The next three functions write a complete frame, padding included, to the front of `out` and
// return its length. `out` must hold at least frame_bytes().
std::size_t encode_entry(const Envelope& envelope, const Entry& entry, std::span<std::byte> out);
std::size_t encode_sync_marker(const Envelope& envelope, const SyncMarker& marker,
                               std::span<std::byte> out);
std::size_t encode_skip(const Envelope& envelope, const Skip& skip, std::span<std::byte> out);

// Decodes the frame at the front of `bytes`. Returns nullopt if the magic number or CRC is wrong,
// or if the envelope does not name `segment` and the byte position `position`. Does not check the
// payload, which may extend beyond the end of `bytes`.
[[nodiscard]] std::optional<Frame> decode_frame(Bytes bytes, SegmentId segment,
                                                std::uint64_t position);

// Returns the incarnation of the group that wrote the frame. Callers must check it, because
// segments of different groups can have the same id.
[[nodiscard]] GroupIncarnation group_of(const Frame& frame);

// True if the payload has the length and CRC that the header names.
[[nodiscard]] bool payload_intact(const EntryHeader& header, Bytes payload);

// The first block of a segment file, which identifies its owner. Frames repeat the segment id, so a
// lost header is harmless; a mismatching one shows that a file was copied from elsewhere.
struct SegmentHeader {
  GroupId group;
  GroupIncarnation incarnation;
  SegmentId segment;
  // The incarnation of the data directory. Other nodes use the same segment ids for this group.
  NodeIncarnation node;
  friend bool operator==(const SegmentHeader&, const SegmentHeader&) = default;
};

// Encodes the header as one block: magic u32, CRC u32 (of the rest of the block), version u32,
// group u32, incarnation u64, segment u64, node incarnation u64, zeros.
[[nodiscard]] AlignedBuffer encode_segment_header(const SegmentHeader& header);
// Returns nullopt if the block is invalid.
[[nodiscard]] std::optional<SegmentHeader> decode_segment_header(Bytes block);

}  // namespace lignum::storage
