#pragma once

// The record batches of the client's idempotent producer (producer.h), and the callbacks that wait
// for their outcomes. An outcome is the result of an append: ok, failed (definitely not in the log)
// or unknown.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::net {

// Returns the sequence number after `count` records from `sequence` on. 0 follows 2^31 - 1
// (KIP-98).
[[nodiscard]] std::int32_t sequence_after(std::int32_t sequence, std::uint32_t count);

// Returns a copy of the batch with new producer info and a recomputed CRC; the records are
// unchanged. `batch` must come from BatchBuilder.
[[nodiscard]] Payload with_producer_info(const Payload& batch, const ProducerInfo& producer_info);

// Conversion of a Record to the views that an append takes. The result of borrow() points into
// `record` and `fields`, which must come from fields_of().
[[nodiscard]] std::vector<FieldView> fields_of(const Record& record);
[[nodiscard]] BorrowedRecord borrow(const Record& record, const std::vector<FieldView>& fields);
// Returns a copy that owns all its data. `wall` replaces a missing time.
[[nodiscard]] Record to_owned_record(const BorrowedRecord& record, TimeMs wall);

// The receiver of one record's outcome: either a callback, or a listener with a tag.
struct AppendWaiter {
  AppendListener* listener = nullptr;
  std::uint64_t tag = 0;
  // Used if there is no listener.
  Client::AppendCallback callback;
};

// The receivers of a batch's outcome, in record order. Uses eight bytes per record if adjacent
// records share a listener.
class AppendWaiters {
 public:
  void add(AppendWaiter&& waiter);
  [[nodiscard]] std::size_t size() const { return tags_.size(); }
  // Calls every receiver. Must be called without any lock of the library, because callbacks may
  // append.
  void deliver(const Result<AppendAck>& first) const { deliver_some(first, 0, size()); }
  // Calls the receivers [begin, end).
  void deliver_some(const Result<AppendAck>& first, std::size_t begin, std::size_t end) const;

 private:
  struct Run {
    AppendListener* listener;  // null: the tags are indexes into callbacks_
    std::size_t count;
  };
  std::vector<std::uint64_t> tags_;
  std::vector<Run> runs_;
  std::vector<Client::AppendCallback> callbacks_;
};

// The outcome of one batch and its receivers.
struct AppendOutcome {
  AppendWaiters waiters;
  // The position of the batch's first record, or the error of the whole batch.
  Result<AppendAck> first;
  // The batch's share of the append buffer.
  std::size_t accounted_bytes = 0;
};

// Unused batch builders, which keep their memory, so that a busy producer need not allocate. Part
// of a Producer.
class BatchBuilderPool {
 public:
  explicit BatchBuilderPool(const BatchLimits& limits) : limits_(limits) {}
  [[nodiscard]] BatchBuilder take();
  void release_builder(BatchBuilder builder);

 private:
  static constexpr std::size_t kSparesMax = 8;

  const BatchLimits limits_;
  std::vector<BatchBuilder> spares_;
};

// A batch that is open (records are added), closed (waits to be sent) or sent (has a sequence
// number and is not acknowledged). Part of ProducerShard.
struct ProducerBatch {
  explicit ProducerBatch(BatchBuilder empty) : builder(std::move(empty)) {}

  BatchBuilder builder;
  AppendWaiters waiters;
  // The batch's share of the append buffer until its outcome is known.
  std::size_t accounted_bytes = 0;
  MonotonicTime created{};
  MonotonicTime deadline = MonotonicTime::max();
  bool open = true;
  // Set for a conditional append, which succeeds only if this is the shard's next offset. No other
  // batch may be in flight with it.
  std::optional<Offset> expected;

  // The encoded batch. Set when the batch is first assigned a sequence number.
  Payload bytes;
  std::uint32_t record_count = 0;
  std::int32_t base_sequence = 0;
  // Number of later batches that were acknowledged before this one.
  std::size_t acknowledged_after = 0;
  // The number of the attempt (one send of the batch) that is in flight.
  std::optional<std::uint64_t> attempt;
  // An attempt ended without a reply, so the batch may be in the log now or later.
  bool unresolved = false;
  // Attempts for which no connection was accepted (is_refusal()).
  std::size_t refused = 0;
  // Why the last attempt failed.
  std::optional<Error> error;

  // True if the leader may have accepted the batch, or may still accept it.
  [[nodiscard]] bool maybe_admitted() const { return unresolved || attempt.has_value(); }
};

}  // namespace lignum::net
