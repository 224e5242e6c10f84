#include "storage/format/record_batch_builder.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_codec.h"

namespace lignum {

namespace {

std::size_t field_bytes(const std::optional<Bytes>& field) {
  return field ? varint_bytes(static_cast<std::int64_t>(field->size())) + field->size()
               : varint_bytes(-1);
}

Bytes bytes_of(std::string_view text) { return std::as_bytes(std::span(text)); }

Result<void> check_headers(std::span<const HeaderView> headers) {
  if (headers.size() > kRecordHeadersMax) {
    return fail(Errc::kInvalidArgument, "a record has " + std::to_string(headers.size()) +
                                            " headers, the limit is " +
                                            std::to_string(kRecordHeadersMax));
  }
  return {};
}

// The difference may wrap around. add() rejects timestamps for which that would happen.
std::int64_t delta_of(TimeMs timestamp, TimeMs base) {
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(timestamp) -
                                   static_cast<std::uint64_t>(base));
}

}  // namespace

BatchBuilder::Sizes BatchBuilder::sizes_of(const RecordInput& record) const {
  const TimeMs base = empty() ? record.timestamp : base_timestamp_;
  std::size_t body = 1 + varint_bytes(delta_of(record.timestamp, base)) +
                     varint_bytes(record_count_) + field_bytes(record.key) +
                     field_bytes(record.value) +
                     varint_bytes(static_cast<std::int64_t>(record.headers.size()));
  for (const HeaderView& header : record.headers) {
    body += varint_bytes(static_cast<std::int64_t>(header.key.size())) + header.key.size() +
            field_bytes(header.value);
  }
  // The origin must not make a record invalid that version 1.0 would have stored.
  const auto count = static_cast<std::int64_t>(record.headers.size());
  const std::size_t with_origin = body + field_bytes(bytes_of(record.origin)) + varint_bytes(0) +
                                  varint_bytes(count + 1) - varint_bytes(count);
  const bool has_origin = !record.origin.empty() && with_origin <= limits_.record_bytes_max &&
                          record.headers.size() < kRecordHeadersMax;
  if (has_origin) body = with_origin;
  return {.body = body,
          .total = varint_bytes(static_cast<std::int64_t>(body)) + body,
          .has_origin = has_origin};
}

std::size_t BatchBuilder::bytes_with(const RecordInput& record) const {
  return bytes() + sizes_of(record).total;
}

Result<void> BatchBuilder::add(const RecordInput& record) {
  TRY(check_headers(record.headers));
  const Sizes sizes = sizes_of(record);
  if (sizes.body > limits_.record_bytes_max) {
    return fail(Errc::kTooLarge, "a record of " + std::to_string(sizes.body) +
                                     " bytes is over the limit of " +
                                     std::to_string(limits_.record_bytes_max));
  }
  if (bytes() + sizes.total > limits_.batch_bytes_max) {
    return fail(Errc::kTooLarge, "the batch would exceed its limit of " +
                                     std::to_string(limits_.batch_bytes_max) + " bytes");
  }
  TimeMs delta = 0;
  if (!empty() && __builtin_sub_overflow(record.timestamp, base_timestamp_, &delta)) {
    return fail(Errc::kInvalidArgument, "a timestamp is too far from the batch's first one");
  }
  if (empty()) {
    base_timestamp_ = record.timestamp;
    max_timestamp_ = record.timestamp;
  }
  max_timestamp_ = std::max(max_timestamp_, record.timestamp);
  const std::size_t at = batch_.size();
  if (empty()) batch_.reserve(expected_bytes_);
  batch_.resize(at + sizes.total);
  RecordWriter writer{std::span(batch_).subspan(at)};
  writer.varint(static_cast<std::int64_t>(sizes.body));
  writer.byte(0);
  writer.varint(delta);
  writer.varint(record_count_);
  writer.nullable_bytes(record.key);
  writer.nullable_bytes(record.value);
  writer.varint(static_cast<std::int64_t>(record.headers.size()) + (sizes.has_origin ? 1 : 0));
  for (const HeaderView& header : record.headers) {
    writer.nullable_bytes(bytes_of(header.key));
    writer.nullable_bytes(header.value);
  }
  if (sizes.has_origin) {
    writer.nullable_bytes(bytes_of(record.origin));
    writer.varint(0);
  }
  CHECK(writer.full());
  ++record_count_;
  return {};
}

Result<void> BatchBuilder::add_placeholder() {
  CHECK(!empty());
  // The attributes follow the length, which is one byte for so short a record.
  const std::size_t attributes_at = batch_.size() + 1;
  TRY(add({.timestamp = base_timestamp_, .key = {}, .value = {}, .headers = {}}));
  batch_[attributes_at] = std::byte{kPlaceholderAttribute};
  has_placeholders_ = true;
  return {};
}

Result<std::vector<std::byte>> BatchBuilder::build(const std::optional<ProducerInfo>& producer,
                                                   Codec codec) {
  CHECK(!empty());
  expected_bytes_ = batch_.size();
  if (codec != Codec::kNone) {
    TRY_ASSIGN(smaller, compress(codec, Bytes(batch_).subspan(kBatchHeaderBytes)));
    if (kBatchHeaderBytes + smaller.size() < batch_.size()) {
      batch_.resize(kBatchHeaderBytes);
      batch_.insert(batch_.end(), smaller.begin(), smaller.end());
    } else {
      codec = Codec::kNone;
    }
  }
  // A small batch must not keep a large buffer while it waits for its acknowledgement.
  const bool fills = batch_.size() >= batch_.capacity() / 2;
  std::vector<std::byte> batch = fills ? std::exchange(batch_, {}) : batch_;
  // The length field counts the bytes after it.
  store_be<std::int32_t>(batch, 8, static_cast<std::int32_t>(batch.size() - 12));
  store_be<std::int32_t>(batch, 12, -1);
  store_be<std::int8_t>(batch, 16, 2);
  store_be<std::uint16_t>(
      batch, 21, static_cast<std::uint16_t>(codec) | (has_placeholders_ ? kBatchErasedBit : 0));
  store_be<std::int32_t>(batch, 23, static_cast<std::int32_t>(record_count_ - 1));
  store_be<std::int64_t>(batch, 27, base_timestamp_);
  store_be<std::int64_t>(batch, 35, max_timestamp_);
  store_be<std::int64_t>(batch, 43, producer ? producer->id.value() : -1);
  store_be<std::int16_t>(batch, 51, producer ? producer->epoch : std::int16_t{-1});
  store_be<std::int32_t>(batch, 53, producer ? producer->base_sequence : -1);
  store_be<std::int32_t>(batch, 57, static_cast<std::int32_t>(record_count_));
  store_be<std::uint32_t>(batch, 17, crc32c(Bytes(batch).subspan(kBatchHashedFrom)));
  clear();
  return batch;
}

void BatchBuilder::clear() {
  batch_.resize(kBatchHeaderBytes);
  record_count_ = 0;
  has_placeholders_ = false;
}

HeaderView level_header(Level level) {
  constexpr std::array<std::string_view, 24> kTexts = {
      "1",  "2",  "3",  "4",  "5",  "6",  "7",  "8",  "9",  "10", "11", "12",
      "13", "14", "15", "16", "17", "18", "19", "20", "21", "22", "23", "24"};
  const std::string_view text = kTexts.at(static_cast<std::size_t>(level) - 1);
  return {.key = kLevelHeader, .value = bytes_of(text)};
}

}  // namespace lignum
