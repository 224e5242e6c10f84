#include "server/http/ingest/request_appender.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/client.h"
#include "net/client/producer/producer.h"
#include "net/client/producer/producer_batch.h"
#include "net/proto/client.pb.h"
#include "net/routing/hash_ring.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "storage/format/byte_order.h"
#include "storage/format/compression.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/io/sleep.h"

namespace lignum::server::http {

namespace {

// These two accept a Record or a BorrowedRecord.
std::size_t content_bytes_of(const auto& record) {
  std::size_t bytes = record.value.size();
  for (const auto& field : record.fields) bytes += field.name.size() + field.value.size();
  return bytes;
}

Result<void> add_to_batch(BatchBuilder& batch, const auto& record) {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  const TimeMs wall = std::chrono::duration_cast<std::chrono::milliseconds>(now).count();
  std::vector<HeaderView> headers;
  headers.reserve(record.fields.size() + 1);
  if (record.level) headers.push_back(level_header(*record.level));
  for (const auto& field : record.fields) {
    headers.push_back({.key = field.name, .value = std::as_bytes(std::span(field.value))});
  }
  std::optional<Bytes> key;
  if (record.key) key = Bytes(*record.key);
  return batch.add({.timestamp = record.time.value_or(wall),
                    .key = key,
                    .value = Bytes(record.value),
                    .headers = headers,
                    .origin = record.origin});
}

}  // namespace

std::string writer_name() {
  static std::atomic<std::uint64_t> requests = 0;
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return fmt::format("{:x}-{:x}-{:x}", now.count(), ::getpid(), ++requests);
}

bool is_permanent_rejection(const Error& error) {
  return error.code() == Errc::kPermissionDenied || error.code() == Errc::kInvalidArgument ||
         error.code() == Errc::kTooLarge;
}

RequestAppender::RequestAppender(net::AdminClient& client, const net::Budget& buffer,
                                 const std::string& account)
    : client_(client), buffer_(buffer), grant_(*buffer.try_acquire({.name = account}, 0)) {}

Result<std::size_t> RequestAppender::reserve(std::span<const std::uint64_t> sizes) {
  const MutexLock lock(mutex_);
  if (open_bytes_ + sizes.front() > grant_.units()) {
    const Result<void> grown = grant_.grow(std::max<std::size_t>(sizes.front(), kGrantStepBytes));
    // A request may be larger than the pool, because its earlier records leave the buffer.
    if (!grown) return std::unexpected(open_bytes_ > 0 ? buffer_.exhausted() : grown.error());
  }
  std::size_t count = 0;
  for (std::size_t bytes = 0; count < sizes.size() && bytes < kGroupBytes; ++count) {
    const std::size_t size = sizes[count];
    const bool fits = open_bytes_ + size <= grant_.units();
    if (!fits) static_cast<void>(grant_.grow_up_to(std::max(size, kGrantStepBytes)));
    if (open_bytes_ + size > grant_.units()) break;
    open_bytes_ += size;
    bytes += size;
  }
  return count;
}

Result<std::size_t> RequestAppender::try_add(std::string_view stream,
                                             std::span<const BorrowedRecord> records,
                                             std::span<const std::uint64_t> sizes) {
  TRY_ASSIGN(count, reserve(sizes));
  Result<std::size_t> queued =
      client_.append_views(stream, records.first(count), *this, sizes.first(count));
  if (const auto refused = sizes.first(count).subspan(queued.value_or(0)); !refused.empty()) {
    const MutexLock lock(mutex_);
    release(std::reduce(refused.begin(), refused.end()));
  }
  return queued;
}

void RequestAppender::note_error(const Error& error) {
  if (!outcome_.error || error.outcome_unknown() ||
      (is_permanent_rejection(*outcome_.error) && !is_permanent_rejection(error))) {
    outcome_.error = error;
  }
}

void RequestAppender::release(std::size_t bytes) {
  open_bytes_ -= bytes;
  grant_.shrink(grant_.units() - open_bytes_);
}

void RequestAppender::add(std::string_view stream, const Record& record) {
  const std::vector<FieldView> fields = net::fields_of(record);
  const BorrowedRecord borrowed = net::borrow(record, fields);
  add(stream, std::span(&borrowed, 1));
}

void RequestAppender::add(std::string_view stream, std::span<const BorrowedRecord> records) {
  std::vector<std::uint64_t> sizes;
  sizes.reserve(records.size());
  for (const BorrowedRecord& record : records) {
    sizes.push_back(net::Producer::kRecordOverhead + content_bytes_of(record) +
                    (record.key ? record.key->size() : 0));
  }
  auto until = std::chrono::steady_clock::now() + kBufferWait;
  bool failed = false;
  for (std::size_t next = 0; next < records.size();) {
    // If every record is refused, reserving a whole group for each would take quadratic time.
    const std::size_t count = failed ? 1 : records.size() - next;
    const auto queued =
        try_add(stream, records.subspan(next), std::span(sizes).subspan(next, count));
    const auto now = std::chrono::steady_clock::now();
    failed = !queued;
    if (failed && queued.error().code() == Errc::kOverloaded && now < until) {
      interruptible_sleep(std::chrono::milliseconds(5));
      continue;
    }
    next += queued.value_or(1);
    until = now + kBufferWait;
    const MutexLock lock(mutex_);
    if (failed) note_error(queued.error());
  }
}

RequestAppender::Outcome RequestAppender::wait() {
  const MutexLock lock(mutex_);
  while (open_bytes_ > 0) changed_.wait(mutex_);
  return std::exchange(outcome_, {});
}

void RequestAppender::on_appended(std::span<const std::uint64_t> tags,
                                  const Result<AppendAck>& first) {
  const MutexLock lock(mutex_);
  release(std::reduce(tags.begin(), tags.end()));
  if (first) {
    outcome_.appended += tags.size();
    const auto before = std::ranges::find_if(outcome_.positions, [&](const Position& known) {
      return known.stream == first->stream && known.shard == first->shard &&
             known.offset + known.records == first->offset;
    });
    if (before != outcome_.positions.end()) {
      before->records += tags.size();
    } else {
      outcome_.positions.push_back({.stream = first->stream,
                                    .shard = first->shard,
                                    .offset = first->offset,
                                    .records = tags.size()});
    }
  } else {
    note_error(first.error());
  }
  // Under the lock: the run may be destroyed as soon as the last outcome is seen.
  if (open_bytes_ == 0) changed_.notify_all();
}

Reply failed_append(const Error& error, std::uint64_t appended) {
  Reply reply = reply_to(error);
  if (appended == 0) return reply;
  // Strip the closing brace and the newline.
  reply.body.resize(reply.body.size() - 2);
  reply.body += fmt::format(",\"appended_records\":{}}}\n", appended);
  return reply;
}

namespace {

ShardNumber shard_for(const IdempotencyKey& idempotency_key, std::uint32_t shards) {
  if (idempotency_key.key)
    return net::shard_of_key(std::as_bytes(std::span(*idempotency_key.key)), shards);
  std::array<std::byte, sizeof(std::int64_t)> key{};
  store_be<std::int64_t>(key, 0, idempotency_key.producer.value());
  return net::shard_of_key(key, shards);
}

Result<wire::StreamInfo> resolve(net::AdminClient& client, const std::string& name,
                                 ProducerId producer) {
  wire::Request request;
  request.mutable_resolve()->add_names(name);
  request.mutable_resolve()->set_producer(producer.value());
  TRY_ASSIGN(response, client.call(std::move(request)));
  const auto& streams = response.resolve().streams();
  const auto found = std::ranges::find(streams, name, &wire::StreamInfo::name);
  if (found != streams.end()) return *found;
  return fail(Errc::kNotFound, "stream '" + name + "' does not exist");
}

}  // namespace

std::size_t bytes_of(const Record& record) { return content_bytes_of(record); }

Result<void> add_record(BatchBuilder& batch, const Record& record) {
  return add_to_batch(batch, record);
}

Result<IdempotentAck> append_idempotent(net::AdminClient& client, const std::string& stream,
                                        const IdempotencyKey& idempotency_key,
                                        std::span<const BorrowedRecord> records) {
  // Sequence numbers wrap to 0 after 2^31 - 1.
  constexpr std::uint64_t kSequences = std::uint64_t{1} << 31U;
  BatchBuilder builder;
  for (const BorrowedRecord& record : records) TRY(add_to_batch(builder, record));
  TRY_ASSIGN(batch, builder.build(ProducerInfo{.id = idempotency_key.producer,
                                               .base_sequence = static_cast<std::int32_t>(
                                                   idempotency_key.sequence % kSequences)},
                                  Codec::kNone));
  TRY_ASSIGN(info, resolve(client, stream, idempotency_key.producer));
  // A producer keeps its shard when the stream grows, because only that shard knows its sequence.
  const std::uint32_t shards = info.producer_shards();
  if (shards == 0)
    return fail(Errc::kProtocol, "a node reported no shards for stream '" + stream + "'");
  const ShardKey shard{.stream = StreamId(info.id()), .shard = shard_for(idempotency_key, shards)};
  wire::Request request;
  request.mutable_append()->set_stream(shard.stream.value());
  request.mutable_append()->set_shard(shard.shard.value());
  TRY_ASSIGN(response, client.send_request(std::move(request), shard, net::Retry::kIdempotent,
                                           Payload(std::move(batch))));
  return IdempotentAck{.shard = shard.shard,
                       .offset = Offset(response.append().base_offset()),
                       .duplicate = response.append().duplicate()};
}

}  // namespace lignum::server::http
