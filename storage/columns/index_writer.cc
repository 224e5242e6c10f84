#include "storage/columns/index_writer.h"

#include <algorithm>
#include <cstddef>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/block_writer.h"
#include "storage/columns/column_writer.h"

namespace lignum::columns {

namespace {

// Writing a block and reading it back takes about this many times the size of its batches.
constexpr std::size_t kBlockMemoryFactor = 8;

// A block may use a third of the memory.
std::size_t block_bytes_for(std::size_t memory_bytes) {
  return std::min(ColumnWriterOptions().block_bytes, memory_bytes / 3 / kBlockMemoryFactor);
}

ColumnWriterOptions builder_options(IndexWriter::Options options) {
  ColumnWriterOptions result{.key = options.key,
                             .extractor = std::move(options.extractor),
                             .block_bytes = block_bytes_for(options.memory_bytes_max),
                             .check_cancelled = std::move(options.check_cancelled)};
  const std::size_t share = options.memory_bytes_max / 16;
  result.dictionary.shapes_bytes_max = std::min(result.dictionary.shapes_bytes_max, share);
  result.dictionary.templates_bytes_max = std::min(result.dictionary.templates_bytes_max, share);
  return result;
}

}  // namespace

IndexWriter::IndexWriter(Options options)
    : memory_bytes_max_(options.memory_bytes_max),
      builder_(builder_options(std::move(options)), FileContent::kRecords) {}

bool IndexWriter::full() const {
  return builder_.memory_bytes() + kBlockMemoryFactor * block_bytes_for(memory_bytes_max_) >=
         memory_bytes_max_;
}

Result<void> IndexWriter::add(const Entry& batch) {
  const EntryHeader& header = batch.header;
  const Offset end = header.base_offset + header.record_count;
  if (full() || end <= header.base_offset || std::pair(header.shard, header.base_offset) < end_) {
    return {};
  }
  // The payload may be a slice of a much larger buffer, which the block would keep alive.
  InputBatch input =
      builder_.open_batch({.header = header, .payload = Payload::copy_of(batch.payload.bytes())});
  if (!input.reader ||
      builder_.memory_bytes() + kBlockMemoryFactor * input.bytes() > memory_bytes_max_) {
    return {};
  }
  end_ = {header.shard, end};
  // Growing a large buffer would copy it. Pages that are never written take no memory.
  if (builder_.body().size() > memory_bytes_max_ / 16) builder_.body().reserve(memory_bytes_max_);
  return builder_.add(std::move(input));
}

}  // namespace lignum::columns
