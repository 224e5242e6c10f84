#include "net/wire/rpc_session.h"

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "net/wire/request_account.h"
#include "net/wire/resource_budget.h"
#include "net/wire/search_request_detection.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "net/wire/session_resources.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace {

// Charges a response while it waits for its connection's turn. Replaces a large one that does not
// fit by an error. Small ones may report a change, so they always pass.
void charge_response(wire::Response& response, Grant& memory) {
  // A message takes this many times more memory than bytes on the wire.
  constexpr std::size_t kMessageFactor = 6;
  const std::size_t bytes = response.ByteSizeLong();
  if (kMessageFactor * bytes <= memory.units()) return;
  const std::size_t missing = kMessageFactor * bytes - memory.units();
  if (bytes <= ServerSession::kUngatedReplyBytesMax) return memory.overdraw(missing);
  const auto grown = memory.grow(missing);
  if (grown) return;
  response = {};
  response.mutable_failure()->set_code(static_cast<std::uint32_t>(grown.error().code()));
  response.mutable_failure()->set_message(grown.error().message());
}

}  // namespace

PendingReply::~PendingReply() {
  if (!box_) return;
  wire::Response response;
  response.mutable_failure()->set_code(static_cast<std::uint32_t>(Errc::kInternal));
  response.mutable_failure()->set_message("the request was dropped without a reply");
  (*this)(std::move(response), {});
}

void PendingReply::operator()(wire::Response response, std::vector<Payload> payload) {
  CHECK(box_ != nullptr);
  const auto box = std::move(box_);
  // Reads have reserved their records.
  if (memory_ && payload.empty() && !response.has_append()) charge_response(response, *memory_);
  box->put({.id = id_,
            .response = std::move(response),
            .payload = std::move(payload),
            .memory = std::move(memory_)});
}

namespace {

// Client names, which appear in logs and `stat`, are truncated to this length.
constexpr std::size_t kClientNameBytesMax = 128;

// True for the requests that can run or wait for minutes, and change nothing. All others end soon
// by themselves, or must be completed.
bool is_cancellable(const wire::Request& request) {
  return is_search(request) || request.read().wait_ms() > 0 || request.has_watch() ||
         request.cluster().has_above_epoch() ||
         (request.has_alerts() && request.alerts().action() == wire::AlertsRequest::BACKTEST);
}

}  // namespace

RpcSession::RpcSession(Shared& shared, const ConnectionInfo& info, MoveOnlyFunction<void()> wake)
    : shared_(shared),
      context_{.connection = info.connection,
               .peer = info.peer,
               .local = info.local,
               .encrypted = info.encrypted,
               .has_token = info.has_token,
               .client = {},
               .login = nullptr,
               .reactor = info.reactor,
               .closed = info.closed},
      provisional_(info.provisional),
      turn_is_over_(info.turn_is_over),
      run_for_(info.run_for),
      replies_(std::make_shared<ReplyBox>(std::move(wake))),
      session_(shared.options, [box = replies_] { box->put({.wakes_only = true}); }) {}

RpcSession::~RpcSession() {
  RpcSession::close();
  if (without_login_) --*without_login_;
}

void RpcSession::close() {
  replies_->close();
  cancel_all();
}

void RpcSession::cancel_all() {
  for (const auto& [id, cancelled] : cancellable_) *cancelled = true;
}

void RpcSession::cancel(const wire::Request& request) {
  const auto found = cancellable_.find(request.cancel().id());
  if (found != cancellable_.end()) *found->second = true;
  wire::Response response;
  response.mutable_cancel();
  PendingReply(replies_, request.id())(std::move(response), {});
}

bool RpcSession::advance() {
  // Handlers that reply immediately need not wake the reactor.
  replies_->hold();
  // The node may have learned the key since.
  if (session_.identity().kind == Identity::Kind::kUnauthenticated && !session_.broken()) {
    session_.set_identity(shared_.handler.identify(context_));
  }
  bool stops_early = false;
  for (std::size_t dispatched = 1; !stops_early; ++dispatched) {
    auto incoming = session_.next_request();
    if (!incoming) break;
    dispatch(std::move(*incoming));
    stops_early = dispatched == kDispatchMax || (turn_is_over_ && turn_is_over_());
  }
  const bool at_bound = !session_.wants_read();
  bool woken = false;
  for (PostedReply& each : replies_->collect()) {
    if (each.wakes_only) {
      woken = true;
    } else {
      reply(std::move(each));
    }
  }
  // Requests that were blocked by a limit were already read, so no further input may trigger them.
  return woken || stops_early || (at_bound && session_.wants_read());
}

bool RpcSession::on_tick(MonotonicTime now) {
  if (session_.handshaken() && !session_.broken()) {
    session_.set_identity(shared_.handler.identify(context_));
    // The reason must be sent.
    if (session_.broken()) replies_->put({.wakes_only = true});
  }
  const auto is_revoked = [this] {
    return context_.login && !context_.has_token && shared_.handler.is_revoked(*context_.login);
  };
  return revocation_.expired(now, is_revoked) || session_.on_tick(now);
}

void RpcSession::reply(PostedReply reply) {
  cancellable_.erase(reply.id);
  if (session_.handshaken()) {
    session_.reply(reply.id, std::move(reply.response), std::move(reply.payload),
                   std::move(reply.memory));
  } else if (reply.response.has_failure()) {
    session_.reject_client(Error(static_cast<Errc>(reply.response.failure().code()),
                                 reply.response.failure().message()));
  } else {
    const auto jwt = std::exchange(context_.jwt, nullptr);
    if (jwt && jwt->login) context_.login = jwt->login;
    session_.set_identity(shared_.handler.identify(context_));
    if (!session_.broken()) session_.accept_client();
  }
}

void RpcSession::greet(const wire::HelloRequest& hello, std::uint64_t id) {
  context_.client = hello.client_name().substr(0, kClientNameBytesMax);
  context_.acts_for_others = hello.acts_for_others();
  if (hello.has_login()) {
    context_.login = std::make_shared<const Login>(
        Login{.user = hello.login().user(), .key = hash_key(hello.login().key())});
    if (!hello.login().jwt().empty()) {
      context_.jwt = std::make_shared<PresentedJwt>(PresentedJwt{.token = hello.login().jwt()});
    }
  }
  const bool internal = context_.acts_for_others || context_.client == kInternalClientName;
  if (!context_.login && !context_.has_token && !internal) {
    without_login_ = shared_.without_login;
    ++*without_login_;
  }
  if (provisional_ && !context_.has_token && context_.login == nullptr) {
    return session_.reject_client(
        Error(Errc::kOverloaded, "connection limit reached on this node; retry later"));
  }
  shared_.handler.greet(context_, PendingReply(replies_, id));
}

void RpcSession::dispatch(ServerSession::Incoming incoming) {
  if (incoming.request.has_hello()) return greet(incoming.request.hello(), incoming.request.id());
  shared_.requests.fetch_add(1, std::memory_order_relaxed);
  const std::uint64_t id = incoming.request.id();
  if (incoming.request.has_cancel()) return cancel(incoming.request);
  std::shared_ptr<std::atomic<bool>> cancelled;
  if (is_cancellable(incoming.request)) {
    cancelled = cancellable_[id] = std::make_shared<std::atomic<bool>>(false);
  }
  const bool is_shared = run_for_ && session_.identity().kind == Identity::Kind::kInternal;
  const std::string account = is_shared ? account_of(incoming.request) : std::string();
  if (!is_client_account(account)) return handle(std::move(incoming), std::move(cancelled));
  // The connection is read on while this request waits, so that those of other users overtake it.
  // Its grant bounds how many can wait.
  run_for_(account,
           [this, incoming = std::move(incoming), cancelled = std::move(cancelled)]() mutable {
             handle(std::move(incoming), std::move(cancelled));
           });
}

void RpcSession::handle(ServerSession::Incoming incoming,
                        std::shared_ptr<const std::atomic<bool>> cancelled) {
  const std::uint64_t id = incoming.request.id();
  context_.cancelled = std::move(cancelled);
  context_.memory = incoming.memory;
  shared_.handler.handle(context_, std::move(incoming.request), std::move(incoming.payload),
                         PendingReply(replies_, id, std::move(incoming.memory)));
  context_.memory = nullptr;
}

}  // namespace lignum::net
