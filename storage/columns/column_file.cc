#include "storage/columns/column_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/base/yield_point.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/plain_chunk.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

// The limit for reading ahead of a batch that does not continue an earlier read.
constexpr std::size_t kRandomReadAheadBytes = std::size_t{128} << 10;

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

Result<FramePagePtr> ColumnFile::load_page(std::size_t page) const {
  ColumnCache* const cache = reader_->cache();
  if (cache != nullptr) {
    if (auto cached = cache->find_page(reader_->header(), page)) return cached;
  }
  TRY_ASSIGN(decoded, empty_if_corrupt(reader_->read_frame_page(page)));
  auto frames = std::make_shared<const std::vector<StoredFrame>>(std::move(decoded));
  // A repaired file has the same key, so a corrupt page must not be remembered.
  if (cache != nullptr && !frames->empty()) cache->insert_page(reader_->header(), page, frames);
  return frames;
}

Result<void> ColumnFile::read_frames(const Request& request) const {
  const std::span<const SegmentPart> pages = reader_->head().frame_pages;
  for (std::size_t page = first_part_after(pages, request.position);
       page < pages.size() && pages[page].range.position < request.end(); ++page) {
    if (page_.number != page) {
      TRY_ASSIGN(frames, load_page(page));
      page_ = {.number = page, .frames = std::move(frames)};
    }
    auto frame =
        std::ranges::upper_bound(*page_.frames, request.position, {},
                                 [](const StoredFrame& each) { return each.range().end(); });
    for (; frame != page_.frames->end() && frame->range().position < request.end(); ++frame) {
      TRY(read_frame(*frame, request));
    }
  }
  return {};
}

Result<void> ColumnFile::read_frame(const StoredFrame& stored, const Request& request) const {
  const FileRange range = stored.range();
  yield_point(range.bytes);
  Bytes payload;
  // A read that ends within the frame's header does not need the block.
  if (stored.in_block && range.position + stored.frame.payload_at() < request.end()) {
    TRY_ASSIGN(batch, payload_of(stored));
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

Result<Bytes> ColumnFile::payload_of(const StoredFrame& stored) const {
  const auto& entry = std::get<EntryHeader>(stored.frame.body);
  const std::span<const Run> runs = reader_->head().runs_of(entry.shard, entry.base_offset);
  if (runs.empty()) return Bytes();
  const BatchKey key{.block = runs.front().block, .shard = entry.shard, .base = entry.base_offset};
  ColumnCache* const cache = reader_->cache();
  if (!recent_) {
    if (cache != nullptr)
      window_bytes_ = std::min(window_bytes_, cache->begin_read(reader_->header()));
    recent_ = std::make_unique<ColumnCache>(2 * window_bytes_);
  }
  if (!current_ || current_->find(key) == nullptr) current_ = recent_->find(reader_->header(), key);
  if (!current_) {
    if (cache != nullptr) current_ = cache->find(reader_->header(), key);
    if (!current_) {
      TRY_ASSIGN(rebuilt, empty_if_corrupt(rebuild(key, stored)));
      if (!rebuilt) return Bytes();
      current_ = std::move(rebuilt);
    }
    recent_->insert(reader_->header(), current_);
  }
  const Bytes payload = current_->find(key)->payload;
  return payload.size() == entry.payload_bytes ? payload : Bytes();
}

Result<std::shared_ptr<const RebuiltBatches>> ColumnFile::rebuild(const BatchKey& wanted,
                                                                  const StoredFrame& stored) const {
  if (!block_ || block_number_ != wanted.block) {
    block_.reset();
    TRY_ASSIGN(opened, reader_->open_block(wanted.block));
    block_ = std::move(opened);
    block_number_ = wanted.block;
  }
  const std::vector<BlockBatch>& batches = block_->header().batches;
  const auto key_at = [&](std::size_t number) {
    return BatchKey{
        .block = wanted.block, .shard = batches[number].shard, .base = batches[number].base};
  };
  std::size_t first = block_->header().lower_bound(wanted.shard, wanted.base);
  if (first == batches.size() || key_at(first) != wanted) return nullptr;
  ColumnCache* const cache = reader_->cache();
  std::size_t end = batches.size();
  std::size_t bytes_max = std::numeric_limits<std::size_t>::max();
  if (wanted.shard != batches.back().shard) {
    // All shards of a block except its last one are small, so they are rebuilt together.
    first = 0;
    end = block_->header().lower_bound(batches.back().shard, Offset());
  } else {
    bool continues = false;
    // A forward read does not need the preceding batches any more.
    if (first != 0 && batches[first - 1].shard == wanted.shard) {
      continues = recent_->remove(reader_->header(), key_at(first - 1));
      if (cache != nullptr && cache->remove(reader_->header(), key_at(first - 1))) continues = true;
    }
    bytes_max = shard_bytes_ahead(stored);
    if (!continues) bytes_max = std::min(bytes_max, kRandomReadAheadBytes);
  }
  auto rebuilt = std::make_shared<RebuiltBatches>();
  bool intact = true;
  for (std::size_t next = first, bytes = 0; next < end && bytes <= bytes_max; ++next) {
    TRY_ASSIGN(payload, empty_if_corrupt(block_->batch(next)));
    payload.shrink_to_fit();
    intact = intact && !payload.empty();
    bytes += payload.size();
    rebuilt->batches.push_back({.key = key_at(next), .payload = std::move(payload)});
  }
  if (intact && cache != nullptr) cache->insert(reader_->header(), rebuilt);
  return rebuilt;
}

std::size_t ColumnFile::shard_bytes_ahead(const StoredFrame& stored) const {
  const ShardKey shard = std::get<EntryHeader>(stored.frame.body).shard;
  // The sample is the part of the window that lies in the frame's page. Near the end of the page,
  // it is extended backwards.
  const std::uint64_t end =
      std::min(stored.range().position + window_bytes_, page_.frames->back().range().end());
  std::uint64_t all_bytes = 1;
  std::uint64_t shard_bytes = 0;
  for (const StoredFrame& other : *page_.frames) {
    const FileRange range = other.range();
    if (range.position >= end || range.end() + window_bytes_ <= end) continue;
    const auto* const entry = std::get_if<EntryHeader>(&other.frame.body);
    all_bytes += range.bytes;
    if (entry != nullptr && entry->shard == shard) shard_bytes += entry->payload_bytes;
  }
  return window_bytes_ * shard_bytes / all_bytes;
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
                                const CopyableFunction<Result<void>()>& check_cancelled) {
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
