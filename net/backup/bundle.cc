#include "net/backup/bundle.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/proto/backup.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"

namespace lignum::net {

namespace {

constexpr std::uint32_t kMagic = 0x424E474C;  // "LGNB"
constexpr std::uint32_t kVersion = 1;
constexpr std::size_t kHeaderBytes = 12;
constexpr std::size_t kChunkHeaderBytes = 12;
constexpr std::size_t kEndBytes = 8;
// Maximum length of a chunk or the index, so that a corrupt length cannot exhaust memory.
constexpr std::size_t kChunkBytesMax = std::size_t{256} << 20;

std::unexpected<Error> corrupt_bundle(std::string_view what) {
  return fail(Errc::kCorrupt, fmt::format("corrupt bundle: {}", what));
}

struct Chunk {
  std::vector<std::byte> bytes;
  std::size_t end = 0;
};

Result<Chunk> read_chunk(Bytes bundle, std::size_t at) {
  if (bundle.size() - at < kChunkHeaderBytes) return corrupt_bundle("truncated chunk");
  const auto length = load_le<std::uint32_t>(bundle, at);
  const auto stored = load_le<std::uint32_t>(bundle, at + 4);
  const auto crc = load_le<std::uint32_t>(bundle, at + 8);
  at += kChunkHeaderBytes;
  if (stored > bundle.size() - at || stored > length || length > kChunkBytesMax) {
    return corrupt_bundle("invalid chunk length");
  }
  const Bytes bytes = bundle.subspan(at, stored);
  if (crc32c(bytes) != crc) return corrupt_bundle("chunk checksum mismatch");
  Chunk chunk{.bytes = {}, .end = at + stored};
  if (stored == length) {
    chunk.bytes.assign(bytes.begin(), bytes.end());
    return chunk;
  }
  TRY_ASSIGN(decompressed, decompress(Codec::kZstd, bytes, length));
  if (decompressed.size() != length) return corrupt_bundle("decompressed chunk length mismatch");
  chunk.bytes = std::move(decompressed);
  return chunk;
}

// Adds the headers of one shard's batches.
Result<void> read_headers(const schema::BundleBatches& batches, std::vector<Entry>& out) {
  const int count = batches.records_size();
  const bool complete =
      batches.offset_steps_size() == count && batches.append_steps_size() == count &&
      batches.level_masks_size() == count && batches.event_min_ms_size() == count &&
      batches.event_max_ms_size() == count && batches.bytes_size() == count &&
      batches.crcs_size() == count;
  if (!complete) return corrupt_bundle("incomplete index");
  std::uint64_t offset = 0;
  std::uint64_t append_time = 0;
  for (int i = 0; i < count; ++i) {
    offset += batches.offset_steps(i);
    append_time += batches.append_steps(i);
    Entry entry;
    entry.header.kind = EntryKind::kBatch;
    entry.header.shard = {.stream = StreamId(batches.stream()),
                          .shard = ShardNumber(batches.shard())};
    entry.header.base_offset = Offset(offset);
    entry.header.record_count = batches.records(i);
    entry.header.append_time = wall_time(static_cast<std::int64_t>(append_time));
    entry.header.level_mask = batches.level_masks(i);
    entry.header.event_time_min = batches.event_min_ms(i);
    entry.header.event_time_max = batches.event_max_ms(i);
    entry.header.payload_bytes = batches.bytes(i);
    entry.header.payload_crc = batches.crcs(i);
    offset += batches.records(i);
    out.push_back(std::move(entry));
  }
  return {};
}

Result<std::vector<Entry>> read_index(Bytes bytes) {
  schema::BundleIndex index;
  if (!parse_proto(index, bytes)) {
    return corrupt_bundle("cannot decode the index");
  }
  std::vector<Entry> entries;
  for (const schema::BundleBatches& batches : index.shards()) TRY(read_headers(batches, entries));
  std::ranges::sort(entries, {}, [](const Entry& entry) { return entry.header.append_time; });
  return entries;
}

}  // namespace

void record_batch_range(BundleShards& shards, const EntryHeader& batch) {
  const auto [at, is_new] = shards.try_emplace(batch.shard);
  schema::BundleShard& shard = at->second;
  if (is_new) {
    shard.set_stream(batch.shard.stream.value());
    shard.set_shard(batch.shard.shard.value());
  }
  // A gap between two batches means that everything before it was deleted.
  if (is_new || shard.end() != batch.base_offset.value()) {
    shard.set_first(batch.base_offset.value());
  }
  shard.set_end((batch.base_offset + batch.record_count).value());
  shard.set_bytes(shard.bytes() + batch.payload_bytes);
  shard.set_last_append_us(to_micros(batch.append_time));
}

BundleWriter::BundleWriter(GroupId group) : out_(kHeaderBytes) {
  store_le<std::uint32_t>(out_, 0, kMagic);
  store_le<std::uint32_t>(out_, 4, kVersion);
  store_le<std::uint32_t>(out_, 8, group.value());
}

Result<void> BundleWriter::add(const Entry& batch) {
  const EntryHeader& header = batch.header;
  CHECK(header.kind == EntryKind::kBatch);
  CHECK(header.append_time > last_append_);
  last_append_ = header.append_time;
  record_batch_range(shards_, header);
  Column& column = columns_[header.shard];
  schema::BundleBatches& batches = column.batches;
  batches.add_offset_steps(header.base_offset.value() - column.end.value());
  batches.add_records(header.record_count);
  batches.add_append_steps(
      static_cast<std::uint64_t>(to_micros(header.append_time - column.last_append)));
  batches.add_level_masks(header.level_mask);
  batches.add_event_min_ms(header.event_time_min);
  batches.add_event_max_ms(header.event_time_max);
  batches.add_bytes(header.payload_bytes);
  batches.add_crcs(header.payload_crc);
  column.end = header.base_offset + header.record_count;
  column.last_append = header.append_time;
  const Bytes payload = batch.payload.bytes();
  chunk_.insert(chunk_.end(), payload.begin(), payload.end());
  bytes_ += payload.size();
  if (chunk_.size() < kBundleChunkBytes) return {};
  TRY(put_chunk(chunk_));
  chunk_.clear();
  return {};
}

Result<void> BundleWriter::put_chunk(Bytes bytes) {
  TRY_ASSIGN(compressed, compress_fast(bytes));
  const Bytes stored = compressed.size() < bytes.size() ? Bytes(compressed) : bytes;
  const std::size_t at = out_.size();
  out_.resize(at + kChunkHeaderBytes);
  store_le<std::uint32_t>(out_, at, static_cast<std::uint32_t>(bytes.size()));
  store_le<std::uint32_t>(out_, at + 4, static_cast<std::uint32_t>(stored.size()));
  store_le<std::uint32_t>(out_, at + 8, crc32c(stored));
  out_.insert(out_.end(), stored.begin(), stored.end());
  return {};
}

Result<std::vector<std::byte>> BundleWriter::finish() {
  if (!chunk_.empty()) TRY(put_chunk(chunk_));
  schema::BundleIndex index;
  for (auto& [key, column] : columns_) {
    column.batches.set_stream(key.stream.value());
    column.batches.set_shard(key.shard.value());
    *index.add_shards() = std::move(column.batches);
  }
  const std::size_t index_at = out_.size();
  const std::string bytes = index.SerializeAsString();
  TRY(put_chunk(std::as_bytes(std::span(bytes))));
  out_.resize(out_.size() + kEndBytes);
  store_le<std::uint64_t>(out_, out_.size() - kEndBytes, index_at);
  return std::move(out_);
}

Result<std::vector<Entry>> read_bundle(GroupId group, Bytes bundle) {
  if (bundle.size() < kHeaderBytes + kEndBytes || load_le<std::uint32_t>(bundle, 0) != kMagic) {
    return corrupt_bundle("invalid header");
  }
  if (load_le<std::uint32_t>(bundle, 4) != kVersion) {
    return fail(Errc::kUnsupported,
                "the bundle was written by a newer version of Lignum; upgrade to read it");
  }
  if (load_le<std::uint32_t>(bundle, 8) != group.value())
    return corrupt_bundle("it belongs to another group");
  const Bytes body = bundle.first(bundle.size() - kEndBytes);
  const auto index_at = load_le<std::uint64_t>(bundle, body.size());
  if (index_at < kHeaderBytes || index_at > body.size()) return corrupt_bundle("missing index");
  TRY_ASSIGN(index, read_chunk(body, index_at));
  if (index.end != body.size()) return corrupt_bundle("trailing data after the index");
  TRY_ASSIGN(entries, read_index(index.bytes));
  std::size_t at = kHeaderBytes;
  Payload chunk;
  std::size_t used = 0;
  WallTime last_append;
  for (Entry& entry : entries) {
    EntryHeader& header = entry.header;
    if (used == chunk.size()) {
      if (at >= index_at) return corrupt_bundle("batches are missing");
      TRY_ASSIGN(next, read_chunk(body.first(index_at), at));
      at = next.end;
      chunk = Payload(std::move(next.bytes));
      used = 0;
    }
    if (header.payload_bytes > chunk.size() - used || header.append_time <= last_append) {
      return corrupt_bundle("its index does not match its batches");
    }
    last_append = header.append_time;
    entry.payload = chunk.slice(used, header.payload_bytes);
    used += header.payload_bytes;
    if (crc32c(entry.payload.bytes()) != header.payload_crc) {
      return corrupt_bundle("batch checksum mismatch");
    }
  }
  if (used != chunk.size() || at != index_at)
    return corrupt_bundle("it contains data that is not in its index");
  return entries;
}

}  // namespace lignum::net
