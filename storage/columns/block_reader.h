#pragma once

// Reads a block (block_header.h) of a column file: single columns for searches, and whole records
// and batches for everything else.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/variable_list.h"
#include "storage/format/record.h"

namespace lignum::columns {

// Limit for the memory of one BlockReader, and for the size of what it rebuilds. Only a batch of
// 8 MiB made of one-byte variables comes close; a typical block of 2 MiB counts as 5 MiB.
inline constexpr std::size_t kBlockMemoryBytesMax = std::size_t{256} << 20;

// Loads each part on first use. Methods fail as PartSource::read(), and with kCorrupt if the block
// is invalid. Not thread-safe.
class BlockReader {
 public:
  // Reads only the block's header. `source` and `dictionary` must outlive the reader.
  [[nodiscard]] static Result<std::unique_ptr<BlockReader>> open(const PartSource& source,
                                                                 const Dictionary& dictionary,
                                                                 const PartLocation& header);
  BlockReader(const BlockReader&) = delete;
  BlockReader& operator=(const BlockReader&) = delete;

  [[nodiscard]] const BlockHeader& header() const { return header_; }
  // Returns a shape by its index in BlockHeader::shapes.
  [[nodiscard]] const Shape& shape(std::size_t number) const {
    return context_.dictionary.shapes[header_.shapes[number]];
  }
  // The bytes that were read, decoded or made available for rebuilding so far.
  [[nodiscard]] std::size_t decoded_bytes() const { return context_.budget.used(); }
  // The size of the parts that were read so far, after decompression.
  [[nodiscard]] std::uint64_t decompressed_bytes() const { return context_.decompressed_bytes; }
  // Counts decoded_bytes(). A method for which it has no room fails with its error.
  [[nodiscard]] DecodeBudget& budget() { return context_.budget; }

  // These return one element for each row, and stay valid as long as the reader. A shape is an
  // index into BlockHeader::shapes.
  [[nodiscard]] Result<std::span<const std::uint32_t>> row_shapes();
  [[nodiscard]] Result<std::span<const TimeMs>> row_times();

  // The chunks are numbered as in BlockHeader::chunks. Each slot of a shape of this block that has
  // a column has a chunk.
  [[nodiscard]] std::size_t chunk_of(const Slot& slot) const { return chunk_numbers_[slot.column]; }
  [[nodiscard]] ChunkReader& chunk(std::size_t number) { return chunks_[number]; }

  // Reads all columns with one call instead of two for each, unless they are large. It pays before
  // record(). Further calls do nothing.
  [[nodiscard]] Result<void> prefetch();
  // Rebuilds a record, except for its offset. The result is valid until the next call. The cost
  // grows with the distance from the row of the previous call.
  [[nodiscard]] Result<const RecordView*> record(std::size_t row);
  // The same for only the message, which needs no other columns.
  [[nodiscard]] Result<std::string_view> message(std::size_t row);
  // Returns the batch as it was in the segment, by its index in BlockHeader::batches.
  [[nodiscard]] Result<std::vector<std::byte>> batch(std::size_t number);

 private:
  BlockReader(const PartSource& source, const Dictionary& dictionary, BlockHeader header);

  [[nodiscard]] Result<void> index_chunks();
  enum class Slots : std::uint8_t { kAll, kMessage };
  // Sets text_ and slot_ends_.
  [[nodiscard]] Result<void> rebuild(std::size_t row, Slots slots);
  [[nodiscard]] Result<void> append_value(ChunkReader& chunk, std::size_t value);
  void append(std::string_view text);
  // Returns the end of the text, where `bytes` more can be written.
  [[nodiscard]] char* room_for(std::size_t bytes);
  void seek(std::size_t row);
  void fill_record(const Shape& shape);
  [[nodiscard]] Result<std::vector<std::byte>> plain_batch(std::size_t number);

  ChunkReader::Context context_;
  const BlockHeader header_;
  std::vector<ChunkReader> chunks_;
  // By column.
  std::vector<std::uint16_t> chunk_numbers_;
  std::vector<std::uint32_t> row_shapes_;
  std::vector<TimeMs> row_times_;
  std::vector<std::byte> plain_;
  // By batch. Set together with plain_.
  std::vector<std::uint32_t> plain_starts_;

  // The number of each chunk's values in the rows before next_row_.
  std::size_t next_row_ = 0;
  std::vector<std::size_t> next_values_;
  // The last record: its slots back to back, and where each of them ends. Only text_bytes_ of
  // the buffer are used.
  std::string text_;
  std::size_t text_bytes_ = 0;
  std::vector<std::size_t> slot_ends_;
  std::vector<HeaderView> headers_;
  RecordView record_;
  bool is_prefetched_ = false;
};

}  // namespace lignum::columns
