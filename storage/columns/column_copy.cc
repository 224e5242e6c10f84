#include "storage/columns/column_copy.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/columns/block_header.h"
#include "storage/columns/bloom_filter.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_builder.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

// Returns the parts of the body in the order in which they are stored.
Result<std::vector<PartLocation>> list_body_parts(const ColumnReader& source) {
  const Head& head = source.head();
  if (head.filter.count > source.body().size() / kPartChecksumBytes) return corrupt("filter size");
  std::vector<PartLocation> parts = {head.counts};
  for (const SegmentPart& chunk : head.plain_chunks) parts.push_back(chunk.part);
  for (std::uint32_t page = 0; page < head.filter.count; ++page) {
    parts.push_back(filter_page_of(page, head.filter));
  }
  for (const BlockInfo& block : head.blocks) {
    TRY_ASSIGN(bytes, source.body().read(block.header));
    TRY_ASSIGN(header, decode_block_header(bytes));
    parts.insert(parts.end(), {block.header, header.row_shapes, header.row_times, header.plain,
                               header.message_sizes});
    for (const ChunkLocation& chunk : header.chunks) {
      parts.insert(parts.end(), {chunk.codes, chunk.variables});
    }
  }
  std::erase_if(parts, [](const PartLocation& part) { return part.stored_bytes == 0; });
  std::ranges::sort(parts, {}, &PartLocation::position);
  return parts;
}

// Returns the checksum of the new body. Every part keeps its position, so the head and the block
// headers still locate it. The parts must cover the body, or an unknown one would be lost.
Result<std::uint32_t> copy_body(const ColumnReader& source, const FileHeader& header,
                                storage::File& out) {
  constexpr std::size_t kWriteBytes = std::size_t{1} << 20;
  TRY_ASSIGN(parts, list_body_parts(source));
  RegionWriter body(header.key);
  for (PartLocation part : parts) {
    if (part.position != body.size()) return corrupt("layout of the body");
    // With equal sizes, read() verifies the stored bytes without decompressing them.
    part.bytes = part.stored_bytes;
    TRY_ASSIGN(stored, source.body().read(part));
    body.append_uncompressed(stored);
    if (body.bytes().size() >= kWriteBytes) TRY(body.spill(out, header.body().position));
  }
  if (body.size() != header.body_bytes) return corrupt("layout of the body");
  TRY(body.spill(out, header.body().position));
  return body.crc();
}

// Returns the location of the new head.
Result<PartLocation> copy_metadata(const ColumnReader& source, const storage::SegmentHeader& owner,
                                   RegionWriter& metadata) {
  Head head = source.head();
  head.segment = owner.segment;
  const storage::AlignedBuffer block = storage::encode_segment_header(owner);
  head.segment_header.assign(block.bytes().begin(), block.bytes().end());
  for (std::size_t page = 0; page < head.frame_pages.size(); ++page) {
    TRY_ASSIGN(frames, source.read_frame_page(page));
    for (StoredFrame& stored : frames) {
      stored.frame.envelope.node = owner.node;
      stored.frame.envelope.truncation = 0;
    }
    TRY_ASSIGN(part, metadata.append(encode_frame_page(frames)));
    head.frame_pages[page].part = part;
  }
  TRY_ASSIGN(dictionary, source.dictionary());
  TRY_ASSIGN(part, metadata.append(encode_dictionary(*dictionary, source.header().version)));
  head.dictionary = part;
  return metadata.append(encode_head(head, source.header().version));
}

}  // namespace

Result<std::uint64_t> copy_column_file(const ColumnReader& source,
                                       const storage::SegmentHeader& owner, const Hash128& key,
                                       storage::File& out) {
  const Head& head = source.head();
  if (head.frame_pages.empty() || head.footer.range.bytes == 0 ||
      (!head.plain_chunks.empty() &&
       head.plain_chunks.back().range.end() > head.frame_pages.back().range.end())) {
    return fail(Errc::kUnsupported, "the segment has leftovers after its last entry");
  }
  RegionWriter metadata(key);
  TRY_ASSIGN(new_head, copy_metadata(source, owner, metadata));
  FileHeader header{.version = source.header().version,
                    .key = key,
                    .metadata_bytes = static_cast<std::uint32_t>(metadata.size()),
                    .body_bytes = source.header().body_bytes,
                    .head = new_head,
                    .metadata_crc = metadata.crc()};
  TRY_ASSIGN(body_crc, copy_body(source, header, out));
  header.body_crc = body_crc;
  TRY(write_around_body(header, metadata.bytes(), out));
  return header.file_bytes();
}

}  // namespace lignum::columns
