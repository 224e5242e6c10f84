
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/stream_validation.h"
#include "server/group/data/data_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/meta/stream_deleter.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/tier_usage.h"
#include "server/group/trim_cause.h"
#include "server/service/added_shards.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/pending_limits.h"
#include "server/service/request_handlers.h"
#include "server/service/shard_section_routing.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/stream_growth.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"

namespace lignum::server {

namespace {

// Total size limit for the error messages of all shards of a stream. A reply's header holds 256
// KiB, and 1,024 shards take about 115 KiB without them.
constexpr std::size_t kErrorBytesMax = std::size_t{96} << 10;

// The reply to a describe request, under construction. Each shard writes its own message.
struct Description {
  ServiceReply result;
  // The shard that the client needs, and why this node cannot describe it.
  std::optional<std::uint32_t> wanted;
  std::optional<Refusal> refusal;
  std::string account;
  // Per shard.
  std::size_t error_bytes_max = 0;
  std::atomic<std::size_t> open{1};
  Respond respond;

  void note_refusal(std::uint32_t shard, const Refusal& why) {
    if (wanted == shard) refusal = why;
  }
  void one_done() {
    if (open.fetch_sub(1) != 1) return;
    respond(refusal ? failure(*refusal) : std::move(result));
  }
};

void encode_unavailable(const Refusal& refusal, std::size_t text_max, wire::ShardStatus& status) {
  wire::Failure& unavailable = *status.mutable_unavailable();
  unavailable = failure(refusal).response.failure();
  unavailable.set_message(cut_text(unavailable.message(), text_max));
}

void encode_status(const std::expected<ShardStatusOutcome, Refusal>& outcome, std::size_t text_max,
                   wire::ShardStatus& status) {
  if (!outcome) return encode_unavailable(outcome.error(), text_max, status);
  status.set_start_offset(outcome->bounds.start.value());
  status.set_next_offset(outcome->bounds.next.value());
  status.set_bytes(outcome->bytes);
  status.set_last_append_us(to_micros(outcome->last_append));
  status.set_chain(chain_bytes(outcome->chain));
  status.set_producers(outcome->producers);
  if (const auto& tier = outcome->tier) add_tier_usage(*tier, *status.mutable_tier());
  const ShardBounds& bounds = outcome->bounds;
  if (!bounds.compacted) return;
  wire::CompactionStatus& compaction = *status.mutable_compaction();
  compaction.set_compacted_below(bounds.compacted->below.value());
  compaction.set_removed_records(bounds.compacted->below - bounds.start -
                                 bounds.compacted->records);
  compaction.set_dirty_bytes(outcome->dirty_bytes);
  compaction.set_finished_us(to_micros(outcome->compaction_finished));
  const auto& running = outcome->compacting;
  if (!running) return;
  compaction.set_running_below(running->to.value());
  compaction.set_running_offset(running->from.value());
}

ServiceReply encode_created(const CreateStreamOutcome& made) {
  ServiceReply result;
  wire::CreateStreamReply& reply = *result.response.mutable_create_stream();
  encode_stream(made.stream, *reply.mutable_stream());
  reply.set_existed(made.existed);
  return result;
}

}  // namespace

void serve_create_stream(const Router& router, const Call& call, Respond respond) {
  const wire::CreateStreamRequest& wanted = call.request.create_stream();
  CreateStreamRequest request{.name = wanted.name(),
                              .settings = net::settings_of(wanted),
                              .deadline = call.deadline,
                              .creator = acting_user_name(*router.metadata().users(), call.caller),
                              .for_logs = wanted.for_logs(),
                              .for_pushes = wanted.for_pushes(),
                              .from_kafka = wanted.from_kafka()};
  auto reply = reply_with<CreateStreamOutcome>(std::move(respond), encode_created);
  router.on_meta(call.audit,
                 [request = std::move(request), reply = std::move(reply)](MetaGroup& meta) mutable {
                   meta.create_stream(request, std::move(reply));
                 });
}

void serve_list_streams(const Router& router, const AccessPolicy& access, const Call& call,
                        Respond respond) {
  // Patterns are expanded from this list, so a node that lags must catch up first. If it cannot, it
  // lists what it knows and says so: the list is also needed during an outage.
  constexpr Duration kCatchUp = 2 * kSecond;
  // A long page takes milliseconds. Charging it in advance also limits how many one user can queue.
  constexpr std::size_t kStreamBytes = 512;
  constexpr std::size_t kPrepaidStreams = 16;
  constexpr std::size_t kPageBytesMax = std::size_t{2} << 20;
  const std::size_t streams = router.table()->stream_count();
  if (call.memory && streams > kPrepaidStreams) {
    const auto grown = call.memory->grow(std::min(streams * kStreamBytes, kPageBytesMax));
    if (!grown) return respond(failure(grown.error()));
  }
  const MonotonicTime now = router.now().monotonic;
  const MonotonicTime by = now + std::min(kCatchUp, (call.deadline - now) / 2);
  auto list = [&router, &access, wanted = call.request.list_streams(), caller = call.caller,
               respond = std::move(respond)](const Result<void>& current) mutable {
    ServiceReply result;
    wire::ListStreamsReply& reply = *result.response.mutable_list_streams();
    reply.set_unconfirmed(!current);
    StreamsPage page(*reply.mutable_streams());
    const StreamFilter visible = visible_streams(router, access, caller);
    const auto table = router.table();
    reply.set_more(wanted.deleted() ? page.add_deleted_after(*table, wanted.after(), visible)
                                    : page.add_after(*table, wanted.after(), visible));
    const StreamFilter readable = visible_streams(router, access, caller, Permission::kRead);
    for (wire::StreamInfo& stream : *reply.mutable_streams())
      stream.set_unreadable(!readable(stream.name()));
    respond(std::move(result));
  };
  // Every page waits, because the previous one may have come from another node.
  router.when_current_for(call.account.name, by, std::move(list));
}

namespace {

// Merges the older sections into the status of a shard's newest section.
void add_older(const Router& router, ShardKey shard,
               const std::shared_ptr<Description>& description, wire::ShardStatus& status) {
  // Short, because writers describe their stream, too.
  constexpr Duration kTimeout = 400 * kMillisecond;
  Call call{.request = {}, .payload = {}, .deadline = router.now().monotonic + kTimeout};
  call.request.set_include_deleted(true);
  wire::OffsetsRequest& wanted = *call.request.mutable_offsets();
  wanted.set_stream(shard.stream.value());
  wanted.set_shard(shard.shard.value());
  wanted.set_with_bytes(true);
  serve_in_sections(router, std::move(call), [description, &status](const ServiceReply& all) {
    if (all.response.has_failure()) {
      wire::Failure& unavailable = *status.mutable_unavailable();
      unavailable = all.response.failure();
      // The shard has just moved. The client would take kNotFound for a dropped shard.
      if (unavailable.has_group())
        unavailable.set_code(static_cast<std::uint32_t>(Errc::kUnavailable));
      unavailable.set_message(cut_text(unavailable.message(), description->error_bytes_max));
    } else {
      status.set_start_offset(
          std::min(all.response.offsets().start_offset(), status.next_offset()));
      status.set_bytes(all.response.offsets().bytes());
      if (all.response.offsets().has_tier()) *status.mutable_tier() = all.response.offsets().tier();
    }
    description->one_done();
  });
}

// Replaces the shards of the reply by a page of their sections.
void list_sections(const net::StreamRoute& stream, std::uint32_t from,
                   wire::DescribeStreamReply& reply) {
  std::map<std::uint32_t, GroupId> groups;
  for (const wire::ShardPlacement& shard : reply.stream().shards()) {
    const ShardKey key{.stream = stream.id, .shard = ShardNumber(shard.shard())};
    for (const net::Section& section : stream.sections(key.shard)) {
      groups.emplace(net::stored_key(key, section.number).shard.value(), section.group);
    }
  }
  auto& listed = *reply.mutable_stream()->mutable_shards();
  listed.Clear();
  auto next = groups.lower_bound(from);
  for (; next != groups.end() && std::cmp_less(listed.size(), kShardsPerStreamMax); ++next) {
    wire::ShardPlacement& placement = *listed.Add();
    placement.set_shard(next->first);
    placement.set_group(next->second.value());
  }
  reply.set_more(next != groups.end());
}

// A part of a description, and the section that it is read from.
struct PendingStatus {
  wire::ShardStatus* status = nullptr;
  ShardKey stored;
  bool has_older = false;
};

// Sets the group of `status`, which names a shard. Unless `whole`, it names one section.
PendingStatus locate_shard(const Router& router, const net::StreamRoute& stream, bool whole,
                           wire::ShardStatus& status) {
  const ShardKey key{.stream = stream.id, .shard = ShardNumber(status.shard())};
  if (!whole) return {.status = &status, .stored = key};
  // A local replica may know of a move that the local metadata does not.
  const std::vector<net::Section> sections = router.sections(stream, key.shard);
  status.set_group(sections.back().group.value());
  return {.status = &status,
          .stored = net::stored_key(key, sections.back().number),
          .has_older = sections.size() > 1};
}

void describe_refused(const Refusal& refusal, wire::ShardStatus& status, Description& description) {
  description.note_refusal(status.shard(), refusal);
  if (refusal.leader) {
    status.set_elsewhere(true);
  } else {
    encode_unavailable(refusal, description.error_bytes_max, status);
  }
  description.one_done();
}

// Fills in the shards of one group.
void describe_shards(const Router& router, GroupId id, const std::vector<PendingStatus>& shards,
                     const std::shared_ptr<Description>& description) {
  router.with_group_for(
      description->account, id,
      [&router, description, shards](const std::expected<DataGroup*, Refusal>& found) {
        for (const auto& [status, stored, has_older] : shards) {
          if (!found) {
            describe_refused(found.error(), *status, *description);
            continue;
          }
          const auto outcome = (*found)->store().status(stored);
          // A refusal makes the client retry until its deadline, but a dropped shard stays closed.
          if (!outcome && outcome.error().error.code() != Errc::kNotFound)
            description->note_refusal(status->shard(), outcome.error());
          encode_status(outcome, description->error_bytes_max, *status);
          if (outcome && has_older) {
            add_older(router, net::shard_of(stored), description, *status);
          } else {
            description->one_done();
          }
        }
      });
}

// Describes a stream from the local metadata.
void describe_known(const Router& router, const wire::DescribeStreamRequest& request,
                    const std::string& account, Respond respond) {
  const std::string& name = request.name();
  const auto table = router.table();
  const net::StreamRoute* stream = table->find_even_deleted(name);
  if (stream == nullptr) {
    return respond(failure(Errc::kNotFound, fmt::format("stream '{}' does not exist", name)));
  }
  if (request.has_shard() && request.shard() >= stream->shards.size()) {
    return respond(failure(Errc::kNotFound,
                           fmt::format("stream '{}' has no shard {}", name, request.shard())));
  }
  auto description = std::make_shared<Description>();
  if (request.has_shard()) description->wanted = request.shard();
  description->account = account;
  description->respond = std::move(respond);
  wire::DescribeStreamReply& reply = *description->result.response.mutable_describe_stream();
  encode_stream(*stream, *reply.mutable_stream());
  const bool whole = !request.has_sections_from();
  if (!whole) list_sections(*stream, request.sections_from(), reply);
  const auto count = static_cast<std::size_t>(reply.stream().shards_size());
  description->open = count + 1;
  description->error_bytes_max = kErrorBytesMax / std::max<std::size_t>(1, count);
  // Allocate all messages before the first group replies.
  for (const wire::ShardPlacement& placement : reply.stream().shards()) {
    wire::ShardStatus& status = *reply.add_shards();
    status.set_shard(placement.shard());
    status.set_group(placement.group());
  }
  std::map<GroupId, std::vector<PendingStatus>> by_group;
  for (wire::ShardStatus& status : *reply.mutable_shards()) {
    const PendingStatus pending = locate_shard(router, *stream, whole, status);
    by_group[GroupId(status.group())].push_back(pending);
  }
  for (const auto& [group, shards] : by_group) describe_shards(router, group, shards, description);
  description->one_done();
}

}  // namespace

void serve_describe_stream(const Router& router, const Call& call, Respond respond) {
  const wire::DescribeStreamRequest& request = call.request.describe_stream();
  if (const auto valid = check_stream_name(net::original_name(request.name())); !valid) {
    return respond(failure(valid.error()));
  }
  const auto table = router.table();
  if (const net::StreamRoute* const stream = table->find_even_deleted(request.name())) {
    // The reply, and the work for each shard. The grant of any request covers a few of them.
    constexpr std::size_t kShardBytes = 512;
    constexpr std::size_t kPrepaidShards = 16;
    if (call.memory && stream->shards.size() > kPrepaidShards) {
      const auto grown = call.memory->grow(stream->shards.size() * kShardBytes);
      if (!grown) return respond(failure(grown.error()));
    }
    return describe_known(router, request, call.account.name, std::move(respond));
  }
  // Only up-to-date metadata may report that a stream does not exist.
  router.when_current(call.deadline,
                      [&router, request, account = call.account.name,
                       respond = std::move(respond)](const Result<void>& current) mutable {
                        if (!current) return respond(failure(current.error()));
                        describe_known(router, request, account, std::move(respond));
                      });
}

void serve_trim(const Router& router, GroupId group, const wire::TrimRequest& wanted,
                std::string_view account, MonotonicTime deadline, Respond respond) {
  const ShardKey shard = shard_key_of(wanted);
  const auto table = router.table();
  if (const net::StreamRoute* const stream = table->find(shard.stream);
      stream != nullptr && is_compacted(*stream)) {
    return respond(
        failure(Errc::kInvalidArgument,
                fmt::format("stream '{}' has cleanup.policy=compact, so it cannot be trimmed",
                            stream->name)));
  }
  TrimCause cause{.kind = TrimCause::Kind::kRequest};
  if (account == kEvictionAccount) {
    cause = {.kind = TrimCause::Kind::kDiskLimit,
             .evidence = "a node with newer records of the shard exceeded limits.disk"};
  }
  auto reply = reply_with<TrimOutcome>(std::move(respond), [](const TrimOutcome& outcome) {
    ServiceReply result;
    result.response.mutable_trim()->set_start_offset(outcome.start.value());
    return result;
  });
  router.on_group(group, std::move(reply),
                  [shard, cause, before = Offset(wanted.before_offset()), deadline](DataGroup& data,
                                                                                    auto back) {
                    data.trim(shard, before, cause, deadline, std::move(back));
                  });
}

Result<OffsetSet> offsets_to_erase(const wire::EraseRequest& wanted) {
  TRY_ASSIGN(offsets, OffsetSet::decode({wanted.offsets().begin(), wanted.offsets().end()}));
  if (!offsets.empty() && offsets.ranges().size() <= kEraseRangesMax) return offsets;
  return fail(Errc::kInvalidArgument,
              fmt::format("an erase request needs 1 to {} ranges of offsets, not {}",
                          kEraseRangesMax, offsets.ranges().size()));
}

void serve_erase(const Router& router, GroupId group, const wire::EraseRequest& wanted,
                 const ReadContext& context, MonotonicTime deadline, Respond respond) {
  const auto offsets = offsets_to_erase(wanted);
  if (!offsets) return respond(failure(offsets.error()));
  EraseRequest request{.shard = shard_key_of(wanted),
                       .offsets = *offsets,
                       .deadline = deadline,
                       .account = context.account,
                       .memory = context.memory};
  if (wanted.has_last_append_us()) request.last_append = wall_time(wanted.last_append_us());
  // The readers of such a stream expect a key in every record, and a placeholder has none.
  const auto table = router.table();
  if (const net::StreamRoute* const stream = table->find(request.shard.stream);
      stream != nullptr && requires_keys(*stream)) {
    return respond(failure(
        Errc::kInvalidArgument,
        fmt::format("cleanup.policy of '{}' includes compact, so its records cannot be erased",
                    stream->name)));
  }
  router.on_group(group, acknowledge(std::move(respond), &wire::Response::mutable_erase),
                  [request](DataGroup& data, auto back) { data.erase(request, std::move(back)); });
}

namespace {

void propose_planned_change(const Router& router, const Call& call, PlannedChange change,
                            Respond respond) {
  router.on_meta(call.audit, [&router, name = call.request.change_stream().name(),
                              change = std::move(change), deadline = call.deadline,
                              respond = std::move(respond)](MetaGroup& meta) mutable {
    const net::StreamSettings& settings = change.settings;
    meta.change_stream(
        name, settings, deadline,
        [&router, &meta, grows = settings.shards.has_value(), deadline,
         respond =
             std::move(respond)](const std::expected<net::StreamRoute, Refusal>& changed) mutable {
          if (!changed) return respond(failure(changed.error()));
          if (grows) return reply_when_grown(router, meta, *changed, deadline, std::move(respond));
          ServiceReply result;
          encode_stream(*changed, *result.response.mutable_change_stream()->mutable_stream());
          respond(std::move(result));
        },
        change.pending);
  });
}

void propose_stream_change(const Router& router, const Call& call, Respond respond) {
  const auto valid = check_stream_name(call.request.change_stream().name());
  if (!valid) return respond(failure(valid.error()));
  plan_change(router, call,
              [&router, call, respond = std::move(respond)](Result<PlannedChange> change) mutable {
                if (!change) return respond(failure(change.error()));
                propose_planned_change(router, call, *std::move(change), std::move(respond));
              });
}

// Changes a stream to `updated`, unless one of its shards from `shard` on objects. Only their
// groups know these two reasons:
//
// * A shard that has moved is never compacted. A move that is withdrawn after the seal still
//   completes, but until then the cluster metadata shows no trace of it.
// * A stream with offloaded records stays tiered. If an offload overtakes this check, its records
//   remain readable, and protect their shard from eviction (invariant E10).
void change_unless_shard_objects(const Router& router,
                                 const std::shared_ptr<const net::StreamRoute>& updated,
                                 std::uint32_t shard, const Call& call,
                                 const std::shared_ptr<Respond>& back) {
  if (shard == updated->shards.size()) return propose_stream_change(router, call, std::move(*back));
  net::Call query;
  if (is_compacted(*updated)) {
    query.request.set_group(updated->shards[shard].value());
  } else {
    query.shard = {.stream = updated->id, .shard = ShardNumber(shard)};
  }
  query.request.set_account(call.account.name);
  wire::OffsetsRequest& offsets = *query.request.mutable_offsets();
  offsets.set_stream(updated->id.value());
  offsets.set_shard(shard);
  offsets.set_linearizable(true);
  offsets.set_with_bytes(true);
  query.done = [&router, updated, shard, call, back](const net::CallResult& result) {
    if (result.error) {
      return (*back)(
          failure(Errc::kUnavailable, fmt::format("cannot check the state of {}/{}: {}",
                                                  updated->name, shard, result.error->message())));
    }
    const wire::OffsetsReply& reply = result.response.offsets();
    std::string objection;
    if (reply.tier().offloaded_records() > 0) {
      objection = fmt::format(
          "the tier of '{}' cannot be turned off, because shard {} has offloaded "
          "records; the local retention 'forever' stops further offloading",
          updated->name, shard);
    } else if (reply.sealed() && is_compacted(*updated)) {
      objection = fmt::format(
          "cleanup.policy of '{}' cannot become compact, because shard {} is "
          "moving to another group; create a new stream",
          updated->name, shard);
    }
    if (!objection.empty()) return (*back)(failure(Errc::kInvalidArgument, objection));
    change_unless_shard_objects(router, updated, shard + 1, call, back);
  };
  // Half of the time remains for the reply, so that the client learns that nothing has changed.
  router.send_request(std::move(query),
                      std::max(Duration(1), (call.deadline - router.now().monotonic) / 2));
}

// Returns the stream as the request would leave it. A new one starts without any limits.
Result<net::StreamRoute> previewed_stream(const net::RoutingTable& table, const std::string& name,
                                          const PlannedChange& change,
                                          const Result<void>& can_tier) {
  const net::StreamSettings& settings = change.settings;
  const net::StreamRoute* const known = table.find(name);
  net::StreamRoute blank;
  blank.name = name;
  if (known == nullptr) TRY(check_new_stream_name(name));
  const net::StreamRoute& before = known == nullptr ? blank : *known;
  TRY_ASSIGN(stream, update_stream(before, settings));
  if (change.pending) add_pending_limits(stream, *change.pending, before.pending);
  TRY(check_retention_applies(stream, settings));
  if (is_tiered(stream) && (known == nullptr || !is_tiered(*known))) TRY(can_tier);
  if (!settings.shards) return stream;
  TRY(known == nullptr ? check_shard_count(*settings.shards)
                       : check_growth(stream, *settings.shards));
  stream.shards.resize(*settings.shards);
  // Kafka's retention.bytes is a limit for each shard.
  return update_stream(std::move(stream), {});
}

void preview_stream_change(const Router& router, const Call& call, Respond respond) {
  auto preview = [&router, name = call.request.change_stream().name(),
                  respond = std::move(respond)](const Result<void>& can_tier,
                                                const Result<PlannedChange>& change) mutable {
    if (!change) return respond(failure(change.error()));
    const auto stream = previewed_stream(*router.table(), name, *change, can_tier);
    if (!stream) return respond(failure(stream.error()));
    ServiceReply result;
    wire::ChangeStreamReply& reply = *result.response.mutable_change_stream();
    encode_stream(*stream, *reply.mutable_preview());
    if (const auto& at_once = change->at_once)
      net::encode_pending(*at_once, *reply.mutable_at_once());
    respond(std::move(result));
  };
  router.on_meta([&router, call, preview = std::move(preview)](MetaGroup& meta) mutable {
    plan_change(router, call, std::bind_front(std::move(preview), meta.check_can_tier()));
  });
}

ServiceReply deletion_reply(StreamId id, std::string_view name,
                            const std::optional<net::PendingDeletion>& pending) {
  ServiceReply result;
  wire::DeleteStreamReply& reply = *result.response.mutable_delete_stream();
  reply.set_id(id.value());
  if (!pending) return result;
  reply.set_deleted_name(net::deleted_name(net::original_name(name), id));
  net::encode_pending(*pending, *reply.mutable_pending());
  return result;
}

void preview_deletion(const Router& router, MetaGroup& meta, const DeleteStreamRequest& request,
                      Respond respond) {
  meta.when_current(request.deadline, [&router, &meta, request, respond = std::move(respond)](
                                          const Result<void>& current) mutable {
    if (!current) return respond(failure(current.error()));
    const auto table = router.table();
    const net::StreamRoute* const stream = table->find_even_deleted(request.name);
    if (stream == nullptr) {
      return respond(
          failure(Errc::kNotFound, fmt::format("stream '{}' does not exist", request.name)));
    }
    const auto wait = meta.deleter().wait_for(request);
    respond(deletion_reply(stream->id, stream->name,
                           wait && stream->is_deleted() ? stream->pending : wait));
  });
}

}  // namespace

void serve_change_stream(const Router& router, const Call& call, Respond respond) {
  const wire::ChangeStreamRequest& wanted = call.request.change_stream();
  if (wanted.dry_run()) return preview_stream_change(router, call, std::move(respond));
  const auto table = router.table();
  if (const net::StreamRoute* const stream = table->find(wanted.name());
      stream != nullptr && !is_compacted(*stream)) {
    const auto updated = update_stream(*stream, net::settings_of(wanted));
    if (updated && (is_compacted(*updated) || (is_tiered(*stream) && !is_tiered(*updated)))) {
      return change_unless_shard_objects(router, std::make_shared<const net::StreamRoute>(*updated),
                                         0, call, std::make_shared<Respond>(std::move(respond)));
    }
  }
  propose_stream_change(router, call, std::move(respond));
}

namespace {

void serve_delete_stream(const Router& router, const Call& call, Respond respond) {
  const wire::DeleteStreamRequest& wanted = call.request.delete_stream();
  DeleteStreamRequest request{.name = wanted.name(),
                              .id = StreamId(wanted.id()),
                              .now = wanted.now(),
                              .deadline = call.deadline};
  router.on_meta(call.audit, [&router, request = std::move(request), dry_run = wanted.dry_run(),
                              respond = std::move(respond)](MetaGroup& meta) mutable {
    if (dry_run) return preview_deletion(router, meta, request, std::move(respond));
    const auto encode = [name = request.name](const StreamDeleted& deleted) {
      return deletion_reply(deleted.id, name, deleted.pending);
    };
    meta.deleter().remove(request, reply_with<StreamDeleted>(std::move(respond), encode));
  });
}

void serve_undo_stream(const Router& router, const Call& call, Respond respond) {
  auto done = reply_with<StreamUndone>(std::move(respond), [&router](const StreamUndone& undone) {
    // This runs while the command is applied, so the table has both streams.
    const auto table = router.table();
    ServiceReply result;
    wire::UndoStreamReply& reply = *result.response.mutable_undo_stream();
    encode_stream(*table->find(undone.id), *reply.mutable_stream());
    reply.set_was_deleted(undone.was_deleted);
    if (const net::StreamRoute* const replaced = table->find(undone.replaced))
      encode_stream(*replaced, *reply.mutable_replaced());
    return result;
  });
  router.on_meta(call.audit, [wanted = call.request.undo_stream(), deadline = call.deadline,
                              done = std::move(done)](MetaGroup& meta) mutable {
    meta.deleter().undo(wanted.name(), wanted.replace(), deadline, std::move(done));
  });
}

}  // namespace

void serve_deletion(const Router& router, const Call& call, Respond respond) {
  const bool undoes = call.request.has_undo_stream();
  const std::string& name =
      undoes ? call.request.undo_stream().name() : call.request.delete_stream().name();
  // Validate the name first, because it is written to the metadata log.
  const auto valid = check_stream_name(net::original_name(name));
  if (!valid) return respond(failure(valid.error()));
  (undoes ? serve_undo_stream : serve_delete_stream)(router, call, std::move(respond));
}

}  // namespace lignum::server
