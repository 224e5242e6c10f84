#include "net/rpc/listener.h"

#include <fmt/format.h>
#include <boost/asio/ip/address.hpp>
#include <boost/asio/ip/address_v6.hpp>

#include <algorithm>
#include <atomic>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/error.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/system/errc.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/rpc/connection.h"
#include "net/wire/login_slots.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"

namespace lignum::net {

ConnectionLimiter::Admission ConnectionLimiter::admit(const std::string& address, bool local) {
  const MutexLock lock(mutex_);
  std::size_t& same_address = per_address_[address];
  const bool fits = total_ - provisional_count_ < caps_.connections_max &&
                    (local || same_address < caps_.connections_per_address_max);
  ++total_;
  ++same_address;
  if (!fits) ++provisional_count_;
  return fits ? Admission::kAdmitted : Admission::kProvisional;
}

void ConnectionLimiter::leave(const std::string& address, Admission admission) {
  const MutexLock lock(mutex_);
  if (admission == Admission::kProvisional) --provisional_count_;
  const auto found = per_address_.find(address);
  CHECK(found != per_address_.end() && total_ > 0);
  if (--found->second == 0) per_address_.erase(found);
  if (--total_ == 0) empty_.notify_all();
}

bool ConnectionLimiter::wait_empty(std::chrono::milliseconds deadline) {
  const auto end = std::chrono::steady_clock::now() + deadline;
  const MutexLock lock(mutex_);
  while (total_ > 0) {
    if (!empty_.wait_until(mutex_, end)) return total_ == 0;
  }
  return true;
}

namespace {

// The connections of one listener on one reactor.
//
// Owned by Listener and by its own posted tasks. One timer serves all connections: at each tick
// every session checks its deadlines. Without connections the timer stops. All methods except the
// constructor are called on the reactor.
class ListenerReactor : public std::enable_shared_from_this<ListenerReactor> {
 public:
  // Shared by all reactors of a listener, and outlives them.
  struct Shared {
    Shared(SessionFactory sessions, const ListenerOptions& options)
        : make_session(std::move(sessions)),
          limiter({.connections_max = options.connections_max,
                   .connections_per_address_max = options.connections_per_address_max}),
          tick(options.tick),
          logins(options.logins),
          requires_login(options.requires_login),
          one_way(options.one_way) {}

    const SessionFactory make_session;
    ConnectionLimiter limiter;
    ConnectionCounters counters;
    const std::chrono::milliseconds tick;
    const LoginSlots logins;
    const CopyableFunction<bool()> requires_login;
    const bool one_way;
  };

  ListenerReactor(boost::asio::io_context& context, std::shared_ptr<Shared> shared)
      : context_(context), shared_(std::move(shared)), timer_(context) {}

  [[nodiscard]] boost::asio::io_context& context() { return context_; }

  // Adds a connection that the limiter has admitted. Calls the limiter's leave() when it is closed.
  void add(boost::asio::ip::tcp::socket socket, ConnectionInfo info, std::string address);
  void drain();
  void close();

 private:
  struct Entry {
    std::shared_ptr<Connection> connection;
    std::string address;
    ConnectionLimiter::Admission admission;
  };

  static boost::asio::awaitable<void> run_ticking(std::shared_ptr<ListenerReactor> self);
  void forget(std::uint64_t id);

  boost::asio::io_context& context_;
  const std::shared_ptr<Shared> shared_;
  boost::asio::steady_timer timer_;
  bool ticking_ = false;
  bool closed_ = false;
  bool draining_ = false;
  std::map<std::uint64_t, Entry> connections_;
};

namespace asio = boost::asio;

MonotonicTime read_clock() {
  const auto now = std::chrono::steady_clock::now().time_since_epoch();
  return MonotonicTime(std::chrono::duration_cast<Duration>(now));
}

void ListenerReactor::add(asio::ip::tcp::socket socket, ConnectionInfo info, std::string address) {
  using Admission = ConnectionLimiter::Admission;
  const Admission admission = info.provisional ? Admission::kProvisional : Admission::kAdmitted;
  if (closed_) {
    shared_->limiter.leave(address, admission);
    return;
  }
  const std::uint64_t id = info.connection;
  // Posted, because a connection may close during an iteration over all connections.
  auto forget = [weak = weak_from_this(), id] {
    const auto self = weak.lock();
    if (!self) return;
    asio::post(self->context_, [self, id] { self->forget(id); });
  };
  auto connection =
      std::make_shared<Connection>(std::move(socket), std::move(info), shared_->make_session,
                                   shared_->counters, std::move(forget));
  connections_.emplace(
      id, Entry{.connection = connection, .address = std::move(address), .admission = admission});
  shared_->counters.connections_open.fetch_add(1);
  connection->start();
  connection->on_tick(read_clock(), shared_->logins, shared_->requires_login());
  if (draining_) connection->drain();
  if (!std::exchange(ticking_, true)) {
    asio::co_spawn(context_, run_ticking(shared_from_this()),
                   [](const std::exception_ptr& thrown) { CHECK(thrown == nullptr); });
  }
}

void ListenerReactor::forget(std::uint64_t id) {
  const auto found = connections_.find(id);
  CHECK(found != connections_.end());
  const std::string address = std::move(found->second.address);
  const ConnectionLimiter::Admission admission = found->second.admission;
  connections_.erase(found);
  shared_->counters.connections_open.fetch_sub(1);
  if (connections_.empty()) timer_.cancel();
  // This comes last, because the thread that waits for it may then stop the reactors.
  shared_->limiter.leave(address, admission);
}

void ListenerReactor::drain() {
  draining_ = true;
  for (const auto& [id, entry] : connections_) {
    entry.connection->drain();
    if (shared_->one_way) entry.connection->end_output();
  }
}

void ListenerReactor::close() {
  closed_ = true;
  for (const auto& [id, entry] : connections_) entry.connection->close();
}

asio::awaitable<void> ListenerReactor::run_ticking(std::shared_ptr<ListenerReactor> self) {
  while (!self->connections_.empty()) {
    self->timer_.expires_after(self->shared_->tick);
    co_await self->timer_.async_wait(asio::as_tuple(asio::use_awaitable));
    const MonotonicTime now = read_clock();
    // After stop(), the owner of the function may be gone.
    const bool requires_login =
        !self->closed_ && !self->connections_.empty() && self->shared_->requires_login();
    for (const auto& [id, entry] : self->connections_) {
      entry.connection->on_tick(now, self->shared_->logins, requires_login);
    }
  }
  self->ticking_ = false;
}

}  // namespace

namespace asio = boost::asio;
using asio::ip::tcp;
using boost::system::error_code;

namespace {

constexpr auto kAwaitTuple = asio::as_tuple(asio::use_awaitable);
// How long accepting pauses when the process runs out of file descriptors.
constexpr std::chrono::milliseconds kAcceptPause{100};

// One address of a listener.
struct ListeningSocket {
  ListeningSocket(asio::io_context& context, std::string name, std::uint16_t number)
      : host(std::move(name)), port(number), acceptor(context), pause(context) {}

  std::string host;
  std::uint16_t port;
  bool external = false;
  tcp::acceptor acceptor;
  asio::steady_timer pause;
};

// Advice for the operator of a node that cannot listen on the address of `flag`.
std::string next_step(const error_code& error, std::string_view flag) {
  if (error == asio::error::address_in_use) {
    return fmt::format("; stop the process that uses this address, or choose another with {}",
                       flag);
  }
  if (error == boost::system::errc::address_not_available) {
    return fmt::format("; choose an address of this machine with {}", flag);
  }
  return "";
}

std::unexpected<Error> cannot_listen(const ListeningSocket& socket, const error_code& error) {
  const std::string_view flag = socket.external ? "--kafka-external-listen" : "--listen";
  return fail(Errc::kUnavailable,
              fmt::format("cannot listen on {}:{}: {}{}", socket.host, socket.port, error.message(),
                          next_step(error, flag)));
}

Result<void> bind_to(ListeningSocket& socket) {
  const auto refuse = [&](const error_code& error) { return cannot_listen(socket, error); };
  tcp::acceptor& acceptor = socket.acceptor;
  error_code error;
  tcp::resolver resolver(acceptor.get_executor());
  const auto found =
      resolver.resolve(socket.host, std::to_string(socket.port), tcp::resolver::passive, error);
  if (error) return refuse(error);
  const tcp::endpoint endpoint = found.begin()->endpoint();
  acceptor.open(endpoint.protocol(), error);
  if (error) return refuse(error);
  // Lets a restarted node bind its port despite old connections in TIME_WAIT.
  acceptor.set_option(tcp::acceptor::reuse_address(true), error);
  if (error) return refuse(error);
  acceptor.bind(endpoint, error);
  if (error) return refuse(error);
  socket.port = acceptor.local_endpoint(error).port();
  return {};
}

Result<void> listen_on(ListeningSocket& socket) {
  error_code error;
  socket.acceptor.listen(tcp::acceptor::max_listen_connections, error);
  if (error) return cannot_listen(socket, error);
  return {};
}

}  // namespace

// Outlives its Listener while any of its asynchronous operations is pending.
class Listener::Impl : public std::enable_shared_from_this<Listener::Impl> {
 public:
  Impl(ListenerOptions options, const std::vector<asio::io_context*>& reactors,
       SessionFactory make_session)
      : shared_(std::make_shared<ListenerReactor::Shared>(std::move(make_session), options)),
        report_(std::move(options.report)) {
    sockets_.emplace_back(*reactors.front(), options.host, options.port);
    if (!options.external_host.empty()) {
      sockets_.emplace_back(*reactors.front(), options.external_host, options.external_port)
          .external = true;
    }
    for (asio::io_context* reactor : reactors) {
      reactors_.push_back(std::make_shared<ListenerReactor>(*reactor, shared_));
    }
  }

  Result<void> bind() {
    for (ListeningSocket& socket : sockets_) {
      if (!socket.acceptor.is_open()) TRY(bind_to(socket));
    }
    return {};
  }

  Result<void> start() {
    TRY(bind());
    for (ListeningSocket& socket : sockets_) TRY(listen_on(socket));
    for (ListeningSocket& socket : sockets_) {
      asio::co_spawn(socket.acceptor.get_executor(), run_accepting(shared_from_this(), &socket),
                     [](const std::exception_ptr& thrown) { CHECK(thrown == nullptr); });
    }
    return {};
  }

  [[nodiscard]] std::uint16_t port() const { return sockets_.front().port; }
  [[nodiscard]] const ConnectionCounters& counters() const { return shared_->counters; }

  void drain() {
    stop_accepting();
    for_each_reactor([](ListenerReactor& reactor) { reactor.drain(); });
  }

  void stop() {
    stop_accepting();
    for_each_reactor([](ListenerReactor& reactor) { reactor.close(); });
  }

  bool wait_closed(std::chrono::milliseconds deadline) {
    return shared_->limiter.wait_empty(deadline);
  }

 private:
  static asio::awaitable<void> run_accepting(std::shared_ptr<Impl> self, ListeningSocket* from) {
    std::size_t next = 0;
    while (!self->stopped_.load()) {
      const std::shared_ptr<ListenerReactor> reactor =
          self->reactors_[next++ % self->reactors_.size()];
      auto [error, socket] = co_await from->acceptor.async_accept(reactor->context(), kAwaitTuple);
      if (self->stopped_.load()) break;
      if (!error) {
        self->admit(std::move(socket), reactor, from->external);
      } else if (error != asio::error::connection_aborted) {
        // Out of descriptors or memory: the listening socket would be ready again at once.
        self->report(fmt::format("cannot accept connections, retrying every {} ms: {}",
                                 kAcceptPause.count(), error.message()));
        from->pause.expires_after(kAcceptPause);
        co_await from->pause.async_wait(kAwaitTuple);
      }
    }
  }

  void report(const std::string& error) {
    const auto now = std::chrono::steady_clock::now();
    if (reported_at_ && now - *reported_at_ < kReportEvery) return;
    reported_at_ = now;
    report_(error);
  }

  void admit(tcp::socket socket, const std::shared_ptr<ListenerReactor>& reactor, bool external) {
    error_code error;
    const tcp::endpoint peer = socket.remote_endpoint(error);
    if (error) return;
    // A remote peer cannot have an address of this machine, unless a proxy on this machine forwards
    // its connection, as is common for the external address.
    asio::ip::address own = socket.local_endpoint(error).address();
    const bool local = !external && (peer.address().is_loopback() || peer.address() == own);
    if (own.is_v6() && own.to_v6().is_v4_mapped()) {
      own = asio::ip::make_address_v4(asio::ip::v4_mapped, own.to_v6());
    }
    std::string address = peer.address().to_string();
    const bool provisional =
        shared_->limiter.admit(address, local) == ConnectionLimiter::Admission::kProvisional;
    if (provisional) {
      shared_->counters.connections_refused.fetch_add(1);
      report("connection limit reached, refusing connections (see limits.connections_per_user)");
    }
    shared_->counters.connections_accepted.fetch_add(1);
    const auto number =
        static_cast<std::size_t>(std::ranges::find(reactors_, reactor) - reactors_.begin());
    ConnectionInfo info{.connection = ++last_connection_,
                        .peer = fmt::format("{}:{}", address, peer.port()),
                        .reached_at = own.to_string(),
                        .local = local,
                        .provisional = provisional,
                        .external = external,
                        .reactor = number,
                        .closed = {}};
    asio::post(reactor->context(), [reactor, moved = std::move(socket), about = std::move(info),
                                    from = std::move(address)]() mutable {
      reactor->add(std::move(moved), std::move(about), std::move(from));
    });
  }

  void stop_accepting() {
    if (stopped_.exchange(true)) return;
    asio::post(reactors_.front()->context(), [self = shared_from_this()] {
      error_code ignored;
      for (ListeningSocket& socket : self->sockets_) {
        socket.acceptor.close(ignored);
        socket.pause.cancel();
      }
    });
  }

  template <class Use>
  void for_each_reactor(Use use) {
    // Posted through the acceptor's reactor, so that it runs after all admitted connections were
    // added.
    asio::post(reactors_.front()->context(), [self = shared_from_this(), use] {
      for (const auto& reactor : self->reactors_) {
        asio::post(reactor->context(), [reactor, use] { use(*reactor); });
      }
    });
  }

  const std::shared_ptr<ListenerReactor::Shared> shared_;
  std::vector<std::shared_ptr<ListenerReactor>> reactors_;
  const CopyableFunction<void(const std::string&)> report_;
  // This and the following members are used on the first reactor.
  std::vector<ListeningSocket> sockets_;
  std::uint64_t last_connection_ = 0;
  std::optional<std::chrono::steady_clock::time_point> reported_at_;
  std::atomic<bool> stopped_{false};
};

Listener::Listener(ListenerOptions options, const std::vector<asio::io_context*>& reactors,
                   SessionFactory make_session)
    : impl_(std::make_shared<Impl>(std::move(options), reactors, std::move(make_session))) {}

// NOLINTNEXTLINE(bugprone-exception-escape): only for want of memory, which ends the process.
Listener::~Listener() { impl_->stop(); }

Result<void> Listener::try_address(const std::string& host, std::uint16_t port) {
  asio::io_context context;
  ListeningSocket socket(context, host, port);
  TRY(bind_to(socket));
  return listen_on(socket);
}

Result<void> Listener::bind() { return impl_->bind(); }
Result<void> Listener::start() { return impl_->start(); }
std::uint16_t Listener::port() const { return impl_->port(); }
void Listener::drain() { impl_->drain(); }
void Listener::stop() { impl_->stop(); }
bool Listener::wait_closed(std::chrono::milliseconds deadline) {
  return impl_->wait_closed(deadline);
}
const ConnectionCounters& Listener::counters() const { return impl_->counters(); }

}  // namespace lignum::net
