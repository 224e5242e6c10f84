#include "storage/columns/column_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/plain_chunk.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

// Turns corruption into an empty value. Other errors may be transient, and are passed on.
template <class T>
Result<T> empty_if_corrupt(Result<T> result) {
  if (!result && result.error().code() == Errc::kCorrupt) return T();
  return result;
}

// Returns the index of the first part that ends after `position`.
std::size_t first_part_after(std::span<const SegmentPart> parts, std::uint64_t position) {
  const auto found = std::ranges::upper_bound(
      parts, position, {}, [](const SegmentPart& part) { return part.range.end(); });
  return static_cast<std::size_t>(found - parts.begin());
}

}  // namespace

void ColumnFile::Request::fill(const Extent& extent) const {
  const std::uint64_t from = std::max(position, extent.position);
  const std::uint64_t to = std::min(end(), extent.end());
  if (from >= to) return;
  std::copy_n(&extent.bytes[from - extent.position], to - from, &out[from - position]);
}

Result<std::size_t> ColumnFile::read_at(std::uint64_t position, std::span<std::byte> out) const {
  const Head& head = reader_->head();
  if (position >= head.segment_bytes || out.empty()) return 0;
  const Request request{
      .position = position,
      .out = out.first(std::min<std::uint64_t>(out.size(), head.segment_bytes - position))};
  std::ranges::fill(request.out, std::byte{0});
  request.fill({.position = 0, .bytes = head.segment_header});
  const MutexLock lock(mutex_);
  TRY(read_frames(request));
  // The chunks come second, because they fill in the payloads that are not in blocks.
  TRY(read_plain_chunks(request));
  TRY(read_footer(request));
  return request.out.size();
}

// ---------------------------------------------------------------- frames

Result<void> ColumnFile::read_frames(const Request& request) const {
  const std::span<const SegmentPart> pages = reader_->head().frame_pages;
  for (std::size_t page = first_part_after(pages, request.position);
       page < pages.size() && pages[page].range.position < request.end(); ++page) {
    if (page_.number != page) {
      TRY_ASSIGN(frames, empty_if_corrupt(reader_->read_frame_page(page)));
      page_ = {.number = page, .frames = std::move(frames)};
    }
    auto frame =
        std::ranges::upper_bound(page_.frames, request.position, {},
                                 [](const StoredFrame& each) { return each.range().end(); });
    for (; frame != page_.frames.end() && frame->range().position < request.end(); ++frame) {
      TRY(read_frame(*frame, request));
    }
  }
  return {};
}

Result<void> ColumnFile::read_frame(const StoredFrame& stored, const Request& request) const {
  const FileRange range = stored.range();
  Bytes payload;
  // A read that ends within the frame's header does not need the block.
  if (stored.in_block && range.position + stored.frame.payload_at() < request.end()) {
    TRY_ASSIGN(batch, payload_of(std::get<EntryHeader>(stored.frame.body)));
    payload = batch;
  }
  if (range.position >= request.position && range.end() <= request.end()) {
    write_frame(stored.frame, payload,
                request.out.subspan(range.position - request.position, range.bytes));
    return {};
  }
  std::vector<std::byte> whole(range.bytes);
  write_frame(stored.frame, payload, whole);
  request.fill({.position = range.position, .bytes = whole});
  return {};
}

Result<Bytes> ColumnFile::payload_of(const EntryHeader& entry) const {
  const std::span<const Run> runs = reader_->head().runs_of(entry.shard, entry.base_offset);
  if (runs.empty()) return Bytes();
  const std::uint32_t number = runs.front().block;
  const auto cached = std::ranges::find(blocks_, number, &CachedBlock::number);
  if (cached != blocks_.end()) {
    blocks_.splice(blocks_.begin(), blocks_, cached);
  } else {
    // Append times ascend in the order of the log.
    std::size_t kept_bytes = 0;
    blocks_.remove_if([&](const CachedBlock& block) {
      if (!block.batches.empty() && block.last_append < entry.append_time) return true;
      kept_bytes += block.bytes;
      return kept_bytes > cache_bytes_max_;
    });
    TRY_ASSIGN(rebuilt, empty_if_corrupt(rebuild_block(number)));
    rebuilt.number = number;
    blocks_.push_front(std::move(rebuilt));
  }
  const CachedBlock& block = blocks_.front();
  const std::size_t batch = block.header.lower_bound(entry.shard, entry.base_offset);
  if (batch == block.batches.size() || block.batches[batch].size() != entry.payload_bytes) {
    return Bytes();
  }
  return block.batches[batch];
}

Result<ColumnFile::CachedBlock> ColumnFile::rebuild_block(std::uint32_t number) const {
  // The vector of a batch, and its BlockBatch.
  constexpr std::size_t kBatchOverheadBytes = 96;
  TRY_ASSIGN(reader, reader_->open_block(number));
  CachedBlock block{.header = {.batches = reader->header().batches},
                    .last_append = WallTime::min()};
  for (const BlockBatch& described : block.header.batches) {
    TRY_ASSIGN(batch, reader->batch(block.batches.size()));
    batch.shrink_to_fit();
    block.bytes += batch.size() + kBatchOverheadBytes;
    block.last_append = std::max(block.last_append, described.append_time);
    block.batches.push_back(std::move(batch));
  }
  return block;
}

// ---------------------------------------------------------------- other bytes

Result<void> ColumnFile::read_plain_chunks(const Request& request) const {
  const std::span<const SegmentPart> chunks = reader_->head().plain_chunks;
  for (std::size_t chunk = first_part_after(chunks, request.position);
       chunk < chunks.size() && chunks[chunk].range.position < request.end(); ++chunk) {
    if (chunk_.number != chunk) {
      TRY_ASSIGN(bytes, empty_if_corrupt(reader_->body().read(chunks[chunk].part)));
      chunk_.number = chunk;
      chunk_.bytes = std::move(bytes);
      chunk_.extents =
          decode_plain_chunk(chunk_.bytes, chunks[chunk].range).value_or(std::vector<Extent>());
    }
    auto extent = std::ranges::upper_bound(chunk_.extents, request.position, {}, &Extent::end);
    for (; extent != chunk_.extents.end() && extent->position < request.end(); ++extent) {
      request.fill(*extent);
    }
  }
  return {};
}

Result<void> ColumnFile::read_footer(const Request& request) const {
  const FileRange range = reader_->head().footer.range;
  if (range.end() <= request.position || range.position >= request.end()) return {};
  if (!footer_) {
    TRY_ASSIGN(footer, empty_if_corrupt(reader_->compute_footer()));
    footer_ = std::move(footer);
  }
  request.fill({.position = range.position, .bytes = *footer_});
  return {};
}

// ---------------------------------------------------------------- verification

Result<void> verify_column_file(const ColumnFile& file, const storage::File& segment,
                                const std::function<Result<void>()>& check_cancelled) {
  constexpr std::uint64_t kStepBytes = std::uint64_t{1} << 20;
  TRY_ASSIGN(corrupt_ranges, file.reader()->check());
  if (!corrupt_ranges.empty()) {
    return corrupt(fmt::format("checksum of bytes {} to {}", corrupt_ranges.front().position,
                               corrupt_ranges.front().end()));
  }
  TRY_ASSIGN(size, segment.size());
  if (file.size() != size) return corrupt("size of the segment");
  for (std::uint64_t at = 0; at < size; at += kStepBytes) {
    TRY(check_cancelled());
    const FileRange range{.position = at, .bytes = std::min(kStepBytes, size - at)};
    TRY_ASSIGN(expected, read_range(segment, range));
    TRY_ASSIGN(actual, read_range(file, range));
    if (text_of(expected.bytes()) != text_of(actual.bytes())) {
      return fail(Errc::kCorrupt,
                  fmt::format("the column file differs from the segment within bytes {} to {}",
                              range.position, range.end()));
    }
  }
  return {};
}

}  // namespace lignum::columns
