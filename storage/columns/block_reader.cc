#include "storage/columns/block_reader.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/columns/block_header.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/variable_list.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::columns {

namespace {

constexpr std::uint16_t kNoChunk = std::numeric_limits<std::uint16_t>::max();

// Sets the header fields that BatchBuilder cannot know (record_batch.h has the layout).
void restore_header_fields(const BlockBatch& described, std::span<std::byte> batch) {
  constexpr std::size_t kCrcAt = 17;
  constexpr std::size_t kMaxTimestampAt = 35;
  constexpr std::size_t kProducerAt = 43;
  constexpr std::size_t kEpochAt = 51;
  constexpr std::size_t kSequenceAt = 53;
  store_be<std::uint64_t>(batch, 0, described.base.value());
  store_be<std::uint64_t>(
      batch, kMaxTimestampAt,
      load_be<std::uint64_t>(batch, kMaxTimestampAt) + described.max_timestamp_excess);
  store_be<std::int64_t>(batch, kProducerAt, described.producer_id);
  store_be<std::int16_t>(batch, kEpochAt, described.producer_epoch);
  store_be<std::int32_t>(batch, kSequenceAt, described.base_sequence);
  store_be<std::uint32_t>(batch, kCrcAt, crc32c(batch.subspan(kBatchHashedFrom)));
}

}  // namespace

BlockReader::BlockReader(const PartSource& source, const Dictionary& dictionary, BlockHeader header)
    : context_{.source = source,
               .dictionary = dictionary,
               .budget = DecodeBudget(kBlockMemoryBytesMax)},
      header_(std::move(header)) {}

Result<std::unique_ptr<BlockReader>> BlockReader::open(const PartSource& source,
                                                       const Dictionary& dictionary,
                                                       const PartLocation& header) {
  TRY_ASSIGN(bytes, source.read(header));
  TRY_ASSIGN(decoded, decode_block_header(bytes));
  std::unique_ptr<BlockReader> reader(new BlockReader(source, dictionary, std::move(decoded)));
  TRY(reader->index_chunks());
  return reader;
}

Result<void> BlockReader::index_chunks() {
  const Dictionary& dictionary = context_.dictionary;
  chunk_numbers_.assign(dictionary.columns.size(), kNoChunk);
  chunks_.reserve(header_.chunks.size());
  for (const ChunkLocation& location : header_.chunks) {
    if (location.column >= dictionary.columns.size()) return corrupt("column of a chunk");
    chunk_numbers_[location.column] = static_cast<std::uint16_t>(chunks_.size());
    chunks_.emplace_back(context_, location);
  }
  const auto lacks_chunk = [this](const Slot& slot) {
    return slot.has_column() && chunk_of(slot) == kNoChunk;
  };
  std::vector<bool> seen(dictionary.shapes.size());
  for (const std::uint32_t code : header_.shapes) {
    if (code >= seen.size() || seen[code] ||
        std::ranges::any_of(dictionary.shapes[code].slots, lacks_chunk)) {
      return corrupt("shape of a block");
    }
    seen[code] = true;
  }
  return {};
}

// ---------------------------------------------------------------- columns

Result<std::span<const std::uint32_t>> BlockReader::row_shapes() {
  if (value_counts_.size() == chunks_.size() && row_shapes_.size() == header_.rows()) {
    return row_shapes_;
  }
  TRY_ASSIGN(bytes, context_.source.read(header_.row_shapes));
  PartDecoder in(bytes);
  const std::vector<std::uint64_t> numbers = decode_integers(in, header_.rows());
  in.require(numbers.empty() || std::ranges::max(numbers) < header_.shapes.size());
  TRY(in.finish("shapes of rows"));
  std::vector<std::size_t> uses(header_.shapes.size());
  for (const std::uint64_t number : numbers) ++uses[number];
  std::vector<std::size_t> value_counts(chunks_.size());
  std::uint64_t total_bytes = numbers.size() * sizeof(std::uint32_t);
  for (std::size_t number = 0; number < uses.size(); ++number) {
    total_bytes += uses[number] * (shape(number).text_bytes() + shape(number).slots.size());
    for (const Slot& slot : shape(number).slots) {
      if (slot.has_column()) value_counts[chunk_of(slot)] += uses[number];
    }
  }
  if (!context_.budget.reserve(total_bytes)) return corrupt("size of a block");
  row_shapes_.assign(numbers.begin(), numbers.end());
  value_counts_ = std::move(value_counts);
  return row_shapes_;
}

Result<std::span<const TimeMs>> BlockReader::row_times() {
  if (row_times_.size() == header_.rows()) return row_times_;
  if (!context_.budget.reserve(header_.rows() * sizeof(TimeMs))) return corrupt("size of a block");
  TRY_ASSIGN(bytes, context_.source.read(header_.row_times));
  PartDecoder in(bytes);
  const std::vector<std::uint64_t> times = decode_integers(in, header_.rows());
  TRY(in.finish("event times"));
  row_times_.assign(times.begin(), times.end());
  return row_times_;
}

Result<std::span<const std::uint32_t>> BlockReader::load_codes(std::size_t chunk) {
  TRY(row_shapes());
  return chunks_[chunk].load_codes(value_counts_[chunk]);
}

Result<void> BlockReader::load_values(std::size_t chunk) {
  TRY(row_shapes());
  return chunks_[chunk].load_values(value_counts_[chunk]);
}

// ---------------------------------------------------------------- records

Result<void> BlockReader::load_all() {
  TRY(row_shapes());
  TRY(row_times());
  for (std::size_t chunk = 0; chunk < chunks_.size(); ++chunk) TRY(load_values(chunk));
  next_values_.resize(chunks_.size());
  all_loaded_ = true;
  return {};
}

void BlockReader::seek(std::size_t row) {
  for (; next_row_ > row; --next_row_) {
    for (const Slot& slot : shape(row_shapes_[next_row_ - 1]).slots) {
      if (slot.has_column()) --next_values_[chunk_of(slot)];
    }
  }
  for (; next_row_ < row; ++next_row_) {
    for (const Slot& slot : shape(row_shapes_[next_row_]).slots) {
      if (slot.has_column()) ++next_values_[chunk_of(slot)];
    }
  }
}

Result<const RecordView*> BlockReader::record(std::size_t row) {
  if (!all_loaded_) TRY(load_all());
  seek(row);
  const Shape& row_shape = shape(row_shapes_[row]);
  text_.clear();
  slot_ends_.clear();
  // All slots are passed even after an error, so that next_values_ stays in step with next_row_.
  Result<void> outcome;
  for (const Slot& slot : row_shape.slots) {
    text_ += slot.text;
    if (slot.has_column()) {
      const std::size_t chunk = chunk_of(slot);
      if (auto appended = chunks_[chunk].append_value(next_values_[chunk]++, text_); !appended) {
        outcome = std::move(appended);
      }
    }
    if (!is_in_message(slot.kind)) slot_ends_.push_back(text_.size());
  }
  text_ += row_shape.suffix;
  ++next_row_;
  TRY(std::move(outcome));
  fill_record(row_shape);
  record_.timestamp = row_times_[row];
  return &record_;
}

void BlockReader::fill_record(const Shape& shape) {
  const Bytes text = bytes_of(text_);
  headers_.clear();
  record_.key = std::nullopt;
  std::size_t begin = 0;
  for (std::size_t i = 0; i < slot_ends_.size(); ++i) {
    const Slot& slot = shape.slots[i];
    std::optional<Bytes> value = text.subspan(begin, slot_ends_[i] - begin);
    begin = slot_ends_[i];
    if (slot.kind == SlotKind::kNullField) value = std::nullopt;
    if (slot.kind == SlotKind::kKey) {
      record_.key = value;
    } else {
      headers_.push_back({.key = slot.name, .value = value});
    }
  }
  record_.headers = headers_;
  record_.value = text.subspan(begin);
  if (shape.slots.back().kind == SlotKind::kNullMessage) record_.value = std::nullopt;
}

// ---------------------------------------------------------------- batches

Result<std::vector<std::byte>> BlockReader::batch(std::size_t number) {
  const BlockBatch& described = header_.batches[number];
  if (described.plain_bytes != 0) return plain_batch(number);
  if (described.rows == 0) return corrupt("batch without records");
  BatchBuilder builder({.record_bytes_max = kBatchBytesMax});
  for (std::size_t i = 0; i < described.rows; ++i) {
    TRY_ASSIGN(rebuilt, record(described.first_row + i));
    const RecordInput input{.timestamp = rebuilt->timestamp,
                            .key = rebuilt->key,
                            .value = rebuilt->value,
                            .headers = rebuilt->headers};
    if (!builder.add(input)) return corrupt("record");
  }
  TRY_ASSIGN(bytes, builder.build(std::nullopt, Codec::kNone));
  restore_header_fields(described, bytes);
  return bytes;
}

Result<std::vector<std::byte>> BlockReader::plain_batch(std::size_t number) {
  if (plain_starts_.empty()) {
    if (!context_.budget.reserve(header_.plain.bytes)) return corrupt("size of a block");
    TRY_ASSIGN(bytes, context_.source.read(header_.plain));
    plain_ = std::move(bytes);
    std::uint32_t start = 0;
    for (const BlockBatch& each : header_.batches) {
      plain_starts_.push_back(start);
      start += each.plain_bytes;
    }
  }
  const Bytes bytes =
      Bytes(plain_).subspan(plain_starts_[number], header_.batches[number].plain_bytes);
  return std::vector(bytes.begin(), bytes.end());
}

}  // namespace lignum::columns
