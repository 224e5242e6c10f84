#include "storage/columns/frame_page.h"

#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <variant>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/part_codec.h"
#include "storage/format/frame_codec.h"

namespace lignum::columns {

namespace {

using storage::Frame;
using storage::FrameKind;
using storage::Skip;
using storage::SyncMarker;

// The integer sequences of a page. docs/internals/column_format.md lists what each one is relative
// to.
enum FrameField : std::uint8_t {
  // Of every frame.
  kFrameKind,
  kFrameNode,
  kFrameTruncation,
  kFrameUnflushed,
  kFrameGroup,
  kFrameIndex,
  kFrameChainDiffers,
  // Of entries and skips.
  kFrameTerm,
  kFrameAppendTime,
  // Of entries.
  kEntryKind,
  kEntryInBlock,
  kEntryStream,
  kEntryShard,
  kEntryOffset,
  kEntryRecords,
  kEntryLevels,
  kEntryEarliest,
  kEntryTimeSpan,
  kEntryPayloadBytes,
  kEntryPayloadCrc,
  // EntryHeader::original as length * 2^32 + CRC, or 0.
  kEntryOriginal,
  // Of skips.
  kSkipLength,
  // The halves of the chains that cannot be computed.
  kFrameChains,
  kFrameFields,
};

// What the frames of a page so far predict about the next one.
struct Prediction {
  Index last;
  Hash128 chain;
  std::map<ShardKey, Offset> ends;

  void advance(const Frame& frame) {
    if (const auto* const entry = std::get_if<EntryHeader>(&frame.body)) {
      last = entry->index;
      chain = storage::chain_after(*entry);
      ends[entry->shard] = entry->base_offset + entry->record_count;
    } else if (const auto* const skip = std::get_if<Skip>(&frame.body)) {
      last = skip->last.index;
      chain = skip->chain_after;
    }
  }
};

class PageEncoder {
 public:
  void add(const StoredFrame& stored) {
    const storage::Envelope& envelope = stored.frame.envelope;
    table_.add(kFrameKind, static_cast<std::uint64_t>(envelope.kind));
    table_.add(kFrameNode, envelope.node.value());
    table_.add(kFrameTruncation, envelope.truncation);
    table_.add(kFrameUnflushed, envelope.position - envelope.flushed);
    table_.add(kFrameGroup, storage::group_of(stored.frame).value());
    std::visit([this](const auto& body) { add_body(body); }, stored.frame.body);
    if (envelope.kind == FrameKind::kEntry) table_.add(kEntryInBlock, stored.in_block ? 1 : 0);
    predicted_.advance(stored.frame);
  }
  [[nodiscard]] const IntegerTable& table() const { return table_; }

 private:
  void add_body(const EntryHeader& entry) {
    table_.add(kFrameIndex, entry.index.value() - predicted_.last.next().value());
    add_predicted_chain(entry.previous_chain);
    table_.add(kFrameTerm, entry.term.value());
    table_.add(kFrameAppendTime, static_cast<std::uint64_t>(to_micros(entry.append_time)));
    table_.add(kEntryKind, static_cast<std::uint64_t>(entry.kind));
    table_.add(kEntryStream, entry.shard.stream.value());
    table_.add(kEntryShard, entry.shard.shard.value());
    table_.add(kEntryOffset, entry.base_offset.value() - predicted_.ends[entry.shard].value());
    table_.add(kEntryRecords, entry.record_count);
    table_.add(kEntryLevels, entry.level_mask);
    const auto earliest = static_cast<std::uint64_t>(entry.event_time_min);
    table_.add(kEntryEarliest, earliest);
    table_.add(kEntryTimeSpan, static_cast<std::uint64_t>(entry.event_time_max) - earliest);
    table_.add(kEntryPayloadBytes, entry.payload_bytes);
    table_.add(kEntryPayloadCrc, entry.payload_crc);
    const auto original = entry.original.value_or(EntryHeader::Original{});
    table_.add(kEntryOriginal,
               (std::uint64_t{original.payload_bytes} << 32U) | original.payload_crc);
  }
  void add_body(const SyncMarker& marker) {
    table_.add(kFrameIndex, marker.last.value() - predicted_.last.value());
    add_predicted_chain(marker.chain);
  }
  void add_body(const Skip& skip) {
    table_.add(kFrameIndex, skip.first.value() - predicted_.last.next().value());
    add_predicted_chain(skip.chain_before);
    table_.add(kFrameTerm, skip.last.term.value());
    table_.add(kFrameAppendTime, static_cast<std::uint64_t>(to_micros(skip.append_time)));
    table_.add(kSkipLength, skip.last.index.value() - skip.first.value());
    add_chain(skip.chain_after);
  }
  void add_predicted_chain(const Hash128& chain) {
    table_.add(kFrameChainDiffers, chain == predicted_.chain ? 0 : 1);
    if (chain != predicted_.chain) add_chain(chain);
  }
  void add_chain(const Hash128& chain) {
    table_.add(kFrameChains, chain.low);
    table_.add(kFrameChains, chain.high);
  }

  IntegerTable table_{kFrameFields};
  Prediction predicted_;
};

class PageDecoder {
 public:
  explicit PageDecoder(PartDecoder& in) : in_(in) {
    // A skip has up to four halves of chains.
    table_.decode(in, 4 * kPageFramesMax);
  }

  StoredFrame next(SegmentId segment, std::uint64_t position) {
    StoredFrame stored;
    Frame& frame = stored.frame;
    frame.envelope = {.kind = take_as<FrameKind>(kFrameKind),
                      .node = NodeIncarnation(table_.take(kFrameNode)),
                      .segment = segment,
                      .position = position,
                      .truncation = table_.take(kFrameTruncation),
                      .flushed = position - table_.take(kFrameUnflushed)};
    const GroupIncarnation group(table_.take(kFrameGroup));
    if (frame.envelope.kind == FrameKind::kEntry) {
      const EntryHeader& entry = frame.body.emplace<EntryHeader>(next_entry(group));
      in_.require(entry.payload_bytes <= storage::kPayloadBytesMax);
      frame.bytes = storage::frame_bytes(storage::kEntryHeaderBytes, entry.payload_bytes);
      stored.in_block = table_.take(kEntryInBlock) != 0;
    } else if (frame.envelope.kind == FrameKind::kSyncMarker) {
      frame.body = SyncMarker{.group = group,
                              .last = predicted_.last + table_.take(kFrameIndex),
                              .chain = next_predicted_chain()};
      frame.bytes = storage::frame_bytes(storage::kSyncMarkerBytes, 0);
    } else {
      in_.require(frame.envelope.kind == FrameKind::kSkip);
      frame.body = next_skip(group);
      frame.bytes = storage::frame_bytes(storage::kSkipBytes, 0);
    }
    predicted_.advance(frame);
    return stored;
  }
  [[nodiscard]] const IntegerTable& table() const { return table_; }

 private:
  template <class T>
  T take_as(FrameField field) {
    // NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): the type is fixed.
    return static_cast<T>(table_.take(field));
  }
  EntryHeader next_entry(GroupIncarnation group) {
    EntryHeader entry;
    entry.group = group;
    entry.index = predicted_.last.next() + table_.take(kFrameIndex);
    entry.previous_chain = next_predicted_chain();
    entry.term = Term(table_.take(kFrameTerm));
    entry.append_time = wall_time(take_as<std::int64_t>(kFrameAppendTime));
    entry.kind = take_as<EntryKind>(kEntryKind);
    entry.shard = {.stream = StreamId(table_.take(kEntryStream)),
                   .shard = ShardNumber(take_as<std::uint32_t>(kEntryShard))};
    entry.base_offset = predicted_.ends[entry.shard] + table_.take(kEntryOffset);
    entry.record_count = take_as<std::uint32_t>(kEntryRecords);
    entry.level_mask = take_as<std::uint32_t>(kEntryLevels);
    const std::uint64_t earliest = table_.take(kEntryEarliest);
    entry.event_time_min = static_cast<TimeMs>(earliest);
    entry.event_time_max = static_cast<TimeMs>(earliest + table_.take(kEntryTimeSpan));
    entry.payload_bytes = take_as<std::uint32_t>(kEntryPayloadBytes);
    entry.payload_crc = take_as<std::uint32_t>(kEntryPayloadCrc);
    if (const std::uint64_t original = table_.take(kEntryOriginal); original != 0) {
      entry.original =
          EntryHeader::Original{.payload_bytes = static_cast<std::uint32_t>(original >> 32U),
                                .payload_crc = static_cast<std::uint32_t>(original)};
    }
    return entry;
  }
  Skip next_skip(GroupIncarnation group) {
    const Index first = predicted_.last.next() + table_.take(kFrameIndex);
    return {
        .group = group,
        .first = first,
        .last = {.term = Term(table_.take(kFrameTerm)), .index = first + table_.take(kSkipLength)},
        .chain_before = next_predicted_chain(),
        .chain_after = next_chain(),
        .append_time = wall_time(take_as<std::int64_t>(kFrameAppendTime))};
  }
  Hash128 next_predicted_chain() {
    return table_.take(kFrameChainDiffers) == 0 ? predicted_.chain : next_chain();
  }
  Hash128 next_chain() {
    return {.low = table_.take(kFrameChains), .high = table_.take(kFrameChains)};
  }

  PartDecoder& in_;
  IntegerTable table_{kFrameFields};
  Prediction predicted_;
};

}  // namespace

PartEncoder encode_frame_page(std::span<const StoredFrame> frames) {
  CHECK(frames.size() <= kPageFramesMax);
  PageEncoder page;
  for (const StoredFrame& frame : frames) page.add(frame);
  PartEncoder out;
  page.table().encode(out);
  return out;
}

Result<std::vector<StoredFrame>> decode_frame_page(Bytes bytes, SegmentId segment,
                                                   FileRange range) {
  PartDecoder in(bytes);
  PageDecoder page(in);
  std::vector<StoredFrame> frames;
  std::uint64_t position = range.position;
  in.require(page.table().size(kFrameKind) <= kPageFramesMax);
  while (frames.size() < page.table().size(kFrameKind) && in.ok()) {
    position = frames.emplace_back(page.next(segment, position)).range().end();
  }
  in.require(position == range.end() && page.table().exhausted());
  TRY(in.finish("frame page"));
  return frames;
}

void write_frame(const Frame& frame, Bytes payload, std::span<std::byte> out) {
  CHECK(out.size() == frame.bytes);
  if (const auto* const entry = std::get_if<EntryHeader>(&frame.body)) {
    const std::vector<std::byte> zeros(payload.empty() ? entry->payload_bytes : 0);
    const Payload borrowed(nullptr, payload.empty() ? Bytes(zeros) : payload);
    storage::encode_entry(frame.envelope, {.header = *entry, .payload = borrowed}, out);
  } else if (const auto* const marker = std::get_if<SyncMarker>(&frame.body)) {
    storage::encode_sync_marker(frame.envelope, *marker, out);
  } else {
    storage::encode_skip(frame.envelope, std::get<Skip>(frame.body), out);
  }
}

}  // namespace lignum::columns
