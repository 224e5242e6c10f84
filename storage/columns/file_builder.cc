#include "storage/columns/file_builder.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_writer.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_reader.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

// Random or encrypted records would almost double the disk usage of their segment. Small blocks
// have a large share of overhead, and cost little.
bool is_worth_indexing(std::size_t input_bytes, std::uint64_t stored_bytes) {
  constexpr std::uint64_t kSmallBytes = std::uint64_t{64} << 10;
  return stored_bytes <= std::max<std::uint64_t>(kSmallBytes, input_bytes / 3 * 2);
}

}  // namespace

std::unexpected<Error> differs_when_read_back(std::string_view what) {
  return fail(Errc::kInternal, fmt::format("column file: {} differs when it is read back", what));
}

Result<void> write_around_body(const FileHeader& header, Bytes metadata, storage::File& out) {
  const auto encoded = encode_file_header(header);
  std::vector<std::byte> front(encoded.begin(), encoded.end());
  front.insert(front.end(), metadata.begin(), metadata.end());
  front.resize(header.body().position);
  TRY(out.write_at(0, front));
  TRY(out.write_at(header.second_metadata().position, metadata));
  return out.write_at(header.second_metadata().end(), encoded);
}

FileBuilder::FileBuilder(ColumnWriterOptions options, FileContent content)
    : options_(std::move(options)),
      content_(content),
      metadata_(options_.key),
      body_(options_.key),
      dictionary_(options_.dictionary, options_.version),
      filter_(options_.filter_keys_max) {
  CHECK(options_.block_bytes <= kBlockBytesMax);
  head_.splitter_version = kSplitterVersion;
  head_.keys_version = options_.extractor.version;
}

InputBatch FileBuilder::open_batch(Entry batch) {
  InputBatch input{
      .header = batch.header, .payload = std::move(batch.payload), .reader = std::nullopt};
  // Columns have one row for each offset, so searches must read such a batch.
  if (has_erased_records(input.payload.bytes()) || is_compacted_chunk(input.payload.bytes())) {
    return input;
  }
  const Result<BatchHeader> header = parse_batch_header(input.payload.bytes());
  const bool compressed = header && (header->attributes & kBatchCodecMask) != 0;
  if (compressed && decompressed_bytes_ >= options_.decompressed_bytes_max) return input;
  // Larger batches could exceed the limits of a block.
  const std::size_t limit = std::min(kBatchBytesMax, input.payload.size() * options_.expansion_max);
  auto reader = BatchReader::open(input.payload.bytes(), {.decompressed_bytes_max = limit});
  if (compressed) decompressed_bytes_ += reader ? reader->remaining().size() : limit;
  if (reader && reader->remaining().size() <= options_.batch_bytes_max)
    input.reader = std::move(*reader);
  return input;
}

Result<void> FileBuilder::add(InputBatch batch) {
  const bool is_new_shard = std::exchange(shard_, batch.header.shard) != batch.header.shard;
  if (block_ && ((is_new_shard && block_->bytes() >= options_.shared_block_bytes) ||
                 block_->bytes() + batch.bytes() > options_.block_bytes ||
                 block_->batches() == kBlockBatchesMax)) {
    TRY(finish_block());
  }
  if (!block_) block_.emplace(dictionary_, options_.extractor, body_, content_);
  block_->add(std::move(batch));
  return {};
}

std::size_t FileBuilder::memory_bytes() const {
  // The builder also has each slot, shape and template as a key, and the dictionary is read back.
  constexpr std::size_t kDictionaryCopies = 3;
  return body_.size() + metadata_.size() + filter_.memory_bytes() +
         kDictionaryCopies * (dictionary_.memory_bytes() + head_.runs.size() * sizeof(Run));
}

Result<void> FileBuilder::finish_block() {
  if (!block_) return {};
  const std::size_t input_bytes = block_->bytes();
  const std::uint64_t position = body_.size();
  TRY_ASSIGN(written, block_->finish());
  block_.reset();
  if (options_.check_cancelled) TRY(options_.check_cancelled());
  if (content_ == FileContent::kRecords &&
      !is_worth_indexing(input_bytes, body_.size() - position)) {
    body_.truncate(position);
    return {};
  }
  for (Run& run : written.runs) run.block = static_cast<std::uint32_t>(head_.blocks.size());
  head_.runs.insert(head_.runs.end(), written.runs.begin(), written.runs.end());
  for (RunCounts& counts : written.counts) counts_.push_back(std::move(counts));
  const bool has_keys =
      filter_.add_block(written.keys.keys) && written.has_keys && options_.extractor.extract;
  head_.blocks.push_back(
      {.header = written.header, .has_keys = has_keys, .omitted_keys = written.keys.omitted});
  if (options_.version != FileVersion::k1)
    head_.blocks.back().id_bytes_max = written.keys.id_bytes_max;
  return {};
}

Result<FileHeader> FileBuilder::finish() {
  TRY(finish_block());
  TRY_ASSIGN(head, write_metadata());
  return FileHeader{.version = options_.version,
                    .key = options_.key,
                    .metadata_bytes = static_cast<std::uint32_t>(metadata_.size()),
                    .body_bytes = body_.size(),
                    .head = head,
                    .metadata_crc = metadata_.crc(),
                    .body_crc = body_.crc()};
}

Result<PartLocation> FileBuilder::write_metadata() {
  TRY_ASSIGN(counts, body_.append(encode_run_counts(counts_, options_.version)));
  head_.counts = counts;
  head_.filter = filter_.write(body_);

  const FileVersion version = options_.version;
  TRY_ASSIGN(dictionary, metadata_.append(encode_dictionary(dictionary_.dictionary(), version)));
  head_.dictionary = dictionary;
  TRY_ASSIGN(dictionary_bytes, metadata_.read(dictionary));
  if (decode_dictionary(dictionary_bytes, version) != dictionary_.dictionary()) {
    return differs_when_read_back("the dictionary");
  }
  TRY_ASSIGN(head, metadata_.append(encode_head(head_, version)));
  TRY_ASSIGN(head_bytes, metadata_.read(head));
  if (decode_head(head_bytes, version) != head_) return differs_when_read_back("the head");
  return head;
}

}  // namespace lignum::columns
