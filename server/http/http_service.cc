#include "server/http/http_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <functional>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/group/router.h"
#include "server/http/api/sso_login.h"
#include "server/http/authenticator.h"
#include "server/http/authorized_client.h"
#include "server/http/elasticsearch/elasticsearch_api.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/http_server.h"
#include "server/http/parser_slots.h"
#include "server/http/query_watchdog.h"
#include "server/http/readiness.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/replica/node_fitness.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"
#include "server/service/quota.h"
#include "storage/io/sleep.h"

namespace lignum::server::http {

namespace {

// Bounds the wait for a hung group, whose state is then missing from the reply.
constexpr std::chrono::seconds kNodeTimeout{5};
// How often a waiting request checks whether the node stops.
constexpr std::chrono::milliseconds kPollInterval{100};

wire::Response call_local(const ServiceContext& node, const Caller& caller, wire::Request request) {
  const auto result = std::make_shared<std::promise<wire::Response>>();
  auto future = result->get_future();
  dispatch(node, {.request = std::move(request), .payload = {}, .caller = caller},
           [result](ServiceReply replied) { result->set_value(std::move(replied.response)); });
  if (future.wait_for(kNodeTimeout) != std::future_status::ready) return {};
  return future.get();
}

// Errors name a quarter of the limit, which should be a whole number of MiB.
std::size_t rounded_limit(const net::Budget& pool) {
  constexpr std::size_t kUnit = std::size_t{4} << 20;
  return std::max(kUnit, pool.largest_grant() / kUnit * kUnit);
}

std::size_t received_bytes(const Request& request) {
  std::size_t bytes = request.body.size();
  for (const std::string& segment : request.path) bytes += sizeof(std::string) + segment.size();
  for (const auto* const pairs : {&request.parameters, &request.headers}) {
    for (const auto& pair : *pairs) bytes += sizeof pair + pair.first.size() + pair.second.size();
  }
  return bytes;
}

// After a write was refused memory, waits until twice the amount that it needed is granted.
Result<void> wait_for_memory(const net::Budget& pool, Exchange& exchange, net::MemoryMeter& memory,
                             std::chrono::steady_clock::time_point deadline) {
  struct Signal {
    Mutex mutex;
    ConditionVariable changed;
  };
  const auto signal = std::make_shared<Signal>();
  // An account that holds something already gets less than half of the pool.
  const std::size_t wanted_max = pool.options().units / 3;
  const std::size_t needed = memory.take_refusal();
  const std::size_t wanted = std::min(2 * needed, wanted_max);
  if (needed >= wanted_max || std::chrono::steady_clock::now() >= deadline) {
    return std::unexpected(pool.exhausted());
  }
  // The request holds its body meanwhile. The deadline ends a deadlock among such holders.
  TRY_ASSIGN(grant, pool.acquire(exchange.account(), wanted, [signal] {
    const MutexLock lock(signal->mutex);
    signal->changed.notify_all();
  }));
  {
    const MutexLock lock(signal->mutex);
    while (!grant.ready() && exchange.is_open() && std::chrono::steady_clock::now() < deadline) {
      signal->changed.wait_until(signal->mutex, std::chrono::steady_clock::now() + kPollInterval);
    }
  }
  if (!grant.ready()) return std::unexpected(pool.exhausted());
  memory.absorb(std::move(grant));
  return {};
}

}  // namespace

class HttpService::Impl final : public Application {
 public:
  explicit Impl(Deps deps)
      : deps_(std::move(deps)), server_(deps_.server, deps_.node.budgets, *this) {
    while (streams_.size() < clients_.count()) streams_.emplace_back(deps_.log);
  }

  Result<void> start() {
    // Connects, and learns the node's state, before the first request comes.
    on_tick();
    refreshed_.wait_for(kNodeTimeout);
    TRY(server_.start());
    started_ = true;
    return {};
  }
  void stop() {
    // Also cancel the requests that are waiting for other nodes.
    server_.begin_stop();
    if (started_) clients_.cancel();
    server_.stop();
  }
  [[nodiscard]] HttpServer& server() { return server_; }
  void on_tick() {
    for (std::size_t i = 0; i < clients_.count(); ++i) static_cast<void>(clients_.now(i));
    refresh_readiness();
  }

  [[nodiscard]] bool requires_login() const override { return authenticator_.requires_login(); }
  Result<void> admit(Exchange& exchange) override {
    // A load balancer that forwards TCP can move a client only when it connects again.
    if (!deps_.node.router.fitness().attracts_traffic()) exchange.close_after_reply();
    if (is_elasticsearch(exchange.request())) exchange.set_error_format(elasticsearch_error);
    return authenticator_.admit(exchange, required_permission(exchange.request()));
  }
  void confirm(const Exchange& exchange, Error refusal, Confirmed confirmed) override {
    authenticator_.confirm(exchange, std::move(refusal), std::move(confirmed));
  }
  void on_refusal(Exchange& exchange, const Error& refusal) override {
    // This is how the web UI learns that it must ask for a login.
    const bool only_asks = route_name(exchange.request()) == "GET /v1/whoami" &&
                           refusal.code() == Errc::kUnauthenticated &&
                           exchange.caller().login == nullptr &&
                           exchange.request().header("authorization").empty();
    if (!only_asks) log_refusal(deps_.log, exchange, refusal);
  }
  void on_http2(const Caller& caller) override {
    deps_.log.note(caller, {.action = "connect", .failure = kHttp2Advice, .refused = true});
  }
  std::optional<Reply> serve_inline(Exchange& exchange) override {
    return serve_public(exchange.request(), *readiness_, !exchange.account().name.empty());
  }
  [[nodiscard]] bool is_login(const Request& request) const override {
    return is_sso_login(request);
  }
  void start_login(Exchange& exchange, MoveOnlyFunction<void(Reply)> replied) override {
    serve_sso_login({.node = deps_.node, .sso = deps_.sso, .log = deps_.log}, exchange,
                    std::move(replied));
  }
  [[nodiscard]] bool follows(const Request& request) const override { return is_follow(request); }
  void serve(Exchange& exchange) override { serve_caller(exchange); }

 private:
  // Does not wait for the groups. At most one refresh is in flight, even if a group hangs.
  void refresh_readiness() {
    if (refreshed_.valid() &&
        refreshed_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) {
      return;
    }
    const auto requested = Readiness::Clock::now();
    wire::Request request;
    request.mutable_routing();
    const wire::Response routing = call_local(deps_.node, Caller::node(), request);
    request.mutable_stat();
    std::promise<void> done;
    refreshed_ = done.get_future();
    dispatch(deps_.node, {.request = std::move(request), .payload = {}, .caller = Caller::node()},
             [readiness = readiness_, routing, requested,
              done = std::move(done)](const ServiceReply& result) mutable {
               const wire::Response& response = result.response;
               if (response.has_stat())
                 readiness->update(routing.routing(), response.stat(), requested);
               done.set_value();
             });
  }

  Reply quota_exceeded_reply(const Exchange& exchange, RateLimits::Flow flow, Duration wait) {
    const bool writes = flow == RateLimits::Flow::kWrite;
    if (writes) ++rejections_.rate_limited_requests;
    if (writes) deps_.log.count_refused_write(exchange.caller(), "the write quota is exceeded");
    const std::int64_t seconds = std::chrono::ceil<std::chrono::seconds>(wait).count();
    Reply reply = exchange.error_reply(
        Error(Errc::kOverloaded,
              fmt::format("the user has exceeded its {} quota on this node; retry in {} s",
                          writes ? "write" : "read", seconds)));
    for (auto& [name, value] : reply.headers) {
      if (name == "Retry-After") value = std::to_string(seconds);
    }
    return reply;
  }

  // Replies and returns false if the user is so far above the quota that the request need not be
  // parsed. Charges nothing: admit_write() charges writes, and the serving node charges reads.
  [[nodiscard]] bool is_within_rate(Exchange& exchange) {
    using Flow = RateLimits::Flow;
    const bool writes = required_permission(exchange.request()) == Permission::kWrite;
    const Flow flow = writes ? Flow::kWrite : Flow::kRead;
    const Duration wait = admit_bytes(deps_.node, exchange.caller(), flow, 0);
    if (wait <= (writes ? kWriteDelayMax : Duration::zero())) return true;
    exchange.reply(quota_exceeded_reply(exchange, flow, wait));
    return false;
  }

  // See HandlerContext::admit_write. A write is admitted as a whole, so the quota never splits it.
  [[nodiscard]] std::optional<Reply> admit_write(Exchange& exchange, std::uint64_t bytes) {
    const Duration wait =
        admit_bytes(deps_.node, exchange.caller(), RateLimits::Flow::kWrite, bytes, kWriteDelayMax);
    if (wait > kWriteDelayMax)
      return quota_exceeded_reply(exchange, RateLimits::Flow::kWrite, wait);
    std::chrono::milliseconds left = std::chrono::ceil<std::chrono::milliseconds>(wait);
    for (; left.count() > 0; left -= kPollInterval) {
      if (exchange.is_stopping()) {
        return exchange.error_reply(
            Error(Errc::kShuttingDown, "the node is stopping; use another node"));
      }
      interruptible_sleep(std::min(left, kPollInterval));
    }
    return std::nullopt;
  }

  // Returns the number of the internal client that serves a request. Only appends to a stream in
  // the URL can have keys. They share one producer, so that the records of a key stay in order even
  // if they arrive on different connections, or while the stream grows (invariants A5 and F6).
  [[nodiscard]] std::size_t client_number(const Exchange& exchange) const {
    const Request& request = exchange.request();
    const bool may_have_keys = exchange.account().direction == net::Account::Direction::kWrite &&
                               request.path.size() > 2 && request.path[1] == "streams";
    return (may_have_keys ? std::hash<std::string>()(request.path[2])
                          : exchange.options().io_thread) %
           clients_.count();
  }

  void serve_caller(Exchange& exchange) {
    const Router& router = deps_.node.router;
    const auto& login = exchange.caller().login;
    if (login) note_key_use(router, *router.metadata().users(), *login);
    const UnauthenticatedClients::ActiveRequest visit(deps_.unauthenticated,
                                                      login ? "" : exchange.caller().address);
    if (!retries_only_items(exchange.request()) && !is_within_rate(exchange)) return;
    const std::size_t number = client_number(exchange);
    const auto internal = clients_.now(number);
    if (!internal) return exchange.reply(exchange.error_reply(internal.error()));
    const net::Budget& pool = deps_.node.budgets.memory;
    net::MemoryMeter memory(exchange.memory(), {.used = received_bytes(exchange.request()),
                                                .limit = rounded_limit(pool)});
    const auto deadline = std::chrono::steady_clock::now() + HttpServer::kWaitMax;
    QueryWatchdog watchdog(deps_.node, exchange, deps_.query_timeout);
    AuthorizedClient client(*internal, authenticator_, exchange.caller(), memory, watchdog);
    http::serve(
        {.client = client,
         .streams = streams_[number],
         .recent_lines = recent_lines_,
         .append_buffer = append_buffer_,
         .elasticsearch_version = deps_.elasticsearch_version,
         .syslog = deps_.syslog,
         .cluster = cluster_,
         .consumers = consumers_,
         .call_node =
             [this](const Caller& caller, wire::Request request) {
               return call_local(deps_.node, caller, std::move(request));
             },
         .authenticator = authenticator_,
         .latencies = deps_.latencies,
         .node = deps_.node,
         .log = deps_.log,
         .connections = [this] { return server_.connections(); },
         .memory = memory,
         .wait_for_memory = [&] { return wait_for_memory(pool, exchange, memory, deadline); },
         .admit_write = [&](std::uint64_t bytes) { return admit_write(exchange, bytes); },
         .rejections = rejections_,
         .parsers = parsers_},
        exchange);
  }

  const Deps deps_;
  InternalClients& clients_{deps_.clients};
  const Authenticator authenticator_{deps_.node, deps_.host_names, &deps_.sso};
  // One for each client, because the lookup after a cache miss is also what tells that client's
  // producer that a name now belongs to a new stream.
  std::deque<KnownStreams> streams_;
  RecentLines recent_lines_;
  // Shared by all clients, so that their number does not multiply the memory or a user's share.
  const net::Budget append_buffer_ = net::Budget(
      {.name = "append buffer", .units = ClientOptions().buffer_bytes_max, .bytes = true});
  // As with searches, one user can keep all cores busy.
  ParserSlots parsers_{deps_.node.budgets.searches.options().units};
  Rejections rejections_;
  ClusterState cluster_{clients_};
  ConsumerLags consumers_{deps_.node.router, clients_};
  // Shared with the request that refreshes it, which may outlive the service.
  const std::shared_ptr<Readiness> readiness_ = std::make_shared<Readiness>(Readiness::Deps{
      .fitness = deps_.node.router.fitness(),
      .pending_catch_up = deps_.pending_catch_up,
      .serves_users = [&node = deps_.node] {
        return node.metadata.knows_users() && trusts_users(node.router, node.access);
      }});
  std::future<void> refreshed_;
  HttpServer server_;
  // The node continues without HTTP if it cannot start, and then still needs the clients.
  bool started_ = false;
};

HttpService::HttpService(Deps deps) : impl_(std::make_unique<Impl>(std::move(deps))) {}
HttpService::~HttpService() { stop(); }
Result<void> HttpService::start() { return impl_->start(); }
std::uint16_t HttpService::port() const { return impl_->server().port(); }
void HttpService::on_tick() { impl_->on_tick(); }
void HttpService::drain() { impl_->server().drain(); }
void HttpService::wait_drained(std::chrono::steady_clock::time_point deadline) {
  impl_->server().wait_drained(deadline);
}
void HttpService::stop() { impl_->stop(); }

}  // namespace lignum::server::http
