// The requests about consumer groups that `logctl consumers` and `logctl tail --group` send.

#include "server/service/consumers.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/stream_validation.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/coordinator.h"
#include "server/group/data/data_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/cursor_commit.h"
#include "server/service/dispatch.h"
#include "server/service/request_handlers.h"
#include "server/state/shard/consumer_table.h"

namespace lignum::server {

namespace {

// A page ends with the consumer group that exceeds this. An HTTP request holds a page of each of
// the 16 shards before it can charge their contents.
constexpr std::size_t kConsumersPageBytes = std::size_t{64} << 10;

ServiceReply consumers_reply() {
  ServiceReply reply;
  reply.response.mutable_consumers();
  return reply;
}

ServiceReply reply_to_decision(CoordinatorResult<void> decision, DataGroup& group) {
  if (decision) return consumers_reply();
  switch (decision.error()) {
    case CoordinatorError::kNotCoordinator:
      return failure(
          Refusal{.error = Error(Errc::kNotLeader, "another node coordinates this consumer group"),
                  .leader = group.replica().other_leader()});
    case CoordinatorError::kNotFound:
      return failure(Errc::kNotFound, "there is no such consumer group");
    case CoordinatorError::kFull:
      return failure(Errc::kTooLarge,
                     "memory limit for consumer group offsets reached; delete unused "
                     "consumer groups, or raise limits.memory");
    case CoordinatorError::kHasMembers:
    case CoordinatorError::kUnknownMember:
      return failure(Errc::kConflict, "the consumer group has members; stop them first");
    case CoordinatorError::kUnavailable:
    case CoordinatorError::kOtherGeneration:
    case CoordinatorError::kRebalancing:
    case CoordinatorError::kFenced:
    case CoordinatorError::kNoCommonProtocol:
    case CoordinatorError::kBadTimeout:
    case CoordinatorError::kOtherProtocol:
    case CoordinatorError::kFencedEpoch:
    case CoordinatorError::kStaleEpoch:
    case CoordinatorError::kUnreleasedInstance:
      break;
  }
  return failure(Errc::kUnavailable, "the consumer group cannot be changed now; retry");
}

ServiceReply home_reply(const net::RoutingTable& table) {
  ServiceReply reply = consumers_reply();
  if (const net::StreamRoute* const home = table.find(kConsumersStream)) {
    encode_stream(*home, *reply.response.mutable_consumers()->mutable_offsets_stream());
  }
  return reply;
}

void find_consumers(const Router& router, const Call& call, Respond respond) {
  const auto table = router.table();
  const MonotonicTime deadline = call.deadline;
  if (table->find(kConsumersStream) != nullptr) return respond(home_reply(*table));
  if (!call.request.consumers().find().create()) {
    return router.when_current_for(
        call.account.name, deadline,
        [&router, respond = std::move(respond)](const Result<void>& current) mutable {
          respond(current ? home_reply(*router.table()) : failure(current.error()));
        });
  }
  router.on_meta([&router, deadline, respond = std::move(respond)](MetaGroup& meta) mutable {
    meta.create_stream(
        {.name = std::string(kConsumersStream),
         .settings = {.shards = kConsumersShards, .retention_ms = -1, .retention_bytes = -1},
         .deadline = deadline,
         .internal = true},
        [&router, respond = std::move(respond)](
            const std::expected<CreateStreamOutcome, Refusal>& made) mutable {
          respond(made ? home_reply(*router.table()) : failure(made.error()));
        });
  });
}

std::string_view state_name(ConsumerMembership::Phase phase) {
  switch (phase) {
    case ConsumerMembership::Phase::kEmpty:
      return "empty";
    case ConsumerMembership::Phase::kJoining:
      return "joining";
    case ConsumerMembership::Phase::kAssigning:
      return "assigning";
    case ConsumerMembership::Phase::kReconciling:
      return "reconciling";
    case ConsumerMembership::Phase::kStable:
      break;
  }
  return "stable";
}

// The names that the caller may see.
struct VisibleNames {
  StreamFilter group;
  StreamFilter stream;
};

std::set<StreamId> consumed_streams(const ConsumerGroupView& view) {
  std::set<StreamId> streams;
  for (const auto& [key, committed] : view.offsets) {
    if (committed.offset >= 0) streams.insert(key.stream);
  }
  for (const schema::ConsumerMember& member : view.members.members()) {
    for (const schema::ShardName& name : member.shards()) streams.insert(StreamId(name.stream()));
  }
  for (const std::uint64_t id : view.members.unread_streams()) streams.insert(StreamId(id));
  return streams;
}

// Adds all shards of the visible streams that a consumer group reads. `shards` have an offset or a
// member.
void add_shards(const ConsumerGroupView& view, std::map<ShardKey, wire::ConsumedShard> shards,
                const net::RoutingTable& table, const StreamFilter& visible,
                wire::ConsumerGroupInfo& info) {
  // Shards without an offset are listed too, or their records would be missing from the lag.
  for (const StreamId id : consumed_streams(view)) {
    const net::StreamRoute* const stream = table.find_live(id);
    if (stream == nullptr || !visible(stream->name)) continue;
    for (std::uint32_t number = 0; number < stream->shards.size(); ++number) {
      wire::ConsumedShard& shard = *info.add_shards();
      const auto known = shards.find({.stream = id, .shard = ShardNumber(number)});
      if (known != shards.end()) shard = std::move(known->second);
      shard.set_stream(id.value());
      shard.set_shard(number);
      if (number == 0) shard.set_stream_name(stream->name);
    }
  }
}

void encode_view(const ConsumerGroupView& view, const net::RoutingTable& table,
                 const StreamFilter& visible, wire::ConsumerGroupInfo& info) {
  info.set_state(std::string(state_name(view.phase)));
  info.set_protocol(view.members.protocol());
  info.set_active_us(to_micros(view.active));
  std::map<ShardKey, wire::ConsumedShard> shards;
  for (const auto& [key, committed] : view.offsets) {
    // Kafka clients treat a negative offset as none.
    if (committed.offset < 0) continue;
    shards[key].set_committed(committed.offset);
    if (const auto after = committed_append_time(key, committed))
      shards[key].set_after_us(to_micros(*after));
  }
  for (const schema::ConsumerMember& member : view.members.members()) {
    for (const schema::ShardName& name : member.shards()) {
      shards[shard_key_of(name)].set_member(static_cast<std::uint32_t>(info.members_size()));
    }
    wire::ConsumerInfo& out = *info.add_members();
    out.set_id(member.id());
    out.set_instance(member.instance());
    out.set_client(member.client());
    out.set_host(member.host());
  }
  add_shards(view, std::move(shards), table, visible, info);
}

// Estimates the memory of a listed consumer group in the client, without listing its shards.
std::size_t listed_bytes(const std::string& name, const ConsumerGroupView& view,
                         const net::RoutingTable& table) {
  constexpr std::size_t kObjectBytes = 256;
  std::size_t bytes = 2 * kObjectBytes + name.size() + view.members.protocol().size();
  for (const schema::ConsumerMember& member : view.members.members()) {
    bytes += kObjectBytes + member.instance().size() + member.client().size() +
             member.id().size() * static_cast<std::size_t>(1 + member.shards_size());
  }
  for (const StreamId id : consumed_streams(view)) {
    const net::StreamRoute* const stream = table.find(id);
    if (stream != nullptr) bytes += stream->shards.size() * (kObjectBytes + stream->name.size());
  }
  return bytes;
}

// Implements ListConsumers.fair. The page is filled in the order of ranks, so the creator who needs
// most space is the first to lose a consumer group, and loses its largest.
wire::ConsumerGroups fair_page(const Coordinator& coordinator, ShardKey home,
                               const VisibleNames& visible, const net::RoutingTable& table) {
  struct Candidate {
    ConsumerKey key;
    std::size_t bytes = 0;
    std::size_t rank = 0;
  };
  std::vector<Candidate> candidates;
  for (const std::string& name : coordinator.names(home)) {
    const ConsumerKey key{.home = home, .name = name};
    const auto view = visible.group(name) ? coordinator.view(key) : std::nullopt;
    if (view) candidates.push_back({.key = key, .bytes = listed_bytes(name, *view, table)});
  }
  std::ranges::sort(candidates, {}, &Candidate::bytes);
  std::map<std::string, std::size_t> by_creator;
  for (Candidate& each : candidates)
    each.rank = by_creator[coordinator.creator(each.key)] += each.bytes;
  std::ranges::sort(candidates, {}, &Candidate::rank);
  wire::ConsumerGroups page;
  std::map<std::string, std::size_t> ranks;
  std::size_t free = kFairListBytes / kConsumersShards;
  for (const Candidate& each : candidates) {
    if (each.bytes > free) continue;
    free -= each.bytes;
    ranks[each.key.name] = each.rank;
  }
  page.set_omitted(ranks.size() < candidates.size());
  for (const auto& [name, rank] : ranks) {
    wire::ConsumerGroupInfo& info = *page.add_groups();
    info.set_name(name);
    info.set_rank(static_cast<std::uint32_t>(rank));
    if (const auto view = coordinator.view({.home = home, .name = name}))
      encode_view(*view, table, visible.stream, info);
  }
  return page;
}

wire::ConsumerGroups list_page(const Coordinator& coordinator, const ConsumerKey& key,
                               const std::string& after, const VisibleNames& visible,
                               const net::RoutingTable& table) {
  wire::ConsumerGroups page;
  std::size_t bytes = 0;
  for (const std::string& name :
       key.name.empty() ? coordinator.names(key.home) : std::vector{key.name}) {
    if (name <= after || !visible.group(name)) continue;
    if (bytes > kConsumersPageBytes) {
      page.set_more(true);
      break;
    }
    const auto view = coordinator.view({.home = key.home, .name = name});
    if (!view) continue;
    wire::ConsumerGroupInfo& info = *page.add_groups();
    info.set_name(name);
    encode_view(*view, table, visible.stream, info);
    bytes += info.ByteSizeLong();
  }
  return page;
}

ServiceReply page_reply(const wire::ConsumerGroups& page, net::Grant* memory) {
  ServiceReply reply = consumers_reply();
  const std::string text = page.SerializeAsString();
  // The reply may wait for its connection's turn behind thousands of others.
  if (memory != nullptr) {
    if (const auto grown = memory->grow(text.size()); !grown) return failure(grown.error());
  }
  reply.payload.push_back(Payload::copy_of(std::as_bytes(std::span(text))));
  return reply;
}

Result<void> check_streams_readable(const ServiceContext& context, const Call& call,
                                    const wire::SetConsumerOffsets& request,
                                    const net::RoutingTable& table) {
  for (const wire::ConsumedShard& each : request.offsets()) {
    if (const net::StreamRoute* const stream = table.find(StreamId(each.stream()))) {
      TRY(check_requirement(
          context.router, context.access, call.caller,
          {.permission = Permission::kRead, .name = stream->name, .id = stream->id}));
    }
  }
  return {};
}

Result<CommittedOffsets> offsets_to_set(const ServiceContext& context, const Call& call,
                                        const net::RoutingTable& table) {
  const wire::SetConsumerOffsets& request = call.request.consumers().set_offsets();
  // Check first, so that the shard count of an inaccessible stream is not revealed.
  TRY(check_streams_readable(context, call, request, table));
  CommittedOffsets offsets;
  for (const wire::ConsumedShard& each : request.offsets()) {
    const ShardKey key = shard_key_of(each);
    if (!table.group_of(key)) {
      return fail(Errc::kNotFound,
                  fmt::format("there is no shard {} of stream {}", each.shard(), each.stream()));
    }
    offsets[key].offset = each.committed();
  }
  return offsets;
}

// The shard that a request other than `find` is about.
std::optional<ConsumerGroupLocation> home_for(const wire::ConsumersRequest& request,
                                              const net::RoutingTable& table) {
  if (!request.name().empty()) return find_home(table, request.name());
  const net::StreamRoute* const stream = table.find(kConsumersStream);
  const std::uint32_t shard = request.list().shard();
  if (stream == nullptr || shard >= stream->shards.size()) return std::nullopt;
  return ConsumerGroupLocation{
      .key = {.home = {.stream = stream->id, .shard = ShardNumber(shard)}, .name = {}},
      .group = stream->shards[shard]};
}

// Called on the reactor of `group`.
void commit_in_group(DataGroup& group, const ConsumerKey& key, CursorCommit commit,
                     std::string user, const std::string& account, Router::TablePtr table,
                     Respond respond) {
  // A deposed leader would compare with old offsets, and stop the reader for no reason.
  read_coordinator(
      group, account,
      [&group, key, commit = std::move(commit), user = std::move(user), table = std::move(table),
       respond = std::move(respond)](CoordinatorResult<void> current) mutable {
        if (!current) return respond(reply_to_decision(current, group));
        const ConsumerGroupView view = group.coordinator().view(key).value_or(ConsumerGroupView());
        // If there are members, the coordinator's refusal is the better explanation.
        if (view.members.members().empty()) {
          if (const auto unmoved = commit.check(view.offsets, *table); !unmoved)
            return respond(failure(unmoved.error()));
        }
        group.coordinator().commit(
            key, {.user = user}, commit.offsets(),
            [&group, respond = std::move(respond),
             skipped = commit.skipped()](CoordinatorResult<void> decision) mutable {
              ServiceReply reply = reply_to_decision(decision, group);
              if (decision) {
                reply.response.mutable_consumers()->mutable_skipped()->Add(skipped.begin(),
                                                                           skipped.end());
              }
              respond(std::move(reply));
            });
      });
}

void serve_cursor_commit(const ServiceContext& context, const Call& call,
                         const ConsumerGroupLocation& home, const Router::TablePtr& table,
                         Respond respond) {
  const wire::SetConsumerOffsets& request = call.request.consumers().commit();
  if (const auto allowed = check_streams_readable(context, call, request, *table); !allowed)
    return respond(failure(allowed.error()));
  context.router.with_group(
      home.group,
      [key = home.key, commit = CursorCommit(request, *table), account = call.account.name,
       user = acting_user_name(*context.metadata.users(), call.caller), table,
       respond = std::move(respond)](const std::expected<DataGroup*, Refusal>& found) mutable {
        if (!found) return respond(failure(found.error()));
        commit_in_group(**found, key, std::move(commit), std::move(user), account, table,
                        std::move(respond));
      });
}

void call_coordinator(const ServiceContext& context, const Call& call, Router::TablePtr table,
                      Respond respond) {
  const auto home = home_for(call.request.consumers(), *table);
  if (!home) return respond(failure(Errc::kNotFound, "there is no such consumer group"));
  if (call.request.consumers().has_commit())
    return serve_cursor_commit(context, call, *home, table, std::move(respond));
  auto offsets = offsets_to_set(context, call, *table);
  if (!offsets) return respond(failure(offsets.error()));
  context.router.with_group_for(
      call.account.name, home->group,
      [key = home->key, request = call.request.consumers(), offsets = *std::move(offsets),
       account = call.account.name, memory = call.memory,
       visible =
           VisibleNames{.group = visible_streams(context.router, context.access, call.caller,
                                                 Permission::kGroup),
                        .stream = visible_streams(context.router, context.access, call.caller)},
       user = acting_user_name(*context.metadata.users(), call.caller), table = std::move(table),
       respond = std::move(respond)](const std::expected<DataGroup*, Refusal>& found) mutable {
        if (!found) return respond(failure(found.error()));
        DataGroup& group = **found;
        Coordinator& coordinator = group.coordinator();
        if (request.has_forget() || request.has_set_offsets()) {
          auto decided = [&group,
                          respond = std::move(respond)](CoordinatorResult<void> decision) mutable {
            respond(reply_to_decision(decision, group));
          };
          if (request.has_forget()) return coordinator.forget(key, std::move(decided));
          return coordinator.commit(key, {.user = user}, offsets, std::move(decided));
        }
        read_coordinator(
            group, account,
            [&group, &coordinator, key, memory, list = request.list(), visible, table,
             respond = std::move(respond)](CoordinatorResult<void> current) mutable {
              if (!current) return respond(reply_to_decision(current, group));
              respond(page_reply(list.fair()
                                     ? fair_page(coordinator, key.home, visible, *table)
                                     : list_page(coordinator, key, list.after(), visible, *table),
                                 memory.get()));
            });
      });
}

}  // namespace

void read_coordinator(DataGroup& group, std::string account, CoordinatorCallback<void> read) {
  auto if_leading = [&group, alive = group.alive(),
                     read = std::move(read)](CoordinatorResult<void> current) mutable {
    if (!*alive) return;
    // A replica that has lost the leadership while it waited for the slice has no members.
    read(group.replica().admitting() ? current
                                     : std::unexpected(CoordinatorError::kNotCoordinator));
  };
  group.coordinator().when_current(group.env().sliced(std::move(account), std::move(if_leading)));
}

void serve_consumers(const ServiceContext& context, const Call& call, Respond respond) {
  const wire::ConsumersRequest& request = call.request.consumers();
  const bool needs_name = !request.has_find() && !request.has_list();
  if (request.what_case() == wire::ConsumersRequest::WHAT_NOT_SET) {
    return respond(failure(Errc::kUnsupported, "this server does not support the request"));
  }
  if ((needs_name && request.name().empty()) ||
      request.name().size() > kConsumerGroupNameBytesMax) {
    return respond(failure(
        Errc::kInvalidArgument,
        fmt::format("the name of a consumer group has 1 to {} bytes", kConsumerGroupNameBytesMax)));
  }
  if (request.has_find()) return find_consumers(context.router, call, std::move(respond));
  // Otherwise the offsets of a stream that this node does not know yet would be silently omitted.
  auto proceed = [&context, call,
                  respond = std::move(respond)](const Result<void>& current) mutable {
    if (!current) return respond(failure(current.error()));
    call_coordinator(context, call, context.router.table(), std::move(respond));
  };
  context.router.when_current_for(call.account.name, call.deadline, std::move(proceed));
}

}  // namespace lignum::server
