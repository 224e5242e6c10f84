#pragma once

// The HTTP routing table and the declarations of all handlers.
//
// A handler receives a HandlerContext, which is its access to the cluster, and an Exchange, which
// is the request and its connection. A live tail is a read that stays open and delivers new
// records.

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/readiness.h"
#include "server/http/request.h"
#include "server/process/access_log.h"

namespace lignum::server::http {

// The handlers of the requests in docs/reference/http-api.md. Each is called on a worker thread and
// may block.
//
// A handler returns the reply, or nothing if it has streamed one (Exchange::begin). Errors are
// converted to JSON (reply_to).

using HandlerResult = Result<std::optional<Reply>>;

// POST /v1/streams/NAME/records
[[nodiscard]] HandlerResult append_records(const HandlerContext& backend, Exchange& exchange);
// POST /v1/producers
[[nodiscard]] HandlerResult new_producer(const HandlerContext& backend, Exchange& exchange);
// GET /v1/streams/NAMES/records
[[nodiscard]] HandlerResult read_records(const HandlerContext& backend, Exchange& exchange);
// GET /v1/streams/NAMES/counts
[[nodiscard]] HandlerResult count_records(const HandlerContext& backend, Exchange& exchange);
// GET /v1/streams/NAMES/hint
// Explains why a search matches nothing, for example because no record has a queried field.
[[nodiscard]] HandlerResult serve_search_hint(const HandlerContext& backend, Exchange& exchange);
// GET /v1/streams
[[nodiscard]] HandlerResult list_streams(const HandlerContext& backend, Exchange& exchange);
// GET /v1/streams/NAME
[[nodiscard]] HandlerResult describe_stream(const HandlerContext& backend, Exchange& exchange);
// PUT /v1/streams/NAME
[[nodiscard]] HandlerResult create_stream(const HandlerContext& backend, Exchange& exchange);
// PATCH /v1/streams/NAME
[[nodiscard]] HandlerResult change_stream(const HandlerContext& backend, Exchange& exchange);
// DELETE /v1/streams/NAME
[[nodiscard]] HandlerResult delete_stream(const HandlerContext& backend, Exchange& exchange);
// GET /v1/streams/NAME/undo
[[nodiscard]] HandlerResult preview_deletion(const HandlerContext& backend, Exchange& exchange);
// POST /v1/streams/NAME/undo
[[nodiscard]] HandlerResult undo_stream(const HandlerContext& backend, Exchange& exchange);
// GET /v1/consumers
[[nodiscard]] HandlerResult list_consumer_groups(const HandlerContext& backend, Exchange& exchange);
// GET /v1/consumers/NAME
[[nodiscard]] HandlerResult describe_consumer_group(const HandlerContext& backend,
                                                    Exchange& exchange);
// POST /v1/consumers/NAME/commit
[[nodiscard]] HandlerResult commit_consumer_cursor(const HandlerContext& backend,
                                                   Exchange& exchange);
// DELETE /v1/consumers/NAME
[[nodiscard]] HandlerResult delete_consumer_group(const HandlerContext& backend,
                                                  Exchange& exchange);
// POST /v1/consumers/NAME/seek
[[nodiscard]] HandlerResult seek_consumer_group(const HandlerContext& backend, Exchange& exchange);
// GET /v1/roles
[[nodiscard]] HandlerResult list_roles(const HandlerContext& backend, Exchange& exchange);
// POST /v1/roles
[[nodiscard]] HandlerResult add_role(const HandlerContext& backend, Exchange& exchange);
// PATCH /v1/roles/NAME
[[nodiscard]] HandlerResult change_role(const HandlerContext& backend, Exchange& exchange);
// DELETE /v1/roles/NAME
[[nodiscard]] HandlerResult remove_role(const HandlerContext& backend, Exchange& exchange);
// GET /v1/users
[[nodiscard]] HandlerResult list_users(const HandlerContext& backend, Exchange& exchange);
// POST /v1/users
[[nodiscard]] HandlerResult add_user(const HandlerContext& backend, Exchange& exchange);
// PATCH /v1/users/NAME
[[nodiscard]] HandlerResult change_user(const HandlerContext& backend, Exchange& exchange);
// DELETE /v1/users/NAME
[[nodiscard]] HandlerResult remove_user(const HandlerContext& backend, Exchange& exchange);
// POST /v1/users/NAME/keys
[[nodiscard]] HandlerResult add_user_key(const HandlerContext& backend, Exchange& exchange);
// DELETE /v1/users/NAME/keys/NUMBER
[[nodiscard]] HandlerResult remove_user_key(const HandlerContext& backend, Exchange& exchange);
// PUT /v1/nodes/NODE/drain
[[nodiscard]] HandlerResult drain_node(const HandlerContext& backend, Exchange& exchange);
// DELETE /v1/nodes/NODE/drain
[[nodiscard]] HandlerResult undrain_node(const HandlerContext& backend, Exchange& exchange);
// PUT and DELETE /v1/nodes/NODE/cordon
[[nodiscard]] HandlerResult set_cordoned(const HandlerContext& backend, Exchange& exchange);
// POST /v1/logs, and /otlp/v1/logs as in Loki
[[nodiscard]] HandlerResult ingest_otlp_logs(const HandlerContext& backend, Exchange& exchange);
// POST /loki/api/v1/push
[[nodiscard]] HandlerResult ingest_loki_push(const HandlerContext& backend, Exchange& exchange);
// GET, POST or PUT /es and below
[[nodiscard]] HandlerResult serve_elasticsearch(const HandlerContext& backend, Exchange& exchange);
// GET or POST /loki/api/v1/query, /query_range
[[nodiscard]] HandlerResult serve_loki_query(const HandlerContext& backend, Exchange& exchange);
// GET /loki/api/v1/tail
[[nodiscard]] HandlerResult follow_loki_lines(const HandlerContext& backend, Exchange& exchange);
// GET or POST /loki/api/v1/labels, /series and others
[[nodiscard]] HandlerResult serve_loki_index(const HandlerContext& backend, Exchange& exchange);
// GET /v1/alerts
[[nodiscard]] HandlerResult list_alerts(const HandlerContext& backend, Exchange& exchange);
// POST /v1/alerts
[[nodiscard]] HandlerResult create_alert(const HandlerContext& backend, Exchange& exchange);
// GET, PATCH or DELETE /v1/alerts/NAME
[[nodiscard]] HandlerResult serve_alert(const HandlerContext& backend, Exchange& exchange);
// GET /v1/alerts/NAME/history
[[nodiscard]] HandlerResult serve_alert_history(const HandlerContext& backend, Exchange& exchange);
// POST /v1/alerts/-/backtest
[[nodiscard]] HandlerResult serve_backtest(const HandlerContext& backend, Exchange& exchange);
// GET /v1/receivers
[[nodiscard]] HandlerResult list_receivers(const HandlerContext& backend, Exchange& exchange);
// PUT /v1/alerts/-/restriction and PUT /v1/receivers/NAME/restriction
[[nodiscard]] HandlerResult restrict_alerts(const HandlerContext& backend, Exchange& exchange);
// GET /v1/policies, /v1/searches, /v1/ingest_rules and /v1/markers
[[nodiscard]] HandlerResult serve_document_list(const HandlerContext& backend, Exchange& exchange);
// POST to the first three of these
[[nodiscard]] HandlerResult create_document(const HandlerContext& backend, Exchange& exchange);
// GET, PUT or DELETE of one of their documents
[[nodiscard]] HandlerResult serve_document(const HandlerContext& backend, Exchange& exchange);
// GET /metrics/logs
[[nodiscard]] HandlerResult serve_log_metrics(const HandlerContext& backend, Exchange& exchange);
// GET /v1/cluster
[[nodiscard]] HandlerResult serve_cluster_state(const HandlerContext& backend, Exchange& exchange);
// GET /v1/whoami
[[nodiscard]] HandlerResult serve_whoami(const HandlerContext& backend, Exchange& exchange);
// POST /v1/logout
[[nodiscard]] HandlerResult serve_logout(const HandlerContext& backend, Exchange& exchange);
// GET /metrics
[[nodiscard]] HandlerResult serve_metrics(const HandlerContext& backend, Exchange& exchange);

// GET /, /ui/DIRECTORY/FILE and /v1/openapi.yaml. `name` is the file's path below server/http; the
// status is 404 if the binary does not contain it. Runs on the I/O thread.
[[nodiscard]] Reply serve_embedded_file(const Request& request, std::string_view name);

struct Route {
  std::string_view method;
  // "*" matches any path segment, and a final "**" any number of them.
  std::string_view path;
  // The permission required for admission. Permissions on individual streams are checked when the
  // handler accesses them (AuthorizedClient).
  Permission permission;
  // Null if the I/O thread replies; see serve_public().
  HandlerResult (*handler)(const HandlerContext&, Exchange&);
  // The action that is logged for a refusal: that of the equivalent native request.
  std::string_view action;
};

// Returns the request's route, free of client-supplied text: "GET /v1/streams/*/records", or
// "unknown route".
[[nodiscard]] std::string route_name(const Request& request);

// Logs `error` with the action and the name of the request's route, if it denies access.
void log_refusal(AccessLog& log, Exchange& exchange, const Error& error);

// Returns all routes.
[[nodiscard]] std::span<const Route> routes();

// Returns the permission that a request requires. A live tail requires kRead on at least one
// stream.
[[nodiscard]] Permission required_permission(const Request& request);

// True for the routes that serve_sso_login() serves instead of serve_public() or a handler.
[[nodiscard]] bool is_sso_login(const Request& request);

// True if the request is a live tail.
[[nodiscard]] bool is_follow(const Request& request);

// Serves embedded files and the probes, and returns nothing for other requests. If `logged_in`, the
// caller may see why the node is not ready. Never blocks.
[[nodiscard]] std::optional<Reply> serve_public(const Request& request, const Readiness& readiness,
                                                bool logged_in);

// Finds the handler of a request, and replies with what it returns. Called on a worker thread.
void serve(const HandlerContext& backend, Exchange& exchange);

}  // namespace lignum::server::http
