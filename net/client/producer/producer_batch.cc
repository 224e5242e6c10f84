#include "net/client/producer/producer_batch.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::net {

namespace {

// Positions in the batch header (storage/format/record_batch.h).
constexpr std::size_t kBatchCrcAt = 17;
constexpr std::size_t kChecksummedFrom = 21;
constexpr std::size_t kProducerIdAt = 43;
constexpr std::size_t kProducerEpochAt = 51;
constexpr std::size_t kBaseSequenceAt = 53;
static_assert(kBaseSequenceAt + sizeof(std::int32_t) + sizeof(std::int32_t) == kBatchHeaderBytes);

}  // namespace

std::int32_t sequence_after(std::int32_t sequence, std::uint32_t count) {
  return static_cast<std::int32_t>((static_cast<std::uint64_t>(sequence) + count) & 0x7FFFFFFFU);
}

Payload with_producer_info(const Payload& batch, const ProducerInfo& producer_info) {
  CHECK(batch.size() >= kBatchHeaderBytes);
  std::vector<std::byte> bytes(batch.bytes().begin(), batch.bytes().end());
  store_be<std::int64_t>(bytes, kProducerIdAt, producer_info.id.value());
  store_be<std::int16_t>(bytes, kProducerEpochAt, producer_info.epoch);
  store_be<std::int32_t>(bytes, kBaseSequenceAt, producer_info.base_sequence);
  store_be<std::uint32_t>(bytes, kBatchCrcAt, crc32c(std::span(bytes).subspan(kChecksummedFrom)));
  return Payload(std::move(bytes));
}

namespace {

std::optional<Bytes> view_of(const std::optional<std::vector<std::byte>>& bytes) {
  return bytes ? std::optional<Bytes>(*bytes) : std::nullopt;
}

}  // namespace

std::vector<FieldView> fields_of(const Record& record) {
  std::vector<FieldView> fields;
  fields.reserve(record.fields.size());
  for (const Field& field : record.fields) {
    fields.push_back({.name = field.name, .value = field.value, .null_value = field.null_value});
  }
  return fields;
}

BorrowedRecord borrow(const Record& record, const std::vector<FieldView>& fields) {
  return {.time = record.time,
          .key = view_of(record.key),
          .value = record.value,
          .level = record.level,
          .fields = fields,
          .null_value = record.null_value,
          .shard = record.shard,
          .origin = record.origin};
}

Record to_owned_record(const BorrowedRecord& record, TimeMs wall) {
  Record owned{.time = record.time.value_or(wall),
               .key = std::nullopt,
               .value = {record.value.begin(), record.value.end()},
               .level = record.level,
               .fields = {},
               .null_value = record.null_value,
               .shard = record.shard,
               .origin = std::string(record.origin)};
  if (record.key) {
    owned.key.emplace(record.key->begin(), record.key->end());
  }
  owned.fields.reserve(record.fields.size());
  for (const FieldView& field : record.fields) {
    owned.fields.push_back({.name = std::string(field.name),
                            .value = std::string(field.value),
                            .null_value = field.null_value});
  }
  return owned;
}

void AppendWaiters::add(AppendWaiter&& waiter) {
  if (waiter.listener == nullptr) {
    waiter.tag = callbacks_.size();
    callbacks_.push_back(std::move(waiter.callback));
  }
  tags_.push_back(waiter.tag);
  if (!runs_.empty() && runs_.back().listener == waiter.listener) {
    ++runs_.back().count;
  } else {
    runs_.push_back({.listener = waiter.listener, .count = 1});
  }
}

void AppendWaiters::deliver_some(const Result<AppendAck>& first, std::size_t begin,
                                 std::size_t end) const {
  Result<AppendAck> ack = first;
  std::size_t run_begin = 0;
  for (const Run& run : runs_) {
    const std::size_t from = std::max(begin, run_begin);
    const std::size_t to = std::min(end, run_begin + run.count);
    run_begin += run.count;
    if (from >= to) continue;
    const auto tags = std::span(tags_).subspan(from, to - from);
    if (run.listener != nullptr) {
      if (first) ack->offset = first->offset + from;
      run.listener->on_appended(tags, ack);
    } else {
      for (std::size_t i = 0; i < tags.size(); ++i) {
        if (first) ack->offset = first->offset + from + i;
        callbacks_.at(tags[i])(ack);
      }
    }
  }
}

BatchBuilder BatchBuilderPool::take() {
  if (spares_.empty()) return BatchBuilder(limits_);
  BatchBuilder builder = std::move(spares_.back());
  spares_.pop_back();
  return builder;
}

void BatchBuilderPool::release_builder(BatchBuilder builder) {
  if (spares_.size() == kSparesMax) return;
  builder.clear();
  spares_.push_back(std::move(builder));
}

}  // namespace lignum::net
