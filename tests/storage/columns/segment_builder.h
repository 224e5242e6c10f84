#pragma once

// Builds plain segments in memory and converts them, for the tests, the fuzz target and the
// benchmark of column files. Failures are CHECKed.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/read_only_file.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/frame_codec.h"
#include "storage/format/offset_set.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_erasure.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"

namespace lignum::columns::fixture {

template <class T>
T must(Result<T> result) {
  if (!result) check_failed(result.error().message());
  return std::move(*result);
}

struct TestHeader {
  std::string key;
  std::optional<std::string> value;
};

struct TestRecord {
  TimeMs time = 1'700'000'000'000;
  std::optional<std::string> key = std::nullopt;
  std::optional<std::string> value = std::nullopt;
  std::vector<TestHeader> headers = {};
};

inline ShardKey shard_number(std::uint32_t number) {
  return {.stream = StreamId(1 + number / 4), .shard = ShardNumber(number % 4)};
}

inline std::vector<std::byte> build_batch(std::span<const TestRecord> records,
                                          Codec codec = Codec::kNone,
                                          const std::optional<ProducerInfo>& producer = {}) {
  const auto view = [](const std::optional<std::string>& text) {
    return text ? std::optional(bytes_of(*text)) : std::nullopt;
  };
  BatchBuilder builder;
  std::vector<HeaderView> headers;
  for (const TestRecord& record : records) {
    headers.clear();
    for (const TestHeader& header : record.headers) {
      headers.push_back({.key = header.key, .value = view(header.value)});
    }
    CHECK(builder.add({.timestamp = record.time,
                       .key = view(record.key),
                       .value = view(record.value),
                       .headers = headers}));
  }
  return must(builder.build(producer, codec));
}

struct PlainSegment {
  Payload bytes;
  SegmentLayout layout;
  // The batches that are part of the log, in its order.
  std::vector<Entry> batches;
  storage::SegmentIndex index;
};

class SegmentBuilder {
 public:
  static constexpr GroupIncarnation kGroup{0x1234'5678'9ABC'DEF0};
  static constexpr NodeIncarnation kNode{0x0FED'CBA9'8765'4321};
  static constexpr SegmentId kSegment{7};

  SegmentBuilder() {
    const auto header = storage::encode_segment_header(
        {.group = GroupId(1), .incarnation = kGroup, .segment = kSegment, .node = kNode});
    bytes_.assign(header.bytes().begin(), header.bytes().end());
  }

  [[nodiscard]] std::size_t bytes() const { return bytes_.size(); }
  // The offset of the shard's next batch.
  [[nodiscard]] Offset& next_offset(ShardKey shard) { return ends_[shard]; }

  // `batch` need not be valid. If it is not, it counts as one record.
  void add_batch(ShardKey shard, std::vector<std::byte> batch) {
    const BatchSummary summary = validate_batch(batch).value_or(BatchSummary{.record_count = 1});
    if (batch.size() >= kBatchHeaderBytes) patch_base_offset(batch, ends_[shard]);
    add_entry({.kind = EntryKind::kBatch,
               .shard = shard,
               .base_offset = ends_[shard],
               .record_count = summary.record_count,
               .level_mask = summary.level_mask,
               .event_time_min = summary.event_time_min,
               .event_time_max = summary.event_time_max},
              Payload(std::move(batch)));
    ends_[shard] = ends_[shard] + summary.record_count;
  }
  void add_records(ShardKey shard, std::span<const TestRecord> records) {
    add_batch(shard, build_batch(records));
  }
  // The batches added from now on are stored as the cleaner rewrites them for these offsets.
  void erase(OffsetSet offsets) { erased_ = std::move(offsets); }
  void add_command(Bytes payload) {
    add_entry({.kind = payload.empty() ? EntryKind::kNoOp : EntryKind::kCommand},
              Payload::copy_of(payload));
  }
  void add_sync_marker() {
    const storage::Envelope envelope = next_envelope(storage::FrameKind::kSyncMarker);
    storage::encode_sync_marker(envelope, {.group = kGroup, .last = last_, .chain = chain_},
                                extend(storage::frame_bytes(storage::kSyncMarkerBytes, 0)));
  }
  void add_skip(std::uint64_t entries) {
    const storage::Skip skip{.group = kGroup,
                             .first = last_.next(),
                             .last = {.term = Term(3), .index = last_ + entries},
                             .chain_before = chain_,
                             .chain_after = {.low = chain_.high * 31 + 7, .high = ~chain_.low},
                             .append_time = now_};
    const storage::Envelope envelope = next_envelope(storage::FrameKind::kSkip);
    storage::encode_skip(envelope, skip, extend(storage::frame_bytes(storage::kSkipBytes, 0)));
    last_ = skip.last.index;
    chain_ = skip.chain_after;
  }
  // What is added from now on is in the file and in its footer, but not part of the log.
  void truncate_here() { frames_end_ = bytes_.size(); }

  // Adds the footer, and `tail_bytes` zeros after it. Called once.
  [[nodiscard]] PlainSegment seal(std::size_t tail_bytes = 0) {
    const std::size_t frames_bytes = frames_end_.value_or(bytes_.size()) - storage::kFramesStart;
    const std::size_t footer_position = storage::round_up_to_block(bytes_.size());
    const std::vector<std::byte> footer = index_.encode(kGroup, kSegment);
    bytes_.resize(footer_position);
    bytes_.insert(bytes_.end(), footer.begin(), footer.end());
    bytes_.resize(storage::round_up_to_block(bytes_.size()) + tail_bytes);
    return {.bytes = Payload(std::move(bytes_)),
            .layout = {.group = kGroup,
                       .segment = kSegment,
                       .frames_end = storage::kFramesStart + frames_bytes,
                       .footer_position = footer_position},
            .batches = std::move(batches_),
            .index = std::move(index_)};
  }

 private:
  void add_entry(EntryHeader header, Payload payload) {
    // The intervals are irregular, like real ones.
    now_ += Duration(1 + static_cast<std::int64_t>(chain_.low % 2000));
    last_ = last_.next();
    header.group = kGroup;
    header.index = last_;
    header.term = Term(3);
    header.append_time = now_;
    header.previous_chain = chain_;
    header.payload_bytes = static_cast<std::uint32_t>(payload.size());
    header.payload_crc = crc32c(payload.bytes());
    chain_ = storage::chain_after(header);
    Entry entry{.header = header, .payload = std::move(payload)};
    must(erase_records(entry, erased_));
    const storage::Envelope envelope = next_envelope(storage::FrameKind::kEntry);
    const std::size_t length =
        storage::frame_bytes(storage::kEntryHeaderBytes, entry.payload.size());
    storage::encode_entry(envelope, entry, extend(length));
    index_.add(header, static_cast<std::uint32_t>(envelope.position),
               static_cast<std::uint32_t>(length));
    if (header.kind == EntryKind::kBatch && !frames_end_) batches_.push_back(entry);
  }
  storage::Envelope next_envelope(storage::FrameKind kind) {
    if (chain_.high % 4 == 0) flushed_ = bytes_.size();
    return {.kind = kind,
            .node = kNode,
            .segment = kSegment,
            .position = bytes_.size(),
            .flushed = flushed_};
  }
  std::span<std::byte> extend(std::size_t count) {
    bytes_.resize(bytes_.size() + count);
    return std::span(bytes_).last(count);
  }

  std::vector<std::byte> bytes_;
  std::optional<std::size_t> frames_end_;
  std::size_t flushed_ = storage::kFramesStart;
  std::vector<Entry> batches_;
  storage::SegmentIndex index_;
  std::map<ShardKey, Offset> ends_;
  OffsetSet erased_;
  Index last_{100};
  Hash128 chain_{.low = 0x9E37'79B9'7F4A'7C15, .high = 0xBF58'476D'1CE4'E5B9};
  WallTime now_ = wall_time(1'700'000'000'000'000);
};

inline ColumnWriterOptions default_options() {
  return {.key = {.low = 11, .high = 12}, .extractor = key_extractor()};
}

// A writable file in memory.
class OutputFile final : public storage::File {
 public:
  Result<void> write_at(std::uint64_t position, Bytes data) override {
    bytes.resize(std::max<std::size_t>(bytes.size(), position + data.size()));
    std::ranges::copy(data, std::span(bytes).subspan(position).begin());
    return {};
  }
  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    return MemoryFile(Payload(nullptr, Bytes(bytes))).read_at(position, out);
  }
  Result<std::uint64_t> size() const override { return bytes.size(); }
  Result<void> sync() override { return {}; }
  Result<void> resize(std::uint64_t size) override {
    bytes.resize(size);
    return {};
  }
  [[nodiscard]] bool direct() const override { return false; }

  std::vector<std::byte> bytes;
};

inline std::vector<std::byte> convert(const PlainSegment& segment,
                                      const ColumnWriterOptions& options = default_options()) {
  OutputFile out;
  const std::uint64_t size =
      must(write_column_file(MemoryFile(segment.bytes), segment.layout, options, out));
  CHECK(size == out.bytes.size());
  return std::move(out.bytes);
}

inline Result<std::shared_ptr<const ColumnReader>> open_bytes(std::vector<std::byte> bytes) {
  return ColumnReader::open(std::make_unique<MemoryFile>(Payload(std::move(bytes))));
}

}  // namespace lignum::columns::fixture
