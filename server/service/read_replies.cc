#include "server/service/read_replies.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/data/data_group.h"  // IWYU pragma: keep
#include "server/group/data/tier_backup.h"
#include "server/group/group.h"
#include "server/group/group_backup_reader.h"
#include "server/group/meta/meta_group.h"  // IWYU pragma: keep
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/tier_usage.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/node_handlers.h"
#include "server/service/request_handlers.h"
#include "server/service/search.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

void encode_read(ReadOutcome outcome, Payload counts, wire::ReadReply& reply,
                 std::vector<Payload>& payload) {
  for (Entry& entry : outcome.batches) {
    wire::BatchInfo& info = *reply.add_batches();
    info.set_base_offset(entry.header.base_offset.value());
    info.set_record_count(entry.header.record_count);
    info.set_append_time_us(to_micros(entry.header.append_time));
    info.set_level_mask(entry.header.level_mask);
    info.set_bytes(static_cast<std::uint32_t>(entry.payload.size()));
    payload.push_back(std::move(entry.payload));
  }
  reply.set_next_offset(outcome.next.value());
  reply.set_start_offset(outcome.bounds.start.value());
  reply.set_watermark(outcome.bounds.next.value());
  reply.set_closed_time_us(to_micros(outcome.closed_time));
  reply.set_stream_shards(outcome.bounds.stream_shards);
  if (outcome.next_after) reply.set_next_after_us(to_micros(*outcome.next_after));
  if (const auto& range = outcome.bounds.compacted) reply.set_compacted_below(range->below.value());
  if (counts.empty()) return;
  reply.set_counts_bytes(static_cast<std::uint32_t>(counts.size()));
  payload.push_back(std::move(counts));
}

void encode_offsets(const OffsetsOutcome& outcome, WallTime now, wire::OffsetsReply& reply) {
  reply.set_start_offset(outcome.bounds.start.value());
  reply.set_watermark(outcome.bounds.next.value());
  if (outcome.offset) reply.set_offset(outcome.offset->value());
  reply.set_closed_time_us(to_micros(outcome.closed_time));
  if (outcome.bounds.last_append)
    reply.set_watermark_after_us(to_micros(*outcome.bounds.last_append));
  if (outcome.offset_time) reply.set_offset_time_us(to_micros(*outcome.offset_time));
  reply.set_now_us(to_micros(now));
  reply.set_sealed(outcome.bounds.successor.has_value());
  reply.set_bytes(outcome.bytes);
  if (outcome.tier) add_tier_usage(*outcome.tier, *reply.mutable_tier());
  reply.set_stream_shards(outcome.bounds.stream_shards);
  reply.set_last_trimmed_us(to_micros(outcome.bounds.last_trimmed));
  reply.set_event_lead_us(to_micros(outcome.bounds.event_time_lead));
  for (const SearchSplit& split : outcome.splits) {
    wire::OffsetsReply::Split& encoded = *reply.add_splits();
    encoded.set_offset(split.offset.value());
    encoded.set_after_us(to_micros(split.after));
  }
}

void serve_read(const Router& router, GroupId group, const wire::ReadRequest& wanted,
                const ReadContext& context, MonotonicTime deadline, Respond respond) {
  const auto job = context.search ? std::make_shared<PooledSearchJob>(context.search) : nullptr;
  ReadRequest request{.shard = shard_key_of(wanted),
                      .from = Offset(wanted.from_offset()),
                      .bytes_max = wanted.bytes_max(),
                      .level_mask = level_mask_of(wanted),
                      .search = job,
                      .memory = context.memory};
  if (wanted.has_after_us()) request.after = wall_time(wanted.after_us());
  if (wanted.has_stop_offset()) request.stop = Offset(wanted.stop_offset());
  if (job && context.search->counts()) {
    const wire::CountSpec& spec = wanted.has_aggregate() ? wanted.aggregate() : wanted.count();
    if (spec.has_below_offset()) request.ignored_from = Offset(spec.below_offset());
    request.bytes_max = std::min(request.bytes_max, kUncountedBytesMax);
  }
  const MonotonicTime waits_until = router.now().monotonic + wanted.wait_ms() * kMillisecond;
  request.deadline = std::min(waits_until, deadline);
  request.linearizable = wanted.linearizable();
  request.confirm_by = deadline;
  request.store_deadline = deadline;
  request.known_shards = wanted.known_shards();
  request.account = context.account;
  request.canceled = context.cancelled;
  request.abandoned = context.closed;
  if (wanted.has_close_us()) request.close = wall_time(wanted.close_us());
  auto reply = reply_with<ReadOutcome>(std::move(respond), [job](ReadOutcome outcome) {
    ServiceReply result;
    encode_read(std::move(outcome), job ? job->counts() : Payload(),
                *result.response.mutable_read(), result.payload);
    return result;
  });
  router.on_group(group, std::move(reply),
                  [request = std::move(request)](DataGroup& data, auto back) {
                    data.read(request, std::move(back));
                  });
}

void serve_offsets(const Router& router, GroupId group, const wire::OffsetsRequest& wanted,
                   const ReadContext& context, MonotonicTime deadline, Respond respond) {
  OffsetsRequest request{.shard = shard_key_of(wanted),
                         .at = std::nullopt,
                         .linearizable = wanted.linearizable(),
                         .confirm_by = deadline,
                         .account = context.account};
  if (wanted.has_at_us()) request.at = wall_time(wanted.at_us());
  if (wanted.has_from_offset()) request.from = Offset(wanted.from_offset());
  request.with_bytes = wanted.with_bytes();
  request.with_splits = wanted.with_splits();
  auto reply =
      reply_with<OffsetsOutcome>(std::move(respond), [&router](const OffsetsOutcome& outcome) {
        ServiceReply result;
        encode_offsets(outcome, router.now().wall, *result.response.mutable_offsets());
        return result;
      });
  router.on_group(group, std::move(reply), [request](DataGroup& data, auto back) {
    data.offsets(request, std::move(back));
  });
}

namespace {

ServiceReply encode(GroupBatches found) {
  ServiceReply result;
  wire::ReadGroupReply& reply = *result.response.mutable_read_group();
  reply.set_closed_time_us(to_micros(found.closed_time));
  reply.set_next_after_us(to_micros(found.next_after));
  result.payload.reserve(found.batches.size());
  for (Entry& entry : found.batches) {
    const EntryHeader& header = entry.header;
    wire::GroupBatch& batch = *reply.add_batches();
    batch.set_stream(header.shard.stream.value());
    batch.set_shard(header.shard.shard.value());
    batch.set_base_offset(header.base_offset.value());
    batch.set_record_count(header.record_count);
    batch.set_append_time_us(to_micros(header.append_time));
    batch.set_level_mask(header.level_mask);
    batch.set_event_min_ms(header.event_time_min);
    batch.set_event_max_ms(header.event_time_max);
    batch.set_bytes(header.payload_bytes);
    batch.set_crc(header.payload_crc);
    result.payload.push_back(std::move(entry.payload));
  }
  return result;
}

bool has_compacted_shards(const Router& router, const schema::GroupState& state) {
  const auto table = router.table();
  return std::ranges::any_of(state.shards(), [&](const schema::ShardEnd& shard) {
    const ShardKey key = shard_key_of(shard);
    const net::StreamRoute* const stream = table ? table->find(key.stream) : nullptr;
    return net::is_compacted_log(key) || (stream != nullptr && is_compacted(*stream));
  });
}

// True if a stream is tiered or, for a data group, if a backup has ever published to it.
bool needs_tier(const Router& router, const Group& group) {
  if (const auto* const data = dynamic_cast<const DataGroup*>(&group))
    return data->state().tier().version() != WallTime();
  const auto table = router.table();
  return table && std::ranges::any_of(table->streams(),
                                      [](const auto* stream) { return is_tiered(*stream); });
}

ServiceReply encode(const Router& router, const Group& group, const GroupStatePage& page,
                    const std::string& cluster_key) {
  ServiceReply result;
  wire::ReadGroupReply& reply = *result.response.mutable_read_group();
  reply.set_closed_time_us(to_micros(page.closed_time));
  reply.set_more(page.more);
  reply.set_applied(page.applied.value());
  // The metadata reaches a level before the node does.
  const auto table = router.table();
  reply.set_feature_level(
      std::max(router.metadata().feature_level(), table ? table->feature_level() : FeatureLevel())
          .value());
  reply.set_cluster_key(cluster_key);
  reply.set_has_compacted_shards(has_compacted_shards(router, page.state));
  reply.set_has_tiered_streams(needs_tier(router, group));
  const std::string bytes = page.state.SerializeAsString();
  result.payload.push_back(Payload::copy_of(std::as_bytes(std::span(bytes))));
  return result;
}

void read(const Router& router, Group& group, const wire::ReadGroupRequest& wanted,
          MonotonicTime deadline, const std::string& cluster_key, Respond respond) {
  GroupBackupReader& reader = group.group_reader();
  if (wanted.has_batches()) {
    const GroupBatchesRequest request{.after = wall_time(wanted.batches().after_us()),
                                      .until = wall_time(wanted.batches().until_us()),
                                      .deadline = deadline};
    auto reply = reply_with<GroupBatches>(
        std::move(respond), [](GroupBatches found) { return encode(std::move(found)); });
    auto* const data = dynamic_cast<DataGroup*>(&group);
    if (data == nullptr || !wanted.batches().with_offloaded())
      return reader.batches(request, std::move(reply));
    return read_all_batches(*data, request, std::move(reply));
  }
  if (wanted.has_state()) {
    const auto encode_page = [&router, &group, cluster_key](const GroupStatePage& page) {
      return encode(router, group, page, cluster_key);
    };
    return reader.state(wanted.state().after_key(), deadline,
                        reply_with<GroupStatePage>(std::move(respond), encode_page));
  }
  const auto encode_time = [&group, now = reader.now()](WallTime time) {
    ServiceReply result;
    result.response.mutable_read_group()->set_closed_time_us(to_micros(time));
    result.response.mutable_read_group()->set_now_us(to_micros(now));
    if (const auto leader = group.leader()) {
      result.response.mutable_read_group()->set_leader_node(leader->value());
    }
    return result;
  };
  reader.closed_time(deadline, reply_with<WallTime>(std::move(respond), encode_time));
}

ServiceReply sign_backup_digest(const NodeInfo& info, const std::string& digest) {
  constexpr std::size_t kSha256Bytes = 32;
  if (digest.size() != kSha256Bytes) {
    return failure(Errc::kInvalidArgument, "the digest of a backup must have 32 bytes");
  }
  std::string signature = info.sign_backup(digest);
  if (signature.empty()) {
    return failure(Errc::kUnavailable, "cannot sign the backup: this node has no token yet");
  }
  ServiceReply result;
  result.response.mutable_read_group()->set_signature(std::move(signature));
  return result;
}

void serve_tier_probe(const ServiceContext& context, const Call& call,
                      const std::shared_ptr<Respond>& back) {
  const Router& router = context.router;
  const NodeId node(context.info.node_id);
  const wire::TierProbe& probe = call.request.read_group().probe();
  const auto table = router.table();
  std::vector<NodeId> unasked;
  for (const net::NodeRoute& each : table->nodes()) {
    if (std::ranges::count(probe.asked(), each.replica.node.value()) == 0)
      unasked.push_back(each.replica.node);
  }
  const auto record = std::make_shared<schema::BundleRecord>();
  if (!parse_proto(*record, probe.sublist()))
    return (*back)(failure(Errc::kInvalidArgument, "the probe of the tier is malformed"));
  // The others refer the client to a new node before it has received the metadata that lists it.
  if (unasked.empty())
    return (*back)(failure(Errc::kUnavailable, "the list of nodes is outdated; retry"));
  // The choice varies, so that the client gets past a node that is down, or whose store hangs.
  const auto any = static_cast<std::size_t>(to_micros(router.now().wall)) % unasked.size();
  const Refusal referral{.error = Error(Errc::kNotLeader, "too few nodes respond"),
                         .leader = unasked[any]};
  if (std::ranges::count(unasked, node) == 0) return (*back)(failure(referral));
  const auto answer = [back, node](std::size_t nodes, const Result<void>& found) {
    ServiceReply result;
    wire::TierProbeReply& reply = *result.response.mutable_read_group()->mutable_probe();
    reply.set_node(node.value());
    reply.set_nodes(static_cast<std::uint32_t>(nodes));
    if (!found) reply.set_error(found.error().message());
    (*back)(std::move(result));
  };
  router.on_meta(
      [&cache = context.resources.tier_cache, table, record, answer, referral, back](Group& group) {
        // After a lost quorum the table still lists the lost nodes, and the survivors need a
        // backup.
        const auto& members = group.replica().core().membership();
        const auto done = std::bind_front(
            answer, members.recovery > 0 ? members.voters.size() : table->nodes().size());
        if (cache == nullptr) return done(fail(Errc::kNotFound, "backup.url is not set"));
        if (!cache->probe(group.env(), record, done)) (*back)(failure(referral));
      });
}

// Returns how many more offsets the new sublists flag as lost than those that they replace.
std::uint64_t newly_lost(const TierTable& tier, const schema::PublishBundles& command) {
  std::uint64_t lost = 0;
  for (const schema::BundleRecord& added : command.sublists()) {
    for (const schema::BundleShard& range : added.shards()) lost += range.lost();
  }
  for (const auto& removed :
       tier.sublists() | std::views::drop(command.first()) | std::views::take(command.removed())) {
    for (const schema::BundleShard& range : removed->shards()) lost -= std::min(lost, range.lost());
  }
  return lost;
}

void serve_tier(const ServiceContext& context, const Call& call, Respond respond) {
  const wire::ReadGroupRequest& request = call.request.read_group();
  // The backup has seen the level in the metadata, so this node is about to reach it.
  if (const auto level = context.metadata.require_feature_level(kTieringLevel, "tiered storage");
      !level)
    return respond(failure(Errc::kUnavailable, level.error().message()));
  const Bytes bytes = request.publish().empty() ? call.payload.bytes()
                                                : std::as_bytes(std::span(request.publish()));
  schema::PublishBundles command;
  if (bytes.size() > GroupBackupReader::kBytesMax || !parse_proto(command, bytes))
    return respond(
        failure(Errc::kInvalidArgument, "the publication is malformed, or exceeds 4 MiB"));
  if (request.has_tier_from()) {
    auto listed =
        reply_with<schema::BundleList>(std::move(respond), [](const schema::BundleList& page) {
          ServiceReply result;
          result.response.mutable_read_group();
          const std::string text = page.SerializeAsString();
          result.payload.push_back(Payload::copy_of(std::as_bytes(std::span(text))));
          return result;
        });
    return context.router.on_group(
        GroupId(request.group()), std::move(listed),
        [from = request.tier_from(), deadline = call.deadline](DataGroup& data, auto back) {
          read_sublists(data, from, deadline, std::move(back));
        });
  }
  const auto published = [&context, group = request.group(), user = call.account.name](
                             std::uint64_t lost, WallTime version) {
    if (lost > 0) {
      context.resources.audit(
          {.action = "accept loss",
           .name = std::to_string(group),
           .detail = fmt::format("a backup by {} gave up {} lost records", user, lost)});
    }
    ServiceReply result;
    result.response.mutable_read_group()->set_tier_version_us(to_micros(version));
    return result;
  };
  context.router.with_group(
      GroupId(request.group()),
      [command = std::move(command), deadline = call.deadline, published,
       respond = std::move(respond)](const std::expected<DataGroup*, Refusal>& found) mutable {
        if (!found) return respond(failure(found.error()));
        const std::uint64_t lost = newly_lost((*found)->state().tier(), command);
        publish_sublists(
            **found, std::move(command), deadline,
            reply_with<WallTime>(std::move(respond), std::bind_front(published, lost)));
      });
}

}  // namespace

void serve_read_group(const ServiceContext& context, const Call& call, Respond respond) {
  const Router& router = context.router;
  const wire::ReadGroupRequest& request = call.request.read_group();
  if (request.has_sign()) return respond(sign_backup_digest(context.info, request.sign()));
  if (request.has_probe())
    return serve_tier_probe(context, call, std::make_shared<Respond>(std::move(respond)));
  if (request.has_publish() || request.has_tier_from())
    return serve_tier(context, call, std::move(respond));
  const auto use = [&router, request, deadline = call.deadline,
                    cluster_key = context.info.cluster_key()](Group& group, Respond back) {
    read(router, group, request, deadline, cluster_key, std::move(back));
  };
  const GroupId group(request.group());
  if (group == kMetaGroup) {
    return router.on_meta([use, respond = std::move(respond)](Group& meta) mutable {
      use(meta, std::move(respond));
    });
  }
  router.with_group(group, [use, request, respond = std::move(respond)](
                               const std::expected<DataGroup*, Refusal>& found) mutable {
    if (!found) return respond(failure(found.error()));
    if (!request.has_pause_compaction_ms()) return use(**found, std::move(respond));
    const auto paused = (*found)->pause_compaction(request.pause_holder(),
                                                   request.pause_compaction_ms() * kMillisecond);
    ServiceReply result;
    result.response.mutable_read_group();
    respond(paused ? std::move(result) : failure(paused.error()));
  });
}

}  // namespace lignum::server
