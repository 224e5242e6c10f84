#include "server/http/routes.h"

#include <fmt/format.h>

#include <array>
#include <cstddef>
#include <expected>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/readiness.h"
#include "server/http/request.h"
#include "server/http/tenants.h"
#include "server/process/access_log.h"

namespace lignum::server::http {

namespace {

constexpr Route route(std::string_view method, std::string_view path, Permission permission,
                      HandlerResult (*handler)(const HandlerContext&, Exchange&),
                      std::string_view action) {
  return {.method = method,
          .path = path,
          .permission = permission,
          .handler = handler,
          .action = action};
}

// openapi.yaml must describe each of these routes.
constexpr std::array kRoutes = {
    route("GET", "/", Permission::kNothing, nullptr, "connect"),
    route("POST", "/v1/streams/*/records", Permission::kWrite, append_records, "append"),
    route("GET", "/v1/streams/*/records", Permission::kLogin, read_records, "query"),
    route("GET", "/v1/streams/*/counts", Permission::kLogin, count_records, "query"),
    route("GET", "/v1/streams/*/hint", Permission::kLogin, serve_search_hint, "query"),
    route("GET", "/v1/streams", Permission::kLogin, list_streams, "list streams"),
    route("GET", "/v1/streams/*", Permission::kLogin, describe_stream, "describe stream"),
    route("PUT", "/v1/streams/*", Permission::kLogin, create_stream, "create stream"),
    route("PATCH", "/v1/streams/*", Permission::kLogin, change_stream, "change stream"),
    route("DELETE", "/v1/streams/*", Permission::kLogin, delete_stream, "delete stream"),
    route("GET", "/v1/streams/*/undo", Permission::kLogin, preview_deletion, "describe stream"),
    route("POST", "/v1/streams/*/undo", Permission::kLogin, undo_stream, "undo stream"),
    route("GET", "/v1/consumers", Permission::kLogin, list_consumer_groups, "list consumer groups"),
    route("GET", "/v1/consumers/*", Permission::kLogin, describe_consumer_group,
          "list consumer groups"),
    route("POST", "/v1/consumers/*/commit", Permission::kLogin, commit_consumer_cursor,
          "commit offsets"),
    route("DELETE", "/v1/consumers/*", Permission::kLogin, delete_consumer_group,
          "delete consumer group"),
    route("POST", "/v1/consumers/*/seek", Permission::kLogin, seek_consumer_group,
          "seek consumer group"),
    route("GET", "/v1/roles", Permission::kLogin, list_roles, "list users"),
    route("POST", "/v1/roles", Permission::kLogin, add_role, "add role"),
    route("PATCH", "/v1/roles/*", Permission::kLogin, change_role, "change role"),
    route("DELETE", "/v1/roles/*", Permission::kLogin, remove_role, "remove role"),
    route("GET", "/v1/users", Permission::kLogin, list_users, "list users"),
    route("POST", "/v1/users", Permission::kLogin, add_user, "add user"),
    route("PATCH", "/v1/users/*", Permission::kLogin, change_user, "change user"),
    route("DELETE", "/v1/users/*", Permission::kLogin, remove_user, "remove user"),
    route("POST", "/v1/users/*/keys", Permission::kLogin, add_user_key, "add key"),
    route("DELETE", "/v1/users/*/keys/*", Permission::kLogin, remove_user_key, "remove key"),
    route("PUT", "/v1/nodes/*/drain", Permission::kLogin, drain_node, "drain node"),
    route("DELETE", "/v1/nodes/*/drain", Permission::kLogin, undrain_node, "undrain node"),
    route("PUT", "/v1/nodes/*/cordon", Permission::kLogin, set_cordoned, "cordon node"),
    route("DELETE", "/v1/nodes/*/cordon", Permission::kLogin, set_cordoned, "uncordon node"),
    route("GET", "/ui/*/*", Permission::kNothing, nullptr, "connect"),
    route("POST", "/v1/producers", Permission::kLogin, new_producer, "connect"),
    route("POST", "/v1/logs", Permission::kWrite, ingest_otlp_logs, "append"),
    route("POST", "/otlp/v1/logs", Permission::kWrite, ingest_otlp_logs, "append"),
    route("POST", "/loki/api/v1/push", Permission::kWrite, ingest_loki_push, "append"),
    route("POST", "/api/prom/push", Permission::kWrite, ingest_loki_push, "append"),
    route("GET", "/es/**", Permission::kLogin, serve_elasticsearch, "connect"),
    route("POST", "/es/**", Permission::kWrite, serve_elasticsearch, "append"),
    route("PUT", "/es/**", Permission::kWrite, serve_elasticsearch, "append"),
    route("GET", "/loki/api/v1/query", Permission::kLogin, serve_loki_query, "query"),
    route("POST", "/loki/api/v1/query", Permission::kLogin, serve_loki_query, "query"),
    route("GET", "/loki/api/v1/query_range", Permission::kLogin, serve_loki_query, "query"),
    route("POST", "/loki/api/v1/query_range", Permission::kLogin, serve_loki_query, "query"),
    route("GET", "/loki/api/v1/tail", Permission::kLogin, follow_loki_lines, "query"),
    route("GET", "/loki/api/v1/labels", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/labels", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/label", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/label/*/values", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/label/*/values", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/series", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/series", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/index/stats", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/index/stats", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/index/volume", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/index/volume", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/index/volume_range", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/index/volume_range", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/detected_labels", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/detected_labels", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/detected_fields", Permission::kLogin, serve_loki_index, "query"),
    route("POST", "/loki/api/v1/detected_fields", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/detected_field/*/values", Permission::kLogin, serve_loki_index,
          "query"),
    route("POST", "/loki/api/v1/detected_field/*/values", Permission::kLogin, serve_loki_index,
          "query"),
    route("GET", "/loki/api/v1/patterns", Permission::kLogin, serve_loki_index, "query"),
    route("GET", "/loki/api/v1/status/buildinfo", Permission::kLogin, serve_loki_index, "connect"),
    route("GET", "/v1/alerts", Permission::kLogin, list_alerts, "list alerts"),
    route("POST", "/v1/alerts", Permission::kLogin, create_alert, "add alert"),
    route("GET", "/v1/alerts/*", Permission::kLogin, serve_alert, "list alerts"),
    route("PATCH", "/v1/alerts/*", Permission::kLogin, serve_alert, "change alert"),
    route("DELETE", "/v1/alerts/*", Permission::kLogin, serve_alert, "remove alert"),
    route("GET", "/v1/alerts/*/history", Permission::kLogin, serve_alert_history, "list alerts"),
    route("POST", "/v1/alerts/-/backtest", Permission::kLogin, serve_backtest, "list alerts"),
    route("GET", "/v1/receivers", Permission::kLogin, list_receivers, "list alerts"),
    route("PUT", "/v1/alerts/-/restriction", Permission::kLogin, restrict_alerts,
          "restrict alerts"),
    route("PUT", "/v1/receivers/*/restriction", Permission::kLogin, restrict_alerts,
          "restrict receiver"),
    route("GET", "/v1/policies", Permission::kLogin, serve_document_list, "list policies"),
    route("POST", "/v1/policies", Permission::kLogin, create_document, "add policy"),
    route("GET", "/v1/policies/*", Permission::kLogin, serve_document, "list policies"),
    route("PUT", "/v1/policies/*", Permission::kLogin, serve_document, "change policy"),
    route("DELETE", "/v1/policies/*", Permission::kLogin, serve_document, "remove policy"),
    route("GET", "/v1/searches", Permission::kLogin, serve_document_list, "list searches"),
    route("POST", "/v1/searches", Permission::kLogin, create_document, "add search"),
    route("GET", "/v1/searches/*", Permission::kLogin, serve_document, "list searches"),
    route("PUT", "/v1/searches/*", Permission::kLogin, serve_document, "change search"),
    route("DELETE", "/v1/searches/*", Permission::kLogin, serve_document, "remove search"),
    route("GET", "/v1/searches/*/*", Permission::kLogin, serve_document, "list searches"),
    route("PUT", "/v1/searches/*/*", Permission::kLogin, serve_document, "change search"),
    route("DELETE", "/v1/searches/*/*", Permission::kLogin, serve_document, "remove search"),
    route("GET", "/v1/ingest_rules", Permission::kLogin, serve_document_list, "list ingest rules"),
    route("POST", "/v1/ingest_rules", Permission::kLogin, create_document, "add ingest rule"),
    route("GET", "/v1/ingest_rules/*", Permission::kLogin, serve_document, "list ingest rules"),
    route("PUT", "/v1/ingest_rules/*", Permission::kLogin, serve_document, "change ingest rule"),
    route("DELETE", "/v1/ingest_rules/*", Permission::kLogin, serve_document, "remove ingest rule"),
    route("GET", "/v1/settings", Permission::kLogin, serve_document_list, "list settings"),
    route("PUT", "/v1/settings/*", Permission::kLogin, serve_document, "change setting"),
    route("DELETE", "/v1/settings/*", Permission::kLogin, serve_document, "reset setting"),
    route("GET", "/v1/markers", Permission::kLogin, serve_document_list, "list markers"),
    route("GET", "/v1/markers/*/*", Permission::kLogin, serve_document, "list markers"),
    route("GET", "/v1/markers/*/*/*", Permission::kLogin, serve_document, "list markers"),
    route("GET", "/metrics/logs", Permission::kLogin, serve_log_metrics, "list alerts"),
    route("GET", "/v1/cluster", Permission::kLogin, serve_cluster_state, "connect"),
    route("GET", "/v1/sso", Permission::kNothing, nullptr, "sso login"),
    route("POST", "/v1/sso/*/start", Permission::kNothing, nullptr, "sso login"),
    route("POST", "/v1/sso/*/code", Permission::kNothing, nullptr, "sso login"),
    route("POST", "/v1/sso/*/device", Permission::kNothing, nullptr, "sso login"),
    route("POST", "/v1/sso/*/token", Permission::kNothing, nullptr, "sso login"),
    route("GET", "/v1/whoami", Permission::kLogin, serve_whoami, "connect"),
    route("POST", "/v1/logout", Permission::kLogin, serve_logout, "logout"),
    route("GET", "/v1/openapi.yaml", Permission::kNothing, nullptr, "connect"),
    route("GET", "/livez", Permission::kNothing, nullptr, "connect"),
    route("GET", "/readyz", Permission::kNothing, nullptr, "connect"),
    route("GET", "/trafficz", Permission::kNothing, nullptr, "connect"),
    route("GET", "/metrics", Permission::kLogin, serve_metrics, "connect"),
};

bool matches(std::string_view pattern, const std::vector<std::string>& path) {
  std::size_t depth = 0;
  while (pattern.size() > 1) {
    pattern.remove_prefix(1);
    const std::string_view segment = pattern.substr(0, pattern.find('/'));
    if (segment == "**") return true;
    if (depth == path.size() || (segment != "*" && segment != path[depth])) return false;
    ++depth;
    pattern.remove_prefix(segment.size());
  }
  return depth == path.size() || (depth == 0 && path.size() == 1 && path.front().empty());
}

// HEAD is allowed wherever GET is.
std::string_view method_of(const Request& request) {
  return request.method == "HEAD" ? "GET" : std::string_view(request.method);
}

// Null if there is none.
const Route* route_of(const Request& request) {
  for (const Route& each : kRoutes) {
    if (each.method == method_of(request) && matches(each.path, request.path)) return &each;
  }
  return nullptr;
}

Result<Reply> serve_ready(const Request& request, const Readiness& readiness, bool logged_in) {
  using Detail = Readiness::Detail;
  TRY(request.check_parameters({"verbose"}));
  TRY_ASSIGN(verbose, request.flag("verbose"));
  const Detail detail = verbose ? Detail::kAll : Detail::kFailures;
  return readiness.report(logged_in ? detail : Detail::kNone, Readiness::Clock::now());
}

Result<Reply> serve_traffic(const Request& request, const Readiness& readiness, bool logged_in) {
  TRY(request.check_parameters({"caught_up", "drain_404"}));
  TRY_ASSIGN(caught_up, request.flag("caught_up"));
  TRY_ASSIGN(drain_404, request.flag("drain_404"));
  const auto detail = logged_in ? Readiness::Detail::kFailures : Readiness::Detail::kNone;
  return readiness.report_traffic(
      {.detail = detail, .caught_up = caught_up, .drain_404 = drain_404}, Readiness::Clock::now());
}

// Records reach a handler in two ways. Its tails get the tenant's filter here. The alert service
// reads for an owner instead, and its stored series mix all tenants, so they cannot be filtered.
Result<void> confine_to_tenant(const Route& route, const HandlerContext& backend,
                               const Request& request) {
  TRY_ASSIGN(condition, tenant_condition(request));
  if (!condition.empty() &&
      (route.path.starts_with("/v1/alerts") || route.handler == serve_log_metrics)) {
    return fail(Errc::kPermissionDenied,
                "alerts and metrics from logs read the records of all tenants, so they are not "
                "available with the header X-Scope-OrgID");
  }
  backend.client.restrict_tails(std::move(condition));
  return {};
}

HandlerResult run_handler(const Route& route, const HandlerContext& backend, Exchange& exchange) {
  TRY(confine_to_tenant(route, backend, exchange.request()));
  HandlerResult replied = route.handler(backend, exchange);
  // A reply that was computed after an interruption would be wrong.
  if (!replied) return replied;
  const std::optional<Reply>& reply = *replied;
  if (reply && reply->status == 200) TRY(backend.client.watchdog().status());
  return replied;
}

HandlerResult handle(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  const std::string_view method = method_of(request);
  std::string allowed;
  for (const Route& each : kRoutes) {
    if (!matches(each.path, request.path)) continue;
    if (each.method == method) return run_handler(each, backend, exchange);
    allowed += (allowed.empty() ? "" : ", ") + std::string(each.method);
  }
  if (allowed.empty()) {
    return fail(Errc::kNotFound, "no such endpoint; streams are at /v1/streams, the web UI at /");
  }
  Reply reply = exchange.error_reply(Error(
      Errc::kInvalidArgument, fmt::format("method {} is not allowed; use {}", method, allowed)));
  reply.status = 405;
  reply.headers.emplace_back("Allow", allowed);
  return reply;
}

// A handler has freed all but its reply, which a slow client may take long to read. A reply that
// was made after memory was refused may be incomplete.
Result<void> charge_reply(const Reply& reply, std::size_t used_before, net::MemoryMeter& memory) {
  if (reply.status == 200) TRY(memory.check());
  memory.remove(memory.used() - used_before);
  // Each worker may hold one small reply.
  if (reply.body.size() > net::MemoryMeter::kStepBytes) TRY(memory.add(reply.body.size()));
  memory.trim();
  return {};
}

}  // namespace

std::span<const Route> routes() { return kRoutes; }

std::string route_name(const Request& request) {
  const Route* const found = route_of(request);
  return found == nullptr ? "unknown route" : fmt::format("{} {}", found->method, found->path);
}

void log_refusal(AccessLog& log, Exchange& exchange, const Error& error) {
  const Route* const found = route_of(exchange.request());
  const bool is_invalid = error.code() == Errc::kInvalidArgument ||
                          error.code() == Errc::kTooLarge || error.code() == Errc::kNotFound;
  if (is_invalid && found != nullptr && found->action == "append")
    log.count_refused_write(exchange.caller(), error.message());
  log.note_refusal(exchange.caller(), found == nullptr ? "connect" : found->action,
                   Error(error.code(), route_name(exchange.request()) + ": " + error.message()));
}

Permission required_permission(const Request& request) {
  const Route* const found = route_of(request);
  // Unauthenticated clients must not learn which routes exist.
  if (found == nullptr) return Permission::kLogin;
  if (found->path == "/readyz" && request.flag("verbose").value_or(false))
    return Permission::kLogin;
  return is_follow(request) ? Permission::kRead : found->permission;
}

bool is_sso_login(const Request& request) {
  const Route* const found = route_of(request);
  return found != nullptr && found->path.starts_with("/v1/sso");
}

bool is_follow(const Request& request) {
  const Route* const found = route_of(request);
  if (found == nullptr) return false;
  if (found->handler != read_records) return found->handler == follow_loki_lines;
  const bool events = request.header("accept").contains("text/event-stream");
  return request.flag("follow", events).value_or(false);
}

std::optional<Reply> serve_public(const Request& request, const Readiness& readiness,
                                  bool logged_in) {
  const Route* const found = route_of(request);
  if (found == nullptr || found->handler != nullptr) return std::nullopt;
  if (found->path == "/") return serve_embedded_file(request, "ui/index.html");
  if (found->path == "/ui/*/*")
    return serve_embedded_file(request, fmt::format("ui/{}/{}", request.path[1], request.path[2]));
  if (found->path == "/v1/openapi.yaml") return serve_embedded_file(request, "openapi.yaml");
  if (found->path == "/livez") return Reply{.type = "text/plain", .body = "ok\n"};
  const auto probe = found->path == "/readyz" ? serve_ready : serve_traffic;
  Result<Reply> reply = probe(request, readiness, logged_in);
  return reply ? *std::move(reply) : reply_to(reply.error());
}

void serve(const HandlerContext& backend, Exchange& exchange) {
  const std::size_t used = backend.memory.used();
  HandlerResult replied = handle(backend, exchange);
  backend.client.forget_streams();
  // The outcome of a write must be reported, and is short.
  if (replied && *replied && required_permission(exchange.request()) != Permission::kWrite) {
    if (auto charged = charge_reply(**replied, used, backend.memory); !charged) {
      replied = std::unexpected(std::move(charged).error());
    }
  }
  if (!replied) {
    log_refusal(backend.log, exchange, replied.error());
    // The client may retry as soon as it has the error.
    backend.memory.trim();
    return exchange.reply(exchange.error_reply(replied.error()));
  }
  const std::optional<Reply>& reply = *replied;
  if (reply) exchange.reply(*reply);
}

}  // namespace lignum::server::http
