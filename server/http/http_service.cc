#include "server/http/http_service.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <future>
#include <memory>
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

class HttpService::Impl {
 public:
  explicit Impl(Parts parts)
      : parts_(std::move(parts)),
        door_(
            parts_.door,
            [this](Exchange& exchange, Rules rules) {
              auto admitted = gate_.admit(exchange, right_for(exchange.request()), rules);
              if (!admitted && rules == Rules::kNewest) {
                parts_.log.note_refusal(exchange.caller(), action_of(exchange.request()),
                                        admitted.error());
              }
              return admitted;
            },
            [this](Exchange& exchange) { serve_caller(exchange); }) {}

  Result<void> start() {
    // Connects before the first request comes.
    on_tick();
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
  void on_tick() { static_cast<void>(clients_.now()); }

 private:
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
    const bool counts = !login && right_for(exchange.request()) != Right::kNothing;
    const Strangers::Visit visit(parts_.strangers, counts ? exchange.caller().address : "");
    // Everybody may ask for the page, and must not hold a thread for long.
    constexpr int kStrangerPatienceMs = 5000;
    if (right_for(exchange.request()) == Right::kNothing) {
      exchange.set_patience(kStrangerPatienceMs);
    }
    if (!is_within_rate(exchange)) return;
    UserClient client(clients_.now(), gate_, exchange.caller());
    const std::uint64_t body_bytes = exchange.request().body.size();
    const auto charge_write = [&](std::uint64_t bytes) {
      charge_bytes(parts_.node, exchange.caller(), RateLimits::Flow::kWrite,
                   bytes - std::min(bytes, body_bytes));
    };
    serve({.client = client,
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
