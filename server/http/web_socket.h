#pragma once

// WebSocket support (RFC 6455) for Loki's live tail.

#include <memory>
#include <string_view>

#include "raft/base/error.h"
#include "server/http/exchange.h"

namespace lignum::server::http {

// The server side of a WebSocket that sends text messages.
//
// Used by one thread, which may block. The connection ends if the client does not read or respond
// for a minute, or if the server stops. Incoming messages are discarded.
class WebSocket {
 public:
  // Upgrades the connection of `exchange`, which must outlive the socket. The connection serves no
  // further HTTP requests. kInvalidArgument if the request is not a WebSocket upgrade.
  [[nodiscard]] static Result<std::unique_ptr<WebSocket>> accept(Exchange& exchange);
  ~WebSocket();
  WebSocket(const WebSocket&) = delete;
  WebSocket& operator=(const WebSocket&) = delete;

  // Blocks until the message is sent. Returns false if the client has disconnected.
  bool send(std::string_view text);
  // Also replies to the client's pings, so call it several times per second.
  [[nodiscard]] bool is_open();
  // Closes the connection with a reason, truncated to about 100 bytes.
  void close(std::string_view why);

 private:
  class Impl;
  explicit WebSocket(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server::http
