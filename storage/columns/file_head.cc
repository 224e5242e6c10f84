#include "storage/columns/file_head.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/part_codec.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

constexpr std::uint32_t kColumnFileMagic = 0x4C4F434C;  // "LCOL"
constexpr std::size_t kHeaderCrcFrom = 8;
// Keeps sums of sizes from overflowing.
constexpr std::uint64_t kBodyBytesMax = std::uint64_t{1} << 40;
// No list of the head has more elements than the segment has entries.
constexpr std::size_t kHeadListMax =
    kPlainSegmentBytesMax / storage::frame_bytes(storage::kEntryHeaderBytes, 0);

std::uint64_t unsigned_micros(WallTime time) { return static_cast<std::uint64_t>(to_micros(time)); }

FileRange decode_range(PartDecoder& in, std::uint64_t segment_bytes) {
  const auto position = in.bounded<std::uint64_t>(segment_bytes);
  return {.position = position, .bytes = in.bounded<std::uint64_t>(segment_bytes - position)};
}

void encode_segment_parts(std::span<const SegmentPart> parts, PartEncoder& out) {
  out.number(parts.size());
  for (const SegmentPart& each : parts) {
    out.number(each.range.position);
    out.number(each.range.bytes);
    out.location(each.part);
  }
}

std::vector<SegmentPart> decode_segment_parts(PartDecoder& in, std::uint64_t segment_bytes) {
  std::vector<SegmentPart> parts;
  for (std::size_t left = in.count(kHeadListMax); left > 0 && in.ok(); --left) {
    const SegmentPart each{.range = decode_range(in, segment_bytes), .part = in.location()};
    in.require(each.range.bytes != 0 &&
               (parts.empty() || parts.back().range.end() <= each.range.position));
    parts.push_back(each);
  }
  return parts;
}

// Times are differences that wrap around.
void encode_runs(std::span<const Run> runs, PartEncoder& out) {
  out.number(runs.size());
  Run previous;
  for (const Run& run : runs) {
    out.number(run.shard.stream.value() - previous.shard.stream.value());
    out.number(run.shard.shard.value());
    out.number(run.first - (run.shard == previous.shard ? previous.end : Offset()));
    out.number(run.end - run.first);
    out.number(run.block);
    out.number(run.searchable ? 1 : 0);
    out.number(unsigned_micros(run.first_append) - unsigned_micros(previous.first_append));
    out.number(unsigned_micros(run.last_append) - unsigned_micros(previous.last_append));
    out.number(static_cast<std::uint64_t>(run.earliest) -
               static_cast<std::uint64_t>(previous.earliest));
    out.number(static_cast<std::uint64_t>(run.latest) -
               static_cast<std::uint64_t>(previous.latest));
    out.number(run.levels);
    previous = run;
  }
}

std::vector<Run> decode_runs(PartDecoder& in, std::size_t blocks) {
  const auto next_time = [&in](std::int64_t previous) {
    return static_cast<std::int64_t>(static_cast<std::uint64_t>(previous) + in.number());
  };
  std::vector<Run> runs;
  Run previous;
  for (std::size_t left = in.count(kHeadListMax); left > 0 && in.ok(); --left) {
    Run run;
    run.shard.stream = StreamId(previous.shard.stream.value() + in.number());
    run.shard.shard = ShardNumber(in.bounded<std::uint32_t>());
    run.first = (run.shard == previous.shard ? previous.end : Offset()) + in.number();
    run.end = run.first + in.number();
    run.block = in.bounded<std::uint32_t>();
    run.searchable = in.bounded<std::uint8_t>(1) == 1;
    run.first_append = wall_time(next_time(to_micros(previous.first_append)));
    run.last_append = wall_time(next_time(to_micros(previous.last_append)));
    run.earliest = next_time(previous.earliest);
    run.latest = next_time(previous.latest);
    run.levels = in.bounded<std::uint32_t>();
    in.require(run.block < blocks && run.first < run.end &&
               std::pair(previous.shard, previous.end) <= std::pair(run.shard, run.first));
    previous = runs.emplace_back(run);
  }
  return runs;
}

}  // namespace

// ---------------------------------------------------------------- the header

FileRange FileHeader::first_metadata() const {
  return {.position = kFileHeaderBytes, .bytes = metadata_bytes};
}

FileRange FileHeader::body() const {
  return {.position = storage::round_up_to_block(first_metadata().end()), .bytes = body_bytes};
}

FileRange FileHeader::second_metadata() const {
  return {.position = body().end(), .bytes = metadata_bytes};
}

std::uint64_t FileHeader::file_bytes() const { return second_metadata().end() + kFileHeaderBytes; }

std::array<std::byte, kFileHeaderBytes> encode_file_header(const FileHeader& header) {
  std::array<std::byte, kFileHeaderBytes> out{};
  store_le<std::uint32_t>(out, 0, kColumnFileMagic);
  store_le<std::uint32_t>(out, 8, std::to_underlying(header.version));
  store_le<std::uint32_t>(out, 12, header.metadata_bytes);
  store_le<std::uint64_t>(out, 16, header.key.low);
  store_le<std::uint64_t>(out, 24, header.key.high);
  store_le<std::uint64_t>(out, 32, header.body_bytes);
  store_le<std::uint64_t>(out, 40, header.head.position);
  store_le<std::uint32_t>(out, 48, header.head.stored_bytes);
  store_le<std::uint32_t>(out, 52, header.head.bytes);
  store_le<std::uint32_t>(out, 56, header.metadata_crc);
  store_le<std::uint32_t>(out, 60, header.body_crc);
  store_le<std::uint32_t>(out, 4, crc32c(Bytes(out).subspan(kHeaderCrcFrom)));
  return out;
}

std::optional<FileHeader> decode_file_header(Bytes bytes) {
  if (bytes.size() != kFileHeaderBytes || load_le<std::uint32_t>(bytes) != kColumnFileMagic ||
      load_le<std::uint32_t>(bytes, 4) != crc32c(bytes.subspan(kHeaderCrcFrom))) {
    return std::nullopt;
  }
  const FileHeader header{
      .version = FileVersion{load_le<std::uint32_t>(bytes, 8)},
      .key = {.low = load_le<std::uint64_t>(bytes, 16), .high = load_le<std::uint64_t>(bytes, 24)},
      .metadata_bytes = load_le<std::uint32_t>(bytes, 12),
      .body_bytes = load_le<std::uint64_t>(bytes, 32),
      .head = {.position = load_le<std::uint64_t>(bytes, 40),
               .stored_bytes = load_le<std::uint32_t>(bytes, 48),
               .bytes = load_le<std::uint32_t>(bytes, 52)},
      .metadata_crc = load_le<std::uint32_t>(bytes, 56),
      .body_crc = load_le<std::uint32_t>(bytes, 60)};
  if (is_supported(header.version) && header.body_bytes > kBodyBytesMax) {
    return std::nullopt;
  }
  return header;
}

// ---------------------------------------------------------------- the head

std::span<const Run> Head::runs_of(ShardKey shard, Offset from) const {
  const auto of_shard = std::ranges::equal_range(runs, shard, {}, &Run::shard);
  return {std::ranges::upper_bound(of_shard, from, {}, &Run::end), of_shard.end()};
}

PartEncoder encode_head(const Head& head, FileVersion version) {
  PartEncoder out;
  out.number(head.splitter_version);
  out.number(head.keys_version);
  out.number(head.segment.value());
  out.number(head.segment_bytes);
  out.text(text_of(head.segment_header));
  out.number(head.footer.range.position);
  out.number(head.footer.range.bytes);
  out.number(head.footer.group.value());
  out.location(head.dictionary);
  encode_segment_parts(head.frame_pages, out);
  encode_segment_parts(head.plain_chunks, out);
  out.number(head.blocks.size());
  for (const BlockInfo& block : head.blocks) {
    out.location(block.header);
    out.number(block.has_keys ? 1 : 0);
    out.number(block.omitted_keys);
    if (version != FileVersion::k1) out.number(block.id_bytes_max.value_or(UINT32_MAX));
  }
  out.location(head.counts);
  out.location(head.filter.first);
  out.number(head.filter.count);
  encode_runs(head.runs, out);
  return out;
}

Result<Head> decode_head(Bytes bytes, FileVersion version) {
  PartDecoder in(bytes);
  Head head;
  head.splitter_version = in.bounded<std::uint32_t>();
  head.keys_version = in.bounded<std::uint32_t>();
  head.segment = SegmentId(in.number());
  head.segment_bytes = in.bounded<std::uint64_t>(kPlainSegmentBytesMax);
  const Bytes segment_header = bytes_of(in.text());
  if (in.require(segment_header.size() <= storage::kFramesStart)) {
    head.segment_header.assign(segment_header.begin(), segment_header.end());
  }
  head.footer.range = decode_range(in, head.segment_bytes);
  head.footer.group = GroupIncarnation(in.number());
  head.dictionary = in.location();
  head.frame_pages = decode_segment_parts(in, head.segment_bytes);
  head.plain_chunks = decode_segment_parts(in, head.segment_bytes);
  for (std::size_t left = in.count(kHeadListMax); left > 0 && in.ok(); --left) {
    head.blocks.push_back({.header = in.location(),
                           .has_keys = in.bounded<std::uint8_t>(1) == 1,
                           .omitted_keys = in.bounded<std::uint32_t>()});
    if (version != FileVersion::k1) head.blocks.back().id_bytes_max = in.bounded<std::uint32_t>();
  }
  head.counts = in.location();
  head.filter.first = in.location();
  head.filter.count = in.bounded<std::uint32_t>();
  in.require((head.filter.count == 0) == (head.filter.first.bytes == 0));
  head.runs = decode_runs(in, head.blocks.size());
  TRY(in.finish("head"));
  return head;
}

}  // namespace lignum::columns
