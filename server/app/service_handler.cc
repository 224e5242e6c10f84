#include "server/app/service_handler.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "net/wire/rpc_session.h"
#include "net/wire/search_request_detection.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"
#include "server/base/stream_validation.h"
#include "server/process/access_log.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/sso/sso_service.h"

namespace lignum::server {

namespace {

using AuditedAction = ServiceHandler::AuditedAction;

std::string number(std::uint64_t value) { return std::to_string(value); }

std::string_view change_of(const wire::UsersRequest& users) {
  switch (users.change_case()) {
    case wire::UsersRequest::kAdd:
      return "add user";
    case wire::UsersRequest::kSet:
      return "change user";
    case wire::UsersRequest::kRemove:
      return "remove user";
    case wire::UsersRequest::kAddKey:
      return "add key";
    case wire::UsersRequest::kRemoveKey:
      return "remove key";
    case wire::UsersRequest::kAddRole:
      return "add role";
    case wire::UsersRequest::kSetRole:
      return "change role";
    case wire::UsersRequest::kRemoveRole:
      return "remove role";
    case wire::UsersRequest::kAddProvider:
      return "add provider";
    case wire::UsersRequest::kSetProvider:
      return "change provider";
    case wire::UsersRequest::kRemoveProvider:
      return "remove provider";
    case wire::UsersRequest::kLogIn:
      return users.log_in().claims().empty() ? "end sessions" : kCreateSessionAction;
    case wire::UsersRequest::kLogOut:
      return "logout";
    case wire::UsersRequest::CHANGE_NOT_SET:
      return {};
  }
  return {};
}

// Describes the permissions of a user or a role, and the matches of a role.
std::string detail_of(const wire::User& user) {
  std::string rules;
  for (const wire::Rule& rule : user.rules()) {
    rules += fmt::format("{}{} {}", rules.empty() ? "" : ", ", rule.permission(), rule.names());
  }
  if (rules.empty()) rules = "no permissions";
  const auto has = [&user](std::string_view permission) {
    return std::ranges::count(user.rules(), permission, &wire::Rule::permission) > 0;
  };
  // These permissions must not be lost to truncation, and the first includes all others.
  if (has("admin")) rules = "admin";
  if (has("impersonate")) rules = "impersonate; " + rules;
  for (const std::string& match : user.matches()) rules += "; match " + match;
  return rules;
}

// Describes the settings that a request gives a provider, without secrets.
std::string detail_of(const wire::Provider& provider) {
  std::string detail;
  const auto add = [&detail](bool given, const std::string& text) {
    if (given) detail += (detail.empty() ? "" : ", ") + text;
  };
  add(provider.has_issuer(), "issuer " + provider.issuer());
  add(provider.has_client_id(), "client ID " + provider.client_id());
  add(provider.has_client_secret(), "client secret");
  add(provider.has_client_auth(), "client authentication " + provider.client_auth());
  add(provider.has_device_client_id(), "device client ID " + provider.device_client_id());
  add(provider.has_device_client_secret(), "device client secret");
  add(provider.has_audience(), "audience " + provider.audience());
  add(provider.has_jwks(), "keys");
  add(provider.has_scopes(), "scopes " + provider.scopes());
  add(provider.has_label(), "display name " + provider.label());
  add(provider.has_session_ms(), fmt::format("session {} ms", provider.session_ms()));
  return detail;
}

// Describes the values that a change sets, or the key that is removed.
std::string detail_of(const wire::UsersRequest& users) {
  if (users.has_remove_key()) return "key " + number(users.remove_key().number());
  if (users.log_out() != 0) return "key " + number(users.log_out());
  if (users.has_log_in()) {
    return fmt::format("provider {}, subject {}", users.log_in().provider(),
                       users.log_in().subject());
  }
  if (users.has_add_provider()) return detail_of(users.add_provider());
  if (users.has_set_provider()) return detail_of(users.set_provider());
  if (users.has_add_role()) return detail_of(users.add_role());
  if (users.has_set_role()) return detail_of(users.set_role());
  if (users.has_set()) return detail_of(users.set());
  std::string detail = users.has_add() ? detail_of(users.add()) : std::string();
  if (users.key_lifetime_ms() == 0) return detail;
  return fmt::format("{}{}expires in {} ms", detail, detail.empty() ? "" : "; ",
                     users.key_lifetime_ms());
}

AuditedAction audited_action_of(const wire::UsersRequest& users) {
  const std::string_view change = change_of(users);
  if (change.empty()) return {.action = "list users", .changes = false};
  // Exactly one of these fields is set.
  return {.action = change,
          .name = users.add().name() + users.set().name() + users.remove() + users.add_key() +
                  users.remove_key().user() + users.add_role().name() + users.set_role().name() +
                  users.remove_role() + users.add_provider().name() + users.set_provider().name() +
                  users.remove_provider() + users.log_in().display_name(),
          .detail = detail_of(users)};
}

AuditedAction audited_action_of(const wire::ConsumersRequest& consumers) {
  if (consumers.has_set_offsets())
    return {.action = "seek consumer group", .name = consumers.name()};
  if (consumers.has_commit()) {
    // A reader's later commits are routine, like those of a member.
    const bool continues =
        std::ranges::all_of(consumers.commit().offsets(), &wire::ConsumedShard::has_previous);
    return {.action = "commit offsets",
            .name = consumers.name(),
            .changes = !continues,
            .frequent = true};
  }
  if (consumers.has_forget()) return {.action = "delete consumer group", .name = consumers.name()};
  return {.action = "list consumer groups", .name = consumers.name(), .changes = false};
}

// Omits the JSON, which may have a receiver's URL. The alert service describes the changes of
// rules.
AuditedAction audited_action_of(const wire::AlertsRequest& alerts) {
  using Alerts = wire::AlertsRequest;
  const auto change = [&alerts](std::string_view action) {
    return AuditedAction{.action = action, .name = alerts.name()};
  };
  const Alerts::Action action = alerts.action();
  if (action == Alerts::ERASE) {
    return {.action = "erase from alerts",
            .name = std::string(kAlertsStream),
            .changes = !alerts.erasure().dry_run()};
  }
  if (action == Alerts::CREATE) return change(alerts.metric() ? "add metric" : "add alert");
  if (action == Alerts::CHANGE || action == Alerts::REPLACE) {
    return change(alerts.metric() ? "change metric" : "change alert");
  }
  if (action == Alerts::REMOVE) return change(alerts.metric() ? "remove metric" : "remove alert");
  if (action == Alerts::ADD_RECEIVER) return change("add receiver");
  if (action == Alerts::SET_RECEIVER) return change("change receiver");
  if (action == Alerts::REMOVE_RECEIVER) return change("remove receiver");
  if (action == Alerts::RESTRICT_RECEIVER) return change("restrict receiver");
  if (action == Alerts::RESTRICT_OWNERS) return change("restrict alerts");
  return {.action = action == Alerts::TEST_RECEIVER ? "test receiver" : "list alerts",
          .name = alerts.name(),
          .changes = false};
}

AuditedAction audited_action_of(const wire::ShardsRequest& shards) {
  if (shards.has_move()) {
    const wire::MoveShardRequest& move = shards.move();
    return {.action = "move shard",
            .name = fmt::format("{}/{}", move.stream(), move.shard()),
            .detail = fmt::format("to group {}", move.group())};
  }
  if (!shards.has_balance()) return {.action = "list shards", .changes = false};
  if (!shards.balance().has_on()) return {.action = "describe balancer", .changes = false};
  return {.action = "change balancer", .name = shards.balance().on() ? "on" : "off"};
}

// Returns the name of the stream of a trim, an erasure or an offsets request, if it exists.
std::string stream_of(const wire::Request& request, const net::RoutingTable& table) {
  // At most one of them is set.
  const net::StreamRoute* const route = table.find(
      StreamId(request.trim().stream() + request.erase().stream() + request.offsets().stream()));
  return route == nullptr ? std::string() : route->name;
}

// Returns the action of a request that appends or reads records.
std::string_view record_action_of(const wire::Request& request) {
  if (request.has_append()) return "append";
  return net::is_search(request) ? "query" : "read";
}

AuditedAction audited_action_of(const wire::Request& request, const net::RoutingTable& table) {
  using Body = wire::Request::BodyCase;
  switch (request.body_case()) {
    case Body::kCreateStream:
      return {.action = "create stream", .name = request.create_stream().name()};
    case Body::kChangeStream:
      return {.action = "change stream", .name = request.change_stream().name()};
    case Body::kDeleteStream:
      return {.action = "delete stream", .name = request.delete_stream().name()};
    case Body::kTrim:
      return {.action = request.has_group() ? "trim section" : "trim shard",
              .name = fmt::format("{}/{}", stream_of(request, table), request.trim().shard()),
              .detail = fmt::format("records before offset {}", request.trim().before_offset())};
    case Body::kErase:
      return {.action = request.has_group() ? "erase section" : "erase records",
              .name = fmt::format("{}/{}", stream_of(request, table), request.erase().shard())};
    case Body::kRemoveNode:
      return {.action = "remove node", .name = number(request.remove_node().node())};
    case Body::kDrainNode:
      return {.action = request.drain_node().draining() ? "drain node" : "undrain node",
              .name = number(request.drain_node().node()),
              .changes = !request.drain_node().dry_run()};
    case Body::kAddGroups:
      return {.action = "add groups", .name = number(request.add_groups().count())};
    case Body::kFinalize:
      return {.action = "finalize cluster", .name = number(request.finalize().feature_level())};
    case Body::kSetLogLevel:
      return {.action = "set log level", .name = request.set_log_level().level()};
    case Body::kJoin:
      return {.action = "join node", .name = request.join().address()};
    case Body::kUsers:
      return audited_action_of(request.users());
    case Body::kConsumers:
      return audited_action_of(request.consumers());
    case Body::kShards:
      return audited_action_of(request.shards());
    case Body::kAlerts:
      return audited_action_of(request.alerts());
    case Body::kSection:
      return {.action = "update shard section", .changes = request.section().has_command()};
    case Body::kAppend:
    case Body::kRead:
    case Body::kOffsets:
    case Body::kBulk:
    case Body::kWatch:
    case Body::kAudit:
      return {
          .action = record_action_of(request), .name = stream_of(request, table), .changes = false};
    case Body::kReadGroup:
      return {.action = "create backup",
              .name = number(request.read_group().group()),
              .changes = false};
    case Body::kDescribeStream:
      return {
          .action = "describe stream", .name = request.describe_stream().name(), .changes = false};
    case Body::kResolve:
    case Body::kListStreams:
      return {.action = "list streams", .changes = false};
    case Body::kRouting:
    case Body::kCluster:
    case Body::kStat:
    case Body::kInitProducer:
    case Body::kHello:
    case Body::kPing:
    case Body::kCancel:
    case Body::BODY_NOT_SET:
      return {.action = "connect", .changes = false};
  }
  return {.action = "connect", .changes = false};
}

AuditedAction audited_action_of(const Call& call, const net::RoutingTable& table) {
  AuditedAction audited = audited_action_of(call.request, table);
  // The front end logs these, because a best-effort event would not name the real client.
  if (audited.frequent && call.caller.acts_for_others) audited.changes = false;
  return audited;
}

// Returns `respond`, extended to record a change or a search in the audit log.
Respond tracked(AuditLog& audit, Call& call, const AuditedAction& audited, Respond respond) {
  if (audited.changes && !audited.frequent) {
    return audit.track_change(
        call, {.action = audited.action, .name = audited.name, .detail = audited.detail},
        std::move(respond));
  }
  return net::is_search(call.request) ? audit.track_search(call, std::move(respond))
                                      : std::move(respond);
}

bool is_refusal(const wire::Response& response) {
  const auto code = static_cast<Errc>(response.failure().code());
  return response.has_failure() &&
         (code == Errc::kPermissionDenied || code == Errc::kUnauthenticated);
}

std::string logged_reason(const wire::Response& response, bool has_query) {
  const auto error = net::failure_of(response);
  return error && has_query && !is_refusal(response) ? withheld_reason(error->code())
                                                     : response.failure().message();
}

Caller caller_of(const net::RequestContext& context, std::string acts_for) {
  return {.address = context.peer,
          .name = context.client,
          .local = context.local,
          .encrypted = context.encrypted,
          .has_token = context.has_token,
          .login = context.login,
          .acts_for_others = context.acts_for_others,
          .acts_for = std::move(acts_for)};
}

}  // namespace

std::string ServiceHandler::stream_name(std::uint64_t id) const {
  const auto table = context_.router.table();
  const net::StreamRoute* const stream = table->find(StreamId(id));
  return stream == nullptr ? std::string() : stream->name;
}

bool ServiceHandler::is_revoked(const net::Login& login) const {
  return server::is_revoked(context_.router, login);
}

void ServiceHandler::greet(const net::RequestContext& context, net::Reply reply) {
  // A node that is starting does not know its users yet, and refuses each request.
  if (!open_ && !context.jwt) return reply({}, {});
  Caller caller = caller_of(context, {});
  if (!context.jwt) return authorize_client(caller, std::move(reply));
  if (!open_)
    return reply(failure(Error(Errc::kUnavailable, "the node is starting; retry")).response, {});
  sso_.verify_jwt(caller, context.jwt->token,
                  [this, caller, jwt = context.jwt, reply = std::move(reply)](
                      const Result<sso::SsoService::LoginPtr>& login) mutable {
                    if (!login) {
                      log_.note_refusal(caller, "login", login.error());
                      return reply(failure(login.error()).response, {});
                    }
                    caller.login = jwt->login = *login;
                    authorize_client(caller, std::move(reply));
                  });
}

void ServiceHandler::authorize_client(const Caller& caller, net::Reply reply) {
  authorize_hello(context_.router, context_.access, caller,
                  [this, caller, reply = std::move(reply)](const Result<void>& allowed) mutable {
                    if (!allowed) {
                      log_.note_refusal(caller, "login", allowed.error());
                      return reply(failure(allowed.error()).response, {});
                    }
                    if (caller.login) log_.note(caller, {.action = "login", .changes = false});
                    reply({}, {});
                  });
}

net::Identity ServiceHandler::identify(const net::RequestContext& context) const {
  return server::identify(context_.router, context_.access, caller_of(context, {}));
}

void ServiceHandler::handle(const net::RequestContext& context, wire::Request request,
                            Payload payload, net::Reply reply) {
  Caller caller = caller_of(context, request.acts_for());
  serve({.request = std::move(request),
         .payload = std::move(payload),
         .caller = std::move(caller),
         // If the client of a forwarded request disconnects, this connection stays open, and the
         // forwarding node cancels the request instead.
         .closed = context.cancelled ? context.cancelled : context.closed,
         .cancelled = context.cancelled,
         .memory = context.memory},
        [reply = std::move(reply)](ServiceReply result) mutable {
          reply(std::move(result.response), std::move(result.payload));
        });
}

void ServiceHandler::serve(Call call, Respond respond) {
  if (!open_) return respond(failure(Error(Errc::kUnavailable, "the node is starting; retry")));
  const wire::Request& request = call.request;
  const MonotonicTime append_from =
      request.has_append() ? context_.router.now().monotonic : MonotonicTime();
  // Appends and reads are too frequent to prepare an audit entry that only a refusal needs.
  const std::uint64_t stream = request.append().stream() + request.read().stream();
  AuditedAction audited{.action = record_action_of(request), .changes = false};
  if (stream == 0) audited = audited_action_of(call, *context_.router.table());
  if (request.has_users()) respond = sso_.warn_if_forbidden(call, std::move(respond));
  if (context_.audit) respond = tracked(*context_.audit, call, audited, std::move(respond));
  Respond noted = [this, audited = std::move(audited), caller = call.caller, append_from, stream,
                   has_query = request.has_alerts(),
                   respond = std::move(respond)](ServiceReply result) mutable {
    if (append_from != MonotonicTime()) {
      latencies_.append.add(to_micros(context_.router.now().monotonic - append_from));
      if (result.response.has_failure()) ++latencies_.append_failures;
    }
    const bool refused = is_refusal(result.response);
    // Every holder of the token can act for others, so such changes are logged here, too.
    if (refused ? !(caller.acts_for_others && caller.has_token) : audited.changes) {
      if (stream != 0) audited.name = stream_name(stream);
      const auto error = net::failure_of(result.response);
      const bool failed = error && !net::may_have_been_applied(*error);
      log_.note(caller, {.action = audited.action,
                         .name = audited.name,
                         .detail = audited.detail,
                         .failure = logged_reason(result.response, has_query),
                         .refused = refused,
                         .frequent = audited.frequent || failed});
    }
    respond(std::move(result));
  };
  dispatch(context_, std::move(call), std::move(noted));
}

}  // namespace lignum::server
