// The Produce and InitProducerId APIs. Each batch becomes a native append.

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/rate_limits.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/request_context.h"
#include "server/kafka/topic_config.h"
#include "server/state/shard/producer_table.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch.h"

namespace lignum::server::kafka {

namespace {

using Produced = Produce::Response::Partition;

// Limit for the refused batches that a connection remembers.
constexpr std::size_t kSequenceGapsMax = 4096;
// The position of the magic byte in all Kafka record formats.
constexpr std::size_t kMagicAt = 16;
// With a shorter timeout, most batches would have an unknown outcome.
constexpr std::int32_t kTimeLimitMinMs = 1000;

struct Batch {
  ShardKey shard;
  Payload bytes;
  Produced* response = nullptr;
};

// Clients retry after the codes 2, 3, 6, 19 and 20.
Code produce_code(Errc failure) {
  using Row = std::pair<Errc, Code>;
  constexpr std::array<Row, 14> kCodes = {{
      {Errc::kOverloaded, Code::kNotEnoughReplicas},
      {Errc::kNoSpace, Code::kNotEnoughReplicas},
      {Errc::kTimeout, Code::kNotEnoughReplicas},
      {Errc::kUnavailable, Code::kNotEnoughReplicas},
      {Errc::kTooManyFiles, Code::kNotEnoughReplicas},
      {Errc::kUnknownOutcome, Code::kNotEnoughReplicasAfterAppend},
      {Errc::kInternal, Code::kNotEnoughReplicasAfterAppend},
      {Errc::kOutOfSequence, Code::kOutOfOrderSequenceNumber},
      {Errc::kUnknownProducer, Code::kUnknownProducerId},
      {Errc::kProducerFenced, Code::kInvalidProducerEpoch},
      {Errc::kTooLarge, Code::kMessageTooLarge},
      {Errc::kCorrupt, Code::kCorruptMessage},
      {Errc::kInvalidArgument, Code::kInvalidRecord},
      {Errc::kUnsupported, Code::kInvalidRecord},
  }};
  const auto* const found = std::ranges::find(kCodes, failure, &Row::first);
  return found == kCodes.end() ? code_of(failure) : found->second;
}

bool is_retried(Code code) {
  return code == Code::kNotLeaderOrFollower || code == Code::kNotEnoughReplicas ||
         code == Code::kNotEnoughReplicasAfterAppend || code == Code::kUnknownTopicOrPartition ||
         code == Code::kCorruptMessage || code == Code::kKafkaStorageError;
}

// After a refused batch, the following batches of its producer are out of sequence. librdkafka
// would treat that as data loss and fail, so they get the error of the refused batch instead.
Code track_sequence_gaps(ConnectionState& link, ShardKey shard, const ProducerInfo& producer,
                         Code code) {
  const std::pair key(shard, producer.id);
  const auto found = link.sequence_gaps.find(key);
  if (found == link.sequence_gaps.end()) {
    if (!is_retried(code)) return code;
    if (link.sequence_gaps.size() >= kSequenceGapsMax) link.sequence_gaps.clear();
    link.sequence_gaps[key] = {.sequence = producer.base_sequence,
                               .error = code,
                               .followers = ProducerState::kBatchesMax - 1};
    return code;
  }
  ConnectionState::SequenceGap& hole = found->second;
  const bool again = producer.base_sequence == hole.sequence;
  if (is_retried(code)) {
    if (again) hole.followers = ProducerState::kBatchesMax - 1;
    return code;
  }
  const bool follows = code == Code::kOutOfOrderSequenceNumber || code == Code::kUnknownProducerId;
  if (follows && !again && hole.followers > 0) {
    --hole.followers;
    return hole.error;
  }
  // The success of an earlier batch may be reported after the refusal.
  if (again || follows || producer.base_sequence > hole.sequence) link.sequence_gaps.erase(found);
  return code;
}

void note_outcome(Job<Produce>& job, const Batch& batch, const wire::Response& reply) {
  Produced& response = *batch.response;
  const auto error = net::failure_of(reply);
  if (!error) {
    response.base_offset = static_cast<std::int64_t>(reply.append().base_offset());
    if (reply.append().has_start_offset()) {
      response.start_offset = static_cast<std::int64_t>(reply.append().start_offset());
    }
    return;
  }
  response.error = produce_code(error->code());
  // Without this, the Java client retries the batch forever after error 59.
  response.start_offset = static_cast<std::int64_t>(reply.failure().start_offset());
  if (response.error == Code::kInvalidRecord || response.error == Code::kMessageTooLarge ||
      response.error == Code::kCorruptMessage || error->code() == Errc::kNoSpace) {
    // Before version 8 the response has no field for the reason, so it is also logged.
    response.message = error->message();
    job.link().warn(fmt::format("a batch for '{}' was refused: {}",
                                job.table().find(batch.shard.stream)->name, error->message()));
  }
}

// Returns the section for the next batch of a shard, and counts the batch in
// ConnectionState::routes.
net::Section enter_route(Job<Produce>& job, ShardKey shard) {
  // The table of the request may be older than a move.
  const auto table = job.router().table();
  const net::StreamRoute* const current = table->find(shard.stream);
  const net::Section newest = job.router().newest_section(
      current != nullptr ? *current : *job.table().find(shard.stream), shard.shard);
  ConnectionState::Route& route =
      job.link().routes.try_emplace(shard, ConnectionState::Route{.section = newest}).first->second;
  if (route.section.number != newest.number) job.link().rerouting = true;
  ++route.batches;
  return route.section;
}

void leave_route(ConnectionState& link, ShardKey shard) {
  if (--link.routes.at(shard).batches == 0) link.routes.erase(shard);
  if (link.routes.empty()) link.rerouting = false;
}

void append(Job<Produce>& job, Batch batch) {
  const Bytes bytes = batch.bytes.bytes();
  if (job.header().version < 3 || (bytes.size() > kMagicAt && bytes[kMagicAt] != std::byte{2})) {
    batch.response->error = Code::kUnsupportedForMessageFormat;
    return job.link().warn(
        "message formats older than Kafka 0.11 are not supported; configure the client for a newer "
        "version");
  }
  const auto header = parse_batch_header(bytes);
  if (header) {
    if (header->codec() != Codec::kNone) job.link().has_decompressed = true;
    clear_broker_fields(batch.bytes.unshare());
  }
  const net::StreamRoute& stream = *job.table().find(batch.shard.stream);
  const TimeMs now = to_millis(job.router().now().wall);
  if (const auto allowed = check_topic_limits(stream, batch.bytes.bytes(), now); !allowed) {
    batch.response->error = allowed.error().code;
    batch.response->message = allowed.error().message;
    return job.link().warn(
        fmt::format("a batch for '{}' was refused: {}", stream.name, allowed.error().message));
  }
  wire::Request request;
  request.set_deadline_ms(
      static_cast<std::uint32_t>(std::max(job.request.timeout_ms, kTimeLimitMinMs)));
  request.mutable_append()->set_stream(batch.shard.stream.value());
  request.mutable_append()->set_shard(batch.shard.shard.value());
  Payload payload = std::exchange(batch.bytes, {});
  job.call_node(
      std::move(request), std::move(payload),
      [&job, batch,
       producer = header ? header->producer() : std::nullopt](const wire::Response& reply) {
        leave_route(job.link(), batch.shard);
        note_outcome(job, batch, reply);
        Code& code = batch.response->error;
        if (producer) code = track_sequence_gaps(job.link(), batch.shard, *producer, code);
      },
      enter_route(job, batch.shard));
}

void append_from(Job<Produce>& job, std::vector<Batch> batches, std::size_t first) {
  for (std::size_t next = first; next < batches.size(); ++next) {
    // A few kilobytes may decompress to megabytes, so yield after each compressed batch.
    if (job.link().has_decompressed || next == first + Exchange::kItemsPerTurn) {
      return job.yield([&job, rest = std::move(batches), next]() mutable {
        append_from(job, std::move(rest), next);
      });
    }
    append(job, std::move(batches[next]));
  }
}

// With acks=0, closing the connection is the only way to signal an error. The client then refreshes
// its metadata.
void end_without_reply(Job<Produce>& job) {
  job.reply_with({});
  for (const auto& topic : job.response.topics) {
    for (const Produced& response : topic.partitions) {
      if (response.error == Code::kNone) continue;
      job.link().closing = true;
      return job.link().warn(
          fmt::format("records were not stored (Kafka error {}), which cannot be reported with "
                      "acks=0; set acks=all",
                      std::to_underlying(response.error)));
    }
  }
}

}  // namespace

void serve(Job<Produce>& job) {
  const std::int16_t acks = job.request.acks;
  const auto batches = std::make_shared<std::vector<Batch>>();
  each_partition(
      job, job.request.topics, job.response.topics,
      [acks, batches](Produce::Partition& sent, Produced& response, ShardKey shard) {
        if (acks < -1 || acks > 1) {
          response.error = Code::kInvalidRequiredAcks;
          return;
        }
        std::vector<Payload> buffers = std::move(sent.records.buffers);
        batches->push_back({.shard = shard,
                            .bytes = buffers.empty() ? Payload() : std::move(buffers.front()),
                            .response = &response});
      });
  job.response.throttle_ms = job.throttle_ms(RateLimits::Flow::kWrite);
  job.then([&job, acks, batches] {
    append_from(job, std::move(*batches), 0);
    if (acks == 0) job.then([&job] { end_without_reply(job); });
  });
}

void serve(Job<InitProducerId>& job) {
  if (job.request.transactional_id && !job.request.transactional_id->empty()) {
    job.response.error = Code::kInvalidRequest;
    return job.link().warn("Lignum has no transactions; remove the setting transactional.id");
  }
  if (const auto allowed = job.check({.permission = Permission::kLogin}); !allowed) {
    job.response.error = allowed.error().code;
    return;
  }
  net::Call call;
  call.request.mutable_init_producer();
  job.call_cluster(
      std::move(call), Exchange::kCallTimeout, [&job](const Result<wire::Response>& reply) {
        if (!reply) {
          job.response.error = Code::kCoordinatorNotAvailable;
          return;
        }
        job.response.producer = reply->init_producer().producer_id();
        job.response.epoch = static_cast<std::int16_t>(reply->init_producer().producer_epoch());
      });
}

}  // namespace lignum::server::kafka
