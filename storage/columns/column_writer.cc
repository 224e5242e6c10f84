#include "storage/columns/column_writer.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/base/yield_point.h"
#include "raft/entry.h"
#include "storage/columns/block_writer.h"
#include "storage/columns/file_builder.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/plain_chunk.h"
#include "storage/format/frame_codec.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

constexpr std::size_t kScanBytes = std::size_t{1} << 20;
constexpr std::size_t kEntryPrefixBytes = storage::kEnvelopeBytes + storage::kEntryHeaderBytes;

bool is_all_zeros(Bytes bytes) {
  static const std::vector<std::byte> kZeros(storage::kBlockBytes);
  return text_of(kZeros).starts_with(text_of(bytes));
}

// Reads the segment twice: in the order of the log for the frames, and by shard for the batches.
class FileWriter {
 public:
  FileWriter(const storage::File& segment, const SegmentLayout& layout,
             const ColumnWriterOptions& options, storage::File& out)
      : segment_(segment),
        layout_(layout),
        options_(options),
        out_(out),
        builder_(options,
                 options.caller_verifies ? FileContent::kUnverifiedSegment : FileContent::kSegment),
        head_(builder_.head()),
        plain_(builder_.body()) {}

  Result<std::uint64_t> write();

 private:
  // The shard's batches that go into blocks, by the ranges of their frames.
  struct ShardFrames {
    std::vector<FileRange> frames;
    Offset end;
  };

  [[nodiscard]] Result<void> check_cancelled() const {
    return options_.check_cancelled ? options_.check_cancelled() : Result<void>();
  }
  [[nodiscard]] std::unexpected<Error> invalid_frame(std::uint64_t position) const {
    return fail(Errc::kCorrupt, fmt::format("segment {:016x}: invalid frame at byte {}",
                                            layout_.segment.value(), position));
  }
  // Returns a range of the segment. The result is valid until the next call.
  Result<Bytes> scan(FileRange range);
  Result<void> write_frames();
  Result<void> add_frame(const storage::Frame& frame, Bytes bytes);
  bool assign_to_block(const EntryHeader& header, FileRange frame);
  Result<void> write_frame_page();
  Result<void> write_remainder();
  Result<void> add_unless_zeros(FileRange range);
  Result<void> write_blocks();
  Result<Entry> read_batch(FileRange range);
  Result<void> spill_body();
  Result<void> assemble(const FileHeader& header);

  const storage::File& segment_;
  const SegmentLayout& layout_;
  const ColumnWriterOptions& options_;
  storage::File& out_;
  FileBuilder builder_;
  Head& head_;
  PlainChunkWriter plain_;

  Payload scanned_;
  std::uint64_t scanned_position_ = 0;
  std::vector<StoredFrame> page_;
  storage::SegmentIndex index_;
  // False once an entry was out of order, so that index_ lacks it.
  bool index_complete_ = true;
  std::map<ShardKey, ShardFrames> shards_;
};

Result<std::uint64_t> FileWriter::write() {
  TRY_ASSIGN(size, segment_.size());
  head_.segment = layout_.segment;
  head_.segment_bytes = size;
  if (head_.segment_bytes > kPlainSegmentBytesMax) {
    return fail(Errc::kTooLarge,
                fmt::format("segment {:016x} is too large for a column file (limit: {} bytes)",
                            layout_.segment.value(), kPlainSegmentBytesMax));
  }
  if (layout_.frames_end > size || size < storage::kFramesStart) return invalid_frame(size);
  TRY(write_frames());
  TRY(write_remainder());
  TRY_ASSIGN(plain_chunks, plain_.finish());
  head_.plain_chunks = std::move(plain_chunks);
  TRY(write_blocks());
  TRY_ASSIGN(header, builder_.finish());
  TRY(assemble(header));
  return header.file_bytes();
}

// The body goes to the start of the file at first, because the size of the metadata is not known.
Result<void> FileWriter::spill_body() {
  return builder_.body().bytes().size() < kScanBytes ? Result<void>() : builder_.body().spill(out_);
}

Result<void> FileWriter::assemble(const FileHeader& header) {
  const Bytes unspilled = builder_.body().bytes();
  const std::uint64_t body = header.body().position;
  std::uint64_t spilled = header.body_bytes - unspilled.size();
  TRY(out_.write_at(body + spilled, unspilled));
  while (spilled != 0) {
    const std::uint64_t length = std::min<std::uint64_t>(kScanBytes, spilled);
    spilled -= length;
    TRY_ASSIGN(bytes, read_range(out_, {.position = spilled, .bytes = length}));
    TRY(out_.write_at(body + spilled, bytes.bytes()));
  }
  return write_around_body(header, builder_.metadata().bytes(), out_);
}

Result<Bytes> FileWriter::scan(FileRange range) {
  if (range.position < scanned_position_ || range.end() > scanned_position_ + scanned_.size()) {
    TRY(check_cancelled());
    const std::uint64_t ahead =
        std::min<std::uint64_t>(kScanBytes, head_.segment_bytes - range.position);
    TRY_ASSIGN(bytes, read_range(segment_, {.position = range.position,
                                            .bytes = std::max(range.bytes, ahead)}));
    scanned_ = std::move(bytes);
    scanned_position_ = range.position;
  }
  return scanned_.bytes().subspan(range.position - scanned_position_, range.bytes);
}

// ---------------------------------------------------------------- frames

Result<void> FileWriter::write_frames() {
  const std::uint64_t end = layout_.frames_end;
  for (std::uint64_t position = storage::kFramesStart; position < end;) {
    const std::uint64_t prefix_bytes = std::min<std::uint64_t>(kEntryPrefixBytes, end - position);
    TRY_ASSIGN(prefix, scan({.position = position, .bytes = prefix_bytes}));
    const auto frame = storage::decode_frame(prefix, layout_.segment, position);
    if (!frame || frame->bytes > end - position) return invalid_frame(position);
    TRY_ASSIGN(bytes, scan({.position = position, .bytes = frame->bytes}));
    TRY(add_frame(*frame, bytes));
    yield_point(bytes.size());
    TRY(spill_body());
    position += frame->bytes;
    if (page_.size() == kPageFramesMax || position == end) TRY(write_frame_page());
  }
  return {};
}

Result<void> FileWriter::add_frame(const storage::Frame& frame, Bytes bytes) {
  StoredFrame& stored = page_.emplace_back(StoredFrame{.frame = frame});
  const FileRange range = stored.range();
  const auto* const entry = std::get_if<EntryHeader>(&frame.body);
  const Bytes payload =
      entry == nullptr ? Bytes() : bytes.subspan(frame.payload_at(), entry->payload_bytes);
  // The frame differs if its padding or a reserved byte is not zero.
  std::vector<std::byte> rebuilt(bytes.size());
  write_frame(frame, payload, rebuilt);
  if (text_of(rebuilt) != text_of(bytes)) return invalid_frame(range.position);
  if (entry == nullptr) return {};
  if (!storage::payload_intact(*entry, payload)) return invalid_frame(range.position);
  index_complete_ =
      index_complete_ && (index_.entries().empty() || index_.entries().back().index < entry->index);
  if (index_complete_) {
    index_.add(*entry, static_cast<std::uint32_t>(range.position),
               static_cast<std::uint32_t>(range.bytes));
  }
  stored.in_block = assign_to_block(*entry, range);
  return stored.in_block ? Result<void>()
                         : plain_.add(range.position + frame.payload_at(), payload);
}

// Readers find a batch by its shard and offset, so the offsets of a shard must ascend.
bool FileWriter::assign_to_block(const EntryHeader& header, FileRange frame) {
  const Offset end = header.base_offset + header.record_count;
  if (header.kind != EntryKind::kBatch || header.payload_bytes == 0 || end <= header.base_offset) {
    return false;
  }
  ShardFrames& shard = shards_[header.shard];
  if (header.base_offset < shard.end) return false;
  shard.frames.push_back(frame);
  shard.end = end;
  return true;
}

Result<void> FileWriter::write_frame_page() {
  const std::uint64_t begin = page_.front().range().position;
  const FileRange range{.position = begin, .bytes = page_.back().range().end() - begin};
  TRY_ASSIGN(part, builder_.metadata().append(encode_frame_page(page_)));
  TRY_ASSIGN(bytes, builder_.metadata().read(part));
  const auto decoded = decode_frame_page(bytes, layout_.segment, range);
  if (!decoded || *decoded != page_) return differs_when_read_back("a frame page");
  head_.frame_pages.push_back({.range = range, .part = part});
  page_.clear();
  return {};
}

// ---------------------------------------------------------------- the bytes around the frames

Result<void> FileWriter::write_remainder() {
  TRY_ASSIGN(header, read_range(segment_, {.position = 0, .bytes = storage::kFramesStart}));
  head_.segment_header.assign(header.bytes().begin(), header.bytes().end());
  // The footer of a truncated segment also lists removed entries, so it cannot be computed.
  const std::vector<std::byte> footer = index_.encode(layout_.group, layout_.segment);
  const FileRange range{.position = layout_.footer_position, .bytes = footer.size()};
  std::uint64_t position = layout_.frames_end;
  if (index_complete_ && range.position >= position && range.position <= head_.segment_bytes &&
      range.end() <= head_.segment_bytes) {
    TRY_ASSIGN(stored, scan(range));
    if (text_of(stored) == text_of(footer)) {
      head_.footer = {.range = range, .group = layout_.group};
      TRY(add_unless_zeros({.position = position, .bytes = range.position - position}));
      position = range.end();
    }
  }
  index_ = {};
  return add_unless_zeros({.position = position, .bytes = head_.segment_bytes - position});
}

Result<void> FileWriter::add_unless_zeros(FileRange range) {
  for (std::uint64_t position = range.position; position < range.end();) {
    const std::uint64_t length =
        std::min<std::uint64_t>(storage::kBlockBytes, range.end() - position);
    TRY_ASSIGN(bytes, scan({.position = position, .bytes = length}));
    if (!is_all_zeros(bytes)) TRY(plain_.add(position, bytes));
    TRY(spill_body());
    position += length;
  }
  return {};
}

// ---------------------------------------------------------------- blocks

Result<void> FileWriter::write_blocks() {
  for (const auto& [key, shard] : shards_) {
    for (const FileRange& frame : shard.frames) {
      TRY_ASSIGN(batch, read_batch(frame));
      TRY(builder_.add(builder_.open_batch(std::move(batch))));
      TRY(spill_body());
    }
  }
  return {};
}

Result<Entry> FileWriter::read_batch(FileRange range) {
  TRY_ASSIGN(bytes, read_range(segment_, range));
  const auto frame = storage::decode_frame(bytes.bytes(), layout_.segment, range.position);
  if (!frame) return invalid_frame(range.position);
  const auto* const entry = std::get_if<EntryHeader>(&frame->body);
  if (entry == nullptr || frame->bytes != range.bytes) return invalid_frame(range.position);
  Entry batch{.header = *entry, .payload = bytes.slice(frame->payload_at(), entry->payload_bytes)};
  if (!storage::payload_intact(*entry, batch.payload.bytes())) return invalid_frame(range.position);
  return batch;
}

}  // namespace

// A block gets a third of the memory, and the keys of the filter half.
ColumnWriterOptions options_within(std::size_t memory_bytes) {
  ColumnWriterOptions options;
  const auto lower = [](std::size_t& limit, std::size_t to) { limit = std::min(limit, to); };
  lower(options.block_bytes, memory_bytes / 3 / kBlockMemoryFactor);
  lower(options.batch_bytes_max, memory_bytes / kBlockMemoryFactor);
  lower(options.filter_keys_max, memory_bytes / 2 / sizeof(std::uint64_t));
  lower(options.dictionary.shapes_bytes_max, memory_bytes / 16);
  lower(options.dictionary.templates_bytes_max, memory_bytes / 16);
  return options;
}

Result<std::uint64_t> write_column_file(const storage::File& segment, const SegmentLayout& layout,
                                        const ColumnWriterOptions& options, storage::File& out) {
  return FileWriter(segment, layout, options, out).write();
}

}  // namespace lignum::columns
