#include "net/client/producer/producer.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/producer/producer_shard.h"
#include "net/proto/client.pb.h"
#include "net/routing/hash_ring.h"
#include "net/routing/shard_moves.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_builder.h"
#include "storage/text/short_bytes.h"

namespace lignum::net {

namespace {

// No event reports the death of a shard, and an attempt may wait much longer than this.
constexpr Duration kDeadShardPoll = 250 * kMillisecond;

std::vector<Record> with_time(std::vector<Record> records, TimeMs wall) {
  for (Record& record : records) record.time = record.time.value_or(wall);
  return records;
}

Bytes bytes_of_text(std::string_view text) {
  return std::as_bytes(std::span(text.data(), text.size()));
}

// The key that selects the shard of records without a key.
std::array<std::byte, sizeof(std::int64_t)> identity_key(ProducerId id) {
  std::array<std::byte, sizeof(std::int64_t)> key{};
  store_be<std::int64_t>(key, 0, id.value());
  return key;
}

Error not_found(std::string_view name) {
  return {Errc::kNotFound, "stream '" + std::string(name) + "' does not exist"};
}

Error no_such_shard(const std::string& name, std::size_t shards) {
  return {Errc::kNotFound, "stream '" + name + "' has only " + std::to_string(shards) + " shards"};
}

Error too_many_streams() {
  return {Errc::kOverloaded, "a client can append to at most 65536 streams"};
}

}  // namespace

ShardNumber next_live_shard(ShardKey preferred, std::uint32_t shards, const ShardFilter& is_dead) {
  for (std::uint32_t step = 0; step < shards; ++step) {
    const ShardNumber shard((preferred.shard.value() + step) % shards);
    if (!is_dead({.stream = preferred.stream, .shard = shard})) return shard;
  }
  return preferred.shard;
}

Error dead_shard_error(ShardNumber shard) {
  return {Errc::kUnavailable,
          "shard " + std::to_string(shard.value()) + " has lost its quorum; retry the request"};
}

Producer::Producer(Options options)
    : options_(options),
      spares_(options.settings.limits),
      seed_(options.seed),
      identity_backoff_(options.settings.backoff, seed_) {}

Producer::Stream* Producer::stream_of(std::string_view name) {
  auto found = streams_.find(name);
  if (found == streams_.end()) {
    if (streams_.size() >= kStreamsMax) {
      return nullptr;
    }
    auto stream = std::make_unique<Stream>();
    stream->name = name;
    found = streams_.emplace(std::string(name), std::move(stream)).first;
  }
  last_stream_ = found->second.get();
  return last_stream_;
}

void Producer::forget_unused(const Stream& stream) {
  if (!stream.shards.empty() || !stream.staged.empty() || stream.resolving) return;
  if (last_stream_ == &stream) last_stream_ = nullptr;
  streams_.erase(streams_.find(stream.name));
}

void Producer::want_stream(Stream& stream) {
  if (!stream.resolving) {
    stream.resolving = true;
    resolve_.push_back(stream.name);
    wants_turn_ = true;
  }
}

std::size_t Producer::bytes_of(const BorrowedRecord& record) {
  std::size_t bytes = kRecordOverhead + record.value.size() + (record.key ? record.key->size() : 0);
  for (const FieldView& field : record.fields) {
    bytes += field.name.size() + field.value.size();
  }
  return bytes;
}

bool Producer::direct(const Stream& stream) const {
  return !stream.shards.empty() && first_id_ && stream.staged.empty() &&
         stream.key_shards == stream.shards.size();
}

Result<void> Producer::check_capacity(std::size_t bytes) const {
  if (bytes > options_.buffer_bytes_max) {
    return fail(Errc::kTooLarge, std::to_string(bytes) +
                                     " bytes exceed the append buffer size of " +
                                     std::to_string(options_.buffer_bytes_max));
  }
  if (buffered_bytes_ + bytes > options_.buffer_bytes_max) {
    return fail(Errc::kOverloaded,
                "the append buffer is full; wait for pending appends to complete");
  }
  return {};
}

Result<void> Producer::append(std::string_view stream, const BorrowedRecord& record,
                              AppendWaiter&& waiter, Now now) {
  if (stopped_) {
    return fail(Errc::kCancelled, "the client is closed");
  }
  const bool level_field = std::ranges::any_of(
      record.fields, [](const FieldView& field) { return field.name == kLevelHeader; });
  if (level_field) {
    return fail(Errc::kInvalidArgument, "a field must not be named 'level': set the level instead");
  }
  const std::size_t bytes = bytes_of(record);
  TRY(check_capacity(bytes));
  const bool as_before = last_stream_ != nullptr && equal_short(last_stream_->name, stream);
  Stream* const found = as_before ? last_stream_ : stream_of(stream);
  if (found == nullptr) {
    return std::unexpected(too_many_streams());
  }
  Result<void> taken = direct(*found) ? add(*found, record, std::move(waiter), bytes, now)
                                      : stage(*found, record, std::move(waiter), bytes, now);
  if (!taken) forget_unused(*found);
  return taken;
}

RecordInput Producer::input_of(const BorrowedRecord& record, TimeMs wall) {
  headers_.clear();
  if (record.level) {
    headers_.push_back(level_header(*record.level));
  }
  for (const FieldView& field : record.fields) {
    headers_.push_back(
        {.key = field.name,
         .value = field.null_value ? std::nullopt : std::optional(bytes_of_text(field.value))});
  }
  return {.timestamp = record.time.value_or(wall),
          .key = record.key,
          .value = record.null_value ? std::nullopt : std::optional(record.value),
          .headers = headers_,
          .origin = record.origin};
}

Result<ProducerShard*> Producer::shard_for(Stream& stream, const BorrowedRecord& record) {
  CHECK(first_id_.has_value());
  const auto count = static_cast<std::uint32_t>(stream.shards.size());
  if (record.shard) {
    if (record.shard->value() < count) return stream.shards.at(record.shard->value());
    // If the stream has grown, a later attempt succeeds.
    want_stream(stream);
    return std::unexpected(no_such_shard(stream.name, count));
  }
  if (!record.key) {
    if (stream.keyless_shard == nullptr) {
      stream.keyless_shard =
          stream.shards.at(shard_of_key(identity_key(*first_id_), stream.first_shards).value());
    }
    // While the shard is active, turn() checks it, so that a burst of records costs one check.
    if (is_dead_ && !stream.keyless_shard->active) leave_dead_shard(stream);
    return stream.keyless_shard;
  }
  if (options_.settings.keep_key_shards) {
    return stream.shards.at(shard_of_key(*record.key, stream.first_shards).value());
  }
  stream.has_keys = true;
  return stream.shards.at(shard_of_key(*record.key, stream.key_shards).value());
}

void Producer::leave_dead_shard(Stream& stream) {
  ProducerShard& current = *stream.keyless_shard;
  const auto count = static_cast<std::uint32_t>(stream.shards.size());
  stream.keyless_shard = stream.shards.at(next_live_shard(current.key(), count, is_dead_).value());
  if (stream.keyless_shard == &current || current.idle()) return;
  // Until their deadline, these records would occupy the buffer and the threads that later ones
  // need. Moving them instead could separate the parts of a long record.
  current.fail_all(dead_shard_error(current.key().shard), output_);
}

Result<void> Producer::add(Stream& stream, const BorrowedRecord& record, AppendWaiter&& waiter,
                           std::size_t bytes, Now now) {
  TRY_ASSIGN(shard, shard_for(stream, record));
  TRY(shard->append(input_of(record, now.wall), std::move(waiter), bytes, now.moment));
  buffered_bytes_ += bytes;
  // An idle shard has no timer yet and needs a turn, even if it is backing off and not ready.
  wants_turn_ = wants_turn_ || !shard->active || shard->ready();
  activate(*shard);
  return {};
}

Result<void> Producer::stage(Stream& stream, const BorrowedRecord& record, AppendWaiter&& waiter,
                             std::size_t bytes, Now now) {
  // Encode the record once to check it now, so that append() returns the same errors as for a known
  // stream.
  BatchBuilder trial(options_.settings.limits);
  TRY(trial.add(input_of(record, now.wall)));
  if (stream.staged.empty()) {
    staging_.push_back(&stream);
  }
  stream.staged.push_back({.records = {to_owned_record(record, now.wall)},
                           .condition = std::nullopt,
                           .waiter = std::move(waiter),
                           .bytes = bytes,
                           .deadline = now.moment + options_.settings.append_deadline});
  buffered_bytes_ += bytes;
  if (stream.shards.empty()) {
    want_stream(stream);
  }
  wants_turn_ = true;
  return {};
}

void Producer::unstage(Stream& stream, Now now) {
  if (stream.shards.empty() || !first_id_ || stream.staged.empty() || !move_keys(stream)) {
    return;
  }
  std::erase(staging_, &stream);
  for (Staged& staged : std::exchange(stream.staged, {})) {
    buffered_bytes_ -= staged.bytes;
    // A copy, because release() moves the waiter only if it succeeds.
    AppendWaiter waiter = staged.waiter;
    if (const auto added = release(stream, staged, now); !added) {
      fail_now(std::move(waiter), 0, added.error());
    }
  }
  if (std::exchange(stream.flush_staged, false)) {
    for (ProducerShard* shard : stream.shards) {
      shard->flush();
    }
  }
  wants_turn_ = true;
}

Result<void> Producer::release(Stream& stream, Staged& staged, Now now) {
  const Now since{.moment = staged.deadline - options_.settings.append_deadline, .wall = now.wall};
  if (staged.condition) {
    return add_expecting(stream, *staged.condition, staged.records, std::move(staged.waiter),
                         since);
  }
  const std::vector<FieldView> fields = fields_of(staged.records.front());
  const BorrowedRecord record = borrow(staged.records.front(), fields);
  TRY_ASSIGN(shard, shard_for(stream, record));
  TRY(shard->append(input_of(record, now.wall), std::move(staged.waiter), staged.bytes,
                    since.moment));
  buffered_bytes_ += staged.bytes;
  activate(*shard);
  return {};
}

void Producer::fail_now(AppendWaiter waiter, std::size_t bytes, const Error& error) {
  AppendWaiters waiters;
  waiters.add(std::move(waiter));
  output_.outcomes.push_back(
      {.waiters = std::move(waiters), .first = std::unexpected(error), .accounted_bytes = bytes});
  output_.released_bytes += bytes;
  output_.failed = true;
}

void Producer::fail_staged(Stream& stream, const Error& error) {
  std::erase(staging_, &stream);
  for (Staged& staged : std::exchange(stream.staged, {})) {
    fail_now(std::move(staged.waiter), staged.bytes, error);
  }
}

void Producer::expire_staged(MonotonicTime now) {
  for (Stream* stream : std::vector<Stream*>(staging_)) {
    auto& staged = stream->staged;
    const auto late =
        std::ranges::find_if(staged, [&](const Staged& record) { return record.deadline > now; });
    for (auto record = staged.begin(); record != late; ++record) {
      fail_now(std::move(record->waiter), record->bytes,
               deadline_error("the deadline passed before it could be sent", setup_error_));
    }
    staged.erase(staged.begin(), late);
    if (staged.empty()) {
      std::erase(staging_, stream);
    }
  }
}

Result<void> Producer::append_expecting(std::string_view stream, ShardNumber shard, Offset expected,
                                        const std::vector<Record>& records, AppendWaiter waiter,
                                        Now now) {
  const auto found = streams_.find(stream);
  if (found == streams_.end() && streams_.size() >= kStreamsMax) {
    return std::unexpected(too_many_streams());
  }
  if (found == streams_.end() || found->second->shards.empty()) {
    return std::unexpected(not_found(stream));
  }
  if (records.empty()) {
    return fail(Errc::kInvalidArgument, "a conditional append needs at least one record");
  }
  const Condition condition{.shard = shard, .expected = expected};
  std::vector<Staged>& staged = found->second->staged;
  if (staged.empty()) {
    return add_expecting(*found->second, condition, records, std::move(waiter), now);
  }
  std::size_t bytes = 0;
  for (const Record& record : records) bytes += bytes_of(borrow(record, fields_of(record)));
  TRY(check_capacity(bytes));
  staged.push_back({.records = with_time(records, now.wall),
                    .condition = condition,
                    .waiter = std::move(waiter),
                    .bytes = bytes,
                    .deadline = now.moment + options_.settings.append_deadline});
  buffered_bytes_ += bytes;
  return {};
}

Result<void> Producer::add_expecting(const Stream& stream, const Condition& condition,
                                     const std::vector<Record>& records, AppendWaiter waiter,
                                     Now now) {
  if (condition.shard.value() >= stream.shards.size()) {
    return std::unexpected(no_such_shard(stream.name, stream.shards.size()));
  }
  std::vector<std::vector<HeaderView>> headers(records.size());
  std::vector<std::vector<FieldView>> fields(records.size());
  std::vector<RecordInput> inputs;
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < records.size(); ++i) {
    fields.at(i) = fields_of(records.at(i));
    const BorrowedRecord record = borrow(records.at(i), fields.at(i));
    bytes += bytes_of(record);
    inputs.push_back(input_of(record, now.wall));
    headers.at(i) = headers_;
    inputs.back().headers = headers.at(i);
  }
  TRY(check_capacity(bytes));
  ProducerShard& target = *stream.shards.at(condition.shard.value());
  TRY(target.append_alone(inputs, condition.expected, std::move(waiter), bytes, now.moment));
  buffered_bytes_ += bytes;
  activate(target);
  wants_turn_ = true;
  return {};
}

void Producer::flush() {
  for (Stream* stream : staging_) {
    stream->flush_staged = true;
  }
  for (ProducerShard* shard : active_) {
    shard->flush();
  }
  wants_turn_ = true;
}

void Producer::on_stream(const wire::StreamInfo& info, Now now) {
  Stream* const stream = stream_of(info.name());
  if (stream == nullptr || stopped_) return;
  stream->resolving = false;
  const StreamId id(info.id());
  const auto count = static_cast<std::uint32_t>(info.shards_size());
  // Stream IDs only increase, and an undone deletion uses up one. A lower rank therefore comes from
  // a node that has not yet applied a deletion.
  const StreamId rank = std::max(id, StreamId(info.returned_as()));
  if (!stream->shards.empty() && (id == stream->id || rank <= stream->rank)) {
    if (id == stream->id) add_shards(*stream, count);
    stream->rank = std::max(stream->rank, rank);
    return;
  }
  drop_shards(*stream, Error(Errc::kNotFound, "stream '" + stream->name + "' was deleted"));
  stream->id = id;
  stream->rank = rank;
  stream->key_shards = stream->first_shards = count;
  stream->has_keys = false;
  add_shards(*stream, count);
  unstage(*stream, now);
}

void Producer::add_shards(Stream& stream, std::size_t count) {
  if (count <= stream.shards.size()) return;
  known_.insert_or_assign(stream.id.value(), &stream);
  // New records will wait for these batches, so they must not linger.
  for (ProducerShard* shard : stream.shards) shard->flush();
  while (stream.shards.size() < count) {
    const ShardKey key{.stream = stream.id,
                       .shard = ShardNumber(static_cast<std::uint32_t>(stream.shards.size()))};
    auto shard = std::make_unique<ProducerShard>(options_.settings, spares_, key, ++seed_);
    stream.shards.push_back(shard.get());
    shards_.emplace(key, std::move(shard));
  }
  move_keys(stream);
  wants_turn_ = true;
}

bool Producer::move_keys(Stream& stream) {
  if (stream.key_shards == stream.shards.size()) return true;
  if (stream.has_keys) {
    if (!std::ranges::all_of(stream.shards, &ProducerShard::idle)) return false;
    // The clock of a key's new group may be behind that of its old one.
    WallTime last;
    for (const ProducerShard* shard : stream.shards) last = std::max(last, shard->last_append());
    for (ProducerShard* shard : stream.shards) shard->append_after(last);
  }
  stream.key_shards = static_cast<std::uint32_t>(stream.shards.size());
  return true;
}

void Producer::on_stream_changed(const wire::StreamInfo& info, Now now) {
  if (streams_.contains(info.name())) on_stream(info, now);
}

void Producer::on_stream_failed(std::string_view name, const Error& error) {
  const auto found = streams_.find(name);
  if (found == streams_.end()) return;
  Stream& stream = *found->second;
  stream.resolving = false;
  // Records that are only held for a growth do not depend on the lookup.
  const bool is_held = stream.key_shards < stream.shards.size() && error.code() != Errc::kNotFound;
  if (error.code() != Errc::kTimeout && !is_held) {
    fail_staged(stream, error);
  } else if (stream.shards.empty() && !stream.staged.empty()) {
    // The request had the deadline of the first record. Only records whose own deadline has passed
    // fail in the next turn.
    want_stream(stream);
  }
  if (error.code() == Errc::kNotFound) {
    drop_shards(stream, error);
  }
  forget_unused(stream);
  wants_turn_ = true;
}

void Producer::drop_shards(Stream& stream, const Error& error) {
  // If the stream comes back, its shards begin at sequence 0 again. With the old producer id, their
  // first batches would look like duplicates and be acknowledged without being stored.
  if (!stream.shards.empty()) {
    identity_.reset();
    known_.erase(stream.id.value());
  }
  stream.keyless_shard = nullptr;
  for (ProducerShard* shard : std::exchange(stream.shards, {})) {
    shard->fail_all(error, output_);
    std::erase(active_, shard);
    shards_.erase(ShardKey(shard->key()));
  }
  wants_turn_ = true;
}

void Producer::on_identity(ProducerId id, std::int16_t epoch) {
  identity_requested_ = false;
  identity_backoff_.reset();
  identity_ = ProducerIdentity{.id = id, .epoch = epoch, .generation = next_generation_++};
  first_id_ = first_id_.value_or(id);
  wants_turn_ = true;
}

void Producer::on_identity_failed(MonotonicTime now) {
  identity_requested_ = false;
  identity_retry_at_ = now + identity_backoff_.next();
}

void Producer::on_reply(ShardKey shard, std::uint64_t attempt, const CallResult& result,
                        MonotonicTime now) {
  const auto found = shards_.find(shard);
  if (found == shards_.end()) {
    return;
  }
  const bool may_be_gone = found->second->on_reply(attempt, result, now, output_);
  const std::uint32_t count = std::min(result.response.append().stream_shards(), kStoredStep);
  if (may_be_gone || count > 0) {
    Stream& stream = *known_.at(shard.stream.value());
    // The lookup also tells the client the groups of new shards.
    if (may_be_gone || count > stream.shards.size()) want_stream(stream);
    add_shards(stream, count);
  }
  wants_turn_ = true;
}

void Producer::activate(ProducerShard& shard) {
  if (!shard.active) {
    shard.active = true;
    active_.push_back(&shard);
  }
}

void Producer::want_identity(MonotonicTime now) {
  const std::uint64_t generation = identity_ ? identity_->generation : 0;
  const bool wanted = (!first_id_ && !staging_.empty()) ||
                      std::ranges::any_of(active_, [&](const ProducerShard* shard) {
                        const auto after = shard->wants_identity_after();
                        return after && *after >= generation;
                      });
  if (!wanted || identity_requested_) {
    return;
  }
  if (identity_retry_at_ && now < *identity_retry_at_) {
    next_wakeup_ = std::min(next_wakeup_, *identity_retry_at_);
    return;
  }
  identity_retry_at_.reset();
  identity_requested_ = true;
  init_producer_ = true;
}

void Producer::turn(MonotonicTime now) {
  wants_turn_ = false;
  expire_staged(now);
  if (first_id_) {
    for (Stream* stream : std::vector<Stream*>(staging_)) {
      unstage(*stream, {.moment = now, .wall = 0});
    }
  }
  if (staging_.empty()) setup_error_.reset();
  next_wakeup_ = MonotonicTime::max();
  for (const Stream* stream : staging_) {
    next_wakeup_ = std::min(next_wakeup_, stream->staged.front().deadline);
  }
  std::erase_if(active_, [&](ProducerShard* shard) {
    if (is_dead_ && is_dead_(shard->key())) {
      Stream& stream = *known_.at(shard->key().stream.value());
      if (stream.keyless_shard == shard) leave_dead_shard(stream);
    }
    shard->turn(identity_, now, output_);
    next_wakeup_ = std::min(next_wakeup_, shard->next_wakeup());
    shard->active = !shard->idle();
    return !shard->active;
  });
  if (is_dead_ && !active_.empty()) next_wakeup_ = std::min(next_wakeup_, now + kDeadShardPoll);
  // The last batch that held records back may have just expired.
  for (Stream* stream : staging_) {
    if (stream->key_shards < stream->shards.size() && move_keys(*stream)) next_wakeup_ = now;
  }
  want_identity(now);
  wants_turn_ = false;
}

Producer::Output Producer::take_output() {
  buffered_bytes_ -= std::exchange(output_.released_bytes, 0);
  return {.resolve = std::exchange(resolve_, {}),
          .init_producer = std::exchange(init_producer_, false),
          .sends = std::exchange(output_.sends, {}),
          .outcomes = std::exchange(output_.outcomes, {})};
}

std::optional<Error> Producer::error() const {
  for (const ProducerShard* shard : active_) {
    if (auto error = shard->error()) return error;
  }
  return staging_.empty() ? std::nullopt : setup_error_;
}

void Producer::stop_retrying() {
  for (ProducerShard* shard : active_) shard->stop_retrying();
}

bool Producer::retrying_rejected_batch() const {
  return std::ranges::any_of(active_, &ProducerShard::retrying_rejected_batch);
}

void Producer::stop() {
  stopped_ = true;
  const Error error(Errc::kCancelled, "the client was closed");
  // End the staged records in the order in which they were appended.
  for (Stream* stream : std::vector<Stream*>(staging_)) {
    fail_staged(*stream, error);
  }
  for (ProducerShard* shard : active_) {
    shard->fail_all(error, output_);
    shard->active = false;
  }
  active_.clear();
  next_wakeup_ = MonotonicTime::max();
}

}  // namespace lignum::net
