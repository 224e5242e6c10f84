#pragma once

// The header of a block. A block holds about 2 MiB of record batches, sorted by shard and offset,
// like a row group in Parquet. Its records are called rows. A column chunk is the share of one
// column (dictionary.h) in one block.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"

namespace lignum::columns {

// Limits of the format. A record takes at least 7 bytes, so any one batch of 8 MiB fits.
inline constexpr std::size_t kBlockBatchesMax = std::size_t{1} << 16;
inline constexpr std::size_t kBlockRowsMax = std::size_t{1} << 21;

// A batch in a block, and those fields of its header that do not follow from its records.
struct BlockBatch {
  ShardKey shard;
  Offset base;
  WallTime append_time{};
  // The number of its records, or 0 if they are not in the columns.
  std::uint32_t rows = 0;
  // The sum of `rows` over all earlier batches of the block. Not stored.
  std::uint32_t first_row = 0;
  // The batch's "max timestamp", minus the highest timestamp of its records.
  std::uint64_t max_timestamp_excess = 0;
  std::int64_t producer_id = 0;
  std::int16_t producer_epoch = 0;
  std::int32_t base_sequence = 0;
  // If not 0, the batch is stored plain, because it cannot be rebuilt from the columns. This is its
  // size in BlockHeader::plain.
  std::uint32_t plain_bytes = 0;
};

struct ChunkLocation {
  std::uint16_t column = 0;
  // kind_bit() of each of its variable lists.
  std::uint8_t variable_kinds = 0;
  // The template code of each value.
  PartLocation codes;
  // The variable lists.
  PartLocation variables;
};

[[nodiscard]] constexpr std::uint8_t kind_bit(VariableKind kind) {
  return static_cast<std::uint8_t>(1U << static_cast<unsigned>(kind));
}

struct BlockHeader {
  // In strictly ascending order of shard and base offset.
  std::vector<BlockBatch> batches;
  // The shapes that occur, as indexes into Dictionary::shapes.
  std::vector<std::uint32_t> shapes;
  // In strictly ascending order of columns.
  std::vector<ChunkLocation> chunks;
  // For each row, an index into `shapes`.
  PartLocation row_shapes;
  // For each row, its event time.
  PartLocation row_times;
  // The plain batches, back to back.
  PartLocation plain;
  // Since version 2, and only if a message is split: for each row, the size of its message.
  PartLocation message_sizes;

  [[nodiscard]] std::size_t rows() const {
    return batches.empty() ? 0 : batches.back().first_row + batches.back().rows;
  }
  // Returns the index of the first batch that is not before this position, or batches.size().
  [[nodiscard]] std::size_t lower_bound(ShardKey shard, Offset base) const;
};

[[nodiscard]] PartEncoder encode_block_header(const BlockHeader& header);
// Fails with kCorrupt if a limit or an order above is violated. Does not check the references to
// the dictionary.
[[nodiscard]] Result<BlockHeader> decode_block_header(Bytes bytes);

}  // namespace lignum::columns
