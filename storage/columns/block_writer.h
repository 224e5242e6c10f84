#pragma once

// Writes one block (block_header.h) of a column file, reads it back, and compares every batch with
// the original.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/file_head.h"
#include "storage/columns/key_extractor.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::columns {

// What can be rebuilt from a column file.
enum class FileContent : std::uint8_t {
  kSegment,            // every byte of the segment
  kUnverifiedSegment,  // the same, if the caller finds so (ColumnWriterOptions::caller_verifies)
  kRecords,            // only the records in the columns; no batch is stored plain
};

// A batch that is about to be added to a block.
struct InputBatch {
  EntryHeader header;
  Payload payload;
  // At its first record. Empty if the records are not to be stored in the columns.
  std::optional<BatchReader> reader;

  // What it adds to the size of a block: its uncompressed records, or its payload if that is more.
  [[nodiscard]] std::size_t bytes() const;
};

struct WrittenBlock {
  PartLocation header;
  // Run::block is not set.
  std::vector<Run> runs;
  // One for each run.
  std::vector<RunCounts> counts;
  RecordKeys keys;
  // If false, `keys` is empty, and every search must read the block.
  bool has_keys = true;
};

// Holds all its batches in memory until finish(). Not thread-safe.
class BlockWriter {
 public:
  // The arguments must outlive the writer.
  BlockWriter(DictionaryBuilder& dictionary, const KeyExtractor& extractor, RegionWriter& region,
              FileContent content)
      : dictionary_(dictionary), extractor_(extractor), region_(region), content_(content) {}

  // Adds a batch, which must have records, and follow the previous one in the order of shards and
  // offsets. If its records cannot be decoded, or one needs a shape for which the dictionary has no
  // room, the batch is stored plain and is not searchable.
  void add(InputBatch batch);
  [[nodiscard]] std::size_t batches() const { return inputs_.size(); }
  // The sum of InputBatch::bytes().
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

  // Appends the block to the region. A batch whose bytes are not rebuilt exactly, such as one that
  // is compressed or has padded varints, is also stored plain. Called once.
  //
  // Fails as RegionWriter::append(), and with kInternal if a record differs when it is read back.
  [[nodiscard]] Result<WrittenBlock> finish();

 private:
  // Appends the batch's records to the rows. Returns false, and changes no row, if it cannot.
  [[nodiscard]] bool add_rows(InputBatch& batch);
  void extend_runs(const InputBatch& input, const BlockBatch& batch);
  [[nodiscard]] Result<void> write_rows();
  [[nodiscard]] Result<void> write_chunks();
  [[nodiscard]] Result<void> add_keys_of_records(std::span<const std::size_t> rows);
  // These three return the location of the block's header.
  [[nodiscard]] Result<PartLocation> write_plain_and_header();
  [[nodiscard]] Result<PartLocation> write_verified_header();
  [[nodiscard]] Result<PartLocation> write_header_of_records();
  [[nodiscard]] std::unexpected<Error> read_back_error() const;
  [[nodiscard]] bool has_same_records(std::size_t batch, BlockReader& reader) const;
  void count_runs();

  DictionaryBuilder& dictionary_;
  const KeyExtractor& extractor_;
  RegionWriter& region_;
  const FileContent content_;
  // They own the bytes that values_ points to.
  std::deque<InputBatch> inputs_;
  std::size_t bytes_ = 0;
  // True if a batch is stored plain, or will probably have to be.
  bool has_unusual_batch_ = false;
  BlockHeader header_;
  WrittenBlock written_;
  // For each row, an index into Dictionary::shapes, the event time, and the size of the message.
  std::vector<std::uint64_t> shapes_;
  std::vector<std::uint64_t> times_;
  std::vector<std::uint64_t> message_sizes_;
  // By column.
  std::vector<std::vector<std::string_view>> values_;
  std::vector<std::vector<std::uint64_t>> listed_codes_;
};

}  // namespace lignum::columns
