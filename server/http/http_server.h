#pragma once

// The HTTP/1.1 server: connections, parsing, and the admission of requests to the node's bounded
// resource pools (connections, memory and worker threads). It knows nothing about streams; see
// HttpService.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/tls/tls_server.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/access/caller.h"
#include "server/http/exchange.h"
#include "server/http/request.h"

namespace lignum::server::http {

struct HttpServerOptions {
  std::string host = "127.0.0.1";
  std::uint16_t port = 7402;  // 0 picks a free port
  // Enables HTTPS on the same port, unless null. Must outlive the server.
  const net::TlsServer* tls = nullptr;
  // Whether plaintext connections are accepted too.
  bool plain_text = true;
  // The max-age in the header Strict-Transport-Security, or nullopt to omit it.
  std::optional<std::chrono::milliseconds> hsts = std::nullopt;
  // The setting http_public_url. Pages of its origin may send requests, whatever their Host header.
  std::string public_url{};
  // Connections are refused for this long after start().
  std::chrono::milliseconds listen_delay{0};
  // The number of I/O threads; at least 1.
  std::size_t threads = 1;
};

// Most clients that begin with HTTP/2 are OpenTelemetry exporters, whose default may be gRPC.
inline constexpr std::string_view kHttp2Advice =
    "HTTP/2 and gRPC are not supported; for OpenTelemetry, set "
    "OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf";

// The server's interface to the application. All functions except serve() run on the I/O threads,
// concurrently for different connections, and must not block.
class Application {
 public:
  using Confirmed = MoveOnlyFunction<void(Result<void>)>;

  virtual ~Application() = default;

  // False if unauthenticated clients are served.
  [[nodiscard]] virtual bool requires_login() const = 0;
  // Decides from the request line and headers whether a request is served, and sets its account:
  // the user or client address that is charged for it.
  [[nodiscard]] virtual Result<void> admit(Exchange& exchange) = 0;
  // Called after admit() has refused a request, to refresh access rules that may be stale. If
  // `confirmed` receives no error, the server calls admit() again.
  virtual void confirm(const Exchange& exchange, Error refusal, Confirmed confirmed) = 0;
  // Called when the refusal is final.
  virtual void on_refusal(Exchange& exchange, const Error& refusal) = 0;
  // Called when a client is refused because it has sent the HTTP/2 preface.
  virtual void on_http2(const Caller& /*caller*/) {}
  // Returns the reply if the request needs no worker, such as a health probe.
  [[nodiscard]] virtual std::optional<Reply> serve_inline(Exchange& exchange) = 0;
  // True for a step of a login. Its small body needs no account, and start_login() serves it.
  [[nodiscard]] virtual bool is_login(const Request& /*request*/) const { return false; }
  // Calls `replied` once, on any thread. It must not use `exchange` after it has returned.
  virtual void start_login(Exchange& /*exchange*/, MoveOnlyFunction<void(Reply)> /*replied*/) {}
  // True for a request that follows new records, and so runs until its client disconnects.
  [[nodiscard]] virtual bool follows(const Request& request) const = 0;
  // Runs on a worker thread and may block. It must reply.
  virtual void serve(Exchange& exchange) = 0;
};

// Listens for HTTP/1.1, encrypted or not. Owned by HttpService.
//
// New connections go to the I/O threads in turn, and stay there. That thread takes each request
// through these steps, and blocks for no client and no pool:
//
//     read the head -> admit -> acquire memory -> read the body -> acquire a worker -> serve
//
// Only the last step occupies a thread. Everything that a request holds belongs to its account, so
// slow or greedy clients use up only their own share. Requests that a web page of another site
// sends are refused, because any page can reach the local machine.
class HttpServer {
 public:
  static constexpr std::size_t kHeaderBytesMax = std::size_t{64} << 10;
  static constexpr std::size_t kBodyBytesMax = std::size_t{64} << 20;
  // How long a request may wait for memory and a worker together, before it gets status 429.
  static constexpr std::chrono::seconds kWaitMax{30};

  // `application` must outlive the server.
  HttpServer(HttpServerOptions options, net::Budgets budgets, Application& application);
  // Calls stop().
  ~HttpServer();
  HttpServer(const HttpServer&) = delete;
  HttpServer& operator=(const HttpServer&) = delete;

  // Starts listening. Fails with kUnavailable, naming the address and the cause.
  [[nodiscard]] Result<void> start();
  // The port; valid after start().
  [[nodiscard]] std::uint16_t port() const;
  // Refuses new connections, ends live tails, and closes the other connections between requests.
  // Does not block. Called at most once, after start().
  void drain();
  // Blocks until drain() has closed the last connection, or until `deadline`. Called at most once.
  void wait_drained(std::chrono::steady_clock::time_point deadline);
  // Signals requests in progress to end, without waiting.
  void begin_stop();
  // Like begin_stop(), but waits until they have ended.
  void stop();
  [[nodiscard]] std::size_t connections() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server::http
