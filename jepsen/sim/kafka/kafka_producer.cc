#include "jepsen/sim/kafka/kafka_producer.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "jepsen/sim/workload/record_registry.h"
#include "jepsen/sim/workload/workload.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::jepsen {

namespace {

constexpr SimKafkaClient::Api kProduceApi{.key = 0, .version = 7};
constexpr SimKafkaClient::Api kInitProducerIdApi{.key = 22, .version = 1};
// Kafka's max.in.flight.requests.per.connection and retry.backoff.ms.
constexpr std::size_t kProduceWindow = 5;
constexpr Duration kProduceBackoff = 100 * kMillisecond;
// Limit for the batches of a partition that are queued or in flight.
constexpr std::size_t kQueuedBatchesMax = 8;

// True if the code says that this attempt has stored nothing.
bool is_definite_refusal(kafka::Code code) {
  return code == kafka::Code::kNotLeaderOrFollower || code == kafka::Code::kNotEnoughReplicas ||
         code == kafka::Code::kUnknownTopicOrPartition || code == kafka::Code::kUnknownProducerId ||
         code == kafka::Code::kOutOfOrderSequenceNumber;
}

bool is_indefinite_failure(kafka::Code code) {
  return code == kafka::Code::kNotEnoughReplicasAfterAppend ||
         code == kafka::Code::kKafkaStorageError || code == kafka::Code::kCorruptMessage;
}

}  // namespace

bool KafkaProducer::Partition::has_in_flight() const {
  return std::ranges::any_of(batches, &Batch::in_flight);
}

KafkaProducer::KafkaProducer(Workload& workload, SimKafkaClient::Options options, Mode mode)
    : workload_(workload),
      client_(workload.world_, workload.network_, std::move(options)),
      mode_(mode) {}

void KafkaProducer::begin() {
  running_ = true;
  for (const WorkloadStream& stream : workload_.streams()) {
    for (std::uint32_t shard = 0; shard < stream.shards; ++shard) {
      partitions_.emplace(
          TopicPartition{.topic = stream.name, .number = static_cast<std::int32_t>(shard)},
          Partition{.shard = {.stream = stream.id, .shard = ShardNumber(shard)},
                    .next_value = Value(workload_.new_client(), 0)});
    }
  }
  client_.repeat(client_.plan().pause_max, [this] { burst(); });
  client_.repeat(2 * kProduceBackoff, [this] { turn(); });
}

void KafkaProducer::quiet() {
  running_ = false;
  client_.quiet();
}

void KafkaProducer::settle() { settle_from_ = client_.world().now(); }

bool KafkaProducer::settled() const {
  return std::ranges::all_of(
      partitions_, [this](const auto& each) { return each.second.acknowledged >= settle_from_; });
}

void KafkaProducer::finish() {
  client_.stop();
  for (auto& [name, partition] : partitions_) {
    for (Batch& batch : partition.batches) complete(partition, batch, std::nullopt);
  }
}

void KafkaProducer::burst() {
  if (!running_) return;
  Random& random = client_.random();
  for (std::uint64_t count = 1 + random.below(2); count > 0; --count) {
    const auto nth = static_cast<std::ptrdiff_t>(random.below(partitions_.size()));
    Partition& partition = std::next(partitions_.begin(), nth)->second;
    for (std::uint64_t batches = 1 + random.below(kProduceWindow + 1); batches > 0; --batches) {
      add_batch(partition);
    }
  }
  turn();
}

void KafkaProducer::add_batch(Partition& partition) {
  if (partition.batches.size() >= kQueuedBatchesMax) return;
  const MonotonicTime now = client_.world().now();
  partition.batches.push_back(
      {.append = {.count = static_cast<std::uint32_t>(1 + client_.random().below(3)),
                  .promise = Promise::kInOrder,
                  .invoked = to_micros(now)},
       .created = now});
}

void KafkaProducer::turn() {
  client_.refresh_metadata();
  if (mode_ == Mode::kIdempotent && !id_) return init_producer_id();
  std::set<HostNumber> leaders;
  for (auto& [name, partition] : partitions_) {
    if (!partition.has_in_flight()) recover(partition);
    if (partition.batches.empty() && partition.acknowledged < settle_from_) add_batch(partition);
    if (partition.batches.empty()) continue;
    if (const auto leader = client_.leader_of(name)) leaders.insert(*leader);
  }
  for (const HostNumber node : leaders) {
    while (send_to(node)) {
    }
  }
}

void KafkaProducer::init_producer_id() {
  if (std::exchange(initializing_, true)) return;
  client_.send({.node = client_.any_node()}, kafka::InitProducerId{}, kInitProducerIdApi,
               [this](const kafka::InitProducerId::Response* response) {
                 initializing_ = false;
                 if (response == nullptr || response->error != kafka::Code::kNone) return;
                 id_ = ProducerId(response->producer);
                 for (auto& [name, partition] : partitions_) partition.epoch = response->epoch;
               });
}

void KafkaProducer::recover(Partition& partition) {
  partition.failed = false;
  if (partition.batches.empty()) return;
  const Batch& first = partition.batches.front();
  const bool expired = client_.world().now() - first.created > client_.plan().delivery_timeout;
  // A partition that has forgotten the producer accepts the first batch of a raised epoch again.
  const bool unsafe_to_retry = client_.plan().evicts_producers && partition.epoch > 0 &&
                               first.sequence == 0 && first.may_be_stored;
  if (!std::exchange(partition.needs_new_epoch, false) && !expired && !unsafe_to_retry) return;

  const bool in_doubt = std::ranges::any_of(
      partition.batches, [](const Batch& batch) { return batch.may_be_stored || batch.done; });
  if (expired || in_doubt) {
    for (Batch& batch : partition.batches) complete(partition, batch, std::nullopt);
    partition.batches.clear();
    // Only a partition that remembers the new epoch refuses late batches of the old one.
    if (client_.plan().evicts_producers) partition.next_value = Value(workload_.new_client(), 0);
  }
  if (mode_ == Mode::kPlain) return;
  ++client_.world().faults["Kafka epoch raised"];
  ++partition.epoch;
  partition.next_sequence = 0;
  for (Batch& batch : partition.batches) batch.sequence.reset();
}

KafkaProducer::Batch* KafkaProducer::next_batch(Partition& partition, StreamNumber connection) {
  if (partition.failed || client_.world().now() < partition.retry_at) return nullptr;
  if (partition.connection != connection) {
    if (partition.has_in_flight()) return nullptr;
    partition.connection = connection;
    if (mode_ == Mode::kPlain) partition.next_value = Value(workload_.new_client(), 0);
  }
  for (std::size_t i = 0; i < std::min(partition.batches.size(), kProduceWindow); ++i) {
    Batch& batch = partition.batches[i];
    if (!batch.in_flight && !batch.done) return &batch;
  }
  return nullptr;
}

bool KafkaProducer::send_to(HostNumber node) {
  const SimKafkaClient::Target target{.node = node, .channel = SimKafkaClient::Channel::kRecords};
  const StreamNumber connection = client_.connect(target);
  kafka::Produce request;
  // The node may give up first, and must then report that the outcome is unknown.
  request.timeout_ms = static_cast<std::int32_t>(to_millis(client_.plan().request_timeout / 2));
  std::vector<Sent> sent;
  for (auto& [name, partition] : partitions_) {
    if (partition.batches.empty() || client_.leader_of(name) != node) continue;
    Batch* const batch = next_batch(partition, connection);
    if (batch == nullptr) continue;
    add_partition(request.topics, name.topic,
                  {.partition = name.number, .records = {{encode(partition, *batch)}}});
    batch->in_flight = true;
    sent.push_back({.partition = name, .value = batch->append.value});
  }
  if (sent.empty()) return false;
  client_.send(target, std::move(request), kProduceApi,
               [this, sent](const kafka::Produce::Response* response) {
                 for (const Sent& each : sent) {
                   on_response(each, response == nullptr
                                         ? nullptr
                                         : find_partition(response->topics, each.partition));
                 }
                 if (response != nullptr) turn();
               });
  return true;
}

Payload KafkaProducer::encode(Partition& partition, Batch& batch) {
  // Values are assigned now, because their client number may depend on the connection.
  if (batch.records.empty()) {
    batch.append.value = partition.next_value;
    partition.next_value = partition.next_value.plus(batch.append.count);
    for (std::uint32_t i = 0; i < batch.append.count; ++i) {
      const Value value = batch.append.value.plus(i);
      Record& record = batch.records.emplace_back();
      record.value = record_bytes(value, client_.random().below(workload_.plan_.value_bytes_max));
      workload_.registry().note(value, record);
    }
  }
  std::optional<ProducerInfo> producer;
  if (id_) {
    if (!batch.sequence) {
      batch.sequence = partition.next_sequence;
      partition.next_sequence += static_cast<std::int32_t>(batch.append.count);
    }
    producer = {.id = *id_, .epoch = partition.epoch, .base_sequence = *batch.sequence};
  }
  // Like those of the native clients, a record has the time of the call. Searches rely on it.
  const TimeMs time = to_millis(SimClock::kEpoch + batch.created.time_since_epoch());
  BatchBuilder builder;
  for (const Record& record : batch.records) {
    CHECK(builder.add({.timestamp = time, .key = {}, .value = record.value, .headers = {}})
              .has_value());
  }
  auto built = builder.build(producer, workload_.plan_.producer.codec);
  CHECK(built.has_value());
  return Payload(*std::move(built));
}

void KafkaProducer::on_response(const Sent& sent,
                                const kafka::Produce::Response::Partition* response) {
  Partition& partition = partitions_.at(sent.partition);
  const auto batch = std::ranges::find_if(partition.batches, [&sent](const Batch& each) {
    return each.in_flight && each.append.value == sent.value;
  });
  CHECK(batch != partition.batches.end());
  batch->in_flight = false;
  client_.trace(fmt::format(
      "produce {} to {}, epoch {}, sequence {}: {}", describe(sent.value),
      sent.partition.describe(), partition.epoch, batch->sequence.value_or(-1),
      response == nullptr ? "no response"
                          : fmt::format("error {}, offset {}", std::to_underlying(response->error),
                                        response->base_offset)));
  if (response != nullptr && response->error == kafka::Code::kNone) {
    ++client_.world().faults["Kafka batch stored"];
    partition.acknowledged = batch->created;
    complete(partition, *batch, Offset(static_cast<std::uint64_t>(response->base_offset)));
  } else {
    on_error(partition, *batch,
             response == nullptr ? std::nullopt : std::optional(response->error));
  }
  while (!partition.batches.empty() && partition.batches.front().done) {
    partition.batches.pop_front();
  }
}

void KafkaProducer::on_error(Partition& partition, Batch& batch, std::optional<kafka::Code> code) {
  if (!code || is_indefinite_failure(*code)) {
    batch.may_be_stored = true;
  } else if (!is_definite_refusal(*code)) {
    return client_.unexpected("Produce", *code);
  }
  const bool follows_failure = std::exchange(partition.failed, true);
  partition.retry_at = client_.world().now() + kProduceBackoff;
  client_.invalidate_metadata();
  if (mode_ == Mode::kPlain) {
    // Before its first acknowledgement, the shard may not have been open.
    // A slow disk may exhaust the request's timeout, and a retry after that can reorder records.
    const bool timed_out =
        client_.world().now() - batch.created >= client_.plan().request_timeout / 2;
    const bool was_busy = client_.plan().fault_free && partition.acknowledged && !timed_out &&
                          code == kafka::Code::kNotEnoughReplicas;
    if (!was_busy) complete(partition, batch, std::nullopt);
    return;
  }
  const bool out_of_order = code == kafka::Code::kOutOfOrderSequenceNumber;
  if (follows_failure || (!out_of_order && code != kafka::Code::kUnknownProducerId)) return;
  // All earlier batches are stored, so librdkafka would report data loss and stop.
  if (out_of_order && !client_.plan().evicts_producers) {
    return client_.unexpected("the next batch in sequence", *code);
  }
  partition.needs_new_epoch = true;
}

void KafkaProducer::complete(const Partition& partition, Batch& batch,
                             std::optional<Offset> offset) {
  // A batch that was never sent has no values.
  if (std::exchange(batch.done, true) || batch.records.empty()) return;
  Append& append = batch.append;
  if (offset || (!batch.may_be_stored && !batch.in_flight)) {
    append.outcome = offset ? Outcome::kOk : Outcome::kFailed;
    append.offset = offset;
    append.returned = to_micros(client_.world().now());
  }
  workload_.history().shard(partition.shard).add(append);
}

}  // namespace lignum::jepsen
