#pragma once

// Appends the records of one HTTP request through the node's cluster client, either pipelined
// (RequestAppender) or as a single idempotent batch. Used by the HTTP handlers that write.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/client.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::server::http {

// Returns a new name for a writer, which here is one HTTP request that appends records. The name is
// unique across requests and nodes. An oversized record is split into several records, its parts,
// which share an ID; this name is the prefix of such IDs.
[[nodiscard]] std::string writer_name();

// True if a stream would reject its records again on a retry.
[[nodiscard]] bool is_permanent_rejection(const Error& error);

// Appends the records of one request, and waits for their outcomes.
//
// Used by one thread; the client's thread reports the outcomes.
class RequestAppender final : public AppendListener {
 public:
  // A run of consecutive records in a shard.
  struct Position {
    StreamId stream;
    ShardNumber shard;
    Offset offset;
    std::uint64_t records = 0;
  };
  struct Outcome {
    std::vector<Position> positions;
    // The number of records that were appended.
    std::uint64_t appended = 0;
    // The first error, if a record was not appended or its outcome is unknown. A permanent
    // rejection gives way to any other error, because senders do not retry after it. Any error
    // gives way to an unknown outcome.
    std::optional<Error> error;
  };

  // `client` must outlive this object. The records in its buffer are charged to `account` in
  // `buffer`, a pool with the size of that buffer.
  RequestAppender(net::AdminClient& client, const net::Budget& buffer, const std::string& account);
  ~RequestAppender() override { static_cast<void>(wait()); }
  RequestAppender(const RequestAppender&) = delete;
  RequestAppender& operator=(const RequestAppender&) = delete;

  // Starts to append a record. Blocks while the account's share of the client's buffer is full, at
  // most for kBufferWait per call; if it is still full then, the record is dropped with
  // kOverloaded.
  //
  // Errors are reported only by wait(). A failure does not stop later calls from appending, so the
  // appended records need not be a prefix of those that were added.
  void add(std::string_view stream, const Record& record) EXCLUDES(mutex_);
  // The same for many records. If they were added one by one, the client would send the first ones
  // at once, and each of those small batches would cost a flush.
  void add(std::string_view stream, std::span<const BorrowedRecord> records) EXCLUDES(mutex_);
  // Blocks until every record has its outcome.
  [[nodiscard]] Outcome wait() EXCLUDES(mutex_);

  // Called by the client with the outcome of tags.size() records of one batch. A tag is a number
  // that the caller attaches to a record; add() passes its size in the buffer. `first`
  // is the acknowledgement of the first record, which the others follow at consecutive offsets, or
  // an error that applies to all of them.
  void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) override
      EXCLUDES(mutex_);

 private:
  static constexpr std::chrono::seconds kBufferWait{10};
  // The grant grows by at least this much, so that small records rarely take the pool's lock.
  static constexpr std::size_t kGrantStepBytes = std::size_t{16} << 10;
  // The client is locked while it encodes records, so it gets at most about this much in one call.
  static constexpr std::size_t kGroupBytes = std::size_t{1} << 20;

  // Charges the first of `sizes`, and further ones if the share has space. Returns their number.
  [[nodiscard]] Result<std::size_t> reserve(std::span<const std::uint64_t> sizes) EXCLUDES(mutex_);
  // Passes at least one record to the client, and returns their number.
  [[nodiscard]] Result<std::size_t> try_add(std::string_view stream,
                                            std::span<const BorrowedRecord> records,
                                            std::span<const std::uint64_t> sizes) EXCLUDES(mutex_);
  void note_error(const Error& error) REQUIRES(mutex_);
  void release(std::size_t bytes) REQUIRES(mutex_);

  net::AdminClient& client_;
  const net::Budget buffer_;
  Mutex mutex_;
  ConditionVariable changed_;
  // The size of the records that have no outcome yet, and the grant that covers it.
  std::size_t open_bytes_ GUARDED_BY(mutex_) = 0;
  net::Grant grant_ GUARDED_BY(mutex_);
  Outcome outcome_ GUARDED_BY(mutex_);
};

// The reply to a request whose records were not all appended.
[[nodiscard]] Reply failed_append(const Error& error, std::uint64_t appended);

// Identifies a producer's records, so that a retry does not append them twice (KIP-98).
struct IdempotencyKey {
  ProducerId producer;
  // Number of records that the producer has appended to the stream before.
  std::uint64_t sequence = 0;
  // The partitioning key, which selects the shard. If it is absent, the producer ID selects it.
  //
  // A producer must keep the same key for a stream, because each shard tracks sequences separately.
  // If a new key selects another shard, the append normally fails with kUnknownProducer or
  // kOutOfSequence. With sequence 0, that shard can accept a retry and so duplicate the records.
  std::optional<std::string> key;
};

struct IdempotentAck {
  ShardNumber shard;
  Offset offset;
  // True if the records were already in the log.
  bool duplicate = false;
};

// Appends the records atomically as one batch. Fails with kOutOfSequence if preceding records are
// missing, with kUnknownProducer if the shard does not know the producer (request a new ID), and
// with kTooLarge if the records do not fit into a batch. After any other error the call may be
// retried.
[[nodiscard]] Result<IdempotentAck> append_idempotent(net::AdminClient& client,
                                                      const std::string& stream,
                                                      const IdempotencyKey& idempotency_key,
                                                      std::span<const BorrowedRecord> records);

// The size of a record's message and fields.
[[nodiscard]] std::size_t bytes_of(const Record& record);

// Adds a record to a batch. The event time (the record's own timestamp) defaults to now. Fails like
// BatchBuilder::add().
[[nodiscard]] Result<void> add_record(BatchBuilder& batch, const Record& record);

}  // namespace lignum::server::http
