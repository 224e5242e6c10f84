#include "server/http/http_service.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/http/backend.h"
#include "server/http/exchange.h"
#include "server/http/gate.h"
#include "server/http/http_door.h"
#include "server/http/readiness.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/http/user_client.h"
#include "server/process/inner_client.h"
#include "server/router.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/rates.h"
#include "server/service/rights.h"

namespace lignum::server::http {

namespace {

// A group that hangs is not waited for: the reply lacks what it would say.
constexpr std::chrono::seconds kNodeAnswersWithin{5};

wire::Response ask(const ServiceContext& node, const Caller& caller, wire::Request request) {
  const auto answer = std::make_shared<std::promise<wire::Response>>();
  auto future = answer->get_future();
  dispatch(node, {.request = std::move(request), .payload = {}, .caller = caller},
           [answer](Answer replied) { answer->set_value(std::move(replied.response)); });
  if (future.wait_for(kNodeAnswersWithin) != std::future_status::ready) return {};
  return future.get();
}

}  // namespace

class HttpService::Impl final : public Application {
 public:
  explicit Impl(Parts parts)
      : parts_(std::move(parts)), door_(parts_.door, parts_.node.budgets, *this) {}

  Result<void> start() {
    // Connects, and learns the node's state, before the first request comes.
    on_tick();
    refreshed_.wait_for(kNodeAnswersWithin);
    TRY(door_.start());
    started_ = true;
    return {};
  }
  void stop() {
    // Requests that wait for other nodes end, too.
    door_.begin_stop();
    if (started_) clients_.cancel();
    door_.stop();
  }
  [[nodiscard]] std::uint16_t port() const { return door_.port(); }
  void on_tick() {
    static_cast<void>(clients_.now());
    refresh_readiness();
  }

  [[nodiscard]] bool requires_login() const override { return gate_.requires_login(); }
  Result<void> admit(Exchange& exchange) override {
    return gate_.admit(exchange, right_for(exchange.request()));
  }
  void confirm(const Exchange& exchange, Error refusal, Confirmed confirmed) override {
    gate_.confirm(exchange.caller(), std::move(refusal), std::move(confirmed));
  }
  void on_refusal(Exchange& exchange, const Error& refusal) override {
    parts_.log.note_refusal(exchange.caller(), action_of(exchange.request()), refusal);
  }
  std::optional<Reply> serve_inline(Exchange& exchange) override {
    return serve_public(exchange.request(), *readiness_, !exchange.account().name.empty());
  }
  [[nodiscard]] bool follows(const Request& request) const override { return is_follow(request); }
  void serve(Exchange& exchange) override { serve_caller(exchange); }

 private:
  // Does not wait for the groups. While one of them hangs, no further request piles up.
  void refresh_readiness() {
    if (refreshed_.valid() &&
        refreshed_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) {
      return;
    }
    const auto asked = Readiness::Clock::now();
    wire::Request request;
    request.mutable_routing();
    const wire::Response routing = ask(parts_.node, Caller::node(), request);
    request.mutable_stat();
    std::promise<void> done;
    refreshed_ = done.get_future();
    dispatch(parts_.node, {.request = std::move(request), .payload = {}, .caller = Caller::node()},
             [readiness = readiness_, routing, asked,
              done = std::move(done)](const Answer& answer) mutable {
               const wire::Response& response = answer.response;
               if (response.has_stat())
                 readiness->update(routing.routing(), response.stat(), asked);
               done.set_value();
             });
  }

  // False, and a reply, if the user is above the rate. This is the only check of a write, so the
  // rate never splits one. What is read is counted where it is read.
  [[nodiscard]] bool is_within_rate(Exchange& exchange) {
    using Flow = RateLimits::Flow;
    const bool writes = right_for(exchange.request()) == Right::kWrite;
    const std::int64_t wait_us =
        admit_bytes(parts_.node, exchange.caller(), writes ? Flow::kWrite : Flow::kRead,
                    writes ? exchange.request().body.size() : 0);
    if (wait_us == 0) return true;
    if (writes) ++rejections_.rate_limited_requests;
    const std::int64_t seconds = (wait_us + 999'999) / 1'000'000;
    Reply reply =
        reply_to(Error(Errc::kOverloaded, "this user is above its rate on this node; retry later"));
    reply.headers = {{"Retry-After", std::to_string(seconds)}};
    exchange.reply(reply);
    return false;
  }

  void serve_caller(Exchange& exchange) {
    const Router& router = parts_.node.router;
    const auto& login = exchange.caller().login;
    if (login) note_key_use(router, *router.users(), *login);
    const Strangers::Visit visit(parts_.strangers, login ? "" : exchange.caller().address);
    if (!is_within_rate(exchange)) return;
    UserClient client(clients_.now(), gate_, exchange.caller());
    const std::uint64_t body_bytes = exchange.request().body.size();
    const auto charge_write = [&](std::uint64_t bytes) {
      charge_bytes(parts_.node, exchange.caller(), RateLimits::Flow::kWrite,
                   bytes - std::min(bytes, body_bytes));
    };
    http::serve({.client = client,
                 .streams = streams_,
                 .recent_lines = recent_lines_,
                 .cluster = cluster_,
                 .consumers = consumers_,
                 .ask_node =
                     [this](const Caller& caller, wire::Request request) {
                       return ask(parts_.node, caller, std::move(request));
                     },
                 .gate = gate_,
                 .latencies = parts_.latencies,
                 .log = parts_.log,
                 .connections = [this] { return door_.connections(); },
                 .charge_write = charge_write,
                 .rejections = rejections_},
                exchange);
  }

  const Parts parts_;
  InnerClients& clients_{parts_.clients};
  const Gate gate_{parts_.node, parts_.host_names};
  KnownStreams streams_{parts_.log};
  RecentLines recent_lines_;
  Rejections rejections_;
  ClusterState cluster_{clients_};
  ConsumerLags consumers_{parts_.node.router, clients_};
  // Shared with the request that refreshes it, which may outlive the service.
  const std::shared_ptr<Readiness> readiness_ = std::make_shared<Readiness>();
  std::future<void> refreshed_;
  HttpDoor door_;
  // The node continues without HTTP if it cannot start, and then still needs the clients.
  bool started_ = false;
};

HttpService::HttpService(Parts parts) : impl_(std::make_unique<Impl>(std::move(parts))) {}
HttpService::~HttpService() { stop(); }
Result<void> HttpService::start() { return impl_->start(); }
std::uint16_t HttpService::port() const { return impl_->port(); }
void HttpService::on_tick() { impl_->on_tick(); }
void HttpService::stop() { impl_->stop(); }

}  // namespace lignum::server::http
