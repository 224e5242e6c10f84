#include "storage/columns/block_writer.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/base/yield_point.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_keys.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/mapped_codes.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::columns {

namespace {

bool same_bytes(Bytes left, Bytes right) { return text_of(left) == text_of(right); }

bool same_value(const std::optional<Bytes>& left, const std::optional<Bytes>& right) {
  return left && right ? same_bytes(*left, *right) : left.has_value() == right.has_value();
}

bool same_record(const RecordView& left, const RecordView& right) {
  const auto same_header = [](const HeaderView& one, const HeaderView& other) {
    return one.key == other.key && same_value(one.value, other.value);
  };
  return left.timestamp == right.timestamp && same_value(left.key, right.key) &&
         same_value(left.value, right.value) &&
         std::ranges::equal(left.headers, right.headers, same_header);
}

// What follows from the shapes of some rows.
struct ShapeSummary {
  std::uint32_t levels = 0;
  // The number of values, by column.
  std::vector<std::size_t> values;
};

ShapeSummary summarize(const Dictionary& dictionary, std::span<const std::uint64_t> shapes) {
  ShapeSummary summary{.values = std::vector<std::size_t>(dictionary.columns.size())};
  for (const std::uint64_t code : shapes) {
    const Shape& shape = dictionary.shapes[code];
    summary.levels |= level_bit(shape.level);
    for (const Slot& slot : dictionary.slots_of(shape)) {
      if (slot.has_column()) ++summary.values[slot.column];
    }
  }
  return summary;
}

}  // namespace

std::size_t InputBatch::bytes() const {
  return std::max(payload.size(), reader ? reader->remaining().size() : 0);
}

// ---------------------------------------------------------------- collecting

void BlockWriter::add(InputBatch batch) {
  CHECK(batch.header.record_count != 0 && inputs_.size() < kBlockBatchesMax);
  bytes_ += batch.bytes();
  InputBatch& input = inputs_.emplace_back(std::move(batch));
  BlockBatch described{.shard = input.header.shard,
                       .base = input.header.base_offset,
                       .append_time = input.header.append_time,
                       .first_row = static_cast<std::uint32_t>(shapes_.size()),
                       .plain_bytes = static_cast<std::uint32_t>(input.payload.size())};
  if (input.reader && add_rows(input)) {
    const BatchHeader& header = input.reader->header();
    const std::uint64_t latest =
        std::ranges::max(std::span(times_).subspan(described.first_row), {},
                         [](std::uint64_t time) { return static_cast<TimeMs>(time); });
    described.rows = input.header.record_count;
    described.max_timestamp_excess = static_cast<std::uint64_t>(header.max_timestamp) - latest;
    described.producer_id = header.producer_id;
    described.producer_epoch = header.producer_epoch;
    described.base_sequence = header.base_sequence;
    // Compressors change their output between versions, so a compressed batch is never rebuilt.
    if (header.attributes == 0) described.plain_bytes = 0;
    // BatchBuilder takes the base from the first record, but a Kafka client need not.
    if (header.base_timestamp != static_cast<TimeMs>(times_[described.first_row])) {
      has_unusual_batch_ = true;
    }
  }
  if (described.plain_bytes != 0) has_unusual_batch_ = true;
  header_.batches.push_back(described);
  extend_runs(input, described);
}

bool BlockWriter::add_rows(InputBatch& batch) {
  CHECK(batch.reader.has_value());
  BatchReader& reader = *batch.reader;
  const std::size_t count = batch.header.record_count;
  if (std::cmp_not_equal(reader.header().record_count, count) ||
      std::cmp_not_equal(reader.header().base_offset, batch.header.base_offset.value()) ||
      count > kBlockRowsMax - shapes_.size()) {
    return false;
  }
  dictionary_.set_stream(batch.header.shard.stream);
  const std::size_t first_row = shapes_.size();
  std::vector<std::string_view> values;
  for (std::size_t i = 0; i < count; ++i) {
    const Result<const RecordView*> record = reader.next();
    const auto shape = record ? dictionary_.split(**record, values) : std::nullopt;
    if (!shape) {
      shapes_.resize(first_row);
      times_.resize(first_row);
      message_sizes_.resize(first_row);
      return false;
    }
    yield_point(message_sizes_.emplace_back((*record)->value.value_or(Bytes()).size()));
    shapes_.push_back(*shape);
    times_.push_back(static_cast<std::uint64_t>((*record)->timestamp));
  }
  const Dictionary& dictionary = dictionary_.dictionary();
  values_.resize(dictionary.columns.size());
  auto value = values.begin();
  for (const std::uint64_t shape : std::span(shapes_).subspan(first_row)) {
    for (const Slot& slot : dictionary.slots_of(dictionary.shapes[shape])) {
      if (slot.has_column()) values_[slot.column].push_back(*value++);
    }
  }
  CHECK(value == values.end());
  return true;
}

void BlockWriter::extend_runs(const InputBatch& input, const BlockBatch& batch) {
  std::vector<Run>& runs = written_.runs;
  const bool searchable = batch.rows != 0;
  if (runs.empty() || runs.back().shard != batch.shard || runs.back().end != batch.base ||
      runs.back().searchable != searchable || runs.back().last_append > batch.append_time) {
    runs.push_back({.shard = batch.shard,
                    .first = batch.base,
                    .searchable = searchable,
                    .first_append = batch.append_time,
                    .earliest = searchable ? std::numeric_limits<TimeMs>::max() : 0,
                    .latest = searchable ? std::numeric_limits<TimeMs>::min() : 0});
  }
  Run& run = runs.back();
  run.end = batch.base + input.header.record_count;
  run.last_append = batch.append_time;
  for (const std::uint64_t time : std::span(times_).subspan(batch.first_row)) {
    run.earliest = std::min(run.earliest, static_cast<TimeMs>(time));
    run.latest = std::max(run.latest, static_cast<TimeMs>(time));
  }
}

// ---------------------------------------------------------------- writing

Result<WrittenBlock> BlockWriter::finish() {
  TRY(write_rows());
  TRY(write_chunks());
  TRY_ASSIGN(header, content_ != FileContent::kRecords ? write_verified_header()
                                                       : write_header_of_records());
  written_.header = header;
  count_runs();
  return std::move(written_);
}

Result<void> BlockWriter::write_rows() {
  constexpr std::uint32_t kUnused = std::numeric_limits<std::uint32_t>::max();
  std::vector<std::uint32_t> number_of(dictionary_.dictionary().shapes.size(), kUnused);
  std::vector<std::uint64_t> numbers;
  numbers.reserve(shapes_.size());
  for (const std::uint64_t shape : shapes_) {
    if (number_of[shape] == kUnused) {
      number_of[shape] = static_cast<std::uint32_t>(header_.shapes.size());
      header_.shapes.push_back(static_cast<std::uint32_t>(shape));
    }
    numbers.push_back(number_of[shape]);
  }
  PartEncoder shapes;
  encode_integers(numbers, shapes);
  TRY_ASSIGN(shapes_part, region_.append(shapes));
  header_.row_shapes = shapes_part;
  PartEncoder times;
  encode_integers(times_, times);
  TRY_ASSIGN(times_part, region_.append(times));
  header_.row_times = times_part;
  // The size of a whole message follows from one column, but that of a split one only from all.
  const Dictionary& dictionary = dictionary_.dictionary();
  const auto is_split = [&dictionary](std::uint32_t shape) {
    return is_member(dictionary.slots[dictionary.shapes[shape].slots.back()].kind);
  };
  if (dictionary_.version() == FileVersion::k1 || std::ranges::none_of(header_.shapes, is_split))
    return {};
  PartEncoder sizes;
  encode_integers(message_sizes_, sizes);
  TRY_ASSIGN(sizes_part, region_.append(sizes));
  header_.message_sizes = sizes_part;
  return {};
}

Result<void> BlockWriter::write_chunks() {
  BlockKeys keys(extractor_, dictionary_.dictionary(), header_.shapes, written_.keys);
  const std::uint64_t begin = region_.size();
  listed_codes_.resize(values_.size());
  for (std::size_t column = 0; column < values_.size(); ++column) {
    if (values_[column].empty()) continue;
    TRY_ASSIGN(chunk, write_chunk(static_cast<std::uint16_t>(column), values_[column], dictionary_,
                                  keys, region_));
    header_.chunks.push_back(chunk.location);
    listed_codes_[column] = std::move(chunk.listed_codes);
  }
  values_.clear();
  const std::vector<PartEncoder> listed =
      encode_listed_codes(listed_codes_, dictionary_.version() != FileVersion::k1);
  for (ChunkLocation& chunk : header_.chunks) {
    if (chunk.variable_kinds != 0) continue;
    TRY_ASSIGN(codes, region_.append(listed[chunk.column]));
    chunk.codes = codes;
  }
  // Even Base64 compresses better than this, so the records are encrypted or compressed. Looking
  // for words in all their Unicode forms would take most of the time that a bundle costs.
  constexpr std::uint64_t kSmallBytes = std::uint64_t{64} << 10;
  if (region_.size() - begin > std::max<std::uint64_t>(kSmallBytes, bytes_ / 8 * 7)) {
    written_.keys = {};
    written_.has_keys = false;
    return {};
  }
  return add_keys_of_records(keys.incomplete_rows(shapes_));
}

Result<void> BlockWriter::add_keys_of_records(std::span<const std::size_t> rows) {
  for (std::size_t i = 0; !rows.empty(); ++i) {
    const BlockBatch& batch = header_.batches[i];
    const std::size_t end = batch.first_row + batch.rows;
    if (rows.front() >= end) continue;
    TRY_ASSIGN(reader, BatchReader::open(inputs_[i].payload.bytes()));
    for (std::size_t row = batch.first_row; !rows.empty() && rows.front() < end; ++row) {
      TRY_ASSIGN(record, reader.next());
      if (row != rows.front()) continue;
      extractor_.extract(*record, written_.keys);
      yield_point(record->value.value_or(Bytes()).size());
      rows = rows.subspan(1);
    }
  }
  return {};
}

Result<PartLocation> BlockWriter::write_plain_and_header() {
  PartEncoder plain;
  for (std::size_t i = 0; i < inputs_.size(); ++i) {
    if (header_.batches[i].plain_bytes != 0) plain.raw(inputs_[i].payload.bytes());
  }
  TRY_ASSIGN(plain_part, region_.append(plain));
  header_.plain = plain_part;
  return region_.append(encode_block_header(header_));
}

Result<PartLocation> BlockWriter::write_verified_header() {
  // The caller would compare only the plain copy of a batch, and not its columns.
  if (content_ == FileContent::kUnverifiedSegment && !has_unusual_batch_)
    return write_plain_and_header();
  const std::uint64_t unverified = region_.size();
  // The second round stores plain what the first could not rebuild.
  for (int round = 0; round < 2; ++round) {
    region_.truncate(unverified);
    TRY_ASSIGN(header, write_plain_and_header());
    const auto reader = BlockReader::open(region_, dictionary_.dictionary(), header);
    if (!reader) break;
    bool same_batches = true;
    bool same_records = true;
    for (std::size_t i = 0; i < inputs_.size(); ++i) {
      const Bytes original = inputs_[i].payload.bytes();
      BlockBatch& described = header_.batches[i];
      if (described.plain_bytes != 0) same_records = same_records && has_same_records(i, **reader);
      if (const auto rebuilt = (*reader)->batch(i); !rebuilt || !same_bytes(*rebuilt, original)) {
        same_batches = false;
        described.plain_bytes = static_cast<std::uint32_t>(original.size());
      }
    }
    if (!same_records) break;
    if (same_batches) return header;
  }
  return read_back_error();
}

Result<PartLocation> BlockWriter::write_header_of_records() {
  for (BlockBatch& batch : header_.batches) batch.plain_bytes = 0;
  TRY_ASSIGN(header, write_plain_and_header());
  const auto reader = BlockReader::open(region_, dictionary_.dictionary(), header);
  if (!reader) return read_back_error();
  for (std::size_t i = 0; i < inputs_.size(); ++i) {
    if (!has_same_records(i, **reader)) return read_back_error();
  }
  return header;
}

std::unexpected<Error> BlockWriter::read_back_error() const {
  return fail(Errc::kInternal,
              fmt::format("column file: the block that starts with entry {} differs from its "
                          "batches when it is read back",
                          inputs_.front().header.index.value()));
}

// A plain batch is safe, but searches would miss its records if they differed in the columns.
bool BlockWriter::has_same_records(std::size_t batch, BlockReader& reader) const {
  const BlockBatch& described = header_.batches[batch];
  if (described.rows == 0) return true;
  Result<BatchReader> original = BatchReader::open(inputs_[batch].payload.bytes());
  if (!original) return false;
  for (std::size_t i = 0; i < described.rows; ++i) {
    const Result<const RecordView*> expected = original->next();
    const Result<const RecordView*> actual = reader.record(described.first_row + i);
    if (!expected || !actual || !same_record(**expected, **actual)) return false;
  }
  return true;
}

void BlockWriter::count_runs() {
  const Dictionary& dictionary = dictionary_.dictionary();
  std::span<const std::uint64_t> remaining = shapes_;
  std::vector<std::size_t> next_values(listed_codes_.size());
  for (Run& run : written_.runs) {
    RunCounts& counts = written_.counts.emplace_back();
    if (!run.searchable) continue;
    const auto shapes = remaining.first(run.end - run.first);
    remaining = remaining.subspan(shapes.size());
    counts.shapes = count_codes(shapes);
    for (const std::uint64_t shape : shapes) count_level(dictionary.shapes[shape], 1, counts);
    const ShapeSummary summary = summarize(dictionary, shapes);
    run.levels = summary.levels;
    for (std::size_t column = 0; column < listed_codes_.size(); ++column) {
      const std::size_t count = summary.values[column];
      const std::size_t first = std::exchange(next_values[column], next_values[column] + count);
      if (listed_codes_[column].empty()) continue;
      auto values = count_codes(std::span(listed_codes_[column]).subspan(first, count));
      if (values.empty()) continue;
      counts.columns.push_back(
          {.column = static_cast<std::uint16_t>(column), .values = std::move(values)});
    }
  }
}

}  // namespace lignum::columns
