
#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/proto/commands.pb.h"
#include "net/routing/hash_ring.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/waiters.h"
#include "server/group/host/cluster_bootstrap.h"
#include "server/group/meta/meta_group.h"
#include "server/group/meta/replica_allocator.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/request_handlers.h"
#include "server/state/meta/meta_state.h"
#include "storage/format/feature_level.h"
#include "storage/io/data_layout.h"

namespace lignum::server {

void serve_routing(const Router& router, const AddressOf& address_of, Respond respond) {
  const auto table = router.table();
  ServiceReply result;
  wire::RoutingReply& reply = *result.response.mutable_routing();
  reply.set_epoch(table->epoch().value());
  reply.set_ring_version(net::kRingVersion);
  for (const GroupId group : table->groups()) {
    wire::GroupRoute& route = *reply.add_groups();
    route.set_group(group.value());
    route.set_elsewhere(router.hosted_group(group) == nullptr);
    // A node that has the group knows its leader.
    const auto leader =
        route.elsewhere() ? router.other_replica_node(group) : router.known_leader(group);
    if (!leader) continue;
    if (auto address = address_of(*leader)) route.set_leader(*std::move(address));
  }
  // Clients of a single-node cluster keep the address that they were given.
  for (const net::NodeRoute& node : table->nodes()) {
    if (table->nodes().size() > 1 && !node.address.empty()) reply.add_nodes(node.address);
  }
  if (const auto leader = router.meta_leader()) {
    if (auto address = address_of(*leader)) reply.set_meta_leader(*std::move(address));
  }
  respond(std::move(result));
}

namespace {

// `left` is the number of requested names that were cut from `request`.
ServiceReply resolved(const Router& router, const StreamFilter& visible,
                      const wire::ResolveRequest& request, int left, bool include_deleted) {
  const auto table = router.table();
  ServiceReply result;
  wire::ResolveReply& reply = *result.response.mutable_resolve();
  reply.set_epoch(table->epoch().value());
  StreamsPage page(*reply.mutable_streams());
  if (request.names().empty()) reply.set_more(page.add_after(*table, request.after(), visible));
  reply.set_names_left(static_cast<std::uint32_t>(left));
  const int count = request.names_size();
  for (int i = 0; i < count; ++i) {
    const std::string& name = request.names(i);
    const net::StreamRoute* const stream =
        include_deleted ? table->find_even_deleted(name) : table->find(name);
    if (stream == nullptr || !visible(stream->name) || page.add(*stream)) continue;
    reply.set_names_left(static_cast<std::uint32_t>(count - i + left));
    break;
  }
  if (!request.has_producer()) return result;
  for (wire::StreamInfo& stream : *reply.mutable_streams()) {
    stream.set_producer_shards(
        table->find(StreamId(stream.id()))->shards_for(ProducerId(request.producer())));
  }
  return result;
}

}  // namespace

void serve_resolve(const Router& router, const AccessPolicy& access, const Call& call,
                   Respond respond) {
  const auto& names = call.request.resolve().names();
  const int count = std::min(names.size(), kResolveNamesMax);
  const int left = names.size() - count;
  wire::ResolveRequest request;
  request.set_after(call.request.resolve().after());
  request.mutable_names()->Add(names.begin(), names.begin() + count);
  if (call.request.resolve().has_producer())
    request.set_producer(call.request.resolve().producer());
  // A node that does not know the producer may also have missed a growth before its allocation.
  const bool confirms = call.request.resolve().linearizable() ||
                        (request.has_producer() &&
                         ProducerId(request.producer()) >= router.metadata().producers_end());
  const auto table = router.table();
  const bool all = std::ranges::all_of(
      request.names(), [&](const std::string& name) { return table->find(name) != nullptr; });
  if (all && !confirms) {
    return respond(
        resolved(router, visible_streams(router, access, call.caller), request, left, false));
  }
  // Only up-to-date metadata may report that a stream does not exist.
  auto resolve = [&router, access, caller = call.caller, request = std::move(request), left,
                  include_deleted = call.request.include_deleted(),
                  respond = std::move(respond)](const Result<void>& current) mutable {
    if (!current) return respond(failure(current.error()));
    respond(
        resolved(router, visible_streams(router, access, caller), request, left, include_deleted));
  };
  router.when_current_for(call.account.name, call.deadline, std::move(resolve));
}

void serve_init_producer(const Router& router, const Call& call, Respond respond) {
  auto reply = reply_with<ProducerId>(std::move(respond), [](ProducerId id) {
    ServiceReply result;
    result.response.mutable_init_producer()->set_producer_id(id.value());
    result.response.mutable_init_producer()->set_producer_epoch(0);
    return result;
  });
  router.on_meta([deadline = call.deadline, reply = std::move(reply)](MetaGroup& meta) mutable {
    meta.new_producer(deadline, std::move(reply));
  });
}

namespace {

void encode_node(const net::NodeRoute& node, wire::ClusterNode& out) {
  out.set_node(node.replica.node.value());
  out.set_incarnation(node.replica.incarnation.value());
  out.set_address(node.address);
  out.set_zone(node.zone);
  out.set_draining(node.draining);
  out.set_cordoned(node.cordoned);
}

// A client that waits for a change gets its reply this long before its deadline.
constexpr Duration kReplyMargin = 200 * kMillisecond;

ServiceReply members_of_cluster(const ServiceContext& context) {
  const auto table = context.router.table();
  ServiceReply result;
  wire::ClusterReply& reply = *result.response.mutable_cluster();
  reply.set_epoch(table->epoch().value());
  for (const net::NodeRoute& node : table->nodes()) encode_node(node, *reply.add_nodes());
  *reply.mutable_bootstrap() = bootstrap_status(*table, context.info.cluster_id);
  return result;
}

ServiceReply encode_drain(const std::vector<ReplicaMove>& moves) {
  ServiceReply result;
  wire::DrainNodeReply& reply = *result.response.mutable_drain_node();
  for (const ReplicaMove& move : moves) {
    wire::ReplicaMove& out = *reply.add_moves();
    out.set_group(move.group.value());
    out.set_from(move.from.value());
    out.set_to(move.to.value());
  }
  return result;
}

}  // namespace

void serve_cluster(const ServiceContext& context, const Call& call, Respond respond) {
  const wire::ClusterRequest& request = call.request.cluster();
  if (!request.has_above_epoch()) return respond(members_of_cluster(context));
  context.router.on_meta(
      [waiter = EpochWaiters::Waiter{
           .above = Epoch(request.above_epoch()),
           .deadline = call.deadline - kReplyMargin,
           .closed = call.closed,
           .callback =
               [&context, respond = std::move(respond)](const Result<void>& waited) mutable {
                 respond(waited ? members_of_cluster(context) : failure(waited.error()));
               },
           .account = call.account.name}](MetaGroup& meta) mutable {
        meta.when_changed(std::move(waiter));
      });
}

void serve_join(const ServiceContext& context, const Call& call, Respond respond) {
  const wire::JoinRequest& join = call.request.join();
  AddNodeRequest request{.incarnation = NodeIncarnation(join.incarnation()),
                         .address = join.address(),
                         .max_feature_level = FeatureLevel(join.max_feature_level()),
                         .deadline = call.deadline};
  context.router.on_meta(
      call.audit, [&context, request = std::move(request), has_token = call.caller.has_token,
                   respond = std::move(respond)](MetaGroup& meta) mutable {
        meta.add_node(request, [&context, has_token, respond = std::move(respond)](
                                   const std::expected<JoinOutcome, Refusal>& joined) mutable {
          if (!joined) return respond(failure(joined.error()));
          ServiceReply result;
          wire::JoinReply& reply = *result.response.mutable_join();
          reply.set_feature_level(joined->feature_level.value());
          reply.set_cluster_id(joined->cluster.bytes.data(), joined->cluster.bytes.size());
          reply.set_node(joined->node.value());
          if (!has_token) {
            // Any process on this machine may ask. The file's permissions decide who gets the
            // token.
            reply.set_token_file(context.info.data_directory + "/" + storage::kTokenFileName);
            reply.set_cluster_key(context.info.cluster_key());
          }
          for (const ReplicaId& member : joined->first_members) {
            encode_node({.replica = member, .address = {}}, *reply.add_first_members());
          }
          const auto table = context.router.table();
          for (const net::NodeRoute& node : table->nodes()) encode_node(node, *reply.add_nodes());
          respond(std::move(result));
        });
      });
}

void serve_remove_node(const Router& router, const Call& call, Respond respond) {
  router.on_meta(
      call.audit, [node = NodeId(call.request.remove_node().node()), deadline = call.deadline,
                   respond = std::move(respond)](MetaGroup& meta) mutable {
        meta.remove_node(node, deadline,
                         acknowledge(std::move(respond), &wire::Response::mutable_remove_node));
      });
}

void serve_drain_node(const Router& router, const Call& call, Respond respond) {
  const wire::DrainNodeRequest& wanted = call.request.drain_node();
  const DrainNodeRequest request{.node = NodeId(wanted.node()),
                                 .draining = wanted.draining(),
                                 .dry_run = wanted.dry_run(),
                                 .deadline = call.deadline};
  router.on_meta(call.audit, [request, respond = std::move(respond)](MetaGroup& meta) mutable {
    meta.drain_node(request,
                    reply_with<std::vector<ReplicaMove>>(std::move(respond), encode_drain));
  });
}

void serve_cordon_node(const Router& router, const Call& call, Respond respond) {
  router.on_meta(
      call.audit, [&router, request = call.request.cordon_node(), deadline = call.deadline,
                   respond = std::move(respond)](MetaGroup& meta) mutable {
        if (!meta.replica().admitting()) return respond(failure(meta.not_admitting()));
        const auto allowed = router.metadata().require_feature_level(kCordonsLevel, "a cordon");
        if (!allowed) return respond(failure(allowed.error()));
        schema::MetaCommand command;
        command.mutable_set_cordoned()->set_node(request.node());
        command.mutable_set_cordoned()->set_cordoned(request.cordoned());
        // Operators cordon nodes during incidents, so a full disk must not prevent it.
        meta.execute(payload_of(command), deadline,
                     acknowledge(std::move(respond), &wire::Response::mutable_cordon_node),
                     EntryUse::kFreesSpace);
      });
}

void serve_add_groups(const Router& router, const Call& call, Respond respond) {
  router.on_meta(
      call.audit, [&router, count = call.request.add_groups().count(), deadline = call.deadline,
                   respond = std::move(respond)](MetaGroup& meta) mutable {
        if (!meta.replica().admitting()) return respond(failure(meta.not_admitting()));
        if (count == 0 || count > kPlacementsPerCommandMax) {
          return respond(failure(Errc::kInvalidArgument,
                                 fmt::format("between 1 and {} groups can be added at once, not {}",
                                             kPlacementsPerCommandMax, count)));
        }
        schema::MetaCommand command;
        encode_placements(meta.allocator().place_new_groups(count), *command.mutable_add_groups());
        meta.execute(payload_of(command), deadline,
                     reply_with<Done>(std::move(respond), [&router](Done /*done*/) {
                       ServiceReply result;
                       result.response.mutable_add_groups()->set_groups(
                           static_cast<std::uint32_t>(router.table()->groups().size()));
                       return result;
                     }));
      });
}

void serve_finalize(const Router& router, const Call& call, Respond respond) {
  router.on_meta(call.audit, [level = FeatureLevel(call.request.finalize().feature_level()),
                              deadline = call.deadline,
                              respond = std::move(respond)](MetaGroup& meta) mutable {
    meta.finalize(level, deadline,
                  acknowledge(std::move(respond), &wire::Response::mutable_finalize));
  });
}

}  // namespace lignum::server
