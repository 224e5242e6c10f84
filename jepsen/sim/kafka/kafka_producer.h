#pragma once

// A simulated Kafka producer. It writes to the streams of the native clients and adds its batches
// to the same history (jepsen/check/history.h), so the final check finds records that were lost,
// duplicated, reordered, or stored although they were refused.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "net/client/client.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::jepsen {

class Workload;

// Sends bursts of batches, with up to five in flight per partition.
//
// With idempotence it retries like the Java client: in order, until the delivery timeout, and under
// a higher epoch if the partition has forgotten it (KIP-360). Java then also resends batches that
// may be stored already, which can duplicate them; this producer reports those as unknown.
//
// Without idempotence, the batches of one connection must be stored in order, and a batch that
// fails is dropped. In a run without faults it resends a batch that a busy node has refused, as
// Java does, and the order must hold nevertheless.
class KafkaProducer {
 public:
  enum class Mode : std::uint8_t { kIdempotent, kPlain };

  // The workload must outlive this object.
  KafkaProducer(Workload& workload, SimKafkaClient::Options options, Mode mode);

  // Produces until quiet().
  void begin();
  void quiet();
  // Called after all faults have ended. Produces until every partition has acknowledged a new
  // batch.
  void settle();
  [[nodiscard]] bool settled() const;
  // Ends the process, and adds the pending batches to the history.
  void finish();

 private:
  struct Batch {
    Append append;
    MonotonicTime created;
    std::vector<Record> records{};
    // Assigned when an idempotent producer first sends the batch in an epoch.
    std::optional<std::int32_t> sequence{};
    bool in_flight = false;
    // An attempt had an unknown outcome.
    bool may_be_stored = false;
    // The batch is in the history, and waits only for those before it.
    bool done = false;
  };
  struct Partition {
    ShardKey shard;
    // The value of the next record. Its client number changes whenever the order is not promised.
    Value next_value{0, 0};
    // Oldest first. The first batch is not done.
    std::deque<Batch> batches{};
    // The connection of the latest request.
    StreamNumber connection = 0;
    std::int16_t epoch = 0;
    std::int32_t next_sequence = 0;
    bool needs_new_epoch = false;
    // A request has failed. Nothing is sent until all others have ended.
    bool failed = false;
    MonotonicTime retry_at{};
    // The creation time of the latest acknowledged batch.
    std::optional<MonotonicTime> acknowledged{};

    [[nodiscard]] bool has_in_flight() const;
  };
  struct Sent {
    TopicPartition partition;
    Value value;
  };

  void burst();
  void add_batch(Partition& partition);
  void turn();
  void init_producer_id();
  // Expires batches and starts a new epoch if that is due. Requires that nothing is in flight.
  void recover(Partition& partition);
  // Returns the next batch to send on `connection`, or null.
  [[nodiscard]] Batch* next_batch(Partition& partition, StreamNumber connection);
  // Sends one request with the next batch of each partition that `node` leads. Returns false if
  // there is none.
  bool send_to(HostNumber node);
  [[nodiscard]] Payload encode(Partition& partition, Batch& batch);
  // `response` is null if the connection has ended.
  void on_response(const Sent& sent, const kafka::Produce::Response::Partition* response);
  void on_error(Partition& partition, Batch& batch, std::optional<kafka::Code> code);
  // Adds a batch to the history. Without `offset`, it has failed or its outcome is unknown.
  void complete(const Partition& partition, Batch& batch, std::optional<Offset> offset);

  Workload& workload_;
  SimKafkaClient client_;
  const Mode mode_;
  bool running_ = false;
  std::optional<MonotonicTime> settle_from_;
  bool initializing_ = false;
  std::optional<ProducerId> id_;
  std::map<TopicPartition, Partition> partitions_;
};

}  // namespace lignum::jepsen
