#pragma once

// Reads a block (block_header.h) of a column file: single columns for searches, and whole records
// and batches for everything else.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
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
  // The same, if the block has BlockHeader::message_sizes.
  [[nodiscard]] Result<std::span<const std::uint32_t>> message_sizes();

  // The chunks are numbered as in BlockHeader::chunks. Returns null if the block has no values in
  // the column.
  [[nodiscard]] ChunkReader* find_chunk(std::uint16_t column) {
    return chunk_numbers_[column] == kNoChunk ? nullptr : &chunks_[chunk_numbers_[column]];
  }
  [[nodiscard]] std::span<ChunkReader> chunks() { return chunks_; }

  // Reads all columns with one call instead of two for each, unless they are large. It pays before
  // record(). Further calls do nothing.
  [[nodiscard]] Result<void> prefetch();
  // Rebuilds a record, except for its offset. The result is valid until the next call. The cost
  // grows with the distance from the row of the previous call.
  [[nodiscard]] Result<const RecordView*> record(std::size_t row);
  // The same for only one text, which needs no other columns: the message if `object` is empty, and
  // otherwise the split field of that name.
  [[nodiscard]] Result<std::string_view> object_text(std::size_t row, std::string_view object);
  // The same with only some of its values, in any order of rows. `value_of` returns the number of a
  // slot's value in its chunk, whose size must be set, or nothing for kOmittedValue in its place.
  using ValueOf = FunctionRef<std::optional<std::size_t>(const Slot&)>;
  [[nodiscard]] Result<std::string_view> partial_text(std::size_t row, std::string_view object,
                                                      ValueOf value_of);
  // Valid JSON does not contain this byte.
  static constexpr char kOmittedValue = '\x01';
  // Returns the batch as it was in the segment, by its index in BlockHeader::batches.
  [[nodiscard]] Result<std::vector<std::byte>> batch(std::size_t number);

 private:
  static constexpr std::uint16_t kNoChunk = std::numeric_limits<std::uint16_t>::max();

  BlockReader(const PartSource& source, const Dictionary& dictionary, BlockHeader header);

  [[nodiscard]] Result<void> index_chunks();
  // Prepares the rebuilding of rows. It visits all slots of all shapes, which a search of a few
  // columns must not pay for.
  [[nodiscard]] Result<void> index_values();
  // Sets text_ and slot_ends_ from the slots for which `is_wanted` is true.
  template <class IsWanted>
  [[nodiscard]] Result<void> rebuild(std::size_t row, const IsWanted& is_wanted);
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
  std::vector<std::uint32_t> message_sizes_;
  std::vector<std::byte> plain_;
  // By batch. Set together with plain_.
  std::vector<std::uint32_t> plain_starts_;

  // By slot: an index into next_values_, whose last element stands for all slots without a chunk.
  // Both are empty before index_values().
  std::vector<std::uint16_t> slot_chunks_;
  // The number of each chunk's values in the rows before next_row_.
  std::size_t next_row_ = 0;
  std::vector<std::size_t> next_values_;
  // The last record: its slots back to back, and where its key and each header end. Only
  // text_bytes_ of the buffer are used.
  struct SlotEnd {
    const Slot* slot = nullptr;
    std::size_t end = 0;
  };
  std::string text_;
  std::size_t text_bytes_ = 0;
  std::vector<SlotEnd> slot_ends_;
  std::vector<HeaderView> headers_;
  RecordView record_;
  bool is_prefetched_ = false;
};

}  // namespace lignum::columns
