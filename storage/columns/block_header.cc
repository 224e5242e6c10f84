#include "storage/columns/block_header.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/part_codec.h"

namespace lignum::columns {

namespace {

// The fields of the table of batches. The offset and the sequence number are stored as differences
// from the end of the previous batch.
enum BatchField : std::uint8_t {
  kBatchStream,
  kBatchShard,
  kBatchOffset,
  kBatchAppendTime,
  kBatchRows,
  kBatchMaxTimestamp,
  kBatchProducer,
  kBatchEpoch,
  kBatchSequence,
  kBatchPlainBytes,
  kBatchFields,
};

std::pair<ShardKey, Offset> sort_key(const BlockBatch& batch) { return {batch.shard, batch.base}; }

std::uint32_t expected_sequence(const BlockBatch& previous) {
  const auto sequence = static_cast<std::uint32_t>(previous.base_sequence);
  return previous.base_sequence < 0 ? sequence : sequence + previous.rows;
}

void encode_batches(std::span<const BlockBatch> batches, PartEncoder& out) {
  IntegerTable table(kBatchFields);
  BlockBatch previous;
  for (const BlockBatch& batch : batches) {
    table.add(kBatchStream, batch.shard.stream.value());
    table.add(kBatchShard, batch.shard.shard.value());
    table.add(kBatchOffset, batch.base.value() - (previous.base + previous.rows).value());
    table.add(kBatchAppendTime, static_cast<std::uint64_t>(to_micros(batch.append_time)));
    table.add(kBatchRows, batch.rows);
    table.add(kBatchMaxTimestamp, batch.max_timestamp_excess);
    table.add(kBatchProducer, static_cast<std::uint64_t>(batch.producer_id));
    table.add(kBatchEpoch, static_cast<std::uint16_t>(batch.producer_epoch));
    table.add(kBatchSequence,
              static_cast<std::uint32_t>(batch.base_sequence) - expected_sequence(previous));
    table.add(kBatchPlainBytes, batch.plain_bytes);
    previous = batch;
  }
  table.encode(out);
}

std::vector<BlockBatch> decode_batches(PartDecoder& in) {
  IntegerTable table(kBatchFields);
  table.decode(in, kBlockBatchesMax);
  std::vector<BlockBatch> batches;
  batches.reserve(table.size(kBatchStream));
  BlockBatch previous;
  for (std::size_t left = table.size(kBatchStream); left > 0 && in.ok(); --left) {
    const BlockBatch batch{
        .shard = {.stream = StreamId(table.take(kBatchStream)),
                  .shard = ShardNumber(static_cast<std::uint32_t>(table.take(kBatchShard)))},
        .base = previous.base + previous.rows + table.take(kBatchOffset),
        .append_time = wall_time(static_cast<std::int64_t>(table.take(kBatchAppendTime))),
        .rows = static_cast<std::uint32_t>(table.take(kBatchRows)),
        .first_row = previous.first_row + previous.rows,
        .max_timestamp_excess = table.take(kBatchMaxTimestamp),
        .producer_id = static_cast<std::int64_t>(table.take(kBatchProducer)),
        .producer_epoch = static_cast<std::int16_t>(table.take(kBatchEpoch)),
        .base_sequence =
            static_cast<std::int32_t>(expected_sequence(previous) + table.take(kBatchSequence)),
        .plain_bytes = static_cast<std::uint32_t>(table.take(kBatchPlainBytes))};
    in.require(batch.rows <= kBlockRowsMax - batch.first_row &&
               (batches.empty() || sort_key(previous) < sort_key(batch)));
    previous = batches.emplace_back(batch);
  }
  in.require(table.exhausted());
  return batches;
}

}  // namespace

std::size_t BlockHeader::lower_bound(ShardKey shard, Offset base) const {
  const auto found = std::ranges::lower_bound(batches, std::pair(shard, base), {}, sort_key);
  return static_cast<std::size_t>(found - batches.begin());
}

PartEncoder encode_block_header(const BlockHeader& header) {
  PartEncoder out;
  encode_batches(header.batches, out);
  out.number(header.shapes.size());
  for (const std::uint32_t shape : header.shapes) out.number(shape);
  out.number(header.chunks.size());
  for (const ChunkLocation& chunk : header.chunks) {
    out.number(chunk.column);
    out.number(chunk.variable_kinds);
    out.location(chunk.codes);
    out.location(chunk.variables);
  }
  out.location(header.row_shapes);
  out.location(header.row_times);
  out.location(header.plain);
  if (header.message_sizes.bytes != 0) out.location(header.message_sizes);
  return out;
}

Result<BlockHeader> decode_block_header(Bytes bytes) {
  PartDecoder in(bytes);
  BlockHeader header;
  header.batches = decode_batches(in);
  header.shapes.resize(in.count(kBlockRowsMax));
  for (std::uint32_t& shape : header.shapes) shape = in.bounded<std::uint32_t>();
  const std::size_t chunks = in.count(kColumnsMax);
  header.chunks.reserve(chunks);
  for (std::size_t left = chunks; left > 0; --left) {
    const ChunkLocation chunk{.column = in.bounded<std::uint16_t>(),
                              .variable_kinds = in.bounded<std::uint8_t>(),
                              .codes = in.location(),
                              .variables = in.location()};
    in.require(header.chunks.empty() || header.chunks.back().column < chunk.column);
    header.chunks.push_back(chunk);
  }
  header.row_shapes = in.location();
  header.row_times = in.location();
  header.plain = in.location();
  if (!in.at_end()) header.message_sizes = in.location();
  std::uint64_t plain_bytes = 0;
  for (const BlockBatch& batch : header.batches) plain_bytes += batch.plain_bytes;
  in.require(plain_bytes == header.plain.bytes);
  TRY(in.finish("block header"));
  return header;
}

}  // namespace lignum::columns
