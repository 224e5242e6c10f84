#include "server/peer/peer_link.h"

#include <fmt/format.h>
#include <netinet/tcp.h>

#include <algorithm>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/async_result.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/connect.hpp>
#include <boost/asio/detail/socket_option.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <exception>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/name_lookup.h"
#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/rpc/connection.h"
#include "net/rpc/reactor_queue.h"
#include "net/wire/login_slots.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/peer/outbound_session.h"

namespace lignum::server {

namespace asio = boost::asio;
using asio::ip::tcp;
using boost::system::error_code;

namespace {

constexpr auto kAwait = asio::as_tuple(asio::use_awaitable);
// Limit for unsent bytes in the kernel, which delay a heartbeat queued after them.
constexpr int kUnsentMax = 1 << 20;
constexpr std::chrono::milliseconds kLinkTick{1000};

using UserTimeout = asio::detail::socket_option::integer<IPPROTO_TCP, TCP_USER_TIMEOUT>;
using UnsentLimit = asio::detail::socket_option::integer<IPPROTO_TCP, TCP_NOTSENT_LOWAT>;

MonotonicTime read_clock() {
  return MonotonicTime(
      std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now().time_since_epoch()));
}

}  // namespace

PeerLink::PeerLink(const Deps& deps, NodeId to) : deps_(deps), to_(to), timer_(deps.reactor) {}

void PeerLink::send(const net::PeerMessage& message) {
  if (closed_) return;
  if (!queue_.push(message)) return deps_.lost(to_);
  wake_up();
}

void PeerLink::greet() {
  if (established_) return send(deps_.gossip(to_));
  greetings_ = kGreetingsMax;
  wake_up();
}

void PeerLink::wake_up() {
  if (closed_) return;
  if (wake_) wake_();
  if (std::exchange(running_, true)) return;
  asio::co_spawn(deps_.reactor, run(shared_from_this()),
                 [](const std::exception_ptr& thrown) { CHECK(thrown == nullptr); });
}

void PeerLink::close() {
  closed_ = true;
  timer_.cancel();
  if (connection_) connection_->close();
}

void PeerLink::report_once(const std::string& problem) {
  if (reported_.insert(problem).second) deps_.report(problem);
}

void PeerLink::report_contact(const std::string& address) {
  if (std::exchange(reported_, {}).empty()) return;
  deps_.report(fmt::format("node {} can be reached at {}", to_.value(), address));
}

void PeerLink::on_refusal(const std::string& address, const Error& why) {
  refused_ = true;
  if (why.code() == Errc::kCorrupt) return deps_.outdated(why);
  // The next attempt encrypts.
  const bool wants_proof =
      plain_ && (why.code() == Errc::kUnauthenticated || why.code() == Errc::kPermissionDenied);
  if (wants_proof && !std::exchange(wants_proof_, true)) return;
  const char* text = "node {} at {} refuses this node: {}";
  if (why.code() == Errc::kNotFound) {
    // A different member replied. It now knows this node and will send it the other addresses.
    deps_.answered(address);
    const std::vector<std::string> places = deps_.addresses_of(to_);
    if (places.empty() || places.front() != address) return;
    text = "node {} cannot be reached at {}: {}";
  }
  report_once(fmt::format(fmt::runtime(text), to_.value(), address, why.message()));
}

Result<net::SessionFactory> PeerLink::protect(const tcp::socket& socket, const std::string& address,
                                              net::SessionFactory plain) {
  if (!deps_.protection) return plain;
  error_code error;
  const bool loopback = socket.remote_endpoint(error).address().is_loopback();
  TRY_ASSIGN(tls, deps_.protection({.node = to_,
                                    .loopback = !error && loopback,
                                    .wants_proof = wants_proof_,
                                    .had_other_key = std::exchange(had_other_key_, false)}));
  plain_ = tls == nullptr;
  if (plain_) return plain;
  return tls->sessions(std::move(plain), [self = shared_from_this(), address](const Error& why) {
    self->had_other_key_ = why.code() == Errc::kPermissionDenied;
    if (!self->had_other_key_) return self->on_unprotected(address, why);
    self->on_unprotected(address,
                         Error(why.code(),
                               "the node has a different token or has created its own cluster; "
                               "compare the 'token' files in both data directories"));
  });
}

void PeerLink::on_unprotected(const std::string& address, const Error& why) {
  refused_ = true;
  report_once(
      fmt::format("node {} cannot be reached at {}: {}", to_.value(), address, why.message()));
}

// Keeps dialing while there is something to send, and once more after a connection has ended.
asio::awaitable<void> PeerLink::run(std::shared_ptr<PeerLink> self) {
  std::chrono::milliseconds pause{0};
  while (!self->closed_ &&
         (self->greetings_ > 0 || !self->disconnected_address_.empty() || !self->queue_.empty())) {
    self->timer_.expires_after(pause);
    co_await self->timer_.async_wait(kAwait);
    const std::vector<std::string> places = self->deps_.addresses_of(self->to_);
    const std::string address = places.empty() ? "" : places[self->failures_ % places.size()];
    const End end = address.empty() ? End::kUnreachable : co_await run_connection(self, address);
    // A killed process may briefly keep accepting connections. Redial quickly, so that the groups
    // learn immediately when it is gone.
    const bool ending = end == End::kSilent && address == self->disconnected_address_;
    if (end == End::kEstablished) {
      pause = std::chrono::milliseconds(0);
      self->disconnected_address_ = address;
    } else {
      pause = std::clamp(2 * pause, ending ? kPauseEnding : kPauseMin, kPauseMax);
      self->greetings_ = std::max(self->greetings_ - 1, 0);
      if (!ending) {
        ++self->failures_;
        self->disconnected_address_.clear();
      }
    }
    // Raft retransmits the dropped messages.
    self->queue_ = PeerQueue();
    if (!self->closed_) self->deps_.lost(self->to_);
  }
  self->running_ = false;
}

asio::awaitable<std::optional<tcp::socket>> PeerLink::dial(std::shared_ptr<PeerLink> self,
                                                           std::string address) {
  const std::size_t colon = address.rfind(':');
  std::string host = address.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  const auto resolve = [&](auto handler) {
    net::look_up_name(self->deps_.reactor.get_executor(), host, address.substr(colon + 1),
                      std::move(handler));
  };
  auto [error, endpoints] =
      co_await asio::async_initiate<decltype(kAwait), net::NameLookupDone>(resolve, kAwait);
  tcp::socket socket(self->deps_.reactor);
  if (!error) {
    // A dead machine does not respond at all, and the kernel would keep trying for minutes.
    const auto dialing = std::make_shared<bool>(true);
    self->timer_.expires_after(kSilenceMax);
    self->timer_.async_wait([&socket, dialing](const error_code& /*cancelled*/) {
      error_code ignored;
      if (*dialing) socket.close(ignored);
    });
    const auto [refused, endpoint] = co_await asio::async_connect(socket, endpoints, kAwait);
    *dialing = false;
    self->timer_.cancel();
    error = refused;
  }
  self->reset_ = error == asio::error::connection_reset;
  if (!error) co_return socket;
  const bool ended =
      error == asio::error::connection_refused && address == self->disconnected_address_;
  if (ended) self->deps_.gone(self->to_);
  self->report_once(fmt::format("node {} cannot be reached at {}: {}", self->to_.value(), address,
                                error.message()));
  co_return std::nullopt;
}

asio::awaitable<PeerLink::End> PeerLink::run_connection(std::shared_ptr<PeerLink> self,
                                                        std::string address) {
  std::optional<tcp::socket> socket = co_await dial(self, address);
  if (!socket || self->closed_) co_return self->reset_ ? End::kSilent : End::kUnreachable;
  error_code ignored;
  socket->set_option(UserTimeout(static_cast<int>(kSilenceMax.count())), ignored);
  socket->set_option(UnsentLimit(kUnsentMax), ignored);
  self->welcome_ = false;
  self->refused_ = false;
  self->open_ = true;
  const net::SessionFactory plain = [self, address](const net::ConnectionInfo& /*facts*/,
                                                    MoveOnlyFunction<void()> wake) {
    self->wake_ = std::move(wake);
    return std::make_unique<OutboundSession>(
        self->deps_.hello(self->to_), self->queue_,
        OutboundSession::Callbacks{
            .welcome =
                [self, address](const wire::HelloReply& /*reply*/) {
                  self->welcome_ = true;
                  self->report_contact(address);
                  self->deps_.answered(address);
                  self->greetings_ = 0;
                  self->established_ = true;
                  self->send(self->deps_.gossip(self->to_));
                },
            .refused = [self, address](const Error& why) { self->on_refusal(address, why); }});
  };
  const auto make_session = self->protect(*socket, address, plain);
  if (!make_session) {
    self->open_ = false;
    self->on_unprotected(address, make_session.error());
    co_return End::kRefused;
  }
  self->connection_ =
      std::make_shared<net::Connection>(*std::move(socket), net::ConnectionInfo{.peer = address},
                                        *make_session, self->deps_.counters, [self] {
                                          self->open_ = false;
                                          self->timer_.cancel();
                                        });
  self->connection_->start();
  // An encrypted connection has no session yet, and starts its handshake on its own.
  if (self->wake_) self->wake_();
  // An outgoing connection never takes a slot.
  const net::LoginSlots unused;
  while (self->open_) {
    self->connection_->on_tick(read_clock(), unused, /*requires_login=*/false);
    if (!self->open_) break;
    self->timer_.expires_after(kLinkTick);
    co_await self->timer_.async_wait(kAwait);
  }
  self->wake_ = nullptr;
  self->established_ = false;
  if (self->connection_->timed_out()) self->deps_.timed_out(self->to_);
  self->connection_.reset();
  if (self->refused_) co_return End::kRefused;
  if (self->welcome_) co_return End::kEstablished;
  if (!self->closed_ && address != self->disconnected_address_) {
    self->report_once(
        fmt::format("node {} cannot be reached at {}: no response", self->to_.value(), address));
  }
  co_return End::kSilent;
}

Peers::Peers(const Options& options, const std::vector<boost::asio::io_context*>& reactors)
    : reactors_(reactors.size()) {
  for (std::size_t i = 0; i < reactors.size(); ++i) {
    reactors_[i].deps =
        std::make_unique<PeerLink::Deps>(PeerLink::Deps{.reactor = *reactors[i],
                                                        .hello = options.hello,
                                                        .addresses_of = options.addresses_of,
                                                        .answered = options.answered,
                                                        .gossip = options.gossip,
                                                        .lost = options.lost,
                                                        .gone = options.gone,
                                                        .outdated = options.outdated,
                                                        .protection = options.protection,
                                                        .report = options.report,
                                                        .counters = counters_,
                                                        .timed_out = options.timed_out});
    // One report is enough, and the first reactor greets every node.
    if (i != 0) reactors_[i].deps->report = [](const std::string&) {};
  }
}

PeerLink* Peers::link_to(ReactorLinks& reactor, NodeId node) {
  if (reactor.stopped) return nullptr;
  std::shared_ptr<PeerLink>& link = reactor.links[node];
  if (!link) link = std::make_shared<PeerLink>(*reactor.deps, node);
  return link.get();
}

void Peers::send(std::size_t reactor, const net::PeerMessage& message) {
  if (PeerLink* const link = link_to(reactors_.at(reactor), message.to().node)) link->send(message);
}

void Peers::greet(NodeId node) {
  ReactorLinks& first = reactors_.front();
  net::ReactorQueue::of(first.deps->reactor).post([&first, node] {
    if (PeerLink* const link = link_to(first, node)) link->greet();
  });
}

void Peers::stop() {
  for (ReactorLinks& reactor : reactors_) {
    // The groups' last messages are written by tasks of the same queue, and thus before this one.
    net::ReactorQueue::of(reactor.deps->reactor).post([&reactor] {
      reactor.stopped = true;
      for (const auto& [node, link] : reactor.links) link->close();
    });
  }
}

}  // namespace lignum::server
