#include "server/app/service_handler.h"

#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "net/wire/operation.h"
#include "net/wire/rpc_session.h"
#include "net/wire/search_request_detection.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"
#include "server/audit/change_details.h"
#include "server/group/router.h"
#include "server/process/access_log.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/sso/sso_service.h"

namespace lignum::server {

namespace {

bool is_of_records(const wire::Request& request) {
  return request.has_append() || request.has_read();
}

AuditedAction action_of_call(const Call& call, const Router& router) {
  // Appends and reads are too frequent to prepare an audit entry that only a refusal needs.
  if (is_of_records(call.request))
    return {.action = net::operation_of(call.request).action, .changes = false};
  AuditedAction audited = audited_action_of(call.request, *router.table());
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

// The front ends count the writes that they pass to an internal client, because they know the
// sender.
void count_invalid_append(AccessLog& log, const Caller& caller, const wire::Failure& failure) {
  const auto code = static_cast<Errc>(failure.code());
  if ((code == Errc::kInvalidArgument || code == Errc::kTooLarge) && !caller.acts_for_others)
    log.count_refused_write(caller, failure.message());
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

bool has_certainly_failed(const wire::Response& response) {
  const auto error = net::failure_of(response);
  return error && !net::may_have_been_applied(*error);
}

}  // namespace

std::string ServiceHandler::stream_name(StreamId id) const {
  const auto table = context_.router.table();
  const net::StreamRoute* const stream = table->find(id);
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
  if (!open_) return reply(failure(Errc::kUnavailable, "the node is starting; retry").response, {});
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
  if (!open_) return respond(failure(Errc::kUnavailable, "the node is starting; retry"));
  const wire::Request& request = call.request;
  const MonotonicTime append_from =
      request.has_append() ? context_.router.now().monotonic : MonotonicTime();
  const StreamId stream = is_of_records(request) ? net::shard_named_by(request).stream : StreamId();
  AuditedAction audited = action_of_call(call, context_.router);
  if (request.has_users()) respond = sso_.warn_if_forbidden(call, std::move(respond));
  if (context_.audit) respond = tracked(*context_.audit, call, audited, std::move(respond));
  Respond noted = [this, audited = std::move(audited), caller = call.caller, append_from, stream,
                   has_query = request.has_alerts() || request.has_documents(),
                   respond = std::move(respond)](ServiceReply result) mutable {
    if (append_from != MonotonicTime()) {
      latencies_.append.add(to_micros(context_.router.now().monotonic - append_from));
      if (result.response.has_failure()) {
        ++latencies_.append_failures;
        count_invalid_append(log_, caller, result.response.failure());
      }
    }
    const bool refused = is_refusal(result.response);
    // Every holder of the token can act for others, so such changes are logged here, too.
    if (refused ? !(caller.acts_for_others && caller.has_token) : audited.changes) {
      if (stream != StreamId()) audited.name = stream_name(stream);
      log_.note(caller, {.action = audited.action,
                         .name = audited.name,
                         .detail = audited.detail,
                         .failure = logged_reason(result.response, has_query),
                         .refused = refused,
                         .frequent = audited.frequent || has_certainly_failed(result.response)});
    }
    respond(std::move(result));
  };
  dispatch(context_, std::move(call), std::move(noted));
}

}  // namespace lignum::server
