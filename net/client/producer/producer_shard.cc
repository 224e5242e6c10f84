#include "net/client/producer/producer_shard.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"

namespace lignum::net {

namespace {

// Timeout of an attempt that a test shortens.
constexpr Duration kAttemptTimeoutMin = 10 * kMillisecond;
// All records of a batch have the deadline of the first one. This limits how much time the others
// lose to 1/30 of theirs, unless linger is longer.
constexpr int kDeadlineDivisor = 30;
// Maximum attempts while connections are refused. The shard may have moved, and an unrelated server
// may now have its leader's old address.
constexpr std::size_t kRefusedMax = 3;

// What a refusal says about the batch.
enum class Verdict : std::uint8_t {
  kAgain,       // this attempt did nothing; another one may succeed
  kOpen,        // the batch may have been admitted; only another attempt can tell
  kSessionEnd,  // the server expects another sequence number or epoch
  kFinal,       // this attempt did nothing, and no other can succeed
};

Verdict verdict_of(const Error& error) {
  switch (error.code()) {
    case Errc::kUnknownOutcome:
    case Errc::kInternal:
    case Errc::kIo:
    case Errc::kProtocol:
      return Verdict::kOpen;
    case Errc::kOutOfSequence:
    case Errc::kUnknownProducer:
    case Errc::kProducerFenced:
      return Verdict::kSessionEnd;
    case Errc::kNotFound:  // the shard may have moved; the stream is resolved again
    case Errc::kCorrupt:   // corrupted in transit; the local copy is intact
    case Errc::kNotLeader:
    case Errc::kUnavailable:
    case Errc::kTimeout:
    case Errc::kOverloaded:
    case Errc::kNoSpace:
    case Errc::kShuttingDown:
    case Errc::kSkew:
    case Errc::kTooManyFiles:
      return Verdict::kAgain;
    case Errc::kInvalidArgument:
    case Errc::kAlreadyExists:
    case Errc::kTooLarge:
    case Errc::kOffsetOutOfRange:
    case Errc::kTrimmed:
    case Errc::kOffsetMismatch:
    case Errc::kUnsupported:
    case Errc::kUnsupportedMedia:
    case Errc::kLocked:
    case Errc::kPermissionDenied:
    case Errc::kUnauthenticated:
    case Errc::kCancelled:
    case Errc::kHalted:  // until an operator repairs the group
    case Errc::kOtherHistory:
    case Errc::kConflict:
      return Verdict::kFinal;
  }
  return Verdict::kOpen;
}

// True if a batch refused by a full disk has too little time left for another attempt. An attempt
// cut off by the deadline would turn the definite kNoSpace into an unknown outcome or a timeout.
bool is_too_late(const ProducerBatch& batch, const ProducerSettings& settings, MonotonicTime now) {
  const Duration needed = std::min(kSecond, settings.append_deadline / 2);
  return batch.error && batch.error->code() == Errc::kNoSpace && batch.deadline - now < needed;
}

}  // namespace

Call append_call(SendBatch& send) {
  Call call;
  wire::AppendRequest& request = *call.request.mutable_append();
  request.set_stream(send.shard.stream.value());
  request.set_shard(send.shard.shard.value());
  if (send.expected) request.set_expected_offset(send.expected->value());
  request.set_after_us(to_micros(send.after));
  call.payload = std::move(send.batch);
  call.shard = send.shard;
  call.deadline = send.deadline;
  call.retry = Retry::kNever;
  return call;
}

ProducerBatch& ProducerShard::open_batch(MonotonicTime now) {
  const Duration spread = std::max(settings_.linger, settings_.append_deadline / kDeadlineDivisor);
  if (!queue_.empty() && now - queue_.back().created >= spread) flush();
  if (queue_.empty() || !queue_.back().open) {
    ProducerBatch& batch = queue_.emplace_back(spares_.take());
    batch.created = now;
    batch.deadline = now + settings_.append_deadline;
  }
  return queue_.back();
}

Result<void> ProducerShard::append(const RecordInput& record, AppendWaiter&& waiter,
                                   std::size_t accounted_bytes, MonotonicTime now) {
  ProducerBatch* batch = &open_batch(now);
  Result<void> added = batch->builder.add(record);
  if (!added && added.error().code() == Errc::kTooLarge && !batch->builder.empty()) {
    batch->open = false;
    batch = &open_batch(now);
    added = batch->builder.add(record);
  }
  if (!added) {
    if (batch->builder.empty()) {
      queue_.pop_back();
    }
    return added;
  }
  batch->waiters.add(std::move(waiter));
  batch->accounted_bytes += accounted_bytes;
  if (batch->builder.bytes() >= settings_.batch_bytes || buggify(Buggify::kNetBatchClosed)) {
    batch->open = false;
  }
  return {};
}

Result<void> ProducerShard::append_alone(std::span<const RecordInput> records, Offset expected,
                                         AppendWaiter waiter, std::size_t accounted_bytes,
                                         MonotonicTime now) {
  flush();
  ProducerBatch& batch = open_batch(now);
  for (const RecordInput& record : records) {
    if (const auto added = batch.builder.add(record); !added) {
      queue_.pop_back();
      return added;
    }
  }
  batch.waiters.add(std::move(waiter));
  batch.accounted_bytes = accounted_bytes;
  batch.expected = expected;
  batch.open = false;
  return {};
}

void ProducerShard::flush() {
  if (!queue_.empty()) {
    queue_.back().open = false;
  }
}

bool ProducerShard::may_send(const ProducerBatch& batch, MonotonicTime now) const {
  // Also count the later batches that were acknowledged before the oldest one. The server remembers
  // only five batches, and must still know the oldest when it is repeated.
  if (!sent_.empty() && sent_.size() + sent_.front().acknowledged_after >= kUnacknowledgedMax) {
    return false;
  }
  if (!sent_.empty() && buggify(Buggify::kNetOneInFlight)) {
    return false;
  }
  const bool alone = batch.expected || (!sent_.empty() && sent_.back().expected);
  if (alone && !sent_.empty()) {
    return false;
  }
  if (!batch.open) {
    return true;
  }
  return settings_.linger == Duration::zero() ? sent_.size() < kEagerMax
                                              : now >= batch.created + settings_.linger;
}

bool ProducerShard::ready() const {
  if (queue_.empty() || resume_at_) {
    return false;
  }
  // A lingering batch needs one turn, which sets its timer.
  const ProducerBatch& front = queue_.front();
  return may_send(front, front.created) ||
         (settings_.linger > Duration::zero() && front.open && front.waiters.size() == 1);
}

MonotonicTime ProducerShard::next_wakeup() const {
  MonotonicTime at = MonotonicTime::max();
  if (!sent_.empty()) {
    at = sent_.front().deadline;
  }
  if (!queue_.empty()) {
    const ProducerBatch& front = queue_.front();
    at = std::min(at, front.deadline);
    const MonotonicTime leaves = front.created + settings_.linger;
    if (session_ == Session::kOpen && !resume_at_ && may_send(front, leaves)) {
      at = std::min(at, leaves);
    }
  }
  if (resume_at_ && !attempt_open() && !retries_stopped_) {
    at = std::min(at, *resume_at_);
  }
  return at;
}

std::optional<Error> ProducerShard::error() const {
  if (!sent_.empty()) return sent_.front().error;
  return queue_.empty() ? std::nullopt : queue_.front().error;
}

bool ProducerShard::retrying_rejected_batch() const {
  return std::ranges::any_of(sent_, [](const ProducerBatch& batch) {
    return batch.attempt && !batch.unresolved && batch.error &&
           (batch.error->code() == Errc::kHalted || batch.error->code() == Errc::kNoSpace);
  });
}

bool ProducerShard::attempt_open() const {
  return std::ranges::any_of(sent_,
                             [](const ProducerBatch& batch) { return batch.attempt.has_value(); });
}

std::optional<std::uint64_t> ProducerShard::wants_identity_after() const {
  const bool wanted = session_ == Session::kNone || session_ == Session::kForgotten;
  if (!wanted || queue_.empty() || !sent_.empty()) {
    return std::nullopt;
  }
  return identity_.generation;
}

void ProducerShard::adopt(const std::optional<ProducerIdentity>& identity) {
  if (queue_.empty() || !sent_.empty()) return;
  if (session_ == Session::kLost) {
    ++identity_.epoch;
  } else if (wants_identity_after() && identity && identity->generation > identity_.generation) {
    identity_ = *identity;
  } else {
    return;
  }
  next_sequence_ = 0;
  session_ = Session::kOpen;
}

void ProducerShard::lose_session() {
  if (session_ != Session::kOpen) return;
  const bool last_epoch = identity_.epoch == std::numeric_limits<std::int16_t>::max();
  session_ = last_epoch ? Session::kForgotten : Session::kLost;
}

void ProducerShard::turn(const std::optional<ProducerIdentity>& identity, MonotonicTime now,
                         ProducerOutput& output) {
  expire(now, output);
  if (settings_.stop_at_failure && output.failed) {
    fail_queue(Error(Errc::kCancelled, "not sent because an earlier append failed"), output);
  }
  if (resume_at_) {
    if (retries_stopped_ || attempt_open() || now < *resume_at_) {
      return;
    }
    resume_at_.reset();
    if (!sent_.empty() && is_too_late(sent_.front(), settings_, now)) {
      resume_at_ = sent_.front().deadline;
      return;
    }
    resend(now, output);
  }
  adopt(identity);
  while (session_ == Session::kOpen && !queue_.empty() && may_send(queue_.front(), now)) {
    sequence_and_send(identity_, now, output);
  }
}

void ProducerShard::sequence_and_send(const ProducerIdentity& identity, MonotonicTime now,
                                      ProducerOutput& output) {
  ProducerBatch batch = std::move(queue_.front());
  queue_.pop_front();
  batch.open = false;
  const ProducerInfo producer_info{
      .id = identity.id, .epoch = identity.epoch, .base_sequence = next_sequence_};
  if (batch.bytes.empty()) {
    batch.record_count = batch.builder.record_count();
    auto built = batch.builder.build(producer_info, settings_.codec);
    if (!built) {
      end(std::move(batch), std::unexpected(built.error()), output);
      return;
    }
    batch.bytes = Payload(std::move(*built));
    spares_.release_builder(std::move(batch.builder));
  } else {
    batch.bytes = with_producer_info(batch.bytes, producer_info);
  }
  batch.base_sequence = next_sequence_;
  next_sequence_ = sequence_after(next_sequence_, batch.record_count);
  sent_.push_back(std::move(batch));
  send(sent_.back(), now, output);
}

void ProducerShard::send(ProducerBatch& batch, MonotonicTime now, ProducerOutput& output) {
  batch.attempt = output.next_attempt++;
  const Duration timeout =
      buggify(Buggify::kNetShortAttempt) ? kAttemptTimeoutMin : settings_.attempt_timeout;
  output.sends.push_back({.attempt = *batch.attempt,
                          .shard = key_,
                          .expected = batch.expected,
                          .batch = batch.bytes,
                          .deadline = std::min(batch.deadline, now + timeout),
                          .after = after_});
}

void ProducerShard::resend(MonotonicTime now, ProducerOutput& output) {
  for (ProducerBatch& batch : sent_) {
    send(batch, now, output);
  }
}

void ProducerShard::expire(MonotonicTime now, ProducerOutput& output) {
  // Batches that were never sent have waited for the oldest one.
  const bool any_expires = !queue_.empty() && queue_.front().deadline <= now;
  const std::optional<Error> blocked_by = any_expires ? error() : std::nullopt;
  // Deadlines ascend in both queues, and every batch in sent_ is older than those in queue_.
  while (!sent_.empty() && sent_.front().deadline <= now) {
    end_sent(0, deadline_error("not acknowledged before the deadline", sent_.front().error),
             output);
  }
  while (!queue_.empty() && queue_.front().deadline <= now) {
    Error error = deadline_error("the deadline passed before it could be sent",
                                 queue_.front().error ? queue_.front().error : blocked_by);
    end(std::move(queue_.front()), std::unexpected(std::move(error)), output);
    queue_.pop_front();
  }
}

bool ProducerShard::on_reply(std::uint64_t attempt, const CallResult& result, MonotonicTime now,
                             ProducerOutput& output) {
  const auto found = std::ranges::find_if(
      sent_, [&](const ProducerBatch& batch) { return batch.attempt == attempt; });
  if (found == sent_.end()) {
    return false;  // the batch has already ended
  }
  const auto position = static_cast<std::size_t>(found - sent_.begin());
  found->attempt.reset();
  if (!result.error) {
    if (!result.response.has_append()) {
      found->unresolved = true;
      found->error = Error(Errc::kProtocol, "invalid reply to an append request");
      recover(now);
      return false;
    }
    backoff_.reset();
    std::for_each(sent_.begin(), found,
                  [](ProducerBatch& earlier) { ++earlier.acknowledged_after; });
    ProducerBatch batch = std::move(*found);
    sent_.erase(found);
    const wire::AppendReply& reply = result.response.append();
    last_append_ = std::max(last_append_, wall_time(reply.append_time_us()));
    end(std::move(batch),
        AppendAck{.stream = key_.stream,
                  .shard = key_.shard,
                  .offset = Offset(reply.base_offset()),
                  .append_time = wall_time(reply.append_time_us())},
        output);
    return false;
  }
  found->error = result.error;
  if (!result.response.has_failure()) {
    found->unresolved = found->unresolved || result.maybe_processed;
    // An older node that does not support the request may be upgraded before the deadline.
    const bool refused = is_refusal(*result.error) && result.error->code() != Errc::kUnsupported;
    if (refused && !found->unresolved && ++found->refused > kRefusedMax) {
      end_sent(position, *result.error, output);
      return false;
    }
    recover(now);
    return false;
  }
  on_refusal(position, *result.error, now, output);
  if (resume_at_) resume_at_ = std::max(*resume_at_, now + retry_after_of(result.response));
  return result.error->code() == Errc::kNotFound;
}

void ProducerShard::on_refusal(std::size_t position, const Error& error, MonotonicTime now,
                               ProducerOutput& output) {
  ProducerBatch& batch = sent_.at(position);
  const bool waits = settings_.wait_while_halted && error.code() == Errc::kHalted;
  switch (waits ? Verdict::kAgain : verdict_of(error)) {
    case Verdict::kOpen:
      batch.unresolved = true;
      recover(now);
      return;
    case Verdict::kAgain:
      recover(now);
      return;
    case Verdict::kSessionEnd:
      // If an earlier batch is unacknowledged, this only means that the earlier one was not
      // admitted.
      if (position == 0) {
        lose_session();
        // For a later batch, kUnknownProducer may only mean that the first one has not arrived yet.
        if (error.code() == Errc::kUnknownProducer && batch.base_sequence == 0) {
          session_ = Session::kForgotten;
        }
        if (batch.unresolved || settings_.stop_at_lost_session) {
          end_sent(position, error, output);
        } else {
          requeue_from(position, batch.base_sequence);
        }
      }
      recover(now);
      return;
    case Verdict::kFinal:
      end_sent(position, error, output);
      return;
  }
}

void ProducerShard::recover(MonotonicTime now) {
  if (!resume_at_) {
    const Duration pause = backoff_.next();
    resume_at_ = buggify(Buggify::kNetRetryAtOnce) ? now : now + pause;
  }
}

void ProducerShard::end_sent(std::size_t position, const Error& error, ProducerOutput& output) {
  ProducerBatch batch = std::move(sent_.at(position));
  sent_.erase(sent_.begin() + static_cast<std::ptrdiff_t>(position));
  if (batch.maybe_admitted()) {
    // Later batches may have been admitted too, so they keep their numbers. The server refuses
    // those that do not follow as out of sequence.
    lose_session();
    end(std::move(batch),
        fail(Errc::kUnknownOutcome, "an attempt received no reply; " + error.describe()), output);
    return;
  }
  const std::int32_t sequence = batch.base_sequence;
  end(std::move(batch), std::unexpected(error), output);
  requeue_from(position, sequence);
}

void ProducerShard::requeue_from(std::size_t position, std::int32_t next_sequence) {
  bool numbers_are_free = true;
  while (sent_.size() > position) {
    ProducerBatch batch = std::move(sent_.back());
    sent_.pop_back();
    numbers_are_free = numbers_are_free && !batch.maybe_admitted();
    batch.attempt.reset();
    batch.unresolved = false;
    batch.acknowledged_after = 0;
    queue_.push_front(std::move(batch));
  }
  if (numbers_are_free && session_ == Session::kOpen) {
    next_sequence_ = next_sequence;
  } else {
    lose_session();
  }
}

void ProducerShard::fail_all(const Error& error, ProducerOutput& output) {
  while (!sent_.empty()) {
    ProducerBatch batch = std::move(sent_.front());
    sent_.pop_front();
    const bool unknown = batch.maybe_admitted();
    end(std::move(batch),
        unknown ? fail(Errc::kUnknownOutcome, "an attempt received no reply; " + error.describe())
                : Result<AppendAck>(std::unexpected(error)),
        output);
  }
  fail_queue(error, output);
  lose_session();
  resume_at_.reset();
}

void ProducerShard::fail_queue(const Error& error, ProducerOutput& output) {
  while (!queue_.empty()) {
    end(std::move(queue_.front()), std::unexpected(error), output);
    queue_.pop_front();
  }
}

void ProducerShard::end(ProducerBatch batch, Result<AppendAck> outcome, ProducerOutput& output) {
  output.released_bytes += batch.accounted_bytes;
  output.failed = output.failed || !outcome;
  output.outcomes.push_back({.waiters = std::move(batch.waiters),
                             .first = std::move(outcome),
                             .accounted_bytes = batch.accounted_bytes});
}

}  // namespace lignum::net
