#pragma once

// The TCP server for Lignum's native protocol. Other nodes and Kafka clients can use the same port.
// Each connection gets a session, the object that implements its protocol, and runs on one reactor.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "net/rpc/listener.h"
#include "net/tls/tls_server.h"
#include "net/wire/rpc_session.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace boost::asio {
class io_context;  // NOLINT(readability-identifier-naming): Asio's
}

namespace lignum::net {

struct RpcServerOptions {
  std::string host = "127.0.0.1";
  std::uint16_t port = 7400;  // 0: any free port
  // The limits and deadlines of each native client's connection.
  ServerSession::Options session;
  std::size_t connections_max = 10'000;
  std::size_t connections_per_address_max = 5'000;
  // Creates the sessions of other nodes. Empty: nodes are served like clients.
  SessionFactory for_nodes;
  // Creates the sessions of Kafka clients, which share limits and memory with the others. Needs
  // `for_nodes`. Empty: they are refused like any unknown protocol.
  CopyableFunction<std::unique_ptr<Session>(std::shared_ptr<RpcSession::Shared>,
                                            const ConnectionInfo&, MoveOnlyFunction<void()> wake)>
      for_kafka;
  // Enables TLS connections as well. Null: plaintext only.
  std::shared_ptr<const TlsServer> tls;
  // Receives a message for the operator while connections cannot be accepted.
  CopyableFunction<void(const std::string&)> report = [](const std::string&) {};
  // Returns true if clients have to log in. Called on any reactor.
  CopyableFunction<bool()> requires_login = [] { return false; };
  // A second address that serves only Kafka clients. Needs `for_kafka`. An empty host means none.
  std::string external_host{};
  std::uint16_t external_port = 0;
};

// The server of Lignum's protocol on one address: a Listener whose sessions pass requests to a
// handler.
//
// Owned by App, the top-level object of a node. The methods are those of Listener. The number of
// connections is limited, in total and for each address; ServerSession limits their memory and
// time. While draining, new requests get kShuttingDown, and connections without outstanding
// requests are closed.
class RpcServer {
 public:
  // `reactors` (EventLoopPool::contexts()) must not be empty. The pool and the handler must outlive
  // the server and its connections. Replies may outlive all of them.
  RpcServer(const RpcServerOptions& options, const std::vector<boost::asio::io_context*>& reactors,
            RequestHandler& handler);

  // bind() reserves the port, and start() begins to accept connections. drain() stops accepting and
  // lets outstanding requests finish; stop() closes all connections. wait_closed() returns false if
  // a connection is still open at the deadline.
  Result<void> bind() { return listener_.bind(); }
  Result<void> start() { return listener_.start(); }
  [[nodiscard]] std::uint16_t port() const { return listener_.port(); }
  void drain() { listener_.drain(); }
  void stop() { listener_.stop(); }
  [[nodiscard]] bool wait_closed(std::chrono::milliseconds deadline) {
    return listener_.wait_closed(deadline);
  }

  [[nodiscard]] const ConnectionCounters& counters() const { return listener_.counters(); }
  // Number of requests since the start.
  [[nodiscard]] std::uint64_t requests() const { return shared_->requests.load(); }
  // Number of open connections of clients without a login.
  [[nodiscard]] std::uint32_t without_login() const { return shared_->without_login->load(); }

 private:
  const std::shared_ptr<RpcSession::Shared> shared_;
  Listener listener_;
};

}  // namespace lignum::net
