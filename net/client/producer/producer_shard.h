#pragma once

// The per-shard state of the idempotent producer: batching, sequence numbers and retries. The
// *owner* is Producer (producer.h), which has one ProducerShard for each shard that it appends to.
// An *attempt* is one request that sends a batch.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "net/client/producer/producer_batch.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"

namespace lignum::net {

// Settings that all shards of a producer share.
struct ProducerSettings {
  // A batch is sent when it reaches `batch_bytes`, or when it has waited for `linger`.
  std::size_t batch_bytes = std::size_t{256} << 10;
  Duration linger{};
  // The total time for an append, including all attempts.
  Duration append_deadline = 30 * kSecond;
  // Timeout of one attempt. The batch is then sent again.
  Duration attempt_timeout = 10 * kSecond;
  Codec codec = Codec::kNone;
  BatchLimits limits;
  Backoff::Options backoff;
  // After the first append that ends without an acknowledgement, fail all further records.
  bool stop_at_failure = false;
  // If the server no longer knows this producer's last batch, fail the refused batch instead of
  // sending it again under a new epoch or producer ID.
  bool stop_at_lost_session = false;
  // Keys keep their shards when a stream gets more.
  bool keep_key_shards = false;
  // Keep retrying appends to a Raft group that has stopped serving because its log is corrupt,
  // instead of failing them.
  bool wait_while_halted = false;
};

// A producer id that the cluster allocated. `generation` numbers the ids that this client received.
// Each shard starts at `epoch` and increments its own copy when its sequence breaks.
struct ProducerIdentity {
  ProducerId id;
  std::int16_t epoch = 0;
  std::uint64_t generation = 0;
};

// Asks the owner to send a batch, and to pass the result to on_reply() with the same `attempt`.
struct SendBatch {
  std::uint64_t attempt;
  ShardKey shard;
  // If set, the append succeeds only if this is the shard's next offset.
  std::optional<Offset> expected;
  Payload batch;
  MonotonicTime deadline;
  // The batch must get a later append time than this.
  WallTime after{};
};
// Returns the call that sends the batch, without a handler. Moves the batch out of `send`.
[[nodiscard]] Call append_call(SendBatch& send);

// Collects the work that all shards of a producer hand back to it.
struct ProducerOutput {
  std::vector<SendBatch> sends;
  std::vector<AppendOutcome> outcomes;
  // The sum of the `accounted_bytes` of the batches that have ended. The owner no longer counts
  // these bytes against the producer's buffer limit.
  std::size_t released_bytes = 0;
  // The next value of SendBatch::attempt; unique across all shards.
  std::uint64_t next_attempt = 1;
  // True after any append has failed.
  bool failed = false;
};

// One producer's state for one shard. It collects records into batches, assigns them a producer ID,
// epoch and sequence number, and keeps at most five unacknowledged. It retries each batch unchanged
// until the batch is acknowledged, permanently refused, or expired. The protocol follows KIP-98. A
// batch is *admitted* when it passes the leader's check of its sequence number and enters the log
// (docs/ARCHITECTURE.md). The outcome of an append is ok, failed (definitely not in the log) or
// unknown.
//
// Owned by Producer and called under the lock that guards the Producer; does no I/O. A record gets
// a new sequence number or ID only if every earlier attempt was definitely refused, so no record is
// ever duplicated in the log.
//
//     append --> [open] --> closed ... closed --number, send--> sent (<= 5) --ack--> outcome
//                              ^                                 |
//                              +--- definitely not admitted, ----+
//                                   and the sequence is broken
//
// After a failed attempt, nothing is sent until every attempt has ended. After a backoff, all
// unacknowledged batches are resent in order, so retries preserve ordering.
//
// The sequence is broken (Session::kLost) if a batch is refused or expires while later ones are in
// flight. Once all attempts of the old epoch have ended, batches that were definitely not admitted
// are renumbered under the next epoch of the same ID. The first batch of the new epoch fences the
// old one, so delayed batches cannot enter the log later (KIP-360). If the server has forgotten the
// ID and refuses even sequence 0, the producer continues under a new ID
// (docs/design/0006-producer-ids.md).
class ProducerShard {
 public:
  // Largest number of batches from the oldest unacknowledged one to the newest one sent.
  static constexpr std::size_t kUnacknowledgedMax = 5;
  // With linger 0, an incomplete batch is sent immediately while fewer batches than this are in
  // flight.
  static constexpr std::size_t kEagerMax = 2;

  // `settings` and `spares`, the pool of reusable batch builders, must outlive the object.
  ProducerShard(const ProducerSettings& settings, BatchBuilderPool& spares, ShardKey key,
                std::uint64_t seed)
      : settings_(settings), spares_(spares), key_(key), backoff_(settings.backoff, seed) {}

  // Encodes the record into the open batch, the one that still accepts records. `waiter` gets the
  // outcome. `accounted_bytes` is what the owner has counted against its buffer limit for the
  // record. Fails with kTooLarge or kInvalidArgument, and then changes nothing.
  [[nodiscard]] Result<void> append(const RecordInput& record, AppendWaiter&& waiter,
                                    std::size_t accounted_bytes, MonotonicTime now);
  // Appends the records as a separate batch, which the server refuses unless `expected` is the
  // shard's next offset. `waiter` gets the single outcome. Later batches wait until this one has
  // ended.
  [[nodiscard]] Result<void> append_alone(std::span<const RecordInput> records, Offset expected,
                                          AppendWaiter waiter, std::size_t accounted_bytes,
                                          MonotonicTime now);

  // Makes all batches that are sent from now on ask for a later append time than `time`.
  void append_after(WallTime time) { after_ = time; }
  // The latest append time of the acknowledged batches; 0 if there are none.
  [[nodiscard]] WallTime last_append() const { return last_append_; }

  // Lets the open batch be sent without waiting for linger.
  void flush();

  // Handles the result of a SendBatch. Returns true if the stream may have been deleted and should
  // be resolved again.
  [[nodiscard]] bool on_reply(std::uint64_t attempt, const CallResult& result, MonotonicTime now,
                              ProducerOutput& output);

  // Performs all due work: fails expired batches, retries batches, and numbers and sends new ones.
  // `identity` is the newest producer ID, or nullopt if the cluster has not allocated one yet.
  void turn(const std::optional<ProducerIdentity>& identity, MonotonicTime now,
            ProducerOutput& output);

  // Ends all batches with `error`, or with kUnknownOutcome if they may have been admitted.
  void fail_all(const Error& error, ProducerOutput& output);
  // Prepares for shutdown: pending batches are not sent again.
  void stop_retrying() { retries_stopped_ = true; }
  // True while a batch is in flight again after a halted group or a full disk rejected it.
  [[nodiscard]] bool retrying_rejected_batch() const;

  // If batches are waiting for a new producer ID, returns the ProducerIdentity::generation that the
  // new ID must exceed; otherwise nullopt.
  [[nodiscard]] std::optional<std::uint64_t> wants_identity_after() const;
  // True if a batch can be sent now, so that the owner should call turn().
  [[nodiscard]] bool ready() const;
  [[nodiscard]] bool idle() const { return queue_.empty() && sent_.empty(); }
  // When turn() must be called next if nothing else happens, or MonotonicTime::max() for never.
  [[nodiscard]] MonotonicTime next_wakeup() const;
  // The error of the last attempt of the oldest batch, if one failed.
  [[nodiscard]] std::optional<Error> error() const;
  [[nodiscard]] ShardKey key() const { return key_; }

  // Used by the owner: true if this shard is in its list of active shards.
  bool active = false;

 private:
  // The state of the current run of sequence numbers under one producer ID and epoch.
  enum class Session : std::uint8_t {
    kNone,       // no producer id yet
    kOpen,       // batches can be sent
    kLost,       // will continue under the next epoch
    kForgotten,  // will continue under another id
  };

  ProducerBatch& open_batch(MonotonicTime now);
  [[nodiscard]] bool may_send(const ProducerBatch& batch, MonotonicTime now) const;
  // Assigns sequence numbers to the next queued batch and sends it. Fails the batch if it cannot be
  // encoded.
  void sequence_and_send(const ProducerIdentity& identity, MonotonicTime now,
                         ProducerOutput& output);
  void send(ProducerBatch& batch, MonotonicTime now, ProducerOutput& output);
  void expire(MonotonicTime now, ProducerOutput& output);
  // Ends all batches in queue_ with `error`.
  void fail_queue(const Error& error, ProducerOutput& output);
  void resend(MonotonicTime now, ProducerOutput& output);
  void adopt(const std::optional<ProducerIdentity>& identity);
  void lose_session();

  // Handles a refusal of the batch at `position` in sent_.
  void on_refusal(std::size_t position, const Error& error, MonotonicTime now,
                  ProducerOutput& output);
  void recover(MonotonicTime now);
  [[nodiscard]] bool attempt_open() const;
  // Ends the batch at `position` with `error`, or with kUnknownOutcome if it may have been
  // admitted.
  void end_sent(std::size_t position, const Error& error, ProducerOutput& output);
  // Returns the batches from `position` on to the queue, because they were not admitted and will
  // not be under their current numbers. Their numbers are reused only if none of them has an
  // attempt in flight.
  void requeue_from(std::size_t position, std::int32_t next_sequence);
  static void end(ProducerBatch batch, Result<AppendAck> outcome, ProducerOutput& output);

  const ProducerSettings& settings_;
  BatchBuilderPool& spares_;
  const ShardKey key_;
  Backoff backoff_;
  Session session_ = Session::kNone;
  ProducerIdentity identity_;
  std::int32_t next_sequence_ = 0;
  // Batches without a sequence number, oldest first. Only the last one may be open.
  std::deque<ProducerBatch> queue_;
  // Numbered but unacknowledged batches, in sequence order.
  std::deque<ProducerBatch> sent_;
  // Set during recovery: nothing is sent before this time.
  std::optional<MonotonicTime> resume_at_;
  bool retries_stopped_ = false;
  WallTime after_;
  WallTime last_append_;
};

}  // namespace lignum::net
