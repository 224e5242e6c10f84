#include "storage/columns/index_writer.h"

#include <algorithm>
#include <cstddef>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/block_writer.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/file_head.h"

namespace lignum::columns {

namespace {

ColumnWriterOptions builder_options(IndexWriter::Options options) {
  ColumnWriterOptions result = options_within(options.memory_bytes_max);
  result.key = options.key;
  result.version = options.version;
  result.extractor = std::move(options.extractor);
  result.check_cancelled = std::move(options.check_cancelled);
  return result;
}

}  // namespace

IndexWriter::IndexWriter(Options options)
    : memory_bytes_max_(options.memory_bytes_max),
      builder_(builder_options(std::move(options)), FileContent::kRecords) {}

bool IndexWriter::full() const {
  return builder_.memory_bytes() +
             kBlockMemoryFactor * options_within(memory_bytes_max_).block_bytes >=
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

// A corrupt search index is rebuilt, so it has no second copies.
Result<std::vector<std::byte>> IndexWriter::finish() {
  TRY_ASSIGN(header, builder_.finish());
  // The body is most of the file, so it is moved within its own buffer.
  std::vector<std::byte> file = builder_.body().take();
  file.insert(file.begin(), header.body().position, std::byte{0});
  std::ranges::copy(encode_file_header(header), file.begin());
  std::ranges::copy(builder_.metadata().bytes(),
                    std::span(file).subspan(header.first_metadata().position).begin());
  return file;
}

}  // namespace lignum::columns
