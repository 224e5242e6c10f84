#pragma once

// The client's idempotent producer: partitioning, buffering and stream lookup, free of I/O.
// AsioClient, the network client, performs the I/O that the producer requests. A stream and its
// shards correspond to a Kafka topic and its partitions. To resolve a stream is to look up its ID
// and shards by name. An append's outcome is ok, failed (definitely not stored) or unknown.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/producer/producer_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record.h"

namespace lignum::net {

// Returns true for a shard that is not expected to accept appends soon.
using ShardFilter = CopyableFunction<bool(ShardKey)>;

// Returns the first shard from `preferred` on, wrapping around at `shards`, that is not dead.
// Returns `preferred` if all are.
[[nodiscard]] ShardNumber next_live_shard(ShardKey preferred, std::uint32_t shards,
                                          const ShardFilter& is_dead);
// The kUnavailable error of a write that has stopped waiting for `shard`.
[[nodiscard]] Error dead_shard_error(ShardNumber shard);

// Selects each record's shard, encodes the record into that shard's open batch (the one being
// filled) on the caller's thread, and keeps a ProducerShard for each shard.
//
// Owned by AsioClient, which calls it from any thread under one lock. It never runs callbacks: the
// owner takes the outcomes and delivers them without the lock. Options::buffer_bytes_max limits the
// records awaiting an outcome.
//
// When a stream gets more shards, keys map to other shards. The producer then holds new records
// until the earlier ones have their outcomes, and asks for later append times than theirs. So a
// merged tail returns the records of each key in order (invariant F6).
//
// The owner calls turn() and then take_output() when wants_turn() is true after an append, after
// every reply, and at next_wakeup(). A turn does all work that is due, such as sending batches and
// expiring records. One turn serves any number of appends, so a burst needs only one lock and one
// wake-up.
class Producer {
 public:
  struct Options {
    ProducerSettings settings;
    std::size_t buffer_bytes_max = std::size_t{64} << 20;
    // Seeds the random delays between retries.
    std::uint64_t seed = 0;
  };

  // The current time: `moment` for deadlines, `wall` for records without a time.
  struct Now {
    MonotonicTime moment{};
    TimeMs wall = 0;
  };

  // The work that the owner must do: requests to send, and outcomes to deliver to their waiters.
  struct Output {
    // Stream names to resolve. The owner reports each result with on_stream() or
    // on_stream_failed().
    std::vector<std::string> resolve;
    // Requests a producer ID. The owner reports the result with on_identity() or
    // on_identity_failed().
    bool init_producer = false;
    std::vector<SendBatch> sends;
    std::vector<AppendOutcome> outcomes;
  };

  // Largest number of streams that one client appends to. Appends to further streams fail with
  // kOverloaded.
  static constexpr std::size_t kStreamsMax = 65536;
  // Bytes that each record counts against Options::buffer_bytes_max in addition to its own size.
  static constexpr std::size_t kRecordOverhead = 64;

  explicit Producer(Options options);

  // Lets records without a key or a shard leave a dead shard for good, which gives up their order.
  // All records that are pending there at that moment, with keys too, end with kUnavailable or
  // kUnknownOutcome; none is sent to a second shard. Every turn calls `is_dead`, so it must be
  // fast.
  void avoid_shards(ShardFilter is_dead) { is_dead_ = std::move(is_dead); }

  // Accepts one record. `waiter` then receives exactly one outcome: ok, failed or unknown. If the
  // call itself fails, with kOverloaded (the buffer is full), kTooLarge or kInvalidArgument, the
  // record was not accepted.
  [[nodiscard]] Result<void> append(std::string_view stream, const BorrowedRecord& record,
                                    AppendWaiter&& waiter, Now now);
  // Appends the records only if `expected` is the shard's next offset. `waiter` gets the single
  // outcome. The stream must have been resolved: otherwise the call fails with kNotFound, or with
  // kOverloaded if there are too many streams.
  [[nodiscard]] Result<void> append_expecting(std::string_view stream, ShardNumber shard,
                                              Offset expected, const std::vector<Record>& records,
                                              AppendWaiter waiter, Now now);
  // Makes every open batch eligible to be sent immediately.
  void flush();

  // ---- Events.
  // Reports the shards of a stream that Output::resolve asked for.
  void on_stream(const wire::StreamInfo& stream, Now now);
  // Another part of the client has looked up this stream. Ignored if nothing is appended to it.
  void on_stream_changed(const wire::StreamInfo& stream, Now now);
  // Reports a failed lookup. If `error` is kNotFound, the stream does not exist, and its records
  // fail with this error. If it is kTimeout, the name is resolved again for records whose deadline
  // has not passed.
  void on_stream_failed(std::string_view name, const Error& error);
  // These two report the result of the request for a producer ID (Output::init_producer). The ID
  // and its epoch, called the identity, let the server detect duplicate batches, as in Kafka.
  void on_identity(ProducerId id, std::int16_t epoch);
  void on_identity_failed(MonotonicTime now);
  // A request for a stream or a producer id failed and is repeated. Records that expire while they
  // wait for it report this error as the cause.
  void on_setup_retry(const Error& error) { setup_error_ = error; }
  // Reports the result of the SendBatch with this shard and attempt number.
  void on_reply(ShardKey shard, std::uint64_t attempt, const CallResult& result, MonotonicTime now);

  // Does all work that is due at `now`, and adds the resulting requests and outcomes to the output.
  void turn(MonotonicTime now);
  // Returns the output accumulated since the last call.
  [[nodiscard]] Output take_output();
  // Returns when turn() must be called next, or MonotonicTime::max() if no timer is pending.
  [[nodiscard]] MonotonicTime next_wakeup() const { return next_wakeup_; }
  // True if turn() has something to do now.
  [[nodiscard]] bool wants_turn() const { return wants_turn_; }

  // Gives every pending record its outcome: it fails with kCancelled, or with kUnknownOutcome if it
  // may have been appended.
  void stop();
  // Prepares for stop(): batches that are pending now are not sent again.
  void stop_retrying();
  // True while a batch is in flight again after it was rejected because a disk is full or because
  // its Raft group has halted on corruption. Calling stop() now would turn its definite failure
  // into an unknown outcome.
  [[nodiscard]] bool retrying_rejected_batch() const;

  // Returns why a pending batch failed its last attempt. Returns nullopt if none has failed.
  [[nodiscard]] std::optional<Error> error() const;
  // The accounted size of the records that await an outcome. idle() is true if there are none.
  [[nodiscard]] std::size_t buffered_bytes() const { return buffered_bytes_; }
  [[nodiscard]] bool idle() const { return buffered_bytes_ == 0; }

 private:
  // Target and condition of a conditional append.
  struct Condition {
    ShardNumber shard;
    Offset expected;
  };
  // A record that waits until its stream or the first producer id is known, or until keys may move
  // to other shards. Also a conditional append that was made after such a record and must not
  // overtake it.
  struct Staged {
    std::vector<Record> records;
    std::optional<Condition> condition;
    AppendWaiter waiter;
    std::size_t bytes;
    MonotonicTime deadline;
  };
  struct Stream {
    std::string name;
    bool resolving = false;
    StreamId id;
    // Of the streams with this name, the one with the highest rank is current.
    StreamId rank;
    // Empty until the stream is known.
    std::vector<ProducerShard*> shards;
    // The number of shards that keys map to. Less than shards.size() while records are held.
    std::uint32_t key_shards = 0;
    // The number of shards when the stream became known. Records without a key keep their shard.
    std::uint32_t first_shards = 0;
    // The shard of the records without a key. Null until the first such record has selected it.
    ProducerShard* keyless_shard = nullptr;
    // True once a key has selected one of the key_shards.
    bool has_keys = false;
    std::vector<Staged> staged;
    // flush() was called while records were staged, so they must be sent without waiting for a
    // batch to fill.
    bool flush_staged = false;
  };
  struct NameHash {
    using is_transparent = void;
    std::size_t operator()(std::string_view name) const {
      return std::hash<std::string_view>{}(name);
    }
  };

  // Returns null if there are too many streams.
  [[nodiscard]] Stream* stream_of(std::string_view name);
  // Removes an unknown stream if no record waits for it.
  void forget_unused(const Stream& stream);
  void want_stream(Stream& stream);
  // Adds shards until the stream has `count`.
  void add_shards(Stream& stream, std::size_t count);
  // Maps keys to all shards of the stream, unless earlier records still await their outcomes.
  // Returns false in that case.
  static bool move_keys(Stream& stream);
  [[nodiscard]] Result<void> check_capacity(std::size_t bytes) const;
  // True if a record can go straight to its shard, without waiting in Stream::staged.
  [[nodiscard]] bool direct(const Stream& stream) const;
  [[nodiscard]] Result<void> add(Stream& stream, const BorrowedRecord& record,
                                 AppendWaiter&& waiter, std::size_t bytes, Now now);
  [[nodiscard]] Result<void> stage(Stream& stream, const BorrowedRecord& record,
                                   AppendWaiter&& waiter, std::size_t bytes, Now now);
  void unstage(Stream& stream, Now now);
  // Passes staged records to their shard. Fails as append() and append_expecting().
  [[nodiscard]] Result<void> release(Stream& stream, Staged& staged, Now now);
  [[nodiscard]] Result<void> add_expecting(const Stream& stream, const Condition& condition,
                                           const std::vector<Record>& records, AppendWaiter waiter,
                                           Now now);
  void fail_staged(Stream& stream, const Error& error);
  void expire_staged(MonotonicTime now);
  void drop_shards(Stream& stream, const Error& error);
  [[nodiscard]] Result<ProducerShard*> shard_for(Stream& stream, const BorrowedRecord& record);
  // Replaces the keyless shard, which must be set, if it is dead and another one is not.
  void leave_dead_shard(Stream& stream);
  // Converts the record for the batch builder. The result points into `record` and headers_.
  [[nodiscard]] RecordInput input_of(const BorrowedRecord& record, TimeMs wall);
  [[nodiscard]] static std::size_t bytes_of(const BorrowedRecord& record);
  void activate(ProducerShard& shard);
  void fail_now(AppendWaiter waiter, std::size_t bytes, const Error& error);
  void want_identity(MonotonicTime now);
  void settle();

  Options options_;
  // Null unless avoid_shards() was called.
  ShardFilter is_dead_;
  BatchBuilderPool spares_;
  std::uint64_t seed_;
  std::unordered_map<std::string, std::unique_ptr<Stream>, NameHash, std::equal_to<>> streams_;
  // The stream of the last append. Most appends go to the same stream as the one before.
  Stream* last_stream_ = nullptr;
  std::vector<Stream*> staging_;
  std::unordered_map<ShardKey, std::unique_ptr<ProducerShard>> shards_;
  // The streams that have shards, by their ids.
  std::unordered_map<std::uint64_t, Stream*> known_;
  std::vector<ProducerShard*> active_;
  // The first producer ID. It selects the shard for keyless records throughout the client's
  // lifetime.
  std::optional<ProducerId> first_id_;
  std::optional<ProducerIdentity> identity_;
  std::uint64_t next_generation_ = 1;
  bool identity_requested_ = false;
  // The error passed to on_setup_retry(). Kept until no record waits for a stream or a producer ID.
  std::optional<Error> setup_error_;
  std::optional<MonotonicTime> identity_retry_at_;
  Backoff identity_backoff_;
  std::size_t buffered_bytes_ = 0;
  bool wants_turn_ = false;
  bool stopped_ = false;
  MonotonicTime next_wakeup_ = MonotonicTime::max();
  ProducerOutput output_;
  std::vector<std::string> resolve_;
  bool init_producer_ = false;
  std::vector<HeaderView> headers_;
};

}  // namespace lignum::net
