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
#include "server/http/backend.h"
#include "server/http/exchange.h"
#include "server/http/readiness.h"
#include "server/http/request.h"
#include "server/http/tenants.h"

namespace lignum::server::http {

namespace {

constexpr Route route(std::string_view method, std::string_view path, Right right,
                      Replied (*handler)(const Backend&, Exchange&)) {
  return {.method = method, .path = path, .right = right, .handler = handler};
}

constexpr std::array kRoutes = {
    route("GET", "/", Right::kNothing, nullptr),
    route("POST", "/v1/streams/*/records", Right::kWrite, append_records),
    route("GET", "/v1/streams/*/records", Right::kLogin, read_records),
    route("GET", "/v1/streams/*/counts", Right::kLogin, count_records),
    route("GET", "/v1/streams/*/hint", Right::kLogin, give_search_hint),
    route("GET", "/v1/streams", Right::kLogin, list_streams),
    route("GET", "/v1/streams/*", Right::kLogin, describe_stream),
    route("PUT", "/v1/streams/*", Right::kLogin, create_stream),
    route("POST", "/v1/producers", Right::kLogin, new_producer),
    route("POST", "/v1/logs", Right::kWrite, take_otlp_logs),
    route("POST", "/otlp/v1/logs", Right::kWrite, take_otlp_logs),
    route("POST", "/loki/api/v1/push", Right::kWrite, take_loki_push),
    route("POST", "/api/prom/push", Right::kWrite, take_loki_push),
    route("GET", "/loki/api/v1/query", Right::kLogin, answer_loki_query),
    route("POST", "/loki/api/v1/query", Right::kLogin, answer_loki_query),
    route("GET", "/loki/api/v1/query_range", Right::kLogin, answer_loki_query),
    route("POST", "/loki/api/v1/query_range", Right::kLogin, answer_loki_query),
    route("GET", "/loki/api/v1/tail", Right::kLogin, follow_loki_lines),
    route("GET", "/loki/api/v1/labels", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/labels", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/label", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/label/*/values", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/label/*/values", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/series", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/series", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/index/stats", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/index/stats", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/index/volume", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/index/volume", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/index/volume_range", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/index/volume_range", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/detected_labels", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/detected_labels", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/detected_fields", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/detected_fields", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/detected_field/*/values", Right::kLogin, answer_loki_index),
    route("POST", "/loki/api/v1/detected_field/*/values", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/patterns", Right::kLogin, answer_loki_index),
    route("GET", "/loki/api/v1/status/buildinfo", Right::kLogin, answer_loki_index),
    route("GET", "/v1/cluster", Right::kLogin, show_cluster),
    route("GET", "/livez", Right::kNothing, nullptr),
    route("GET", "/readyz", Right::kNothing, nullptr),
    route("GET", "/metrics", Right::kLogin, show_metrics),
};

bool matches(std::string_view pattern, const std::vector<std::string>& path) {
  std::size_t depth = 0;
  while (pattern.size() > 1) {
    pattern.remove_prefix(1);
    const std::string_view segment = pattern.substr(0, pattern.find('/'));
    if (depth == path.size() || (segment != "*" && segment != path[depth])) return false;
    ++depth;
    pattern.remove_prefix(segment.size());
  }
  return depth == path.size() || (depth == 0 && path.size() == 1 && path.front().empty());
}

// Whoever may GET may ask for the head alone.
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

Result<Reply> show_ready(const Request& request, const Readiness& readiness, bool logged_in) {
  using Detail = Readiness::Detail;
  TRY(request.check_parameters({"verbose"}));
  TRY_ASSIGN(verbose, request.flag("verbose"));
  const Detail detail = verbose ? Detail::kAll : Detail::kFailures;
  return readiness.report(logged_in ? detail : Detail::kNone, Readiness::Clock::now());
}

Replied run_handler(const Route& route, const Backend& backend, Exchange& exchange) {
  Replied replied = route.handler(backend, exchange);
  // A reply that was computed after an interruption would be wrong.
  if (replied && *replied && (*replied)->status == 200) TRY(backend.client.watch().status());
  return replied;
}

Replied handle(const Backend& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY_ASSIGN(tenants, tenant_condition(request));
  backend.client.restrict_tails(std::move(tenants));
  const std::string_view method = method_of(request);
  std::string allowed;
  for (const Route& each : kRoutes) {
    if (!matches(each.path, request.path)) continue;
    if (each.method == method) return run_handler(each, backend, exchange);
    allowed += (allowed.empty() ? "" : ", ") + std::string(each.method);
  }
  if (allowed.empty()) {
    return fail(Errc::kNotFound,
                "there is nothing at this address; streams are at /v1/streams, the page at /");
  }
  Reply reply = reply_to(Error(Errc::kInvalidArgument,
                               fmt::format("{} is not possible here; use {}", method, allowed)));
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

std::string action_of(const Request& request) {
  const Route* const found = route_of(request);
  return found == nullptr ? "http" : fmt::format("{} {}", found->method, found->path);
}

Right right_for(const Request& request) {
  const Route* const found = route_of(request);
  // Strangers do not learn what there is.
  if (found == nullptr) return Right::kLogin;
  if (found->path == "/readyz" && request.flag("verbose").value_or(false)) return Right::kLogin;
  return is_follow(request) ? Right::kRead : found->right;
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
  if (found->path == "/") return show_page();
  if (found->path == "/livez") return Reply{.type = "text/plain", .body = "ok\n"};
  Result<Reply> reply = show_ready(request, readiness, logged_in);
  return reply ? *std::move(reply) : reply_to(reply.error());
}

void serve(const Backend& backend, Exchange& exchange) {
  const std::size_t used = backend.memory.used();
  Replied replied = handle(backend, exchange);
  backend.client.forget_streams();
  // The outcome of a write must be reported, and is short.
  if (replied && *replied && right_for(exchange.request()) != Right::kWrite) {
    if (auto charged = charge_reply(**replied, used, backend.memory); !charged) {
      replied = std::unexpected(std::move(charged).error());
    }
  }
  if (!replied) {
    backend.log.note_refusal(exchange.caller(), action_of(exchange.request()), replied.error());
    return exchange.reply(reply_to(replied.error()));
  }
  const std::optional<Reply>& reply = *replied;
  if (reply) exchange.reply(*reply);
}

}  // namespace lignum::server::http
