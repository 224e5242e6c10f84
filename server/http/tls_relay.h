#pragma once

#include <boost/asio/awaitable.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/beast/core/tcp_stream.hpp>
#include <chrono>
#include <cstddef>
#include <memory>
#include <vector>

#include "net/tls/tls_engine.h"

namespace lignum::server::http {

// The encrypted part of an HTTPS connection.
//
//     client <--TLS--> outside [relay] inside <--plain text--> HttpDoor
//
// `inside` is one end of a socket pair. So whoever serves a request uses a plain socket, and may
// block on it, whatever the client speaks.
//
// Kept alive by its own pending operations; used on the thread of the sockets. An idle connection
// has no buffers.
class TlsRelay {
 public:
  using Socket = boost::asio::ip::tcp::socket;

  // The engine may have received the first bytes already.
  TlsRelay(Socket outside, Socket inside, std::unique_ptr<net::TlsEngine> engine)
      : outside_(std::move(outside)), inside_(std::move(inside)), engine_(std::move(engine)) {}

  // Serves the connection until one of its ends closes it.
  static boost::asio::awaitable<void> run(std::shared_ptr<TlsRelay> self);

 private:
  // A client that has not shaken hands by then is dropped, and one that takes nothing for so long.
  static constexpr std::chrono::seconds kHandshakeMax{5};
  static constexpr std::chrono::seconds kStallMax{60};
  // A connection that is closed with unread bytes may lose the reply.
  static constexpr std::chrono::seconds kLinger{1};

  // From the client to the door.
  static boost::asio::awaitable<void> decrypt(std::shared_ptr<TlsRelay> self);
  // From the door to the client.
  boost::asio::awaitable<void> encrypt();
  boost::asio::awaitable<bool> shake_hands();
  // Return false if the connection is lost.
  boost::asio::awaitable<bool> receive();
  boost::asio::awaitable<bool> flush();

  boost::beast::tcp_stream outside_;
  Socket inside_;
  const std::unique_ptr<net::TlsEngine> engine_;
  // Being written.
  std::vector<std::byte> sealed_;
};

}  // namespace lignum::server::http
