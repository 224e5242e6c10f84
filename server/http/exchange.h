#pragma once

// The handler's view of one HTTP request and its reply, independent of the server's event loop.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/tls/tls_engine.h"
#include "net/wire/client_credentials.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "server/access/caller.h"
#include "server/http/request.h"
#include "server/http/transport.h"

namespace lignum::server::http {

struct Reply {
  unsigned status = 200;
  // The Content-Type.
  std::string type = "application/json";
  std::string body;
  std::vector<std::pair<std::string, std::string>> headers = {};
  // Replaces `body` for text with static storage duration. It is never copied.
  std::string_view static_body{};
};

// Returns the reply for an error: a JSON object with the message and the code, and the status
// listed in docs/reference/http-api.md.
[[nodiscard]] Reply reply_to(const Error& error);
[[nodiscard]] unsigned status_of(const Error& error);
// Returns the stable name of an error in JSON, such as "not_found".
[[nodiscard]] std::string json_error_code(Errc code);

// One request, and the connection on which to reply.
//
// Used by one thread, which may block and has exclusive use of the socket. Every wait ends when the
// client has not read for kIdleTimeoutMs or the server stops.
class Exchange {
 public:
  // Bounds one wait for the socket; a stopping server is noticed after this.
  static constexpr int kPollIntervalMs = 100;
  static constexpr int kIdleTimeoutMs = 60'000;

  struct Options {
    // True for HTTP/1.1, which allows chunked replies.
    bool chunks = true;
    bool keep_alive = true;
    // True if the server listens on a loopback address only.
    bool loopback = true;
    // Null for plaintext. Outlives the exchange.
    net::TlsEngine* tls = nullptr;
    // See HttpServerOptions::hsts.
    std::optional<std::chrono::milliseconds> hsts = std::nullopt;
    // Who sent the request.
    Caller caller = {};
    // The number of the connection's I/O thread, below HttpServerOptions::threads.
    std::size_t io_thread = 0;
  };
  // `socket` must be connected and non-blocking. `stopping` must outlive the exchange.
  Exchange(int socket, Request request, const Options& options, const std::atomic<bool>& stopping)
      : transport_(socket, options.tls),
        request_(std::move(request)),
        options_(options),
        stopping_(&stopping) {}

  [[nodiscard]] Request& request() { return request_; }
  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] const Options& options() const { return options_; }
  [[nodiscard]] const Caller& caller() const { return options_.caller; }
  // Records the credentials that the client has presented.
  void set_login(std::shared_ptr<const net::Login> login) {
    options_.caller.login = std::move(login);
  }

  // The user or client address that is charged for this request's resources. Set by
  // Authenticator::admit(); its name is empty if a required login is missing.
  [[nodiscard]] const net::Account& account() const { return account_; }
  void set_account(net::Account account) { account_ = std::move(account); }
  // The request's reservation in the node's memory pool. When a handler runs, it covers the body as
  // received. Handlers grow it for what they decode and collect. It is released after the reply is
  // sent.
  [[nodiscard]] net::Grant& memory() { return memory_; }

  // Renders errors for this request. It is reply_to(), unless the request belongs to an API whose
  // clients expect another format even of refusals that precede the handler.
  using ErrorFormat = Reply (*)(const Error&);
  [[nodiscard]] ErrorFormat error_format() const { return error_format_; }
  void set_error_format(ErrorFormat format) { error_format_ = format; }
  [[nodiscard]] Reply error_reply(const Error& error) const { return error_format_(error); }

  // Returns the status line and the headers.
  [[nodiscard]] std::string head_of(const Reply& reply) const;
  // Sends a complete reply.
  void reply(const Reply& reply);
  // Begins a reply of unknown length with the Content-Type `type`. Finish it with end().
  void begin(std::string_view type);
  // Sends a chunk of the reply. Returns false if the client has disconnected.
  bool write(std::string_view data);
  void end();
  // Closes the connection instead of finishing the reply, so that the client can detect the
  // truncation.
  void abort() { broken_ = true; }
  // Closes the connection after the reply, which must not have begun.
  void close_after_reply() { options_.keep_alive = false; }

  // Switches the connection to another protocol; it serves no further HTTP requests. Returns its
  // transport, which stays valid as long as the exchange.
  [[nodiscard]] Transport& hand_over();

  // Replaces the flag that was given to the constructor.
  void stop_on(const std::atomic<bool>& stopping) { stopping_ = &stopping; }
  [[nodiscard]] bool is_stopping() const { return stopping_->load(); }
  // False once the reply is no longer awaited.
  [[nodiscard]] bool is_open();
  // True once sending of the reply has begun.
  [[nodiscard]] bool has_started() const { return started_; }
  // True if the connection can serve another request.
  [[nodiscard]] bool is_reusable() const { return !broken_ && ended_ && options_.keep_alive; }

 private:
  bool send(std::string_view bytes, bool more);

  Transport transport_;
  net::Account account_;
  // Declared before the request, so that it is released after the body is freed.
  net::Grant memory_;
  Request request_;
  Options options_;
  const std::atomic<bool>* stopping_;
  ErrorFormat error_format_ = reply_to;
  bool started_ = false;
  bool ended_ = false;
  bool broken_ = false;
};

}  // namespace lignum::server::http
