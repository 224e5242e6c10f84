#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "net/tls/tls_server.h"
#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/gate.h"

namespace lignum::server::http {

struct HttpDoorOptions {
  std::string host = "127.0.0.1";
  std::uint16_t port = 7402;  // 0: any free one
  std::size_t connections_max = 4096;
  // Requests that are served at the same time. Further ones are refused with 429.
  std::size_t requests_max = 256;
  // Bytes of all request bodies together.
  std::size_t bodies_bytes_max = std::size_t{256} << 20;
  // For HTTPS on the same port; outlives the door. Null: none.
  const net::TlsServer* tls = nullptr;
  // Clients may also come without encryption.
  bool plain_text = true;
};

// Listens for HTTP/1.1, encrypted or not, and passes each request to a handler on a thread of its
// own.
//
// Owned by App. One thread reads the requests of all connections, so idle ones cost a few hundred
// bytes. Large, slow and silent requests are bounded in size, number and time. Requests that a web
// page of another site sends are refused, because any page can reach the local machine.
class HttpDoor {
 public:
  static constexpr std::size_t kHeaderBytesMax = std::size_t{64} << 10;
  static constexpr std::size_t kBodyBytesMax = std::size_t{64} << 20;

  // Decides from the head of a request whether its body is read, and the request served. Called on
  // the door's thread with Rules::kKnown; if it refuses, again on a worker thread with kNewest.
  using Admit = std::function<Result<void>(Exchange&, Rules)>;
  // Called on a worker thread; may block. It must reply.
  using Handler = std::function<void(Exchange&)>;

  HttpDoor(HttpDoorOptions options, Admit admit, Handler handler);
  // Calls stop().
  ~HttpDoor();
  HttpDoor(const HttpDoor&) = delete;
  HttpDoor& operator=(const HttpDoor&) = delete;

  // kUnavailable names the address and the problem.
  [[nodiscard]] Result<void> start();
  // The port; valid after start().
  [[nodiscard]] std::uint16_t port() const;
  // Lets requests end soon.
  void begin_stop();
  // The same, and waits for that.
  void stop();
  [[nodiscard]] std::size_t connections() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server::http
