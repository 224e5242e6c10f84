#include "server/service/dispatch.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>
#include <expected>
#include <functional>
#include <memory>
#include <new>
#include <optional>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/wire/query_marker.h"
#include "net/wire/request_account.h"
#include "net/wire/resource_budget.h"
#include "net/wire/search_request_detection.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/forward.h"
#include "server/service/node_handlers.h"
#include "server/service/position_read.h"
#include "server/service/quota.h"
#include "server/service/request_handlers.h"
#include "server/service/search.h"
#include "server/service/shard_section_routing.h"
#include "server/state/meta/cluster_map.h"
#include "storage/format/feature_level.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

// A forming cluster may be a second one that will never serve, so even its claim that a stream does
// not exist could be wrong.
Result<void> check_formed(const Router& router, const wire::Request& request) {
  if (!router.metadata().is_forming()) return {};
  if (request.has_routing() || request.has_cluster() || request.has_stat() || request.has_join() ||
      request.has_set_log_level()) {
    return {};
  }
  return std::unexpected(forming_error(router.table()->founders()));
}

ServiceReply unsupported_request() {
  return failure(Errc::kUnsupported, "this server does not support the request");
}

void serve_alerts(const ServiceContext& context, Call call, Respond respond) {
  if (context.serve_alerts) return context.serve_alerts(std::move(call), std::move(respond));
  respond(failure(Errc::kUnsupported, "this server does not support alerts"));
}

void serve_audit(const ServiceContext& context, const Call& call, Respond respond) {
  if (context.audit) return context.audit->serve(call, std::move(respond));
  respond(unsupported_request());
}

Respond with_search_stats(const ServiceContext& context, const Call& call, Respond respond) {
  if (!call.search || !net::read_in(call.request).with_stats()) return respond;
  // Streams share Bloom filters and dictionaries, so the work of a search reveals whether a word
  // occurs in the other streams of a segment, including the audit log.
  const bool is_allowed =
      check_access(*context.metadata.users(), context.access, call.caller, Permission::kAdmin, {})
          .has_value();
  return
      [is_allowed, search = call.search, respond = std::move(respond)](ServiceReply reply) mutable {
        // The read of an older section may have been relayed to another node, which reports its
        // own.
        if (!reply.response.has_search_stats())
          *reply.response.mutable_search_stats() = search->stats();
        if (!is_allowed) reply.response.clear_search_stats();
        respond(std::move(reply));
      };
}

void call_handler(const ServiceContext& context, const Router& router, Call&& call,
                  Respond respond) {
  switch (using Body = wire::Request::BodyCase; call.request.body_case()) {
    case Body::kRouting:
      return serve_routing(router, context.address_of, std::move(respond));
    case Body::kResolve:
      return serve_resolve(router, context.access, call, std::move(respond));
    case Body::kInitProducer:
      return serve_init_producer(router, call, std::move(respond));
    case Body::kAppend:
      return serve_append(context, std::move(call), std::move(respond));
    case Body::kRead:
    case Body::kOffsets:
    case Body::kTrim:
    case Body::kErase:
      return serve_in_sections(router, std::move(call), std::move(respond));
    case Body::kBulk:
      return serve_bulk(context, std::move(call), std::move(respond));
    case Body::kWatch:
      return serve_watch(context, call, std::move(respond));
    case Body::kCreateStream:
      return serve_create_stream(router, call, std::move(respond));
    case Body::kListStreams:
      return serve_list_streams(router, context.access, call, std::move(respond));
    case Body::kDescribeStream:
      return serve_describe_stream(router, call, std::move(respond));
    case Body::kChangeStream:
      return serve_change_stream(router, call, std::move(respond));
    case Body::kDeleteStream:
    case Body::kUndoStream:
      return serve_deletion(router, call, std::move(respond));
    case Body::kStat:
      return serve_stat(context, call, std::move(respond));
    case Body::kSetLogLevel:
      return serve_set_log_level(context.info, call, std::move(respond));
    case Body::kJoin:
      return serve_join(context, call, std::move(respond));
    case Body::kRemoveNode:
      return serve_remove_node(router, call, std::move(respond));
    case Body::kDrainNode:
      return serve_drain_node(router, call, std::move(respond));
    case Body::kCordonNode:
      return serve_cordon_node(router, call, std::move(respond));
    case Body::kAddGroups:
      return serve_add_groups(router, call, std::move(respond));
    case Body::kFinalize:
      return serve_finalize(router, call, std::move(respond));
    case Body::kCluster:
      return serve_cluster(context, call, std::move(respond));
    case Body::kUsers:
      return serve_users(context, call, std::move(respond));
    case Body::kReadGroup:
      return serve_read_group(context, call, std::move(respond));
    case Body::kAudit:
      return serve_audit(context, call, std::move(respond));
    case Body::kConsumers:
      return serve_consumers(context, call, std::move(respond));
    case Body::kShards:
      return serve_shards(context, call, std::move(respond));
    case Body::kAlerts:
      return serve_alerts(context, std::move(call), std::move(respond));
    case Body::kDocuments:
      return serve_documents(context, std::move(call), std::move(respond));
    case Body::kSection:
      return serve_section(context, std::move(call), std::move(respond));
    case Body::kHello:  // The session handles these three.
    case Body::kPing:
    case Body::kCancel:
    case Body::BODY_NOT_SET:
      return respond(unsupported_request());
  }
}

void call_service(const ServiceContext& context, Call&& call, Respond respond) {
  call.search = Search::of(context, call);
  respond = with_search_stats(context, call, std::move(respond));
  call_handler(context, context.router, std::move(call), std::move(respond));
}

void serve(const ServiceContext& context, Call&& call, Respond respond) {
  if (const auto formed = check_formed(context.router, call.request); !formed)
    return respond(failure(formed.error()));
  if (is_for_another_node(context, call))
    return forward_request(context, std::move(call), std::move(respond));
  if (auto referral = redirect_read(context.router, call.request))
    return respond(*std::move(referral));
  const FeatureLevel needed(call.request.min_feature_level());
  if (const FeatureLevel supported = context.metadata.max_feature_level(); needed > supported) {
    return respond(failure(
        Errc::kUnsupported,
        fmt::format("the request needs feature level {}, but node {} supports only up to {}; "
                    "upgrade the cluster",
                    needed.value(), context.info.node_id, supported.value())));
  }
  if (call.audit && AuditLog::must_record_first(call)) {
    return context.audit->record_first(std::move(call), std::move(respond),
                                       std::bind_front(call_service, std::cref(context)));
  }
  call_service(context, std::move(call), std::move(respond));
}

// Adds the leader's address to a failure that names a leader.
void add_leader_address(const ServiceContext& context, ServiceReply& reply) {
  if (!reply.response.has_failure() || !reply.response.failure().has_leader_node()) return;
  wire::Failure& failure = *reply.response.mutable_failure();
  auto address = context.address_of(NodeId(failure.leader_node()));
  if (!address) return;
  const bool moved = static_cast<Errc>(failure.code()) == Errc::kNotFound;
  *(moved ? failure.mutable_group_leader() : failure.mutable_leader()) = *std::move(address);
}

// Returns true if the reply reveals the contents of a stream.
bool reveals_content(const wire::Request& request) {
  return request.has_read() || request.has_offsets() || request.has_describe_stream() ||
         request.has_read_group() || request.has_watch();
}

// If the users change or become stale while a request is served, its caller is checked again before
// the reply is sent. A waiting read therefore ends when its permission is revoked.
Respond checked_again(const ServiceContext& context, const Call& call, Respond respond) {
  auto requested = std::make_shared<const Call>(Call{
      .request = call.request, .payload = {}, .deadline = call.deadline, .caller = call.caller});
  return [&context, requested = std::move(requested), users = context.metadata.users(),
          respond = std::move(respond)](ServiceReply reply) mutable {
    const Router& router = context.router;
    const auto& login = requested->caller.login;
    const bool unchanged = context.metadata.users() == users && !context.metadata.rejects_token() &&
                           !(login && is_revoked(router, *login)) &&
                           (users->empty() || trusts_users(router, context.access));
    if (reply.response.has_failure() || unchanged) return respond(std::move(reply));
    Check check = [&context, requested] {
      return check_request(context.router, context.access, requested->caller, requested->request);
    };
    auto checked = check();
    if (checked) return respond(std::move(reply));
    confirm_refusal(
        router, requested->caller, std::move(checked).error(), requested->deadline,
        std::move(check),
        [reply = std::move(reply), respond = std::move(respond)](Result<void> confirmed) mutable {
          respond(confirmed ? std::move(reply) : failure(confirmed.error()));
        });
  };
}

// Clients stay with a node that is unavailable. But if its users have expired it may be isolated,
// and kNotLeader makes them try the others.
ServiceReply reply_to_refusal(const ServiceContext& context, const Error& refusal) {
  const bool expired = refusal.code() == Errc::kUnavailable && !context.metadata.users()->empty() &&
                       !trusts_users(context.router, context.access);
  return failure(expired ? Error(Errc::kNotLeader, refusal.message()) : refusal);
}

// A read keeps its compiled query while it waits. The internal pool is too small for that, so
// Search::query() charges an internal request once it compiles the query.
Result<void> charge_query(const ServiceContext& context, const Call& call) {
  const wire::Request& request = call.request;
  const std::string& text = (request.has_bulk() ? request.bulk().read() : request.read()).query();
  if (!call.memory || !text.contains('~')) return {};
  const net::Identity identity = identify(context.router, context.access, call.caller);
  if (identity.kind == net::Identity::Kind::kInternal) return {};
  return call.memory->grow(query::Query::memory_bound(net::unmarked_query(text)));
}

void serve_safely(const ServiceContext& context, Call&& call,
                  const std::shared_ptr<Respond>& back) {
  if (auto refused = enforce_rate_quota(context, call)) return (*back)(*std::move(refused));
  if (auto refused = enforce_quota(context, call)) return (*back)(*std::move(refused));
  if (const auto charged = charge_query(context, call); !charged)
    return (*back)(failure(charged.error()));
  std::optional<Caller> reader;
  if (call.request.has_read() || call.request.bulk().has_read()) reader = call.caller;
  try {
    serve(context, std::move(call),
          [&context, back, reader = std::move(reader)](ServiceReply reply) {
            add_leader_address(context, reply);
            if (reader) charge_read(context, *reader, reply.payload);
            (*back)(std::move(reply));
          });
  } catch (const std::bad_alloc&) {
    (*back)(failure(Errc::kOverloaded, "this node is out of memory for the request; retry"));
  } catch (const std::exception& error) {
    (*back)(failure(Errc::kInternal, fmt::format("a request failed: {}", error.what())));
  }
}

// An internal request is charged to the client for which a node has sent it.
std::string account_name_of(const Router& router, const Call& call) {
  const std::string& named = net::account_of(call.request);
  if (!named.empty() && is_internal_client(*router.metadata().users(), call.caller)) return named;
  return account_name(router, call.caller);
}

}  // namespace

void dispatch(const ServiceContext& context, Call call, Respond respond) {
  const Duration requested = call.request.deadline_ms() * kMillisecond;
  call.deadline =
      context.router.now().monotonic +
      (requested == Duration::zero() ? kDefaultDeadline : std::min(requested, kDeadlineMax));
  call.account = {.name = account_name_of(context.router, call),
                  .direction = call.request.has_append() ? net::Account::Direction::kWrite
                                                         : net::Account::Direction::kRead};
  if (is_position_read(call.request.read()))
    respond = with_only_positions(call.request.read(), std::move(respond));
  if (reveals_content(call.request)) respond = checked_again(context, call, std::move(respond));
  const auto back = std::make_shared<Respond>(std::move(respond));
  auto allowed = check_request(context.router, context.access, call.caller, call.request);
  if (allowed) return serve_safely(context, std::move(call), back);
  const auto held = std::make_shared<Call>(std::move(call));
  confirm_refusal(
      context.router, held->caller, std::move(allowed).error(), held->deadline,
      [&context, held] {
        return check_request(context.router, context.access, held->caller, held->request);
      },
      [&context, held, back](const Result<void>& checked) {
        if (!checked) return (*back)(reply_to_refusal(context, checked.error()));
        serve_safely(context, std::move(*held), back);
      });
}

}  // namespace lignum::server
