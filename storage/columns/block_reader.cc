#include "storage/columns/block_reader.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/base/yield_point.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_chunk.h"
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
#include "storage/text/short_bytes.h"

namespace lignum::columns {

namespace {

// `object` is as for BlockReader::object_text().
bool is_part_of(std::string_view object, const Slot& slot) {
  if (object.empty()) return is_in_message(slot.kind);
  return slot.kind == SlotKind::kSplitField ? slot.name == object : slot.object() == object;
}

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
    : context_{
          .source = source, .dictionary = dictionary, .budget = DecodeBudget(kBlockMemoryBytesMax)},
      header_(std::move(header)) {}

Result<std::unique_ptr<BlockReader>> BlockReader::open(const PartSource& source,
                                                       const Dictionary& dictionary,
                                                       const PartLocation& header) {
  TRY_ASSIGN(bytes, source.read(header));
  TRY_ASSIGN(decoded, decode_block_header(bytes));
  std::unique_ptr<BlockReader> reader(new BlockReader(source, dictionary, std::move(decoded)));
  reader->context_.decompressed_bytes = header.bytes;
  TRY(reader->index_chunks());
  return reader;
}

Result<void> BlockReader::index_chunks() {
  const Dictionary& dictionary = context_.dictionary;
  chunk_numbers_.assign(dictionary.columns.size(), kNoChunk);
  context_.chunks = header_.chunks;
  chunks_.reserve(header_.chunks.size());
  for (const ChunkLocation& location : header_.chunks) {
    if (location.column >= dictionary.columns.size()) return corrupt("column of a chunk");
    chunk_numbers_[location.column] = static_cast<std::uint16_t>(chunks_.size());
    chunks_.emplace_back(context_, location);
  }
  if (header_.shapes.size() > dictionary.shapes.size() ||
      (!header_.shapes.empty() && std::ranges::max(header_.shapes) >= dictionary.shapes.size())) {
    return corrupt("shape of a block");
  }
  return {};
}

// ---------------------------------------------------------------- columns

Result<std::span<const std::uint32_t>> BlockReader::row_shapes() {
  if (row_shapes_.size() == header_.rows()) return row_shapes_;
  TRY_ASSIGN(bytes, context_.read(header_.row_shapes));
  PartDecoder in(bytes);
  std::vector<std::uint32_t> numbers = decode_codes(in, header_.rows(), header_.shapes.size());
  TRY(in.finish("shapes of rows"));
  TRY(context_.budget.reserve(numbers.size() * sizeof(std::uint32_t)));
  row_shapes_ = std::move(numbers);
  return row_shapes_;
}

Result<std::span<const TimeMs>> BlockReader::row_times() {
  if (row_times_.size() == header_.rows()) return row_times_;
  TRY(context_.budget.reserve(header_.rows() * sizeof(TimeMs)));
  TRY_ASSIGN(bytes, context_.read(header_.row_times));
  PartDecoder in(bytes);
  const std::vector<std::uint64_t> times = decode_integers(in, header_.rows());
  TRY(in.finish("event times"));
  row_times_.assign(times.begin(), times.end());
  return row_times_;
}

Result<std::span<const std::uint32_t>> BlockReader::message_sizes() {
  if (message_sizes_.size() == header_.rows()) return message_sizes_;
  TRY(context_.budget.reserve(header_.rows() * sizeof(std::uint32_t)));
  TRY_ASSIGN(bytes, context_.read(header_.message_sizes));
  PartDecoder in(bytes);
  std::vector<std::uint32_t> sizes = decode_codes(in, header_.rows(), kBatchBytesMax + 1);
  TRY(in.finish("sizes of messages"));
  message_sizes_ = std::move(sizes);
  return message_sizes_;
}

// ---------------------------------------------------------------- records

Result<void> BlockReader::prefetch() {
  constexpr std::uint64_t kWindowBytesMax = std::uint64_t{512} << 10;
  if (std::exchange(is_prefetched_, true) || header_.chunks.empty()) return {};
  // The writer begins with the shapes. Parts outside of the window would be read one by one.
  PartLocation last;
  for (const ChunkLocation& chunk : header_.chunks)
    last = std::ranges::max({last, chunk.codes, chunk.variables}, {}, &PartLocation::position);
  const std::uint64_t begin = header_.row_shapes.position;
  const std::uint64_t bytes = last.position + last.stored_bytes + kPartChecksumBytes - begin;
  if (bytes > kWindowBytesMax) return {};
  TRY(context_.budget.reserve(bytes));
  context_.window = context_.source.read_window(begin, bytes);
  return {};
}

Result<void> BlockReader::index_values() {
  const Dictionary& dictionary = context_.dictionary;
  TRY(row_shapes());
  std::vector<std::size_t> uses(header_.shapes.size());
  for (const std::uint32_t number : row_shapes_) ++uses[number];
  std::vector<std::size_t> slot_uses(dictionary.slots.size());
  for (std::size_t number = 0; number < uses.size(); ++number) {
    // This bounds the size of the records that can be rebuilt, and the work of this loop.
    TRY(context_.budget.reserve((uses[number] + 1) *
                                (shape(number).slots.size() + shape(number).suffix.size())));
    for (const std::uint32_t slot : shape(number).slots) slot_uses[slot] += uses[number];
  }
  const auto none = static_cast<std::uint16_t>(chunks_.size());
  std::vector<std::uint16_t> slot_chunks(slot_uses.size(), none);
  std::vector<std::size_t> sizes(chunks_.size());
  std::uint64_t text_bytes = slot_chunks.size() * sizeof none;
  for (std::size_t number = 0; number < slot_uses.size(); ++number) {
    if (slot_uses[number] == 0) continue;
    const Slot& slot = dictionary.slots[number];
    text_bytes += slot_uses[number] * (slot.name.size() - slot.field_bytes + slot.text.size());
    if (!slot.has_column()) continue;
    slot_chunks[number] = chunk_numbers_[slot.column];
    if (slot_chunks[number] == kNoChunk) return corrupt("shape of a block");
    sizes[slot_chunks[number]] += slot_uses[number];
  }
  TRY(context_.budget.reserve(text_bytes));
  for (std::size_t i = 0; i < sizes.size(); ++i) chunks_[i].set_size(sizes[i]);
  slot_chunks_ = std::move(slot_chunks);
  next_values_.resize(chunks_.size() + 1);
  return {};
}

void BlockReader::seek(std::size_t row) {
  const bool forwards = row > next_row_;
  const auto passed =
      std::span(row_shapes_)
          .subspan(std::min(row, next_row_), forwards ? row - next_row_ : next_row_ - row);
  next_row_ = row;
  const auto pass = [&](std::size_t number, std::size_t rows) {
    const std::size_t step = forwards ? rows : 0 - rows;
    for (const std::uint32_t slot : shape(number).slots) next_values_[slot_chunks_[slot]] += step;
  };
  if (passed.size() <= 2 * header_.shapes.size()) {
    for (const std::uint32_t number : passed) pass(number, 1);
    return;
  }
  // A search rebuilds few records, and must not pay for every slot of the rows between them.
  std::vector<std::uint32_t> uses(header_.shapes.size());
  for (const std::uint32_t number : passed) ++uses[number];
  for (std::size_t number = 0; number < uses.size(); ++number) pass(number, uses[number]);
}

char* BlockReader::room_for(std::size_t bytes) {
  if (text_.size() < text_bytes_ + bytes) text_.resize(text_bytes_ + bytes);
  return text_.data() + text_bytes_;
}

void BlockReader::append(std::string_view text) {
  copy_short(text, room_for(text.size()));
  text_bytes_ += text.size();
}

Result<void> BlockReader::append_value(ChunkReader& chunk, std::size_t value) {
  TRY_ASSIGN(codes, chunk.load_codes());
  if (const auto* const listed = chunk.listed_text(value)) {
    append(*listed);
    return {};
  }
  const auto whole = TemplatePiece::of(chunk.column().templates[codes[value]]);
  TRY(chunk.prepare(whole));
  char* const out = room_for(chunk.bytes_max(value, whole));
  text_bytes_ += static_cast<std::size_t>(chunk.write(value, whole, out) - out);
  return {};
}

template <class IsWanted>
Result<void> BlockReader::rebuild(std::size_t row, const IsWanted& is_wanted) {
  if (next_values_.empty()) TRY(index_values());
  seek(row);
  const Shape& row_shape = shape(row_shapes_[row]);
  text_bytes_ = 0;
  slot_ends_.clear();
  // All slots are passed even after an error, so that next_values_ stays in step with next_row_.
  Result<void> outcome;
  yield_point(row_shape.slots.size() * sizeof(Slot));
  for (const std::uint32_t number : row_shape.slots) {
    const Slot& slot = context_.dictionary.slots[number];
    const std::size_t chunk = slot_chunks_[number];
    const std::size_t value = next_values_[chunk]++;
    if (!outcome || !is_wanted(slot)) continue;
    if (!slot.text.empty()) append(slot.text);
    if (chunk < chunks_.size()) {
      if (const auto* const listed = chunks_[chunk].listed_text(value)) {
        append(*listed);
      } else if (auto appended = append_value(chunks_[chunk], value); !appended) {
        outcome = std::move(appended);
      }
    }
    if (slot.kind == SlotKind::kKey || is_header(slot.kind))
      slot_ends_.push_back({.slot = &slot, .end = text_bytes_});
  }
  ++next_row_;
  return outcome;
}

Result<std::string_view> BlockReader::object_text(std::size_t row, std::string_view object) {
  TRY(rebuild(row, [object](const Slot& slot) { return is_part_of(object, slot); }));
  if (object.empty()) append(shape(row_shapes_[row]).suffix);
  return std::string_view(text_).substr(0, text_bytes_);
}

Result<std::string_view> BlockReader::partial_text(std::size_t row, std::string_view object,
                                                   ValueOf value_of) {
  TRY_ASSIGN(shapes, row_shapes());
  text_bytes_ = 0;
  for (const Slot& slot : context_.dictionary.slots_of(shape(shapes[row]))) {
    if (!is_part_of(object, slot)) continue;
    if (text_bytes_ > kBatchBytesMax) return corrupt("size of a record");
    append(slot.text);
    if (!slot.has_column()) continue;
    if (const std::optional<std::size_t> value = value_of(slot)) {
      TRY(append_value(*find_chunk(slot.column), *value));
    } else {
      append({&kOmittedValue, 1});
    }
  }
  if (object.empty()) append(shape(shapes[row]).suffix);
  return std::string_view(text_).substr(0, text_bytes_);
}

Result<const RecordView*> BlockReader::record(std::size_t row) {
  TRY(row_times());
  TRY(rebuild(row, [](const Slot& /*slot*/) { return true; }));
  append(shape(row_shapes_[row]).suffix);
  fill_record(shape(row_shapes_[row]));
  record_.timestamp = row_times_[row];
  return &record_;
}

void BlockReader::fill_record(const Shape& shape) {
  const Bytes text = bytes_of(text_).first(text_bytes_);
  headers_.clear();
  record_.key = std::nullopt;
  std::size_t begin = 0;
  for (const auto& [stored, end] : slot_ends_) {
    const Slot& slot = *stored;
    const Bytes value = text.subspan(begin, end - begin);
    begin = end;
    if (slot.kind == SlotKind::kKey) {
      record_.key = value;
    } else {
      HeaderView& header = headers_.emplace_back();
      header.key = slot.name;
      if (slot.kind != SlotKind::kNullField) header.value.emplace(value);
    }
  }
  record_.headers = headers_;
  record_.value = text.subspan(begin);
  if (context_.dictionary.slots[shape.slots.back()].kind == SlotKind::kNullMessage)
    record_.value = std::nullopt;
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
    TRY(context_.budget.reserve(header_.plain.bytes));
    TRY_ASSIGN(bytes, context_.read(header_.plain));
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
