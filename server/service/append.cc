
#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/request_account.h"
#include "net/wire/resource_budget.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/rate_limits.h"
#include "server/group/data/data_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/added_shards.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"
#include "server/service/request_handlers.h"
#include "server/service/shard_section_routing.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/producer_table.h"
#include "storage/format/compression.h"
#include "storage/format/feature_level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_fields.h"

namespace lignum::server {

namespace {

ServiceReply encode(const AppendOutcome& outcome, std::size_t stream_shards) {
  ServiceReply result;
  wire::AppendReply& reply = *result.response.mutable_append();
  reply.set_base_offset(outcome.base_offset.value());
  reply.set_append_time_us(to_micros(outcome.append_time));
  reply.set_shard_chain(chain_bytes(outcome.shard_chain));
  reply.set_duplicate(outcome.duplicate);
  reply.set_stream_shards(static_cast<std::uint32_t>(stream_shards));
  if (outcome.start) reply.set_start_offset(outcome.start->value());
  return result;
}

// Kafka's timestamp of a record that has none.
constexpr TimeMs kNoTimestamp = -1;

// Since version 1.1, a record has an origin. Version 1.0 would show it as a field.
constexpr FeatureLevel kRecordOriginLevel{2};

Result<bool> has_origins(Bytes batch) {
  TRY_ASSIGN(reader, BatchReader::open(batch));
  while (true) {
    TRY_ASSIGN(record, reader.next());
    if (record == nullptr) return false;
    if (!record->headers.empty() && is_origin(record->headers.back())) return true;
  }
}

// Rebuilds a valid batch after passing each of its records to `edit`.
Result<Payload> with_edited_records(Bytes batch, const auto& edit) {
  TRY_ASSIGN(reader, BatchReader::open(batch));
  BatchBuilder builder({.batch_bytes_max = kDecompressedBytesMax});
  while (true) {
    TRY_ASSIGN(record, reader.next());
    if (record == nullptr) break;
    RecordInput input{.timestamp = record->timestamp,
                      .key = record->key,
                      .value = record->value,
                      .headers = record->headers};
    edit(input);
    TRY(builder.add(input));
  }
  const BatchHeader& header = reader.header();
  TRY_ASSIGN(built, builder.build(header.producer(), header.codec().value_or(Codec::kNone)));
  return Payload(std::move(built));
}

// Validates the batch of `call`, and replaces it in two cases. Kafka records without a timestamp
// get the current time, or they would date from 1969, and no search by time would find them. Other
// records lose their origins below kRecordOriginLevel, because a producer does not know the level.
Result<BatchSummary> validate_and_adjust(const Router& router, Call& call) {
  TRY_ASSIGN(summary, validate_batch(call.payload.bytes()));
  const bool needs_edit = call.from_kafka
                              ? summary.event_time_min <= kNoTimestamp
                              : router.metadata().feature_level() < kRecordOriginLevel &&
                                    has_origins(call.payload.bytes()).value_or(false);
  if (!needs_edit) return summary;
  const auto edit = [&call, now = to_millis(router.now().wall)](RecordInput& record) {
    if (call.from_kafka) {
      if (record.timestamp == kNoTimestamp) record.timestamp = now;
    } else if (!record.headers.empty() && is_origin(record.headers.back())) {
      record.headers = record.headers.first(record.headers.size() - 1);
    }
  };
  TRY_ASSIGN(edited, with_edited_records(call.payload.bytes(), edit));
  if (call.memory && edited.size() > call.payload.size())
    call.memory->overdraw(edited.size() - call.payload.size());
  call.payload = std::move(edited);
  return validate_batch(call.payload.bytes());
}

// Refuses a batch that compaction could not process. Compaction keeps the newest record of each
// key, so a record without one has no meaning there.
Result<void> check_compactable(const net::StreamRoute& stream, Bytes batch,
                               const BatchSummary& summary) {
  if (!requires_keys(stream)) return {};
  // Any subset of the records may remain, and the node may compress it worse than the producer did.
  // Keeping such a batch whole would bring its old values back once their tombstones expire.
  if (const std::size_t bytes = summary.bytes + summary.saved_bytes; bytes > kBatchBytesMax) {
    return fail(Errc::kTooLarge,
                fmt::format("stream '{}' has cleanup.policy=compact, so a batch is limited to {} "
                            "bytes before compression, but this one has {}; send smaller batches",
                            stream.name, kBatchBytesMax, bytes));
  }
  TRY_ASSIGN(reader, BatchReader::open(batch));
  while (true) {
    TRY_ASSIGN(record, reader.next());
    if (record == nullptr) return {};
    if (record->key) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' has cleanup.policy=compact, so every record needs a key",
                            stream.name));
  }
}

// If `call` travels on the nodes' own account, charges it to the share of `group` in
// ServiceContext::batched_appends until `respond` is called. Errors: kOverloaded.
Result<void> charge_to_group(const ServiceContext& context, const Call& call, GroupId group,
                             Respond& respond) {
  if (net::is_client_account(net::account_of(call.request)) ||
      !is_internal_client(*context.metadata.users(), call.caller)) {
    return {};
  }
  const net::Budget& pool = context.batched_appends;
  // On a small node, the largest batch would otherwise be refused for good, with kTooLarge.
  const std::size_t bytes = std::min(net::SessionResources::kRequestBytes + call.payload.size(),
                                     pool.options().units / 2);
  TRY_ASSIGN(grant, pool.try_acquire({.name = fmt::to_string(group.value())}, bytes));
  respond = [held = std::move(grant), next = std::move(respond)](ServiceReply reply) mutable {
    held = {};
    next(std::move(reply));
  };
  return {};
}

}  // namespace

void serve_append(const ServiceContext& context, Call call, Respond respond) {
  const Router& router = context.router;
  const wire::AppendRequest& wanted = call.request.append();
  const ShardKey shard = shard_key_of(wanted);
  const auto table = router.table();
  const auto stream = find_stream(router, *table, shard, /*include_deleted=*/false);
  if (!stream)
    return refuse_unknown_shard(router, shard, stream.error(), call.deadline, std::move(respond));
  const net::Section section =
      call.section ? *call.section : router.newest_section(**stream, shard.shard);
  if (const auto charged = charge_to_group(context, call, section.group, respond); !charged) {
    return respond(failure(charged.error()));
  }
  const auto summary = validate_and_adjust(router, call);
  if (!summary) return respond(failure(summary.error()));
  // The batch was admitted with its compressed size.
  if (!call.caller.acts_for_others) {
    charge_bytes(context, call.caller, RateLimits::Flow::kWrite, summary->saved_bytes);
  }
  if (const auto valid = check_compactable(**stream, call.payload.bytes(), *summary); !valid) {
    return respond(failure(valid.error()));
  }
  if (const auto& producer = summary->producer; producer) {
    const auto known = check_producer(router, producer->id);
    if (!known) return respond(failure(known.error()));
  }
  AppendRequest request{
      .shard = net::stored_key(shard, section.number),
      .batch = std::move(call.payload),
      .summary = *summary,
      .expected_offset = std::nullopt,
      .after = wall_time(wanted.after_us()),
      .deadline = call.deadline,
      .eviction_recovery = call.from_kafka ? EvictionRecovery::kNewEpoch : EvictionRecovery::kNewId,
      .retained_from = (*stream)->oldest(shard.shard).first,
      .keeps_order = call.from_kafka,
      // A Kafka client with acks=0 may close as soon as it has sent its batches.
      .abandoned = call.from_kafka ? nullptr : call.closed,
      .account = std::move(call.account.name),
      .not_before = call.not_before};
  if (wanted.has_expected_offset()) request.expected_offset = Offset(wanted.expected_offset());
  Reply<AppendOutcome> reply = [&router, respond = std::move(respond), shard, section,
                                shards = (*stream)->growths.empty() ? 0 : (*stream)->shards.size()](
                                   const std::expected<AppendOutcome, Refusal>& outcome) mutable {
    if (outcome) return respond(encode(*outcome, shards));
    respond(for_shard(router, shard, section, failure(outcome.error())));
  };
  router.on_group(section.group, std::move(reply),
                  [request = std::move(request)](DataGroup& data, auto back) mutable {
                    data.append(std::move(request), std::move(back));
                  });
}

}  // namespace lignum::server
