#include "storage/format/compacted_chunk.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <utility>
#include <vector>

#include <fmt/core.h>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/byte_order.h"
#include "storage/format/compression.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_codec.h"

namespace lignum {

namespace {

bool is_later_part(RecordCursor headers) {
  HeaderView header;
  while (!headers.at_end() && !parse_header(headers, header)) {
    if (header.key != "partial_ordinal" || !header.value) continue;
    if (header.value->size() != 1 || header.value->front() != std::byte{'1'}) return true;
  }
  return false;
}

// Calls `visit` with each record, its decoded fields and its bytes. `reader` must be at its first
// record.
Result<void> visit_raw_records(
    const BatchReader& reader,
    FunctionRef<void(const KeyedRecord&, const RecordFields&, Bytes)> visit) {
  const Offset base(static_cast<std::uint64_t>(reader.header().base_offset));
  RecordCursor records(reader.remaining());
  RecordFields fields;
  while (!records.at_end()) {
    const Bytes rest = records.remaining();
    if (const auto error = parse_record(records, fields)) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("a record of the batch at offset {}: {}", base.value(), *error));
    }
    visit({.offset = base + static_cast<std::uint64_t>(fields.offset_delta),
           .key = fields.key,
           .tombstone = fields.key && !fields.value,
           .placeholder = fields.placeholder,
           .continues_value = fields.value && is_later_part(fields.headers)},
          fields, rest.first(rest.size() - records.remaining().size()));
  }
  return {};
}

// `header` has no codec yet.
Result<std::vector<std::byte>> encode_compacted(BatchHeader header, Codec original, Bytes records) {
  // The bit lifts the limit on the compression ratio, which removing records can raise.
  if (records.size() > kBatchBytesMax) header.attributes |= kBatchErasedBit;
  TRY_ASSIGN(stored, recompress(original, records, kBatchRecordsBytesMax));
  if (!stored) {
    return fail(Errc::kTooLarge,
                fmt::format("the batch at offset {} exceeds {} bytes when it is compressed again",
                            header.base_offset, kBatchBytesMax));
  }
  if (records.size() <= stored->bytes.size()) return encode_batch(header, records);
  header.attributes |= static_cast<std::uint16_t>(stored->codec);
  return encode_batch(header, stored->bytes);
}

}  // namespace

Result<void> visit_keys(Bytes batch, FunctionRef<void(const KeyedRecord&)> visit) {
  TRY_ASSIGN(reader, BatchReader::open(batch));
  return visit_raw_records(reader, [&](const KeyedRecord& record, const RecordFields& /*fields*/,
                                       Bytes /*bytes*/) { visit(record); });
}

Result<CompactedBatch> compact_batch(const Entry& batch,
                                     FunctionRef<bool(const KeyedRecord&)> retains) {
  TRY_ASSIGN(reader, BatchReader::open(batch.payload.bytes()));
  BatchHeader header = reader.header();
  header.attributes = 0;
  header.record_count = 0;
  header.max_timestamp = std::numeric_limits<TimeMs>::min();
  CompactedBatch result;
  std::vector<std::byte> records;
  TRY(visit_raw_records(
      reader, [&](const KeyedRecord& record, const RecordFields& fields, Bytes bytes) {
        const bool stays = retains(record);
        if (!record.placeholder) ++(stays ? result.retained : result.removed);
        if (!stays) return;
        if (record.placeholder) header.attributes |= kBatchErasedBit;
        ++header.record_count;
        header.last_offset_delta = static_cast<std::int32_t>(fields.offset_delta);
        header.max_timestamp =
            std::max(header.max_timestamp, header.base_timestamp + fields.timestamp_delta);
        records.insert(records.end(), bytes.begin(), bytes.end());
      }));
  if (header.record_count == 0) return result;
  result.batch = batch;
  if (header.record_count == reader.header().record_count) return result;
  TRY_ASSIGN(bytes,
             encode_compacted(header, reader.header().codec().value_or(Codec::kNone), records));
  result.batch->header.payload_bytes = static_cast<std::uint32_t>(bytes.size());
  result.batch->payload = Payload(std::move(bytes));
  return result;
}

bool has_offset_gaps(const Entry& batch) {
  const auto header = parse_batch_header(batch.payload.bytes());
  return header && ((header->attributes & kBatchErasedBit) != 0 ||
                    std::cmp_less(header->record_count, batch.header.record_count));
}

bool is_compacted_chunk(Bytes payload) {
  const auto header = parse_batch_header(payload);
  return header && (header->attributes & kBatchChunkBit) != 0;
}

void ChunkBuilder::add(const Entry& batch, std::uint32_t records) {
  const EntryHeader& header = batch.header;
  const Offset end = header.base_offset + header.record_count;
  CHECK(end > end_);
  const Bytes bytes = batch.payload.bytes();
  if (body_.size() + kChunkPrefixBytes + bytes.size() > bytes_target_ ||
      end - from_ > kOffsetsMax) {
    flush();
  }
  while (end - from_ > kOffsetsMax) {
    complete_chunk(std::min(from_ + kOffsetsMax, header.base_offset));
  }
  const std::size_t at = body_.size();
  body_.resize(at + kChunkPrefixBytes);
  store_le<std::uint32_t>(body_, at, header.record_count);
  store_le<std::uint32_t>(body_, at + 4, header.level_mask);
  store_le<std::int64_t>(body_, at + 8, to_micros(header.append_time));
  store_le<std::int64_t>(body_, at + 16, header.event_time_min);
  store_le<std::int64_t>(body_, at + 24, header.event_time_max);
  body_.insert(body_.end(), bytes.begin(), bytes.end());
  records_ += records;
  end_ = end;
}

void ChunkBuilder::flush() {
  if (!body_.empty()) complete_chunk(end_);
}

std::vector<CompactedChunk> ChunkBuilder::take() { return std::exchange(complete_, {}); }

void ChunkBuilder::complete_chunk(Offset end) {
  CHECK(end > from_ && end - from_ <= kOffsetsMax);
  const auto offsets = static_cast<std::uint32_t>(end - from_);
  const BatchHeader header{.leader_epoch = -1,
                           .attributes = kBatchChunkBit,
                           .last_offset_delta = static_cast<std::int32_t>(offsets - 1),
                           .producer_id = -1,
                           .producer_epoch = -1,
                           .base_sequence = -1,
                           .record_count = static_cast<std::int32_t>(records_)};
  complete_.push_back({.from = from_, .offsets = offsets, .bytes = encode_batch(header, body_)});
  body_.clear();
  records_ = 0;
  from_ = end;
}

Result<void> unpack_chunk(const Payload& chunk, ShardKey shard, Offset from,
                          std::vector<Entry>& batches) {
  // A batch's length field follows its base offset, and counts the bytes after it.
  constexpr std::size_t kLengthAt = 8;
  constexpr std::size_t kLengthEnd = 12;
  const auto invalid = [] { return fail(Errc::kCorrupt, "invalid chunk in a compacted log"); };
  const Bytes bytes = chunk.bytes();
  if (!is_compacted_chunk(bytes)) return invalid();
  for (std::size_t at = kBatchHeaderBytes; at < bytes.size();) {
    if (bytes.size() - at < kChunkPrefixBytes + kBatchHeaderBytes) return invalid();
    const Bytes prefix = bytes.subspan(at, kChunkPrefixBytes);
    const std::size_t begin = at + kChunkPrefixBytes;
    const std::size_t size = kLengthEnd + load_be<std::uint32_t>(bytes, begin + kLengthAt);
    if (size > bytes.size() - begin) return invalid();
    at = begin + size;
    const auto header = parse_batch_header(bytes.subspan(begin, size));
    const auto offsets = load_le<std::uint32_t>(prefix, 0);
    if (!header || header->offset_count() < 1 || header->offset_count() > offsets) return invalid();
    const Offset base(static_cast<std::uint64_t>(header->base_offset));
    if (base + static_cast<std::uint64_t>(header->offset_count()) <= from) continue;
    batches.push_back({.header = {.kind = EntryKind::kBatch,
                                  .shard = shard,
                                  .base_offset = base,
                                  .record_count = offsets,
                                  .append_time = wall_time(load_le<std::int64_t>(prefix, 8)),
                                  .level_mask = load_le<std::uint32_t>(prefix, 4),
                                  .event_time_min = load_le<std::int64_t>(prefix, 16),
                                  .event_time_max = load_le<std::int64_t>(prefix, 24),
                                  .payload_bytes = static_cast<std::uint32_t>(size)},
                       .payload = chunk.slice(begin, size)});
  }
  return {};
}

}  // namespace lignum
