#pragma once

// Accepts TCP connections for a server, enforces the connection limits, and distributes the
// connections over the reactors. Each connection gets a Session, the object that implements its
// protocol.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "net/wire/login_slots.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace boost::asio {
class io_context;  // NOLINT(readability-identifier-naming): Asio's
}

namespace lignum::net {

// Counts connections, in total and per address, and enforces their limits. Shared by the acceptor,
// which calls admit(), and the reactors, which call the other methods. Thread-safe.
//
// Connections above a limit are admitted provisionally, so that anonymous clients cannot lock out
// nodes or users: such a connection may stay if it logs in, or proves that it has the cluster token
// (the shared secret that grants full access). Until then it holds a login slot, one of a fixed
// number of places for unauthenticated connections.
class ConnectionLimiter {
 public:
  struct Caps {
    std::size_t connections_max = 0;
    // Does not apply to local connections.
    std::size_t connections_per_address_max = 0;
  };
  enum class Admission : std::uint8_t { kAdmitted, kProvisional };

  explicit ConnectionLimiter(Caps caps) : caps_(caps) {}

  // Counts a connection. `local`: it comes from this machine.
  [[nodiscard]] Admission admit(const std::string& address, bool local) EXCLUDES(mutex_);
  // Removes a connection. `admission` is the result of admit().
  void leave(const std::string& address, Admission admission) EXCLUDES(mutex_);
  // Waits until there are no connections. Returns false if the deadline passes first.
  [[nodiscard]] bool wait_empty(std::chrono::milliseconds deadline) EXCLUDES(mutex_);

 private:
  const Caps caps_;
  Mutex mutex_;
  ConditionVariable empty_;
  std::size_t total_ GUARDED_BY(mutex_) = 0;
  std::map<std::string, std::size_t> per_address_ GUARDED_BY(mutex_);
  // The number of provisional connections in total_.
  std::size_t provisional_count_ GUARDED_BY(mutex_) = 0;
};

struct ListenerOptions {
  std::string host = "127.0.0.1";
  std::uint16_t port = 0;  // 0: any free port
  std::size_t connections_max = 10'000;
  std::size_t connections_per_address_max = 5'000;
  // How often sessions check their deadlines.
  std::chrono::milliseconds tick{1'000};
  // Reports to the operator why connections cannot be accepted. Called on the first reactor,
  // immediately and then every Listener::kReportEvery while the condition lasts.
  CopyableFunction<void(const std::string&)> report = [](const std::string&) {};
  // The login slots for connections that are provisional or have to log in.
  LoginSlots logins{};
  // True if clients have to log in. Called on any reactor.
  CopyableFunction<bool()> requires_login = [] { return false; };
  // A second address, for clients behind a load balancer or a port mapping. Its connections count
  // toward the same limits. An empty host means none.
  std::string external_host{};
  std::uint16_t external_port = 0;
  // For a protocol without replies: drain() closes the sending half of each connection, which is
  // the only way to make the peer stop while its last bytes can still be read.
  bool one_way = false;
};

// Listens on one or two addresses and creates a Session for each connection.
//
// Owned by the server of a protocol. Connections are distributed over the reactors, and each stays
// on its reactor. start(), drain() and stop() are called by one thread.
class Listener {
 public:
  static constexpr std::chrono::seconds kReportEvery{10};

  // `reactors` (EventLoopPool::contexts()) must not be empty, and must outlive the listener and its
  // connections. `make_session` is called on the connection's reactor.
  Listener(ListenerOptions options, const std::vector<boost::asio::io_context*>& reactors,
           SessionFactory make_session);
  // Calls stop().
  ~Listener();
  Listener(const Listener&) = delete;
  Listener& operator=(const Listener&) = delete;

  // Checks whether start() would succeed, by listening for a moment. Errors as start().
  [[nodiscard]] static Result<void> try_address(const std::string& host, std::uint16_t port);

  // Binds the address. Afterwards port() is known, but clients cannot connect yet. kUnavailable
  // names the address and the problem.
  Result<void> bind();
  // Accepts connections. Calls bind() first if necessary.
  Result<void> start();
  // The port; valid after bind().
  [[nodiscard]] std::uint16_t port() const;

  // Stops accepting connections and tells the existing sessions to finish their outstanding work.
  // Returns immediately.
  void drain();
  // Closes all connections and returns at once. The reactors must continue to run until the sockets
  // are closed.
  void stop();
  // Waits until the last connection is closed, after drain() or stop(). Returns false if the
  // deadline passes first. Must not be called on a reactor.
  [[nodiscard]] bool wait_closed(std::chrono::milliseconds deadline);

  [[nodiscard]] const ConnectionCounters& counters() const;

 private:
  class Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace lignum::net
